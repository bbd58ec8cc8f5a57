"""Compares the series of both sides of a pipe. Tags, attributes and aliases are called labels."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from iotdb_cluster.cluster.metagroup.databases.tag_keys import KeyConflict, key_conflicts
from iotdb_cluster.cluster.metagroup.pipes.notes import LeftOutSeries
from iotdb_cluster.columns.blocks import ColumnKey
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

Measurements = tuple[Measurement, ...]


@dataclass(frozen=True, slots=True)
class DeviceDifference:
    """How the series of one device differ between the edge (source) and the centre (target) of a pipe."""

    carried: frozenset[ColumnKey]
    missing: Measurements
    other_labels: tuple[tuple[Measurement, Measurement], ...]
    unfit: tuple[tuple[Measurement, Measurement], ...]
    """`unfit` has the series whose types differ, and `other_labels` those whose tags, attributes or alias differ.

    Each pair is (series at the edge, series at the centre). All string types count as one type, and a pair in `unfit`
    is never in `other_labels`.
    """


def device_differences(edge: PipeSchema, centre: PipeSchema) -> dict[str, DeviceDifference]:
    """Return how the series of each device of the edge differ at the centre.

    Devices share one result if they share the same tuple object of series on each side.
    """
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
    return DeviceDifference(
        carried=frozenset((mine.name, mine.data_type) for mine, _ in fitting),
        missing=tuple([series for series in edge if series.name not in at_centre]),
        other_labels=tuple([(mine, theirs) for mine, theirs in fitting if labels_of(mine) != labels_of(theirs)]),
        unfit=tuple([pair for pair in pairs if not _fits(*pair)]),
    )


def _fits(mine: Measurement, theirs: Measurement) -> bool:
    """Return True if two series have the same type, or both have string types.

    Not even a wider numeric type fits. The same value would have other bits in it, so the checksums of the sides could
    never agree.
    """
    return mine.sql_type is theirs.sql_type or {mine.sql_type, theirs.sql_type} <= STRING_TYPES


def labels_of(series: Measurement) -> dict[str, str]:
    return {key: value for key, value in series.props if _is_label(key)}


def with_labels(series: Measurement, labels: Mapping[str, str]) -> Measurement:
    other_props = [pair for pair in series.props if not _is_label(pair[0])]
    return replace(series, props=tuple(sorted([*other_props, *labels.items()])))


def has_other_labels(theirs: Measurement, mine: Measurement | None) -> bool:
    """Tell whether the centre's series `theirs` has a tag, attribute or alias that the edge's series `mine` lacks.

    The same key with another value counts, too.
    """
    return any(_is_label(pair[0]) and (mine is None or pair not in mine.props) for pair in theirs.props)


def _is_label(key: str) -> bool:
    return key == ALIAS or key.startswith((TAG, ATTRIBUTE))


def tag_key_conflicts(target: str, edge: PipeSchema, centre: PipeSchema) -> list[KeyConflict]:
    """Return the conflicts of tag keys that would give the edge's devices other tags in the database `target`."""
    return key_conflicts(
        [(target + path, keys) for path, keys in edge.tag_keys],
        [(target + path, keys) for path, keys in centre.tag_keys],
        (target + device for device in edge.devices),
    )


def key_conflict_text(conflict: KeyConflict) -> str:
    return (
        f"{current_path_text(conflict.path)} has the tag keys ({', '.join(conflict.source_keys)}) at the edge, "
        f"but ({', '.join(conflict.target_keys)}) at the centre"
    )


def series_text(database: str, device: str, name: str) -> str:
    return current_path_text(series_path(database + device, name))


def left_out_series(differences: Mapping[str, DeviceDifference]) -> list[LeftOutSeries]:
    """Return the series that a pipe cannot replicate, because the centre (target) lacks them or has another type."""
    left_out = []
    for device, difference in differences.items():
        for mine, theirs in difference.unfit:
            left_out.append(LeftOutSeries(device, mine.name, mine.sql_type, theirs.sql_type))
        for mine in difference.missing:
            left_out.append(LeftOutSeries(device, mine.name, mine.sql_type, None))
    return sorted(left_out, key=lambda series: series.key)


def left_out_text(database: str, series: LeftOutSeries) -> str:
    path = series_text(database, *series.key)
    if series.centre_type is None:
        return f"{path} has other series above or below it at the centre"
    return f"{path} is {series.edge_type.name}, but {series.centre_type.name} at the centre"
