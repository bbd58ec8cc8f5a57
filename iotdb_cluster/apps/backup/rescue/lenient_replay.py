"""Applies log entries to a store that lacks the effects of some earlier ones.

A node would refuse a write whose series, database or slot it does not know. Here, the entry that created the series,
database or slot may be lost. So a write creates what it needs, and in case of doubt, points are kept.
"""

from collections.abc import Sequence
from contextlib import closing, suppress
from functools import cached_property

from iotdb_cluster.apps.backup.rescue.logged_writes import (
    SeriesKey,
    filled_columns,
    fitting_types,
    last_types,
    plan_in,
    tables_in,
    wider_type_for,
)
from iotdb_cluster.apps.backup.rescue.scratch_store import ScratchStore
from iotdb_cluster.cluster.datagroup.entries import RoutedPlan, decode_entry
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.columns.blocks import DeviceRows, block_of, rows_of
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.tablets import block_of_tablet, names_of
from iotdb_cluster.columns.widening import WideKeys, WidenedSeries, are_rounded
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.moves import GroupStep
from iotdb_cluster.storage.timeseries.watches import WatchEnded, WrittenMeanwhile
from iotdb_cluster.topology.moves import Adoption, MoveStep
from iotdb_cluster.types.block import Block, database_runs
from iotdb_cluster.types.buckets import Buckets, bucket_of
from iotdb_cluster.types.entries import CloseFile, Entry
from iotdb_cluster.types.identity import LogIndex
from iotdb_cluster.types.incarnations import OLD_INCARNATION, Incarnation
from iotdb_cluster.types.paths import ROOT, is_prefix, nodes_of, series_path
from iotdb_cluster.types.plans import (
    BlockListPlan,
    BlockPlan,
    CreateSeriesPlan,
    CreateTimeseriesPlan,
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    DeleteTimesPlan,
    ExpirePlan,
    InsertPlan,
    Plan,
    SetStorageGroupPlan,
    TabletPlan,
    WatchedBlockPlan,
    WidenPlan,
    WidenStep,
)
from iotdb_cluster.types.schema import DataType, Measurement
from iotdb_cluster.types.widening import can_widen, former_types, may_round, wider_types
from iotdb_cluster.types.write_rules import V2020_WRITES

_POINTS_AT_ONCE = 65_536


