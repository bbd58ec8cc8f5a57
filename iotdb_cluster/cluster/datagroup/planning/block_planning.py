"""Prepares a block (inserted rows of many devices) for the log: converts values to the types of their series, and
creates missing series.

The leader converts the values, because only the group knows the type of a series at this point of its log. If a series
gets another type before the entry is applied, the replicas refuse its rows.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import product
from typing import cast

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.blocks import (
    ColumnKey,
    DeviceRows,
    Ends,
    Positions,
    block_of,
    counts_of,
    rows_by_device,
    rows_of,
)
from iotdb_cluster.columns.frames import Column, Mask
from iotdb_cluster.columns.texts import Texts, numbers_of
from iotdb_cluster.columns.values import DECIMALS, NUMBERS, WIDER, Values, blank, fitting, rounding_error
from iotdb_cluster.errors import PathNotFound, RequestError, RowsNotWritten, WrongType
from iotdb_cluster.storage.timeseries.schema.shapes import wrong_type
from iotdb_cluster.storage.timeseries.schema.tree import DeviceKinds
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.paths import check_device, check_measurement, nodes_of, series_path, split_series
from iotdb_cluster.types.plans import BlockPlan, CreateSeriesPlan
from iotdb_cluster.types.schema import (
    EXACT_IN_DOUBLE,
    DataType,
    LogicalType,
    Measurement,
    Properties,
    TimeseriesSchema,
    logical_type_in,
)
from iotdb_cluster.types.write_rules import V2020_WRITES, WriteRules

_FEW_DEVICES = 32
"""The most devices for which a look at each one's first text is cheaper than converting their column alone."""


@value
class PreparedBlock:
    """A block of inserted rows that is ready for the log, the plans that create its missing series, and its refused
    rows.
    """

    plan: BlockPlan | None
    """The write of the accepted rows, or None if no row was accepted."""
    is_changed: bool
    creations: tuple[CreateSeriesPlan, ...]
    kept: Positions | None
    """The position of each row of `plan` in the original block; None if no row was removed."""
    refusals: tuple[tuple[RequestError, Positions], ...]

    def outcome(self, applied: RequestError | None) -> RequestError | None:
        """Return the outcome for the original block: the refusals from its preparation, plus those in `applied`.

        `applied` is the outcome of the block's log entry. Its row numbers are translated to those of the original
        block. If `applied` is an error for the whole block, it is returned alone.
        """
        if not self.refusals or (applied is not None and not isinstance(applied, RowsNotWritten)):
            return applied
        refusals = [(error, rows.tolist()) for error, rows in self.refusals]
        if applied is not None:
            assert self.kept is not None
            refusals += [(error, self.kept[list(rows)].tolist()) for error, rows in applied.refusals]
        return RowsNotWritten(refusals)


def takes_values(series_type: DataType, values: Values, given: DataType, rules: WriteRules) -> Mask | bool:
    """Return which values of the type `given` a series accepts, as a mask or as one answer for all.

    A large integer may still be refused later, if it would be rounded.
    """
    if series_type is given or series_type in WIDER.get(given, ()):
        return True
    if not rules.narrows_numbers or given not in NUMBERS or series_type is DataType.TEXT:
        return False
    return fitting(values, series_type)


SeriesLookup = Callable[[str], TimeseriesSchema | None]
"""Returns the definition of the series at a path with all its properties, which `DeviceKinds` leaves out."""


def is_date(props: Properties) -> bool:
    """Return True for the properties of DATE values."""
    return logical_type_in(props) is LogicalType.DATE


