"""Asks the nodes for partial aggregates of some devices, in IoTDB's SQL."""

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.standard_sql.engine.reader import NodeReader
from iotdb_cluster.standard_sql.engine.scans import Positions, Selection
from iotdb_cluster.standard_sql.engine.tables import TIME, Field, Table
from iotdb_cluster.standard_sql.engine.times import TIMESTAMPTZ, TimeRange, to_timestamps
from iotdb_cluster.types.paths import ROOT, name_of, nodes_of, split_series, stored_path


class Partial(NamedTuple):
    """One of IoTDB's aggregate functions of a field. Without a field, `min_time` and `max_time` are those of rows."""

    function: str
    field: Field | None

    @property
    def name(self) -> str:
        return f"{self.function}({self.field.name if self.field else '*'})"

    @property
    def type(self) -> pa.DataType:
        if self.field is None:
            return TIMESTAMPTZ
        if self.function in ("count", "min_time", "max_time"):
            return pa.int64()
        if self.function == "sum":
            return pa.int64() if pa.types.is_integer(self.field.type) else pa.float64()
        return self.field.type


class Aggregates(NamedTuple):
    """A row for each device and window, also for empty windows."""

    devices: Positions
    times: pa.Array
    """For each row, the first selected time of its window."""
    columns: dict[str, pa.Array]

    def places(self, table: Table) -> pa.RecordBatch:
        """The time and the keys of each row."""
        keys = {name: values.take(self.devices) for name, values in table.keys.items()}
        return pa.record_batch({TIME: to_timestamps(self.times, table.precision), **keys})

    def of_all_series(self, function: str) -> list[pa.Array]:
        """The columns of `function(*)`."""
        return [values for label, values in self.columns.items() if label.startswith(f"{function}(")]


def item_for(partial: Partial, label: str) -> str:
    assert partial.field is not None
    return f"{partial.function}({_quoted(partial.field.measurement)}) AS {label}"


def aggregate(reader: NodeReader, selection: Selection, items: Sequence[str], width: int) -> Aggregates:
    """Compute `items` in windows that begin at the multiples of `width`. The width 0 means one window.

    A measurement must have one type in all selected devices. With a width, the selected times must have both ends.
    """
    times = selection.times
    sql = f"SELECT {', '.join(items)} FROM {', '.join(_sources(selection))}{_where(times)}"
    if width:
        start = times.first - times.first % width
        sql += f" GROUP BY ([{start}, {times.last + 1}), {width}{selection.table.precision})"
    labels, page = reader.query(sql + " ALIGN BY DEVICE")
    if not len(page):
        return Aggregates(np.zeros(0, np.int64), pa.array([], pa.int64()), {})

    paths, *values = [pa.array(each.values, mask=None if each.valid is None else ~each.valid) for each in page.columns]
    positions = _positions(paths, selection)
    # The query tests its bounds again, so the time of a row must lie within them.
    starts = np.maximum(page.times, times.first) if width else np.full(len(page), min(max(0, times.first), times.last))
    # A wildcard also matches devices that are newer than the listing.
    is_selected = positions >= 0
    columns = {label: each.filter(is_selected) for label, each in zip(labels[1:], values, strict=True)}
    return Aggregates(positions[is_selected], pa.array(starts[is_selected], pa.int64()), columns)


def _sources(selection: Selection) -> list[str]:
    """The paths after FROM. A node finds all devices below one path faster by a wildcard than by their names."""
    siblings = defaultdict(list)
    for path in selection.paths:
        siblings[split_series(path)[0]].append(path)
    sources = []
    for parent, paths in siblings.items():
        if 1 < len(paths) == selection.table.devices_below[parent]:
            sources.append(f"{_written(parent)}.*")
        else:
            sources += map(_written, paths)
    return sources


def _positions(paths: pa.Array, selection: Selection) -> Positions:
    """The position of each device of a result, or -1 if it is not selected."""
    position_of = dict(zip(selection.paths, selection.devices.tolist(), strict=True))
    encoded = pc.dictionary_encode(paths)
    distinct = [position_of.get(stored_path(path), -1) for path in encoded.dictionary.to_pylist()]
    return np.array(distinct, np.int64)[np.asarray(encoded.indices, np.intp)]


def _where(times: TimeRange) -> str:
    bounds = []
    if times.has_first:
        bounds.append(f"time >= {times.first}")
    if times.has_last:
        bounds.append(f"time <= {times.last}")
    return f" WHERE {' AND '.join(bounds)}" if bounds else ""


def _written(path: str) -> str:
    return ".".join([ROOT, *map(_quoted, nodes_of(path)[1:])])


def _quoted(node: str) -> str:
    return "`" + name_of(node).replace("`", "``") + "`"