class LenientReplay:
    """Applies log entries to a store that has missed earlier ones, creating the databases and series they need.

    `entries` has all entries that will be applied. If the incarnation of a database is unknown, it
    counts as `OLD_INCARNATION`.
    """

    def __init__(self, copy: ScratchStore, entries: Sequence[Entry], state: MetaState) -> None:
        self._copy = copy
        self._store = copy.store
        self._entries = entries
        self._state = state
        self.guessed_series: list[str] = []
        """The series whose type had to be guessed from values that were logged as text."""
        self.replaced_series: list[str] = []
        """The series that a lost entry had deleted, as later writes of another type show."""
        self.refusals: list[str] = []
        """Why writes were refused, in whole or in part. The node may have refused them, too."""

    def apply(self, entry: Entry) -> None:
        self._store.mark_applied(entry.id)
        change = decode_entry(entry)
        if isinstance(change, RoutedPlan):
            self._apply_plan(change.plan, max(change.incarnations, default=OLD_INCARNATION))
        elif isinstance(change, GroupStep):
            # The other steps delete the points of slots, and these are uncertain.
            # A store without a context has taken all files of its directory, including those of moves.
            if change.kind is MoveStep.INSTALL and self._store.context:
                self._copy.apply(entry)
        elif change is not None and not isinstance(change, Adoption | CloseFile):
            self._apply_plan(change, OLD_INCARNATION)

    def _apply_plan(self, plan: Plan, incarnation: Incarnation) -> None:
        if isinstance(plan, InsertPlan | TabletPlan | BlockPlan | BlockListPlan):
            try:
                self._write(plan)
            except RequestError as refusal:
                self.refusals.append(refusal.message)
        elif isinstance(plan, WatchedBlockPlan):
            try:
                self._run(plan)
            except RequestError as refusal:
                # The entry that began the watch, or one that created the series, may be lost.
                if isinstance(refusal, WatchEnded) or not isinstance(refusal, WrittenMeanwhile):
                    self._apply_plan(plan.unwatched, incarnation)
        else:
            # Such a plan holds no points. It fails if its effect is there already, or if its series is unknown.
            with suppress(RequestError):
                self._change(plan, incarnation)

    def _change(self, plan: Plan, incarnation: Incarnation) -> None:
        match plan:
            case CreateSeriesPlan(database):
                self._create_database(database)
            case CreateTimeseriesPlan(path):
                self._database_of(path)
            case WidenPlan(path, data_type, WidenStep.FINISH):
                self._widen(path, data_type)  # The entry of its watch may be lost.
                return
            case DeletePlan() | DeleteTimesPlan() | DeleteTimeseriesPlan() | DeleteStorageGroupPlan() | ExpirePlan():
                if any(self._is_newer(path, incarnation) for path in self._copy.slots.databases_met(plan.path)):
                    return
        self._store.apply(self._store.applied, plan, incarnation=incarnation)

    def _is_newer(self, database: str, incarnation: Incarnation) -> bool:
        """Tell whether the store may hold a later incarnation of a database than `incarnation`.

        A deletion that was meant for a dropped database must not affect a new one with the same path.
        """
        if self._last_creations.get(database, 0) > self._store.applied.index:
            return (self._store.schema.incarnation_of(database) or OLD_INCARNATION) > incarnation
        known = (self._store.schema.incarnation_of(database), self._state.incarnation_of(database))
        return any(each is not None and each > incarnation for each in known)

    @cached_property
    def _last_creations(self) -> dict[str, LogIndex]:
        plans = ((plan_in(entry), entry.index) for entry in self._entries)
        return {plan.path: index for plan, index in plans if isinstance(plan, SetStorageGroupPlan)}

    # -- writes

    def _write(self, plan: InsertPlan | TabletPlan | BlockPlan | BlockListPlan) -> None:
        if isinstance(plan, InsertPlan):
            self._write_row(plan)
        elif isinstance(plan, TabletPlan):
            self._write_block(block_of_tablet(plan))
        else:
            if plan.database != ROOT:
                self._create_database(plan.database)
            for block in tables_in(plan):
                self._write_block(block)

    def _write_row(self, row: InsertPlan) -> None:
        device, names = names_of(row)
        for name, text in zip(names, row.values, strict=False):
            known = self._store.schema.find(series_path(device, name))
            if known is None:
                data_type = self._last_types.get((device, name))
                if data_type is None:
                    data_type = self._fitting_types.get((device, name), DataType.TEXT)
                    self.guessed_series.append(series_path(device, name))
                self._create_series(device, V2020_WRITES.new_series(name, data_type))
            elif (wider := wider_type_for(text, known.data_type)) is not None and self._widen(known.path, wider):
                self.guessed_series.append(known.path)
        self._run(row)

    def _write_block(self, block: Block) -> None:
        """Write a block of rows one database at a time, so that a refusal does not lose other databases' rows."""
        if not self._store.schema.has_series(BlockPlan(ROOT, block)):
            for device, column in filled_columns(block):
                if column.data_type is not None:
                    self._provide_series(device, block.rules.new_series(column.name, column.data_type, column.props))
            block = self._in_wider_types(block)
        for database, first, end in database_runs(block.devices, self._database_of):
            is_whole = end - first == len(block.devices)
            own = block if is_whole else block_of(rows_of(block, block.devices).of_devices(first, end))
            try:
                self._run(BlockPlan(database or ROOT, own))
            except RequestError as refusal:
                self.refusals.append(refusal.message)

    def _provide_series(self, device: str, measurement: Measurement) -> None:
        """Make sure that a series exists for a write. An existing one of another type may be widened, or replaced.

        The existing series is changed only if the new type fits the type in the last logged block or widening of that
        series (see `last_types`).
        """
        path = series_path(device, measurement.name)
        known = self._store.schema.find(path)
        if known is not None:
            given = measurement.data_type
            last_type = self._last_types.get((device, measurement.name))
            if given in (known.data_type, *former_types(known.data_type, known.props)):
                return
            if last_type in (given, *wider_types(given)) and self._widen(path, given):
                return
            if last_type is not given:
                return
            self.replaced_series.append(path)
            self._run(DeleteTimeseriesPlan(path), frozenset({bucket_of(device)}))
        self._create_series(device, measurement)

    def _widen(self, path: str, data_type: DataType) -> bool:
        """Widen the type of a series, as a lost entry may have done. Return False if the node cannot have done so."""
        known = self._store.schema.find(path)
        if known is None or not can_widen(known.logical_type or known.data_type, data_type):
            return False
        if may_round(known.data_type, data_type) and self._has_rounded(path):
            return False
        for step in (WidenStep.WATCH, WidenStep.FINISH):
            self._run(WidenPlan(path, data_type, step, "rescue"))
        return True

    def _has_rounded(self, path: str) -> bool:
        with closing(self._store.reads.open_series(path)) as reader:
            while len(values := reader.next_batch(_POINTS_AT_ONCE)[1]):
                if are_rounded(Column(values)).any():
                    return True
        return False

    def _in_wider_types(self, block: Block) -> Block:
        """Convert a block's values to the wider types that their series already have, unless that would round one.

        The rescued schema may be newer than this write, and already include a widening that comes later in the log.
        """
        of_device: dict[str, WideKeys] = {}
        for device, column in filled_columns(block):
            known = self._store.schema.find(series_path(device, column.name))
            if known is not None and column.data_type is not None and can_widen(column.data_type, known.data_type):
                of_device[device] = of_device.get(device, frozenset()) | {(column.name, known.data_type)}
        if not of_device:
            return block
        rows = rows_of(block)
        converted = WidenedSeries(of_device).convert(rows)
        if _large_integers(converted) < _large_integers(rows):
            return block
        return block_of(converted, rules=block.rules)

    @cached_property
    def _last_types(self) -> dict[SeriesKey, DataType | None]:
        return last_types(self._entries)

    @cached_property
    def _fitting_types(self) -> dict[SeriesKey, DataType]:
        return fitting_types(self._entries)

    def _create_series(self, device: str, measurement: Measurement) -> None:
        self._run(CreateSeriesPlan(self._database_of(device), (device,), (measurement,), is_copy=True))

    def _database_of(self, path: str) -> str:
        """Return the database of a device or series, and create it if it is missing.

        If neither the store nor the meta group knows a database for the path, its first level below `root` becomes
        one.
        """
        database = self._copy.slots.owner(path) or self._state.claimed_database_of(path) or ".".join(nodes_of(path)[:2])
        self._create_database(database)
        return database

    def _create_database(self, path: str) -> None:
        """Create a database if it is missing.

        If the meta group has this database, the store's databases above or below its path must have been dropped, and
        are removed.
        """
        if self._store.schema.has_database(path):
            return
        if path in self._state.databases:
            nested = [
                other for other in self._store.schema.databases() if is_prefix(other, path) or is_prefix(path, other)
            ]
            self._store.release_databases(self._store.applied, nested)
        self._run(SetStorageGroupPlan(path))

    def _run(self, plan: Plan, buckets: Buckets | None = None) -> None:
        self._store.apply(self._store.applied, plan, buckets)


def _large_integers(rows: DeviceRows) -> int:
    """The number of INT64 values that a DOUBLE cannot hold."""
    return sum([int(are_rounded(column).sum()) for key, column in rows.columns.items() if key[1] is DataType.INT64])
