"""The lists of measurements that similar devices share."""

from collections.abc import Iterable, Mapping
from functools import cached_property, lru_cache
from weakref import WeakValueDictionary, ref

from iotdb_cluster.storage.timeseries.memory.memtable import RowShape
from iotdb_cluster.storage.timeseries.schema.sizes import measurement_bytes, template_bytes
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.schema import ALIAS, ALIGNED, DataType, Measurement, Properties
from iotdb_cluster.types.widening import WIDENED_FROM

_MAX_SHAPES = 64
_MOST_SHARED = 64
"""Larger templates are not kept for other devices, because a device that grows series by series creates many."""

Measurements = tuple[str | None, ...]


class Template:
    """The measurements of similar devices. A template never changes: a device that gets a series gets another one."""

    def __init__(
        self,
        measurements: Mapping[str, Measurement],
        parent: "Template | None" = None,
        aliases: Mapping[str, str] | None = None,
        content_bytes: int | None = None,
    ) -> None:
        self.measurements = measurements
        """In the order of their creation."""
        self.aliases = _aliases(measurements.values()) if aliases is None else aliases
        """The names of series by their aliases."""
        self.row_shapes: BoundedCache[Measurements, RowShape] = BoundedCache(_MAX_SHAPES)
        self.types = measurements
        """For checks of names and types only. Devices that differ in nothing but tags share this object."""
        if len(measurements) <= _MOST_SHARED and any(each.props for each in measurements.values()):
            self.types = _plain(
                tuple([(name, each.data_type, _first_type(each)) for name, each in measurements.items()])
            )
        self._derived: WeakValueDictionary[object, Template] = WeakValueDictionary()
        self._latest: tuple[object, ref[Template]] | None = None
        """The last call of `with_more` and its result. Similar devices are often created one after the other."""
        # Keeps the parents alive, so that the next device with these measurements finds the same templates. A parent
        # has fewer measurements. So a device whose series change again and again does not keep all earlier templates.
        self.parent = parent
        self.content_bytes: int = measurement_bytes(measurements.values()) if content_bytes is None else content_bytes
        shared_bytes = 0 if parent is None else parent.content_bytes
        self.size_bytes = template_bytes(len(measurements)) + self.content_bytes - shared_bytes
        """Its memory, without what its parent has, too."""

    @cached_property
    def positions(self) -> Mapping[str, int]:
        return {name: at for at, name in enumerate(self.measurements)}

    @cached_property
    def is_aligned(self) -> bool:
        return any((ALIGNED, "true") in each.props for each in self.measurements.values())

    def with_more(self, measurements: tuple[Measurement, ...]) -> "Template":
        """The template for a device that also gets these measurements."""
        if self._latest is not None and self._latest[0] is measurements and (latest := self._latest[1]()) is not None:
            return latest
        found = self._derived.get(measurements)
        if found is None:
            together = {**self.measurements, **{each.name: each for each in measurements}}
            are_new = len(together) == len(self.measurements) + len(measurements)
            parent = self if len(self.measurements) < len(together) <= _MOST_SHARED else None
            aliases = {**self.aliases, **_aliases(measurements)} if are_new else None
            replaced = [self.measurements[each.name] for each in measurements if each.name in self.measurements]
            content_bytes = self.content_bytes + measurement_bytes(measurements) - measurement_bytes(replaced)
            found = Template(together, parent, aliases, content_bytes)
            self._derived[measurements] = found
        self._latest = measurements, ref(found)
        return found

    def without(self, name: str) -> "Template":
        """The template for a device that loses a measurement."""
        found = self._derived.get(name)
        if found is None:
            left = {each: measurement for each, measurement in self.measurements.items() if each != name}
            content_bytes = self.content_bytes - measurement_bytes([self.measurements[name]])
            found = self._derived[name] = Template(left, content_bytes=content_bytes)
        return found


@lru_cache(256)
def _plain(heads: tuple[tuple[str, DataType, Properties], ...]) -> Mapping[str, Measurement]:
    return {name: Measurement(name, data_type, props=props) for name, data_type, props in heads}


def _first_type(series: Measurement) -> Properties:
    """The only property that decides which types a series takes."""
    return tuple([pair for pair in series.props if pair[0] == WIDENED_FROM]) if series.props else ()


def _aliases(measurements: Iterable[Measurement]) -> Mapping[str, str]:
    return {value: each.name for each in measurements for key, value in each.props if key == ALIAS}


NO_MEASUREMENTS = Template({})


class TemplateUsers:
    """Counts the devices and templates of one tree that keep each template alive, so that its memory counts once."""

    def __init__(self) -> None:
        self._counts: dict[Template, int] = {}

    def add(self, template: Template | None) -> int:
        """Return the bytes that this user adds."""
        if template is None or template is NO_MEASUREMENTS:
            return 0
        count = self._counts.get(template, 0)
        self._counts[template] = count + 1
        return 0 if count else template.size_bytes + self.add(template.parent)

    def remove(self, template: Template | None) -> int:
        """Return the bytes that are freed."""
        if template is None or template is NO_MEASUREMENTS:
            return 0
        count = self._counts[template]
        if count > 1:
            self._counts[template] = count - 1
            return 0
        del self._counts[template]
        return template.size_bytes + self.remove(template.parent)
