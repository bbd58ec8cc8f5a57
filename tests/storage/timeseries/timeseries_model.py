"""What a group's store should hold, as dicts: the rules once more, written the slow and obvious way."""

import math
import struct
from dataclasses import dataclass, field
from fractions import Fraction
from typing import Any

import numpy as np

from iotdb_cluster.columns.blocks import DeviceRows, block_of, rows_of
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.series_table import SeriesTable
from iotdb_cluster.columns.values import array_of
from iotdb_cluster.errors import RequestError, RowsNotWritten
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.storage.timeseries.read.last_points import LastPoints, LastPointSearch
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.block import PLAIN_KINDS, Block, CellList
from iotdb_cluster.types.filters import And, Compare, CompareOp, FilterKind, GroupByWindows, Not, Or
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.plans import (
    BlockPlan,
    ChangePropertiesPlan,
    CreateSeriesPlan,
    CreateTimeseriesPlan,
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    DeleteTimesPlan,
    ExpirePlan,
    InsertPlan,
    SetStorageGroupPlan,
    TabletPlan,
    WidenPlan,
    WidenStep,
)
from iotdb_cluster.types.schema import Compression, DataType, Encoding, Properties
from iotdb_cluster.types.ttl_rules import expired_for
from iotdb_cluster.types.write_rules import V2020_WRITES, WriteRules

PACKED = {
    DataType.BOOLEAN: "u1",
    DataType.INT32: ">i4",
    DataType.INT64: ">i8",
    DataType.FLOAT: ">f4",
    DataType.DOUBLE: ">f8",
}


def packed(values: list[Any], data_type: DataType) -> bytes:
    """Values as a column of a tablet."""
    if data_type is DataType.TEXT:
        return b"".join(len(value).to_bytes(4, "big") + value for value in values)
    return np.array(values, dtype=PACKED[data_type]).tobytes()


def tablet(device: str, columns: dict[str, tuple[DataType, list[Any]]], times: list[int]) -> TabletPlan:
    """A tablet from Python values."""
    return TabletPlan(
        device=device,
        measurements=tuple(columns),
        data_types=tuple(data_type for data_type, _ in columns.values()),
        rows=len(times),
        times=np.array(times, dtype=">i8").tobytes(),
        columns=tuple(packed(values, data_type) for data_type, values in columns.values()),
    )


Cells = dict[tuple[str, DataType], Any]
"""By measurement and type the values of a row."""


def device_rows(rows: list[tuple[str, int, Cells]]) -> DeviceRows:
    """Rows of any devices as arrays, in the order in which they came within each device."""
    rows = sorted(rows, key=lambda row: row[0])
    devices = sorted({device for device, _, _ in rows})
    ends = np.cumsum([sum(device == name for device, _, _ in rows) for name in devices], dtype=np.int32)
    columns = {}
    for key in sorted({key for _, _, cells in rows for key in cells}):
        valid = np.array([key in cells for _, _, cells in rows])
        empty = b"" if key[1] is DataType.TEXT else 0
        values = array_of([cells.get(key, empty) for _, _, cells in rows], key[1])
        columns[key] = Column(values, None if valid.all() else valid)
    return DeviceRows(tuple(devices), ends, np.array([time for _, time, _ in rows]), columns)


def block(database: str, rows: list[tuple[str, int, Cells]]) -> BlockPlan:
    """A block from Python values, as it comes out of the log."""
    plan = decode_plan(encode_plan(BlockPlan(database, block_of(device_rows(rows)))))
    assert isinstance(plan, BlockPlan)
    return plan


