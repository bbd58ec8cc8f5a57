"""The sets of measurements that similar devices share.

Devices that report only changes get the same series in any order. So a template stands for a set, and each device
keeps the order in which its own series were created.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from typing import NamedTuple

from iotdb_cluster.storage.timeseries.schema.sizes import measurement_bytes, template_bytes
from iotdb_cluster.types.helpers.name_caches import cache_of_names
from iotdb_cluster.types.schema import ALIAS, ALIGNED, DataType, Measurement, Properties
from iotdb_cluster.types.widening import WIDENED_FROM

_MOST_PLAIN = 64
"""The most measurements for which a template shares its `types` with other templates.

Larger templates do not share them, because a device that grows series by series creates many templates.
"""


class Template:
    """A set of measurements that similar devices share.

    A template never changes. A device that gets another series switches to a different template.
    """

    def __init__(
        self, measurements: Mapping[str, Measurement], aliases: Mapping[str, str], key: int, content_bytes: int
    ) -> None:
        self.measurements = measurements
        """The measurements by name, in the order of the first device that had them.

        That order differs between replicas, so no result may depend on it.
        """
        self.aliases = aliases
        """The names of series by their aliases."""
        self.hidden_aliases = (
            [each for each in aliases.keys() & measurements.keys() if aliases[each] != each] if aliases else []
        )
        """The aliases that are also the name of another series. Up to 0.12.0, a write could create one."""
        self.key = key
        """The `key_of` its measurements."""
        self.content_bytes = content_bytes
        self.size_bytes = template_bytes(len(measurements)) + content_bytes
        self.version = object()
        """A token that stands for these measurements in caches, without keeping them in memory."""
        self.types = measurements
        """The measurements, for checks of names and types only.

        Devices that have tags and differ only in them usually share this object, up to `_MOST_PLAIN` measurements.
        """
        if len(measurements) <= _MOST_PLAIN and any(each.props for each in measurements.values()):
            self.types = _plain(
                tuple([(name, each.data_type, _first_type(each)) for name, each in measurements.items()])
            )

    @cached_property
    def positions(self) -> Mapping[str, int]:
        return {name: at for at, name in enumerate(self.measurements)}

    @cached_property
    def effective_aliases(self) -> Mapping[str, str]:
        """The `aliases` that are not the name of a series, because a name wins over an alias."""
        if self.aliases.keys().isdisjoint(self.measurements):
            return self.aliases
        return {alias: name for alias, name in self.aliases.items() if alias not in self.measurements}

    @cached_property
    def is_aligned(self) -> bool:
        return any((ALIGNED, "true") in each.props for each in self.measurements.values())


@cache_of_names(256)
def _plain(heads: tuple[tuple[str, DataType, Properties], ...]) -> Mapping[str, Measurement]:
    return {name: Measurement(name, data_type, props=props) for name, data_type, props in heads}


def _first_type(series: Measurement) -> Properties:
    """Return the property that records a widened series' original type, or nothing if it has none.

    It is the only property that decides which types a series accepts.
    """
    return tuple([pair for pair in series.props if pair[0] == WIDENED_FROM]) if series.props else ()


def _aliases(measurements: Iterable[Measurement]) -> Mapping[str, str]:
    return {value: each.name for each in measurements for key, value in each.props if key == ALIAS}


def key_of(measurements: Iterable[Measurement]) -> int:
    """Return a hash of a set of measurements, to which the keys of more measurements can be added.

    Python's hashes of tuples are nearly linear. Their plain sum often stays the same if two series swap their tags.
    """
    return sum([number * number for number in map(hash, measurements)])


NO_MEASUREMENTS = Template({}, {}, key=0, content_bytes=0)


class TemplateChange(NamedTuple):
    """The template that a device gets after a change of its series, and how its series must be reordered."""

    template: Template
    order: Sequence[int] | None
    """For each measurement of the template, its position among the device's kept series followed by its new ones.

    It is None if the template has the measurements in just that order.
    """


class Templates:
    """The templates (shared sets of measurements) that the devices of one schema tree use.

    Each distinct set has one template, whose memory counts once.
    """

    def __init__(self) -> None:
        self._by_key: dict[int, Template] = {}
        self._user_counts: dict[Template, int] = {}
        self._latest: tuple[Template, tuple[Measurement, ...], TemplateChange] | None = None
        """The last call of `with_more` and its result. Similar devices are often created one after the other."""

    def with_more(self, template: Template, measurements: tuple[Measurement, ...]) -> TemplateChange:
        """Return the template for a device that has `template` and also gets `measurements`.

        The new measurements replace existing ones of the same names.
        """
        if self._latest is not None and self._latest[:2] == (template, measurements):
            return self._latest[2]
        replaced = [template.measurements[each.name] for each in measurements if each.name in template.measurements]
        together = {**template.measurements, **{each.name: each for each in measurements}}
        change = self._change_to(together, template, measurements, replaced)
        self._latest = template, measurements, change
        return change

    def without(self, template: Template, names: Iterable[str]) -> TemplateChange:
        left = dict(template.measurements)
        return self._change_to(left, template, (), [left.pop(name) for name in names])

    def count_users(self, key: int) -> int:
        """Return how many devices use the template with this `Template.key`. Any thread may call it."""
        return self._user_counts.get(self._by_key.get(key, NO_MEASUREMENTS), 0)

    def has_alias(self, alias: str) -> bool:
        return any(alias in template.aliases for template in self._user_counts)

    def add_user(self, template: Template) -> int:
        """Count one more device that uses a template. Return the memory that this adds: 0 unless it is the first."""
        if template is NO_MEASUREMENTS:
            return 0
        count = self._user_counts.get(template, 0)
        self._user_counts[template] = count + 1
        if count:
            return 0
        self._by_key.setdefault(template.key, template)
        return template.size_bytes

    def remove_user(self, template: Template) -> int:
        """Count one device less that uses a template. Return the memory that this frees: 0 unless it was the last."""
        if template is NO_MEASUREMENTS:
            return 0
        self._user_counts[template] -= 1
        if self._user_counts[template]:
            return 0
        del self._user_counts[template]
        self._latest = None  # It may hold this template, whose memory no longer counts.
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
        """Return the change to the template with these measurements, reusing an existing template if there is one.

        The new template's hash key and size are derived from those of `before` with `added` and `removed`. Computing
        them anew would be slow, because thousands of series of one device may come one by one.
        """
        key = before.key + key_of(added) - key_of(removed)
        known = self._by_key.get(key)
        if known is not None and known.measurements == measurements:
            if list(known.measurements) == list(measurements):
                return TemplateChange(known, None)
            positions = dict(zip(measurements, range(len(measurements)), strict=True))
            return TemplateChange(known, [positions[name] for name in known.measurements])
        loses_alias = bool(_aliases(removed))
        aliases = _aliases(measurements.values()) if loses_alias else {**before.aliases, **_aliases(added)}
        content_bytes = before.content_bytes + measurement_bytes(added) - measurement_bytes(removed)
        return TemplateChange(Template(measurements, aliases, key, content_bytes), None)
