"""Creates and changes the series at a pipe's centre (target), so that they match those of the edge (source)."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from operator import attrgetter

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.conflicts import Conflicts
from iotdb_cluster.apps.pipe.gaps import Gaps
from iotdb_cluster.apps.pipe.schema_differences import (
    Measurements,
    device_differences,
    key_conflict_text,
    left_out_series,
    tag_key_conflicts,
)
from iotdb_cluster.cluster.metagroup.pipes.notes import LeftOutSeries
from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.types.pipes import PipeRefused, PipeSchema, SeriesKey
from iotdb_cluster.types.schema import DataType, Measurement
from iotdb_cluster.types.widening import as_copy, former_types, widened_to

POLL_S = 60.0
"""The shortest interval in seconds between polls of the whole schema while its version number stays the same.

Polling is needed because the schema's version number does not change with tags, attributes and aliases.
"""
_POLL_SHARE = 0.02
"""The largest share of its time that the sender spends on polling the schema.

With very many series, it polls less often.
"""

ASK_AGAIN_S = 600.0
"""The seconds after which the sender repeats a schema change that the centre has declined.

A centre that could not widen a series may be able to later, once a value that the wider type would round has
been deleted.
"""

_DEVICES_OF_CALL = 2_000
_MEASUREMENTS_OF_CALL = 4_000
_PASSES = 3
"""The most rounds of schema changes in one update.

