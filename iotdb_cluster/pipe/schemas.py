"""Compares the series of both sides of a pipe, and brings those of the centre up to date."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from operator import attrgetter

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.pipe.client import PipeClient
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.pipes import PipeSchema
from iotdb_cluster.types.schema import (
    ALIAS,
    ATTRIBUTE,
    STRING_TYPES,
    TAG,
    Measurement,
)

LOOK_S = 60.0
"""No version tells of changed tags, attributes and aliases. So the whole schema is compared this often."""
_LOOK_SHARE = 0.02
"""With very many series, it is compared so seldom that this takes at most such a share of the time."""

_DEVICES_OF_CALL = 2_000
_MEASUREMENTS_OF_CALL = 4_000
_PASSES = 3
"""An alias that moves from one series to another is removed in one pass, and set in the next."""

Measurements = tuple[Measurement, ...]
Carried = Mapping[str, frozenset[ColumnKey]]
"""For each device of the edge, the series that the centre has, too, with a type that holds the same values."""


@dataclass(frozen=True, slots=True)
class DeviceDifference:
    """How the series of one device differ between the sides."""

    carried: frozenset[ColumnKey]
    missing: Measurements
    relabelled: Measurements
    """The centre's series as they should be: with the tags, attributes and alias of the edge."""
    unfit: tuple[tuple[Measurement, Measurement], ...]
    """Series with another type, each as the edge and the centre have it."""


def device_differences(edge: PipeSchema, centre: PipeSchema) -> dict[str, DeviceDifference]:
    """For each device of the edge. It is computed once for similar devices."""
    known: dict[tuple[int, int], DeviceDifference] = {}
    differences: dict[str, DeviceDifference] = {}
    for device, at_edge in edge.devices.items():
        at_centre = centre.devices.get(device, ())
        if (id(at_edge), id(at_centre)) not in known:
            known[id(at_edge), id(at_centre)] = _difference(at_edge, at_centre)
        differences[device] = known[id(at_edge), id(at_centre)]
    return differences


def _difference(edge: Measurements, centre: Measurements) -> DeviceDifference:
    at_centre = {series.name: series for series in centre}
    pairs = [(series, at_centre[series.name]) for series in edge if series.name in at_centre]
    fitting = [(mine, theirs) for mine, theirs in pairs if _fits(mine, theirs)]
    wanted = [(theirs, _with_labels_of(mine, theirs)) for mine, theirs in fitting]
    return DeviceDifference(
        carried=frozenset((mine.name, mine.data_type) for mine, _ in fitting),
        missing=tuple([series for series in edge if series.name not in at_centre]),
        relabelled=tuple([new for old, new in wanted if new != old]),
        unfit=tuple([pair for pair in pairs if not _fits(*pair)]),
    )


def _fits(mine: Measurement, theirs: Measurement) -> bool:
    """Not even a wider number fits. Its bits would differ, so the checksums of the sides could never agree."""
    return mine.sql_type is theirs.sql_type or {mine.sql_type, theirs.sql_type} <= STRING_TYPES


def _with_labels_of(mine: Measurement, theirs: Measurement) -> Measurement:
    def is_label(key: str) -> bool:
        return key == ALIAS or key.startswith((TAG, ATTRIBUTE))

    labels = [pair for pair in mine.props if is_label(pair[0])]
    other_props = [pair for pair in theirs.props if not is_label(pair[0])]
    return replace(theirs, props=tuple(sorted(other_props + labels)))


def series_text(database: str, device: str, name: str) -> str:
    return current_path_text(series_path(database + device, name))


def unfit_text(database: str, device: str, mine: Measurement, theirs: Measurement) -> str:
    return (
        f"{series_text(database, device, mine.name)} is {mine.sql_type.name}, but {theirs.sql_type.name} at the centre"
    )