def sparse_block(
    database: str,
    rows: list[tuple[str, int, Cells]],
    rules: WriteRules = V2020_WRITES,
    props: dict[str, Properties] | None = None,
) -> BlockPlan:
    """Like `block`, but sparse. It is packed value by value, as the description of the format says."""
    rows, props = sorted(rows, key=lambda row: row[0]), props or {}
    devices = sorted({device for device, _, _ in rows})
    row_ends = np.cumsum([sum(device == name for device, _, _ in rows) for name in devices], dtype="<i4")
    cells = [(*key, own[key]) for _, _, own in rows for key in sorted(own)]
    names = sorted({name for name, _, _ in cells})
    special_kinds = tuple(sorted({(data_type, props[name]) for name, data_type, _ in cells if name in props}))
    kinds = PLAIN_KINDS + special_kinds
    forms = {DataType.FLOAT: "<f4x", DataType.DOUBLE: "<d"}
    values = [(data_type, len(value) if data_type is DataType.TEXT else value) for _, data_type, value in cells]
    listed = CellList(
        names=tuple(names),
        special_kinds=special_kinds,
        ends=np.cumsum([len(own) for _, _, own in rows], dtype="<i4").tobytes(),
        name_of=np.array([names.index(name) for name, _, _ in cells], "<i4").tobytes(),
        kind_of=bytes([kinds.index((data_type, props.get(name, ()))) for name, data_type, _ in cells]),
        values=b"".join([struct.pack(forms.get(data_type, "<q"), value) for data_type, value in values]),
        texts=b"".join([value for _, data_type, value in cells if data_type is DataType.TEXT]),
    )
    times = np.array([time for _, time, _ in rows], "<i8").tobytes()
    plan = decode_plan(
        encode_plan(BlockPlan(database, Block(tuple(devices), row_ends.tobytes(), times, listed, rules)))
    )
    assert isinstance(plan, BlockPlan)
    return plan


def rows_in(plan: BlockPlan) -> list[tuple[str, int, Cells]]:
    """The rows of a block, in its order."""
    found = rows_of(plan.block)
    devices = np.repeat(np.array(found.devices, object), found.counts).tolist()
    cells: list[Cells] = [{} for _ in devices]
    for key, column in found.columns.items():
        points = column.present(np.arange(len(found)))
        for row, value in zip(points.times.tolist(), points.values.tolist(), strict=True):
            cells[row][key] = value
    return list(zip(devices, found.times.tolist(), cells, strict=True))


def create(path: str, data_type: DataType) -> CreateTimeseriesPlan:
    """A new series with plain encoding."""
    return CreateTimeseriesPlan(path, data_type, Encoding.PLAIN, Compression.SNAPPY)


def as_text(value: Any, data_type: DataType) -> str:
    """A value as INSERT wants it."""
    match data_type:
        case DataType.BOOLEAN:
            return "true" if value else "FALSE"
        case DataType.TEXT:
            return f"'{value.decode('utf-8', 'surrogateescape')}'"
        case DataType.FLOAT | DataType.DOUBLE:
            return {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}.get(repr(value), repr(value))
        case _:
            return str(value)


def path_matches(pattern: str, path: str) -> bool:
    """A pattern node by node; what lies below matches, too."""
    mine, theirs = pattern.split("."), path.split(".")
    return len(mine) <= len(theirs) and all(a in ("*", b) for a, b in zip(mine, theirs, strict=False))


