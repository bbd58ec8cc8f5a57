"""Finds the measurements of a template that a pattern matches, once for all devices that share the template."""

from collections.abc import Collection, Iterator, Sequence
from functools import cached_property
from itertools import pairwise

from iotdb_cluster.storage.timeseries.schema.templates import Template
from iotdb_cluster.types.hash_order import in_hash_order
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.patterns import Places
from iotdb_cluster.types.schema import Measurement

CACHED_TEMPLATES = 4_096
"""The number of `TemplateMatches` that one listing keeps."""
_CACHED_RUNS = 1_024


class TemplateMatches:
    """The measurements of a template (a set that devices share) that a pattern matches.

    An alias counts if no series has that name.
    """

    def __init__(self, template: Template, places: Places) -> None:
        self._template = template
        self._runs: BoundedCache[tuple[str, ...], tuple[Measurement, ...]] = BoundedCache(_CACHED_RUNS)
        self.names: Collection[str] = template.measurements
        """The names of the matching measurements, in the order of the template."""
        if not places.matches_all_below:
            last = places.last_name
            aliased = None if last in template.measurements else template.aliases.get(last)
            self.names = {
                name: None for name in template.measurements if places.after(last if name == aliased else name).is_match
            }

    @cached_property
    def in_template_order(self) -> tuple[Measurement, ...]:
        return tuple([self._template.measurements[name] for name in self.names])

    @cached_property
    def in_hash_order(self) -> tuple[Measurement, ...]:
        """The matching measurements in hash order, for a device without children.

        The order depends on the number of all names, not only of those that match.
        """
        every = self._template.measurements
        return tuple([every[name] for name in in_hash_order(every) if name in self.names])

    def runs(self, created: Sequence[int]) -> Iterator[tuple[int, tuple[Measurement, ...]]]:
        """Yield a device's matching measurements in the order of creation, in groups that can be listed as one row.

        No series of another device was created within a group. `created` has the creation numbers of all series of the
        device. Each group comes with a creation number by which it is sorted among other rows.
        """
        if not self.names:
            return
        if isinstance(created, range):
            yield created[0], self.in_template_order
            return
        names = self.in_creation_order(created)
        if max(created) - min(created) < len(created):
            yield min(created), self._run_of(names)
            return
        own = [created[self._template.positions[name]] for name in names]
        gaps = [at for at in range(1, len(own)) if own[at] != own[at - 1] + 1]
        for low, high in pairwise([0, *gaps, len(own)]):
            yield own[low], self._run_of(names[low:high])

    def in_creation_order(self, created: Sequence[int]) -> tuple[str, ...]:
        """Return the matching names in the order of creation, for a device whose series have these creation numbers."""
        if isinstance(created, range):
            return tuple(self.names)
        positions = self._template.positions
        return tuple(sorted(self.names, key=lambda name: created[positions[name]]))

    def _run_of(self, names: tuple[str, ...]) -> tuple[Measurement, ...]:
        """Return the measurements with these names, as a tuple that devices with the same order share."""
        return self._runs.get(names) or self._runs.put(
            names, tuple(map(self._template.measurements.__getitem__, names))
        )
