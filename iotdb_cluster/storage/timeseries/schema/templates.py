"""The sets of measurements that similar devices share.

Devices that report only changes get the same series in any order. So a template stands for a set, and each device
keeps the order in which its own series were created.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property, lru_cache
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.memory.memtable import RowShape
from iotdb_cluster.storage.timeseries.schema.sizes import measurement_bytes, template_bytes
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.schema import ALIAS, ALIGNED, DataType, Measurement, Properties
from iotdb_cluster.types.widening import WIDENED_FROM

_MAX_SHAPES = 64
_MOST_PLAIN = 64
"""Larger templates share no `types`, because a device that grows series by series creates many."""

Measurements = tuple[str | None, ...]


class Template:
    """The measurements of similar devices. A template never changes: a device that gets a series gets another one."""

    def __init__(
        self, measurements: Mapping[str, Measurement], aliases: Mapping[str, str], key: int, content_bytes: int
    ) -> None:
        self.measurements = measurements
        """In the order of the first device that had them. It differs between replicas, so no result may follow it."""
        self.aliases = aliases
        """The names of series by their aliases."""
        self.key = key
        """The sum of the hashes of its measurements, which does not depend on their order."""
        self.content_bytes = content_bytes
        self.size_bytes = template_bytes(len(measurements)) + content_bytes
        self.row_shapes: BoundedCache[Measurements, RowShape] = BoundedCache(_MAX_SHAPES)
        self.types = measurements
        """For checks of names and types only. Devices that differ in nothing but tags share this object."""
        if len(measurements) <= _MOST_PLAIN and any(each.props for each in measurements.values()):
            self.types = _plain(
                tuple([(name, each.data_type, _first_type(each)) for name, each in measurements.items()])
            )

    @cached_property
    def positions(self) -> Mapping[str, int]:
        return {name: at for at, name in enumerate(self.measurements)}

    @cached_property
    def is_aligned(self) -> bool:
        return any((ALIGNED, "true") in each.props for each in self.measurements.values())


@lru_cache(256)
def _plain(heads: tuple[tuple[str, DataType, Properties], ...]) -> Mapping[str, Measurement]:
    return {name: Measurement(name, data_type, props=props) for name, data_type, props in heads}


def _first_type(series: Measurement) -> Properties:
    """The only property that decides which types a series takes."""
    return tuple([pair for pair in series.props if pair[0] == WIDENED_FROM]) if series.props else ()


def _aliases(measurements: Iterable[Measurement]) -> Mapping[str, str]:
    return {value: each.name for each in measurements for key, value in each.props if key == ALIAS}


NO_MEASUREMENTS = Template({}, {}, key=0, content_bytes=0)


class TemplateChange(NamedTuple):
    """The next template of a device."""

    template: Template
    order: Sequence[int] | None
    """For each of its measurements, the position among those that the device keeps, followed by its new ones.

    None if the template has them in just that order.
    """


class Templates:
    """The templates that the devices of one tree use. Each set of measurements has one, and its memory counts once."""

    def __init__(self) -> None:
        self._by_key: dict[int, Template] = {}
        self._user_counts: dict[Template, int] = {}
        self._latest: tuple[Template, tuple[Measurement, ...], TemplateChange] | None = None
        """The last call of `with_more` and its result. Similar devices are often created one after the other."""

    def with_more(self, template: Template, measurements: tuple[Measurement, ...]) -> TemplateChange:
        """For a device that also gets these measurements. They replace those of the same names."""
        if self._latest is not None and self._latest[:2] == (template, measurements):
            return self._latest[2]
        replaced = [template.measurements[each.name] for each in measurements if each.name in template.measurements]
        together = {**template.measurements, **{each.name: each for each in measurements}}
        change = self._change_to(together, template, measurements, replaced)
        self._latest = template, measurements, change
        return change

    def without(self, template: Template, name: str) -> TemplateChange:
        left = dict(template.measurements)
        return self._change_to(left, template, (), [left.pop(name)])

    def add_user(self, template: Template) -> int:
        """Return the bytes that this user adds."""
        if template is NO_MEASUREMENTS:
            return 0
        count = self._user_counts.get(template, 0)
        self._user_counts[template] = count + 1
        if count:
            return 0
        self._by_key.setdefault(template.key, template)
        return template.size_bytes

    def remove_user(self, template: Template) -> int:
        """Return the bytes that are freed."""
        if template is NO_MEASUREMENTS:
            return 0
        self._user_counts[template] -= 1
        if self._user_counts[template]:
            return 0
        del self._user_counts[template]
        if self._by_key.get(template.key) is template:
            del self._by_key[template.key]
        return template.size_bytes

    def _change_to(
        self,
        measurements: Mapping[str, Measurement],
        before: Template,
        added: Sequence[Measurement],
        removed: Sequence[Measurement],
    ) -> TemplateChange:
        """The sums follow from those of `before`, because thousands of series of one device may come one by one."""
        key = before.key + sum(map(hash, added)) - sum(map(hash, removed))
        known = self._by_key.get(key)
        if known is not None and known.measurements == measurements:
            if list(known.measurements) == list(measurements):
                return TemplateChange(known, None)
            positions = dict(zip(measurements, range(len(measurements)), strict=True))
            return TemplateChange(known, [positions[name] for name in known.measurements])
        aliases = _aliases(measurements.values()) if removed else {**before.aliases, **_aliases(added)}
        content_bytes = before.content_bytes + measurement_bytes(added) - measurement_bytes(removed)
        return TemplateChange(Template(measurements, aliases, key, content_bytes), None)