@dataclass
class Model:
    """The expected state after a log of plans."""

    databases: set[str] = field(default_factory=set)
    types: dict[str, DataType] = field(default_factory=dict)
    props: dict[str, Properties] = field(default_factory=dict)
    points: dict[str, dict[int, Any]] = field(default_factory=dict)
    expired: dict[str, int] = field(default_factory=dict)
    expired_by_rule: dict[str, dict[str, int]] = field(default_factory=dict)
    """For each database, the times of its devices and patterns, if they differ."""

    watches: dict[str, str] = field(default_factory=dict)
    """The token of each series that has got no integer that DOUBLE would round since its watch began."""

    def apply(self, plan: Any) -> bool:
        """Apply a plan; False when it has to be refused."""
        match plan:
            case SetStorageGroupPlan(path):
                self.databases.add(path)
            case CreateTimeseriesPlan(path, data_type):
                return self._create(path, data_type)
            case ChangePropertiesPlan(path, before, after):
                if self.props.get(path) not in (before, after):
                    return False
                self.props[path] = after
            case WidenPlan():
                return self._widen(plan)
            case InsertPlan():
                return self._insert(plan)
            case TabletPlan():
                return not self.tablet(plan)
            case BlockPlan():
                return not self.block(plan)
            case CreateSeriesPlan(database, devices, measurements):
                if database not in self.databases:
                    return False
                created = [
                    self._create(f"{device}.{each.name}", each.data_type) for device in devices for each in measurements
                ]
                return any(created) or not created
            case DeletePlan(time, path, first):
                for series in self.matching(path):
                    self.points[series] = {t: v for t, v in self.points[series].items() if not first <= t <= time}
            case DeleteTimesPlan(path, deleted):
                if path not in self.databases:
                    return False
                for device, names, spans in deleted:
                    for series in self.types.keys() & {f"{device}.{name}" for name in names}:
                        self.points[series] = {
                            t: v for t, v in self.points[series].items() if not any(a <= t <= b for a, b in spans)
                        }
            case ExpirePlan(path, until):
                if path not in self.databases:
                    return False
                self.expired[path] = until
                self.expired_by_rule[path] = dict(plan.devices)
                for series in self.matching(path):
                    device = series.rpartition(".")[0]
                    self.points[series] = {
                        t: v for t, v in self.points[series].items() if not self._is_expired(device, t)
                    }
            case DeleteTimeseriesPlan(path):
                for series in self.matching(path):
                    del self.types[series], self.props[series], self.points[series]
            case DeleteStorageGroupPlan(path):
                if path not in self.databases:
                    return False
                self.databases.remove(path)
                self.expired.pop(path, None)
                for series in self.matching(path):
                    del self.types[series], self.props[series], self.points[series]
        return True

    def matching(self, pattern: str) -> list[str]:
        return sorted(path for path in self.types if path_matches(pattern, path))

    def _create(self, path: str, data_type: DataType) -> bool:
        if not any(path.startswith(database + ".") for database in self.databases):
            return False
        if any(a == b or b.startswith(a + ".") or a.startswith(b + ".") for a, b in [(path, s) for s in self.types]):
            return False
        self.types[path], self.props[path], self.points[path] = data_type, (), {}
        self.watches.pop(path, None)
        return True

    def _widen(self, plan: WidenPlan) -> bool:
        path = plan.path
        if self.types.get(path) is plan.data_type:
            return True
        change = self.types[path].name if path in self.types else None, plan.data_type.name
        if change not in (("INT32", "INT64"), ("INT32", "DOUBLE"), ("INT64", "DOUBLE"), ("FLOAT", "DOUBLE")):
            return False
        is_watched = self.watches.get(path) == plan.token
        if plan.step is WidenStep.WATCH:
            self.watches[path] = plan.token
        elif plan.step is WidenStep.FINISH:
            if change == ("INT64", "DOUBLE") and not is_watched:
                return False
            convert = float if plan.data_type is DataType.DOUBLE else int
            self.points[path] = {time: convert(value) for time, value in self.points[path].items()}
            self.types[path] = plan.data_type
            self.watches.pop(path, None)
        elif is_watched:
            del self.watches[path]
        return True

    def _put(self, path: str, time: int, value: Any) -> None:
        self.points[path][time] = value
        if self.types[path] is DataType.INT64 and float(value) != value:
            self.watches.pop(path, None)

    def _insert(self, plan: InsertPlan) -> bool:
        paths = [f"{plan.device}.{name}" for name in plan.measurements]
        if any(path not in self.types for path in paths):
            return False
        try:
            values = [self._value(text, self.types[path]) for text, path in zip(plan.values, paths, strict=True)]
        except ValueError:
            return False
        if self._is_expired(plan.device, plan.time):
            return False
        for path, value in dict(zip(paths, values, strict=True)).items():
            self._put(path, plan.time, value)
        return True

    def tablet(self, plan: TabletPlan) -> set[int]:
        """Write the rows that can be; the positions of the others."""
        paths = [f"{plan.device}.{name}" for name in plan.measurements]
        if any(self.types.get(path) != given for path, given in zip(paths, plan.data_types, strict=True)):
            return set(range(plan.rows))
        times = np.frombuffer(plan.times, ">i8").tolist()
        for path, data_type, column in zip(paths, plan.data_types, plan.columns, strict=True):
            for time, value in zip(times, unpacked(column, data_type), strict=True):
                if not self._is_expired(plan.device, time):
                    self._put(path, time, value)
        return {at for at, time in enumerate(times) if self._is_expired(plan.device, time)}

    def block(self, plan: BlockPlan) -> set[int]:
        """Write the rows that can be; the positions of the others."""
        if plan.database not in self.databases:
            return set(range(plan.block.rows))
        refused = set()
        for at, (device, time, cells) in enumerate(rows_in(plan)):
            fits = all(self.types.get(f"{device}.{name}") is data_type for name, data_type in cells)
            if not fits or self._is_expired(device, time):
                refused.add(at)
                continue
            for (name, _), value in cells.items():
                self._put(f"{device}.{name}", time, value)
        return refused

    def _is_expired(self, device: Any, time: int) -> bool:
        return any(
            time <= max(until, expired_for(device, self.expired_by_rule.get(database, {})))
            for database, until in self.expired.items()
            if f"{device}.".startswith(f"{database}.")
        )

    @staticmethod
    def _value(text: str | None, data_type: DataType) -> Any:
        if text is None:
            raise ValueError("no value")
        match data_type:
            case DataType.BOOLEAN:
                if text.lower() not in ("true", "false", "1", "0"):
                    raise ValueError(text)
                return text.lower() in ("true", "1")
            case DataType.TEXT:
                if len(text) < 2 or text[0] not in "'\"" or text[-1] != text[0]:
                    raise ValueError(text)
                return text[1:-1].encode("utf-8", "surrogateescape")
            case DataType.INT32 | DataType.INT64:
                number = int(text)
                if not -(1 << 31 if data_type is DataType.INT32 else 1 << 63) <= number:
                    raise ValueError(text)
                if number >= (1 << 31 if data_type is DataType.INT32 else 1 << 63):
                    raise ValueError(text)
                return number
            case _:
                if text[:1] in "'\"" or text.lower() in ("true", "false"):
                    raise ValueError(text)
                return float(text) if data_type is DataType.DOUBLE else float(np.float32(float(text)))