class BasePlanner:
    """The base class of `BlockPlanner` and `SparsePlanner`, which prepare a block of inserted rows for the Raft log.

    It has the rules that both share: which rows are refused, and how missing series are created.
    """

    def __init__(self, plan: BlockPlan, find_series: SeriesLookup, *, auto_create: bool) -> None:
        self._find_series = find_series
        self._database = plan.database
        self._block = plan.block
        self._auto_create = auto_create
        self._refusals: list[tuple[RequestError, Positions]] = []
        self._checked_devices: set[str] = set()
        self._checked_measurements: set[str] = set()
        """The measurement names that have been found valid for a new series."""

    def refuse_rows(self, refusals: Iterable[tuple[RequestError, Positions]]) -> None:
        """Refuse some rows for a reason that the caller has found, before `prepare`."""
        self._refusals += refusals

    @property
    def _logged_rules(self) -> WriteRules:
        """The write rules that a block carries into the log if this planner has changed it.

        Only `passes_waiting_expiry` still matters when the entry is applied. Without it, the block gets the default
        rules.
        """
        return self._block.rules if self._block.rules.passes_waiting_expiry else V2020_WRITES

    def _unrefused_rows(self) -> Mask:
        """Return a mask that is False for each row that is refused as a whole."""
        keep = np.ones(self._block.rows, np.bool_)
        for error, positions in self._refusals:
            if not (self._block.rules.refuses_values_alone and isinstance(error, WrongType)):
                keep[positions] = False
        return keep

    def _refusal_of(self, device: str, measurement: str) -> RequestError | None:
        """The error if a series of a device cannot be created, or None."""
        if not self._auto_create:
            path = series_path(device, measurement)
            return PathNotFound(f"{path} does not exist and enable_auto_create_schema is off: create it first")
        try:
            if device not in self._checked_devices:
                check_device(device)
                self._checked_devices.add(device)
            if measurement not in self._checked_measurements:
                check_measurement(measurement)
                self._checked_measurements.add(measurement)
        except RequestError as refusal:
            return refusal.detached()
        return None

    def _date_refusal(self, device: str, measurement: str) -> WrongType | None:
        """Return the error for a DATE if its series is a TIMESTAMP, which would take 20240131 for a time in 1970."""
        path = series_path(device, measurement)
        series = self._find_series(path)
        if series is None or series.logical_type is not LogicalType.TIMESTAMP:
            return None
        return WrongType(f"{path} is TIMESTAMP: a DATE does not fit. Send a time instead")

    def _creations(self, groups: Iterable[tuple[tuple[Measurement, ...], list[str]]]) -> tuple[CreateSeriesPlan, ...]:
        """Return the plans that create series. Each item of `groups` has some new series, and the devices that all get
        them.
        """
        creations: list[CreateSeriesPlan] = []
        for series, devices in groups:
            rounds = _parents_first(devices, {each.name for each in series})
            creations += [CreateSeriesPlan(self._database, each, series) for each in rounds]
        return tuple(creations)