An alias that moves between series is removed in one round, and set in the next.
"""

Carried = Mapping[str, frozenset[ColumnKey]]
"""The replicated series of each device: those that the centre (target) also has, with a compatible type."""


@dataclass(slots=True)
class SchemaCopy:
    """Keeps the schema of a pipe's centre (target) in step with the schema of its edge (source)."""

    _edge: PipeClient
    _centre: PipeClient
    _conflicts: Conflicts
    _gaps: Gaps
    carried: Carried = field(default_factory=dict)
    left_out: list[LeftOutSeries] = field(default_factory=list)
    foreign_devices: tuple[str, ...] = ()
    """The devices that have a series at the centre which the pipe does not replicate."""
    _at_edge: PipeSchema = field(default_factory=PipeSchema)
    _at_centre: PipeSchema | None = None
    _version: int | None = None
    _poll_at_s: float = 0.0
    _declined: set[tuple[str, Measurement]] = field(default_factory=set)
    """The changes of series that the centre has declined.

    They are requested again when its schema changes, or after a while.
    """
    _ask_again_at_s: float = 0.0

    def is_carried(self, device: str, name: str) -> bool:
        return any((name, data_type) in self.carried.get(device, ()) for data_type in DataType)

    def series_at_centre(self) -> list[SeriesKey]:
        """Return the series that the centre had when `refresh` last fetched its schema, which not every call does."""
        devices = {} if self._at_centre is None else self._at_centre.devices
        return [(device, series.name) for device, measurements in devices.items() for series in measurements]

    def forget(self) -> None:
        """Make the next `refresh` fetch and compare the schemas of both sides, even if the edge's has not changed."""
        self._version = None

    def refresh(self, fencing_token: bytes) -> None:
        """Copy the edge's schema changes to the centre.

        Afterwards, each series that the edge had before the call is either in `carried` (replicated) or in `left_out`
        (cannot be replicated).
        """
        now_s = self._edge.pace.timer.now_s
        version = self._edge.version()
        begun_s = now_s()
        if version == self._version and begun_s < self._poll_at_s:
            return
        before = self._at_edge
        is_first = self._version is None
        # If one of the following calls fails, the next refresh must look at both sides again.
        self.forget()
        self._at_edge = self._edge.schema(before)
        self._poll_at_s = now_s() + max(POLL_S, (now_s() - begun_s) / _POLL_SHARE)
        if is_first or self._at_edge is not before or self.left_out:
            self._update_centre(fencing_token, is_first=is_first)
        self._version = version

    def _update_centre(self, fencing_token: bytes, *, is_first: bool) -> None:
        expected = self._at_centre or self._at_edge
        centre = self._checked_centre_schema(expected)
        now_s = self._edge.pace.timer.now_s()
        if centre is not expected or now_s >= self._ask_again_at_s:
            self._declined.clear()
            self._ask_again_at_s = now_s + ASK_AGAIN_S
        wanted = self._wanted(centre)
        for _ in range(_PASSES):
            if not (wanted.devices or wanted.tag_keys):
                break
            self._before_writing(wanted, centre, is_first=is_first)
            for part in _calls_of(wanted):
                self._centre.write_schema(fencing_token, part)
            centre = self._checked_centre_schema(_merged(centre, wanted))
            wanted = self._wanted(centre)
        self._declined.update(
            (device, series) for device, measurements in wanted.devices.items() for series in measurements
        )
        self._at_centre = centre
        differences = device_differences(self._at_edge, centre)
        self.carried = {device: difference.carried for device, difference in differences.items()}
        self.left_out = left_out_series(differences)
        self._gaps.follow_left_out(self.left_out)
        self._conflicts.after_schemas(self._at_edge, centre)
        foreign = (
            device
            for device, measurements in centre.devices.items()
            if len(measurements) > len(self.carried.get(device, ()))
        )
        self.foreign_devices = tuple(sorted(foreign))

    def _checked_centre_schema(self, expected: PipeSchema) -> PipeSchema:
        """Fetch the centre's schema, and raise `PipeRefused` if a path has other tag keys there than at the edge.

        Points with the wrong tags could never be separated again.
        """
        centre = self._centre.schema(expected)
        if conflicts := tag_key_conflicts(self._centre.database.path, self._at_edge, centre):
            raise PipeRefused(
                f"{key_conflict_text(conflicts[0])}, so its points would get the wrong tags. "
                'Make way at the centre, or use another target: see docs/pipes.md, "Other tag keys"'
            )
        return centre

    def _before_writing(self, wanted: PipeSchema, centre: PipeSchema, *, is_first: bool) -> None:
        differences = device_differences(wanted, centre)
        missing = {(device, series.name) for device in differences for series in differences[device].missing}
        # A series that has appeared since the last refresh is new, so all its points are pending.
        self._gaps.before_creating([key for key in missing if is_first or self.is_carried(*key)])
        self._conflicts.forget_series(missing)
        if self._conflicts.saved is not None:
            self._conflicts.saved.flush()

    def _wanted(self, centre: PipeSchema) -> PipeSchema:
        devices: dict[str, Measurements] = {}
        for device, difference in device_differences(self._at_edge, centre).items():
            measurements = self._as_copies(difference.missing)
            for mine, theirs in difference.unfit:
                if theirs.sql_type in former_types(mine.data_type, mine.props):
                    measurements += (widened_to(theirs, mine.data_type),)
            for mine, theirs in difference.other_labels:
                if (relabelled := self._conflicts.relabelled(device, mine, theirs)) != theirs:
                    measurements += (relabelled,)
            if measurements and self._declined:
                measurements = tuple([series for series in measurements if (device, series) not in self._declined])
            if measurements:
                devices[device] = measurements
        taken = {(path, len(keys)) for path, keys in centre.tag_keys}
        tag_keys = tuple((path, keys) for path, keys in self._at_edge.tag_keys if (path, len(keys)) not in taken)
        return PipeSchema(devices, tag_keys)

    def _as_copies(self, measurements: Measurements) -> Measurements:
        copies = tuple(map(as_copy, measurements))
        # Similar devices share one tuple, which a request then holds only once.
        return measurements if copies == measurements else copies


def _calls_of(wanted: PipeSchema) -> Iterator[PipeSchema]:
    devices: dict[str, Measurements] = {}
    sizes: dict[int, int] = {}
    for device, measurements in wanted.devices.items():
        if len(devices) >= _DEVICES_OF_CALL or (
            id(measurements) not in sizes and sum(sizes.values()) >= _MEASUREMENTS_OF_CALL
        ):
            yield PipeSchema(devices)
            devices = {}
            sizes = {}
        devices[device] = measurements
        sizes[id(measurements)] = len(measurements)
    yield PipeSchema(devices, wanted.tag_keys)


def _merged(centre: PipeSchema, wanted: PipeSchema) -> PipeSchema:
    """Return the schema that the centre will have once it has made all the `wanted` changes."""
    devices = dict(centre.devices)
    for device, new in wanted.devices.items():
        if device in devices:
            by_name = {series.name: series for series in (*devices[device], *new)}
            devices[device] = tuple(sorted(by_name.values(), key=attrgetter("name")))
        else:
            devices[device] = new
    return PipeSchema(devices, (*centre.tag_keys, *wanted.tag_keys))