@dataclass(slots=True)
class SchemaCopy:
    """Keeps the schema of the centre like that of the edge."""

    _edge: PipeClient
    _centre: PipeClient
    carried: Carried = field(default_factory=dict)
    left_out: list[str] = field(default_factory=list)
    """A sentence for each series whose points the centre cannot take."""
    foreign_devices: tuple[str, ...] = ()
    """The devices that have a series at the centre that is not carried."""
    _at_edge: PipeSchema = field(default_factory=PipeSchema)
    _at_centre: PipeSchema | None = None
    _version: int | None = None
    _look_at_s: float = 0.0
    _declined: set[tuple[str, Measurement]] = field(default_factory=set)
    """What the centre has not done when it was asked. It is asked again once somebody has changed its schema."""

    def forget(self) -> None:
        """Make the next `refresh` look at both sides."""
        self._version = None

    def refresh(self, fencing_token: bytes) -> None:
        """Afterwards, `carried` or `left_out` has each series that the edge had before the call."""
        now_s = self._edge.pace.timer.now_s
        version = self._edge.version()
        begun_s = now_s()
        if version == self._version and begun_s < self._look_at_s:
            return
        before = self._at_edge
        is_first = self._version is None
        # If one of the following calls fails, the next refresh must look at both sides again.
        self.forget()
        self._at_edge = self._edge.schema(before)
        self._look_at_s = now_s() + max(LOOK_S, (now_s() - begun_s) / _LOOK_SHARE)
        if is_first or self._at_edge is not before or self.left_out:
            self._update_centre(fencing_token)
        self._version = version

    def _update_centre(self, fencing_token: bytes) -> None:
        expected = self._at_centre or self._at_edge
        centre = self._centre.schema(expected)
        if centre is not expected:
            self._declined.clear()
        wanted = self._wanted(centre)
        for _ in range(_PASSES):
            if not (wanted.devices or wanted.tag_keys):
                break
            for part in _calls_of(wanted):
                self._centre.write_schema(fencing_token, part)
            centre = self._centre.schema(_merged(centre, wanted))
            wanted = self._wanted(centre)
        self._declined.update(
            (device, series) for device, measurements in wanted.devices.items() for series in measurements
        )
        self._at_centre = centre
        differences = device_differences(self._at_edge, centre)
        self.carried = {device: difference.carried for device, difference in differences.items()}
        self.left_out = sorted(self._left_out(differences))
        foreign = (
            device
            for device, measurements in centre.devices.items()
            if len(measurements) > len(self.carried.get(device, ()))
        )
        self.foreign_devices = tuple(sorted(foreign))

    def _wanted(self, centre: PipeSchema) -> PipeSchema:
        devices: dict[str, Measurements] = {}
        for device, difference in device_differences(self._at_edge, centre).items():
            measurements = difference.missing + difference.relabelled if difference.relabelled else difference.missing
            if measurements and self._declined:
                measurements = tuple([series for series in measurements if (device, series) not in self._declined])
            if measurements:
                devices[device] = measurements
        taken = {(path, len(keys)) for path, keys in centre.tag_keys}
        tag_keys = tuple((path, keys) for path, keys in self._at_edge.tag_keys if (path, len(keys)) not in taken)
        return PipeSchema(devices, tag_keys)

    def _left_out(self, differences: Mapping[str, DeviceDifference]) -> Iterator[str]:
        database = self._edge.database.path
        for device, difference in differences.items():
            yield from (unfit_text(database, device, *pair) for pair in difference.unfit)
            for series in difference.missing:
                yield f"{series_text(database, device, series.name)} has other series above or below it at the centre"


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
    """The schema of the centre if it has done all that it was asked."""
    devices = dict(centre.devices)
    for device, new in wanted.devices.items():
        if device in devices:
            by_name = {series.name: series for series in (*devices[device], *new)}
            devices[device] = tuple(sorted(by_name.values(), key=attrgetter("name")))
        else:
            devices[device] = new
    return PipeSchema(devices, (*centre.tag_keys, *wanted.tag_keys))