class BlockPlanner(BasePlanner):
    """Prepares a block in table form (one column per measurement) for the log.

    `known` holds the series that the block's devices have in the applied schema.
    """

    def __init__(
        self,
        plan: BlockPlan,
        known: DeviceKinds,
        find_series: SeriesLookup = lambda _: None,
        *,
        auto_create: bool,
    ) -> None:
        super().__init__(plan, find_series, auto_create=auto_create)
        self._kinds, self._kind_of = known
        self._is_changed = False
        """True if the log gets other columns than the original block has."""

    def prepare(self) -> PreparedBlock:
        """Return the typed block and the missing series. A row that cannot be written is refused alone."""
        rows = self._typed()
        creations = self._missing(rows)
        kept: Positions | None = None
        if self._refusals:
            keep = self._unrefused_rows() & rows.has_value()
            kept, rows = np.flatnonzero(keep), rows.where(keep)
            creations = self._missing(rows)
        changed = self._is_changed or kept is not None
        rules = self._logged_rules
        plan = BlockPlan(self._database, block_of(rows, rules=rules) if changed else self._block) if len(rows) else None
        return PreparedBlock(plan, changed, creations, kept, tuple(self._refusals))

    # -- types ---------------------------------------------------------------------------------------------------------

    def _typed(self) -> DeviceRows:
        """Convert all values to the types of their existing or new series."""
        block = self._block
        texts = [Texts(column, block.rows) for column in block.table if column.data_type is None]
        typed = tuple(column for column in block.table if column.data_type is not None) if texts else block.table
        rows = rows_of(Block(block.devices, block.row_ends, block.times, typed))
        columns: dict[ColumnKey, Column] = dict(rows.columns)
        for name in self._names_of_other_types(rows):
            given = {data_type: columns.pop((name, data_type)) for other, data_type in rows.columns if other == name}
            columns |= self._adapted(name, given, rows)
            self._is_changed = True
        if texts:
            columns |= self._converted(texts, rows.ends)
            self._is_changed = True
        return DeviceRows(rows.devices, rows.ends, rows.times, columns)

    def _names_of_other_types(self, rows: DeviceRows) -> list[str]:
        """Return the measurements in which some values may differ in data type from the series that they are written
        to.
        """
        types: dict[str, set[DataType]] = {}
        for name, data_type in rows.columns:
            types.setdefault(name, set()).add(data_type)
        return [
            name
            for name, given in types.items()
            if len(given) > 1 or any(name in known and known[name].data_type not in given for known in self._kinds)
        ]

    def _adapted(self, name: str, given: Mapping[DataType, Column], rows: DeviceRows) -> dict[ColumnKey, Column]:
        """Convert typed values of a measurement to one column for each type that its series have."""
        series_types = np.repeat(self._types_of_series(name, given, rows.ends), rows.counts)
        found: dict[DataType, tuple[Values, Mask]] = {}
        for data_type, column in given.items():
            valid = np.ones(len(rows), np.bool_) if column.valid is None else column.valid
            for series_type in map(DataType, np.unique(series_types[valid]).tolist()):
                here = valid & (series_types == series_type)
                if (takes := takes_values(series_type, column.values, data_type, self._block.rules)) is not True:
                    fits = here & takes
                    if (refused := here & ~fits).any():
                        self._refuse_type(name, data_type, series_type, np.flatnonzero(refused), rows)
                    if not fits.any():
                        continue
                    here = fits
                if data_type is not series_type and is_date(self._props.get((name, data_type), ())):
                    here[self._refuse_dates(name, np.flatnonzero(here), rows)] = False
                if data_type is DataType.INT64 and series_type in DECIMALS:
                    rounded = self._refuse_rounded(name, series_type, Column(column.values, here), column.values.item)
                    here[rounded] = False
                if series_type not in found:
                    found[series_type] = blank(len(rows), series_type), np.zeros(len(rows), np.bool_)
                values, filled = found[series_type]
                values[here] = column.values[here]
                filled |= here
        return {
            (name, data_type): Column(values, None if filled.all() else filled)
            for data_type, (values, filled) in found.items()
        }

    def _refuse_dates(self, name: str, positions: Positions, rows: DeviceRows) -> list[int]:
        """Refuse those of some DATE values whose series cannot take them, and return their rows."""
        refused: list[int] = []
        for place, own in rows_by_device(rows.ends, positions):
            if error := self._date_refusal(rows.devices[place], name):
                self._refusals.append((error, own))
                refused += own.tolist()
        return refused

    def _refuse_rounded(self, name: str, kind: DataType, column: Column, given: Callable[[int], object]) -> list[int]:
        """Refuse the large numbers that have a `rounding_error` for the data type `kind`, and return their rows.

        `given` returns the value of a row as the client has sent it.
        """
        is_large = (column.values >= EXACT_IN_DOUBLE) | (column.values <= -EXACT_IN_DOUBLE)
        rows = np.flatnonzero(is_large if column.valid is None else is_large & column.valid).tolist()
        errors = {row: error for row in rows if (error := rounding_error(str(given(row)), kind, name))}
        self._refusals += [(error, np.array([row])) for row, error in errors.items()]
        return list(errors)

    def _types_of_series(self, name: str, given: Mapping[DataType, Column], ends: Ends) -> NDArray[np.int8]:
        """Return, for each device, the data type of its series `name`. The first value decides the type of a new
        series.
        """
        types = np.full(len(ends), -1, np.int8)
        for number, known in enumerate(self._kinds):
            if name in known:
                types[self._kind_of == number] = known[name].data_type
        row_types = np.full(int(ends[-1]), -1, np.int8)
        for data_type, column in given.items():
            row_types[slice(None) if column.valid is None else column.valid] = data_type
        for place in np.flatnonzero(types < 0).tolist():
            own = row_types[int(ends[place - 1]) if place else 0 : int(ends[place])]
            types[place] = own[np.argmax(own >= 0)]
        return types

    def _refuse_type(
        self, name: str, data_type: DataType, series_type: DataType, positions: Positions, rows: DeviceRows
    ) -> None:
        for place, own in rows_by_device(rows.ends, positions):
            self._refusals.append((wrong_type(rows.devices[place], name, series_type, data_type), own))

    def _converted(self, texts: Sequence[Texts], ends: Ends) -> dict[ColumnKey, Column]:
        """Convert texts to the types of their series. Columns whose series all have the same type share one call."""
        by_type: dict[DataType, list[Texts]] = {}
        others: list[Texts] = []
        has_new_columns = False
        for each in texts:
            types = {known[each.name].data_type if each.name in known else None for known in self._kinds}
            if types == {None}:
                has_new_columns = True
                types = self._types_of_first_rows(each, ends)
            common_type = types.pop() if len(types) == 1 else None
            if common_type is None:
                others.append(each)
            else:
                by_type.setdefault(common_type, []).append(each)
        columns: dict[ColumnKey, Column] = {}
        for data_type, members in by_type.items():
            numbers = numbers_of(members, data_type)
            if numbers is None:
                others += members
            else:
                columns |= {(each.name, data_type): column for each, column in zip(members, numbers, strict=True)}
        for each in others:
            columns |= self._converted_alone(each, ends)
        if has_new_columns:  # New series are created in the order of their columns.
            positions = {each.name: position for position, each in enumerate(texts)}
            columns = dict(sorted(columns.items(), key=lambda item: positions[item[0][0]]))
        if not self._block.rules.rounds_texts:
            for each, data_type in product(texts, DECIMALS):
                if (each.name, data_type) in columns:
                    self._refuse_rounded(each.name, data_type, columns[each.name, data_type], each.at)
        return {key: column for key, column in columns.items() if column.valid is None or column.valid.any()}

    def _types_of_first_rows(self, texts: Texts, ends: Ends) -> set[DataType | None]:
        """Return the types that a new measurement gets in a few devices, or {None} if `_new_types` must find them.

        So the thousands of new columns of a wide row share their calls, too.
        """
        if texts.present is not None or len(ends) > _FEW_DEVICES:
            return {None}
        try:
            return {type_shown_by(texts.at(row), texts.name, self._block.rules) for row in [0, *ends[:-1].tolist()]}
        except RequestError:
            return {None}

    def _converted_alone(self, texts: Texts, ends: Ends) -> dict[ColumnKey, Column]:
        """Convert the texts of a measurement to one column for each type that its series have."""
        places: dict[DataType, Mask] = {}
        for number, known in enumerate(self._kinds):
            series = known.get(texts.name)
            members = self._kind_of == number
            if series is not None:
                places[series.data_type] = places.get(series.data_type, False) | members
            else:
                for data_type, new in self._new_types(texts, members, ends).items():
                    places[data_type] = places.get(data_type, False) | new
        columns: dict[ColumnKey, Column] = {}
        for data_type, members in places.items():
            wanted = None if members.all() else np.repeat(members, counts_of(ends))
            converted, errors = texts.converted(data_type, wanted)
            for row, error in errors.items():
                self._refusals.append((error, np.array([row])))
            columns[texts.name, data_type] = converted
        return columns

    def _new_types(self, texts: Texts, members: Mask, ends: Ends) -> dict[DataType, Mask]:
        """Group the devices in the mask `members` by the data type of their new series, and return a mask for each
        type.

        The first text of a device from which a type can be inferred decides.
        """
        if texts.are_alike():
            return {type_shown_by(texts.at(0), texts.name, self._block.rules): members}
        found: dict[DataType, Mask] = {}
        for place in np.flatnonzero(members).tolist():
            first_row = int(ends[place - 1]) if place else 0
            for row in range(first_row, int(ends[place])):
                if texts.present is not None and not texts.present[row]:
                    continue
                try:
                    data_type = type_shown_by(texts.at(row), texts.name, self._block.rules)
                except RequestError as refusal:
                    first = self._refusal_of(self._block.devices[place], texts.name) or refusal
                    self._refusals.append((first, np.array([row])))
                    continue
                found.setdefault(data_type, np.zeros(len(ends), np.bool_))[place] = True
                break
        return found

    # -- series --------------------------------------------------------------------------------------------------------

    def _missing(self, rows: DeviceRows) -> tuple[CreateSeriesPlan, ...]:
        """The plans that create missing series. If a series cannot be created, its rows are refused."""
        lacking = [tuple(key for key in rows.columns if key[0] not in known) for known in self._kinds]
        if not any(lacking):
            return ()
        kind_of = dict(zip(self._block.devices, self._kind_of.tolist(), strict=True))
        devices: dict[tuple[ColumnKey, ...], list[str]] = {}
        for place, device in enumerate(rows.devices):
            keys = lacking[kind_of[device]]
            if not keys:
                continue
            low, high = rows.bounds(place)
            keys = tuple([key for key in keys if (valid := rows.columns[key].valid) is None or valid[low:high].any()])
            refused = [(key, refusal) for key in keys if (refusal := self._refusal_of(device, key[0])) is not None]
            for key, refusal in refused:
                valid = rows.columns[key].valid
                own = np.arange(low, high) if valid is None else low + np.flatnonzero(valid[low:high])
                self._refusals.append((refusal, own))
            if not refused:
                devices.setdefault(keys, []).append(device)
        return self._creations([(tuple(map(self._new_series, keys)), own) for keys, own in devices.items() if keys])

    @cached_property
    def _props(self) -> Mapping[tuple[str, DataType | None], tuple[tuple[str, str], ...]]:
        """The properties of new series, for the columns that have some."""
        return {(each.name, each.data_type): each.props for each in self._block.table if each.props}

    def _new_series(self, key: ColumnKey) -> Measurement:
        return self._block.rules.new_series(*key, self._props.get(key, ()))