def unpacked(column: bytes, data_type: DataType) -> list[Any]:
    """A tablet's column as Python values."""
    if data_type is DataType.TEXT:
        values, at = [], 0
        while at < len(column):
            size = int.from_bytes(column[at : at + 4], "big")
            values.append(bytes(column[at + 4 : at + 4 + size]))
            at += 4 + size
        return values
    if data_type is DataType.BOOLEAN:
        return [byte == 1 for byte in column]
    return np.frombuffer(column, PACKED[data_type]).tolist()


def read_all(store: GroupStore, path: str, condition: Any = None, together: int = 1000) -> list[tuple[int, Any]]:
    """Every point that a reader gives, in its order."""
    reader = store.reads.open_series(path, condition)
    found: list[tuple[int, Any]] = []
    while True:
        times, values = reader.next_batch(together)
        assert len(times) <= together
        if not len(times):
            return found
        found.extend(zip(times.tolist(), values.tolist(), strict=True))


def last_point(store: GroupStore, path: str, data_type: DataType, first: int, last: int) -> tuple[int, Any] | None:
    """The last point of a series between two times, as SELECT LAST finds it."""
    device, name = split_series(path)
    points = LastPoints(SeriesTable.of_column([device], (name, data_type)))
    LastPointSearch(points, store.reads.open_devices, first, last, lambda: None).run(np.arange(1))
    return (points.times.item(0), points.values[data_type].item(0)) if points.is_found[0] else None


def comparable(points: list[tuple[int, Any]]) -> list[tuple[int, str]]:
    """Points in a form in which NaN equals NaN, and -0.0 differs from 0.0."""
    return [(time, repr(value)) for time, value in points]


def fulfils(condition: Any, time: int, value: Any) -> bool:
    """A filter at one point, by exact arithmetic."""
    match condition:
        case And(left, right):
            return fulfils(left, time, value) and fulfils(right, time, value)
        case Or(left, right):
            return fulfils(left, time, value) or fulfils(right, time, value)
        case Not(inner):
            return not fulfils(inner, time, value)
        case GroupByWindows(unit, step, start, end):
            return start <= time <= end and (time - start) % step < unit
        case Compare(op, kind, constant):
            mine = _ordered(time if kind is FilterKind.TIME else value)
            theirs = _ordered(constant.value)
            return {
                CompareOp.EQ: mine == theirs,
                CompareOp.NEQ: mine != theirs,
                CompareOp.GT: mine > theirs,
                CompareOp.GTEQ: mine >= theirs,
                CompareOp.LT: mine < theirs,
                CompareOp.LTEQ: mine <= theirs,
            }[op]
    raise AssertionError(condition)


def _ordered(value: Any) -> Any:
    """Numbers as exact ones between the infinities, NaN above all."""
    if isinstance(value, bytes):
        return value
    if isinstance(value, float) and not math.isfinite(value):
        return (2 if math.isnan(value) else 1 if value > 0 else -1, Fraction(0))
    return (0, Fraction(value))


def apply_both(store: GroupStore, model: Model, entry_id: Any, plan: Any) -> None:
    """Apply a plan to store and model; both must take it, or both must not, and of a block or tablet the same rows."""
    try:
        store.apply(entry_id, plan)
        taken = True
    except RowsNotWritten as partly:
        write = model.tablet if isinstance(plan, TabletPlan) else model.block
        assert write(plan) == {row for _, rows in partly.refusals for row in rows}
        return
    except RequestError:
        taken = False
    assert model.apply(plan) == taken, plan