def _parents_first(devices: Sequence[str], measurements: set[str]) -> Iterator[tuple[str, ...]]:
    """Yield the devices in batches, each for one log entry, so that a device below a new series comes after that
    series.

    All devices get the same `measurements`. For example, the device `root.a.b` cannot exist once `root.a` has the
    series `b`. An entry checks all its paths before it creates any, so only a later entry refuses such a device.
    """
    while devices:
        parents = set(devices)
        below = dict.fromkeys([device for device in devices if _lies_below(device, parents, measurements)])
        yield tuple([device for device in devices if device not in below])
        devices = list(below)


def _lies_below(device: str, parents: Container[str], measurements: set[str]) -> bool:
    """Tell whether a device's path is at or below the path of a series, made of one of `parents` and one of
    `measurements`.
    """
    if measurements.isdisjoint(nodes_of(device)):
        return False
    while device:
        device, last = split_series(device)
        if last in measurements and device in parents:
            return True
    return False


def type_shown_by(text: str, measurement: str, rules: WriteRules) -> DataType:
    """Return the type of the new series whose first value is this text. Raises `ValueRefused` if it shows none."""
    return cast(DataType, rules.type_of_new([V2020_WRITES.value_shown_by(text, measurement)]))


def is_mistyped(applied: RequestError | None) -> bool:
    """Tell whether the outcome of an applied block refuses rows because their series had another data type."""
    return isinstance(applied, RowsNotWritten) and any(isinstance(error, WrongType) for error, _ in applied.refusals)


def mistyped_rows(prepared: PreparedBlock, applied: RequestError | None) -> list[int]:
    """Return the rows of the original block whose series changed their type between the preparing and the applying.

    This happens when two requests create the same series at once, or when it is widened. The rows were not written.
    """
    if not isinstance(applied, RowsNotWritten):
        return []
    rows = sorted({row for error, rows in applied.refusals if isinstance(error, WrongType) for row in rows})
    return rows if prepared.kept is None else prepared.kept[rows].tolist()
