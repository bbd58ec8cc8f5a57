"""Prepares the log entries for plans (requested changes of data or schema), on the leader of a data group.

The entries that create missing series come before the insert, in the same batch. So the effect of an entry depends on
the log alone.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import cast

from iotdb_cluster.cluster.datagroup.entries import routed
from iotdb_cluster.cluster.datagroup.incarnations import other_incarnation
from iotdb_cluster.cluster.datagroup.planning.aliases import AliasLookup, block_without_aliases, plan_without_aliases
from iotdb_cluster.cluster.datagroup.planning.block_planning import BlockPlanner, PreparedBlock, SeriesLookup
from iotdb_cluster.cluster.datagroup.planning.series_limit import NO_LIMIT, Allowance, SeriesBudget
from iotdb_cluster.cluster.datagroup.planning.sparse_planning import SparsePlanner
from iotdb_cluster.cluster.datagroup.planning.sparse_text_planning import SparseTextPlanner
from iotdb_cluster.cluster.datagroup.planning.widened_fields import Kinds, wide_creations, with_created
from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.columns.blocks import packed_texts
from iotdb_cluster.columns.tablets import block_of_tablet, names_of
from iotdb_cluster.errors import (
    PathNotFound,
    RequestError,
    StorageGroupUnknown,
    TooManySeries,
    Unsupported,
    ValueRefused,
)
from iotdb_cluster.protocol.payloads.entries import decode_close_file
from iotdb_cluster.protocol.payloads.incarnations import named_incarnations, of_incarnations
from iotdb_cluster.protocol.payloads.moves import in_slots, named_slots
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.storage.timeseries.schema.growth import SchemaGrowth
from iotdb_cluster.storage.timeseries.schema.tree import DeviceKinds, SchemaTree, device_kinds
from iotdb_cluster.system.budgets.large_requests import turn_of
from iotdb_cluster.types import paths
from iotdb_cluster.types.block import Block, BlockColumn, must_be_divided
from iotdb_cluster.types.entries import PLAN_KINDS, EntryKind, Payload
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from iotdb_cluster.types.helpers.frozen import value
from iotdb_cluster.types.identity import Slot
from iotdb_cluster.types.incarnations import OLD_INCARNATION, Incarnation, Named, named
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.plans import (
    BlockListPlan,
    BlockPlan,
    ChangePropertiesPlan,
    CheckReportedPlan,
    CreateSeriesPlan,
    CreateTimeseriesPlan,
    DeletePlan,
    DeleteStorageGroupPlan,
    DeleteTimeseriesPlan,
    DeleteTimesPlan,
    ExpirePlan,
    InsertPlan,
    NamedSeries,
    Plan,
    PlanKind,
    RefuseEarlierRunsPlan,
    SetStorageGroupPlan,
    SetTtlPlan,
    TabletPlan,
    TakeChangesPlan,
    WatchedBlockPlan,
    WatchPlan,
    WidenPlan,
)
from iotdb_cluster.types.schema import Measurement
from iotdb_cluster.types.widening import former_types, widening_advice
from iotdb_cluster.types.write_rules import CURRENT_TEXT_WRITES, V2020_WRITES

_STALE_REFUSALS = (StorageGroupUnknown, PathNotFound, ValueRefused, TooManySeries)
"""The errors with which a member may wrongly refuse a valid plan, if it has not applied all entries yet."""

_CHECKS: dict[PlanKind, Callable[[str], object]] = {
    PlanKind.INSERT: paths.check_device,
    PlanKind.INSERT_PREFERRING_DOUBLE: paths.check_device,
    PlanKind.BATCHINSERT: paths.check_device,
    PlanKind.DELETE: paths.check_pattern,
    PlanKind.DELETE_BETWEEN: paths.check_pattern,
    PlanKind.DELETE_NAMED: paths.check_pattern,
    PlanKind.DELETE_NAMED_TIMESERIES: paths.check_pattern,
    PlanKind.SET_STORAGE_GROUP: paths.check_database,
    PlanKind.CREATE_TIMESERIES: paths.check_series,
    PlanKind.CREATE_SERIES: paths.check_database,
    PlanKind.COPY_SERIES: paths.check_database,
    PlanKind.CHANGE_PROPERTIES: paths.check_series,
    PlanKind.WIDEN: paths.check_series,
    PlanKind.DELETE_TIMESERIES: paths.check_pattern,
    PlanKind.DELETE_STORAGE_GROUP: paths.check_database,
    PlanKind.SET_TTL: paths.check_database,
    PlanKind.EXPIRE: paths.check_database,
    PlanKind.EXPIRE_DEVICES: paths.check_database,
    PlanKind.EXPIRE_IN_PART: paths.check_database,
    PlanKind.EXPIRE_WITH_EXCEPTIONS: paths.check_database,
    PlanKind.TAKE_CHANGES: paths.check_database,
    PlanKind.CHECK_REPORTED: paths.check_database,
    PlanKind.REFUSE_EARLIER_RUNS: paths.check_database,
    PlanKind.DELETE_TIMES: paths.check_database,
    PlanKind.WATCH: paths.check_database,
    PlanKind.WATCHED_BLOCK: paths.check_database,
    PlanKind.DELETE_WATCHED_TIMESERIES: paths.check_pattern,
    PlanKind.DELETE_RENAMED_TIMESERIES: paths.check_pattern,
    PlanKind.BLOCK: paths.check_database,
    PlanKind.BLOCK_LIST: paths.check_database,
}


def check_target(kind: PlanKind, path: str) -> None:
    """Raise `PathIllegal` if no plan of this kind can have this path. Cheap even for a very long path."""
    _CHECKS[kind](path)


@value
class PlannedBlock:
    """The result of preparing one block of inserted rows for the Raft log, as part of a batch of requested changes.

    `position` is the index of the block's log entry in `Prepared.payloads`. It is None if no row was accepted, so that
    the block needs no entry.
    """

    position: int | None
    prepared: PreparedBlock


@dataclass(slots=True)
class Prepared:
    """The payloads of the log entries for a batch of plans. No payload is larger than `entry_max_bytes`.

    `results[i]` is the position of the payload for plan i, the error that refused it, or a `PlannedBlock` if the plan
    is a single block. `databases` are those that this batch creates, with their incarnations. Later plans of the batch
    may use them.
    """

    entry_max_bytes: int
    plan_kind: int
    payloads: list[Payload] = field(default_factory=list)
    plans: list[object | None] = field(default_factory=list)
    results: list[int | RequestError | PlannedBlock] = field(default_factory=list)
    databases: dict[str, Incarnation] = field(default_factory=dict)
    deletes_database: bool = False
    slots: tuple[Slot, ...] = ()
    """The slots that the current plan names. The entries that it needs name them, too."""
    incarnations: Named = ()
    """The database incarnations that the current plan names. The entries that it needs name them, too."""
    budget: SeriesBudget | None = None
    """The memory left for the new series of this batch. It is None until a plan may create a series."""

    def encode(self, plan: Plan) -> bytes:
        return of_incarnations(self.incarnations, encode_plan(plan))

    def in_own_bytes[Blocks: (BlockPlan, BlockListPlan)](self, plan: Blocks) -> tuple[Blocks, bytes]:
        """Encode a plan with blocks of rows. Return an equal plan whose values refer to the encoded bytes, and these
        bytes.

        So memory holds the values only once.
        """
        data = self.encode(plan)
        return cast(Blocks, decode_plan(data, named_incarnations(data)[1])), data

    def check_undivided(self, data: bytes) -> None:
        """Raise `BlockMustBeSplit` if the plan `data` is too large for one entry. The sender then divides the plan."""
        # The slots come before the plan, and count towards the size of the entry.
        size = len(in_slots(self.slots, b"")) + len(data)
        if size > self.entry_max_bytes:
            raise must_be_divided()

    def add(self, plan: Plan, data: bytes | None = None) -> int:
        """Add a payload and return its position. Raise `RequestError` if it is too large.

        `data` is what `encode` would return, if the caller has that already.
        """
        body = in_slots(self.slots, self.encode(plan) if data is None else data)
        if len(body) > self.entry_max_bytes:
            # No follower could receive it, so the group would stand still until another member leads it.
            raise RequestError(
                f"{len(body)} bytes are too many for one entry of the log, which frame_max_mb limits to "
                f"{self.entry_max_bytes}: send fewer rows at once"
            )
        self.payloads.append(Payload(self.plan_kind, body))
        self.plans.append(routed(self.slots, self.incarnations, plan))
        return len(self.payloads) - 1

    def outcomes(self, of_payloads: Sequence[Outcome]) -> list[Outcome]:
        """Translate the outcomes of the payloads to an outcome for each plan."""
        found: list[Outcome] = []
        for result in self.results:
            if isinstance(result, PlannedBlock):
                found.append(result.prepared.outcome(None if result.position is None else of_payloads[result.position]))
            else:
                found.append(of_payloads[result] if isinstance(result, int) else result)
        return found

    def may_be_behind(self) -> bool:
        """True if a plan was refused, but may be accepted once this member has applied more entries."""
        for result in self.results:
            if isinstance(result, PlannedBlock):
                if any(isinstance(error, _STALE_REFUSALS) for error, _ in result.prepared.refusals):
                    return True
            elif isinstance(result, _STALE_REFUSALS):
                return True
        return False


CLOSE_FILE = bytes((PlanKind.CLOSE_FILE,))
_DELETES = (
    DeletePlan,
    DeleteTimesPlan,
    DeleteTimeseriesPlan,
    DeleteStorageGroupPlan,
    ExpirePlan,
    TakeChangesPlan,
    CheckReportedPlan,
    RefuseEarlierRunsPlan,
    WatchPlan,
)


@dataclass(frozen=True, slots=True)
class Planner:
    """Turns requested changes (plans) into the log entries of one data group, according to the group's applied
    schema.
    """

    holds_database: Callable[[str], bool]
    matches: Callable[[str], bool]
    database_of: Callable[[str], str | None]
    auto_create: bool
    known_series: Callable[[tuple[str, ...]], DeviceKinds] = lambda devices: device_kinds([{}] * len(devices))
    has_series: Callable[[InsertPlan | BlockPlan | BlockListPlan], bool] = lambda _: False
    """Returns True if each value of an insert has an existing series of its type. Then the insert needs no
    preparation.
    """
    entry_max_bytes: int = 1 << 31
    incarnation_of: Callable[[str], Incarnation | None] = lambda _: OLD_INCARNATION
    """Returns the incarnation of a database that `database_of` has returned. Both functions follow the meta log."""
    series_allowance: Callable[[], Allowance] = lambda: NO_LIMIT
    schema_growth: Callable[[], SchemaGrowth] = lambda: SchemaGrowth(SchemaTree())
    table_of: Callable[[str], str | None] = lambda _: None
    kinds_below: Callable[[str], Kinds] = lambda _: ()
    has_widened_series: Callable[[], bool] = lambda: False
    find_series: SeriesLookup = lambda _: None
    aliases_of: AliasLookup = lambda _: {}
    check_unsealed: Callable[[str], None] = lambda _: None

    def prepare(
        self, plans: Iterable[bytes], full: RequestError | None = None, plan_kind: int = PLAN_KINDS[MINIMUM_FORMAT]
    ) -> Prepared:
        """Prepare payloads for `plans`, each after the entries that it needs. A bad plan is refused alone.

        `full` is the error for plans that need disk space, or None if there is enough.
        """
        prepared = Prepared(self.entry_max_bytes, plan_kind)
        for given in plans:
            try:
                prepared.slots, data = named_slots(given)
                if data[:1] == CLOSE_FILE:
                    prepared.results.append(self._close_file(data[1:], prepared))
                    continue
                prepared.incarnations, offset = named_incarnations(data)
                plan = decode_plan(data, offset)
                if full is not None and _needs_room(plan):
                    raise full
                if isinstance(plan, BlockPlan):
                    prepared.results.append(self._add_block(plan, data, prepared))
                    continue
                if isinstance(plan, BlockListPlan):
                    prepared.results.append(self._add_block_list(plan, data, prepared))
                    continue
                if isinstance(plan, TabletPlan):
                    prepared.results.append(self._add_tablet(plan_without_aliases(plan, self.aliases_of), prepared))
                    continue
                if isinstance(plan, InsertPlan):
                    prepared.results.append(self._add_row(plan, data, prepared))
                    continue
                self._add_requirements(plan, prepared)
                if isinstance(plan, DeletePlan) or (isinstance(plan, DeleteTimeseriesPlan) and not plan.watch):
                    prepared.results.append(prepared.add(_with_named_series(plan)))
                    continue
                prepared.results.append(prepared.add(plan, data))
            except RequestError as refusal:
                prepared.results.append(refusal.detached())
        return prepared

    def _close_file(self, body: bytes, prepared: Prepared) -> int:
        """Append the payload of a CLOSE_FILE log entry to `prepared.payloads`, and return its position in that list.

        The entry asks for a flush. Raise `StorageGroupUnknown` if this data group does not hold the database that it
        names.
        """
        database = decode_close_file(body).database
        if not self.holds_database(database):
            raise StorageGroupUnknown(f"{database} is not a database of this data group")
        prepared.payloads.append(Payload(EntryKind.CLOSE_FILE, body))
        prepared.plans.append(None)
        return len(prepared.payloads) - 1

    def _add_block(self, plan: BlockPlan, data: bytes, prepared: Prepared) -> PlannedBlock:
        """Add a block after the entries that create its series."""
        found = self._prepare_block(plan, data, prepared)
        if found.is_changed and found.plan is not None:
            # `found.plan` would keep the whole request in memory until the next flush.
            plan, data = prepared.in_own_bytes(found.plan)
        if plan.database == paths.ROOT:
            if found.creations or found.refusals:
                raise must_be_divided()
            prepared.check_undivided(data)
        for creation in found.creations:
            prepared.add(creation)
        return PlannedBlock(None if found.plan is None else prepared.add(plan, data), found)

    def _add_block_list(self, plan: BlockListPlan, data: bytes, prepared: Prepared) -> int:
        """Add a list of blocks after the entries that create its series, and return the position of its payload.

        Raise `BlockMustBeSplit` if a row is refused, so that the sender divides the list.
        """
        creations: list[CreateSeriesPlan] = []
        if not self.has_series(plan):
            found = [self._prepare_listed(BlockPlan(plan.database, block), data, prepared) for block in plan.blocks]
            creations = [creation for each in found for creation in each.creations]
            if any(each.is_changed for each in found):
                blocks = tuple([each.plan.block for each in found if each.plan])
                plan, data = prepared.in_own_bytes(BlockListPlan(plan.database, blocks))
        prepared.check_undivided(data)
        for creation in creations:
            prepared.add(creation)
        return prepared.add(plan, data)

    def _prepare_listed(self, plan: BlockPlan, data: bytes, prepared: Prepared) -> PreparedBlock:
        """Prepare one block of a list. Raise `BlockMustBeSplit` if a list cannot have this block."""
        found = self._prepare_block(plan, data, prepared)
        if found.plan is None or found.refusals or (found.creations and plan.database == paths.ROOT):
            raise must_be_divided()
        return found

    def _prepare_block(self, plan: BlockPlan, data: bytes, prepared: Prepared) -> PreparedBlock:
        """Convert the values of a block and find its missing series. `data` is the plan in which it came."""
        if self.has_series(plan):
            return PreparedBlock(plan, False, (), None, ())
        if plan.database != paths.ROOT:
            self._open_database(plan.database, prepared)
        with turn_of(data):
            return self._budget(prepared).limited(self._typed_block(plan))

    def _typed_block(self, plan: BlockPlan) -> PreparedBlock:
        """Convert the values of a block to the types of their series, and plan the missing series.

        The first value decides the type of a new series, unless its field was widened in the other devices.
        """
        if renamed := block_without_aliases(plan.block, self.aliases_of):
            plan = BlockPlan(plan.database, renamed.block)

        def prepare(known: DeviceKinds) -> PreparedBlock:
            sparse_kind = SparseTextPlanner if plan.block.has_sparse_texts else SparsePlanner
            kind = sparse_kind if plan.block.is_sparse else BlockPlanner
            planner = kind(plan, known, self.find_series, auto_create=self.auto_create)
            if renamed is None:
                return planner.prepare()
            planner.refuse_rows(renamed.refusals)
            return replace(planner.prepare(), is_changed=True)

        known = self.known_series(plan.block.devices)
        block = prepare(known)
        wide = wide_creations(block.creations, self.table_of, self.kinds_below) if self.has_widened_series() else []
        if not wide:
            return block
        block = prepare(with_created(known, plan.block.devices, wide))
        return replace(block, creations=(*wide, *block.creations))

    def _budget(self, prepared: Prepared) -> SeriesBudget:
        if prepared.budget is None:
            prepared.budget = SeriesBudget(self.series_allowance(), self.schema_growth())
        return prepared.budget

    def _add_row(self, plan: InsertPlan, data: bytes, prepared: Prepared) -> int:
        """Add a row of texts after the entries that create its series, and return the position of its payload."""
        if self.has_series(plan):
            return prepared.add(plan, data)
        renamed = plan_without_aliases(plan, self.aliases_of)
        # The row goes into the log with its texts. Its block only finds the missing series.
        block = _block_of_row(renamed)
        opened = self._open_database(block.devices[0], prepared)
        self._add_missing_series(BlockPlan(opened, block), prepared)
        return prepared.add(renamed, data if renamed is plan else None)

    def _add_tablet(self, tablet: TabletPlan, prepared: Prepared) -> int:
        """Add a tablet (rows of one device, from the IoTDB 0.10 interface) as a block, and return the position of its
        payload.

        The sender does not convert it, because a tablet is refused as a whole, and a block row by row.
        """
        block = block_of_tablet(tablet)
        database = self._open_database(block.devices[0], prepared)
        if not block.rows:  # A block has rows. This plan changes nothing.
            return prepared.add(CreateSeriesPlan(database, block.devices, ()))
        plan, data = prepared.in_own_bytes(BlockPlan(database, block))
        if not self.has_series(plan):
            checked = self._add_missing_series(plan, prepared)
            if checked.is_changed and checked.plan is not None:
                plan, data = prepared.in_own_bytes(checked.plan)
        return prepared.add(plan, data)

    def _add_requirements(self, plan: Plan, prepared: Prepared) -> None:
        """Check a plan and add the entries that must come before it."""
        match plan:
            case CreateTimeseriesPlan():
                paths.check_series(plan.path)
                opened = self._open_database(plan.path, prepared)
                device, name = paths.split_series(plan.path)
                creation = CreateSeriesPlan(opened, (device,), (Measurement(name, plan.data_type),))
                self._budget(prepared).check(creation)
            case CreateSeriesPlan():
                self._open_database(plan.database, prepared, creates_series=bool(plan.measurements))
                self._budget(prepared).check(plan)
            case ChangePropertiesPlan():
                self._budget(prepared).check_properties(plan)  # The rest is checked when it is applied.
            case WidenPlan():
                pass  # checked when it is applied, because an entry that changes the series may not be applied yet
            case DeletePlan() | DeleteTimeseriesPlan():
                paths.check_pattern(plan.path)
                if not self.matches(plan.path):
                    database = self.database_of(plan.path)
                    if database is not None and not self._is_named(database, prepared):
                        raise other_incarnation()  # The matches may be in another group now.
                    raise PathNotFound(f"{plan.path} matches no series here")
            case DeleteStorageGroupPlan():
                # Checked when it is applied, because an entry that creates the database may not be applied yet.
                prepared.deletes_database = True
            case WatchedBlockPlan():
                if not self.has_series(plan.unwatched):
                    raise PathNotFound(f"a series of {plan.block.devices[0]} was deleted, or got another type")
            case ExpirePlan() | TakeChangesPlan() | CheckReportedPlan() | WatchPlan() | DeleteTimesPlan():
                if not self.holds_database(plan.path):
                    raise StorageGroupUnknown(f"{plan.path} is not a database of this data group")
            case RefuseEarlierRunsPlan():
                # The late results may be the first rows of the database in this group.
                self._open_database(plan.path, prepared, creates_series=False)
            case SetStorageGroupPlan() | SetTtlPlan():
                raise Unsupported(f"{type(plan).__name__} goes to the meta group, not to a data group")

    def _add_missing_series(self, plan: BlockPlan, prepared: Prepared) -> PreparedBlock:
        """Add the entries that create the missing series of a row or tablet, or refuse it as a whole.

        As in IoTDB 0.10, a tablet must have the types of its series. Only a series whose type was widened also takes
        values of its former types.
        """
        (device,) = plan.block.devices
        paths.check_device(device)
        known = self.known_series((device,))
        for column in plan.block.table:
            series, given = known.kinds[0].get(column.name), column.data_type
            if series is None or given is None:
                continue
            if given not in (series.data_type, *former_types(series.data_type, series.props)):
                raise ValueRefused(
                    f"{device}.{column.name} is {series.data_type.name}, the tablet has {given.name} values"
                    + widening_advice(series.sql_type, given)
                )
        checked = BlockPlanner(plan, known, auto_create=self.auto_create).prepare()
        if checked.refusals:
            raise checked.refusals[0][0]
        for creation in checked.creations:
            self._budget(prepared).check(creation)
            prepared.add(creation)
        return checked

    def _open_database(self, path: str, prepared: Prepared, *, creates_series: bool = True) -> str:
        """Return the database of a path. If this data group does not hold it yet, add the log entry that creates it
        here.
        """
        database = self.database_of(path)
        if database is None:
            raise StorageGroupUnknown(f"no database is a prefix of {path}: create it first")
        if creates_series:
            self.check_unsealed(database)
        if database not in prepared.databases and not self.holds_database(database):
            if not self._is_named(database, prepared):
                raise StorageGroupUnknown(f"the database of {path} was dropped and created again: repeat the request")
            prepared.databases[database] = max(prepared.incarnations, default=OLD_INCARNATION)
            prepared.add(SetStorageGroupPlan(database))
        return database

    def _is_named(self, database: str, prepared: Prepared) -> bool:
        """True if the current plan names the incarnation that a database has in the meta log."""
        return named([self.incarnation_of(database)]) == prepared.incarnations


def _with_named_series(plan: DeletePlan | DeleteTimeseriesPlan) -> Plan:
    """Return a delete plan whose field `named` says which series its statement named.

    Only a delete with this field is recorded as exact. So the deletes of the 2020 interface get it, too.
    """
    if plan.named is not None:
        Pattern.of_statement(plan.named.pattern)
        return plan
    return replace(plan, named=NamedSeries(plan.path, matches_below=True, by_alias=False))


def _needs_room(plan: Plan) -> bool:
    """Return True if a plan needs disk space, so that a full disk refuses it.

    Plans that free space do not. Nor do those that they depend on: watches, the bookkeeping of continuous queries, and
    the plan without series that creates an empty database in a group.
    """
    if isinstance(plan, CreateSeriesPlan):
        return bool(plan.measurements)
    return not isinstance(plan, _DELETES)


def check_first(data: bytes) -> None:
    """Raise the error that would refuse an encoded plan in an empty database. So no database is created for a bad
    plan.
    """
    nothing_there = Planner(
        holds_database=lambda _: True,
        matches=lambda _: False,
        database_of=lambda path: path,
        auto_create=True,
    )
    (result,) = nothing_there.prepare((data,)).results
    if isinstance(result, PlannedBlock) and result.position is None:
        result = result.prepared.refusals[0][0]
    if isinstance(result, RequestError):
        raise result


def _block_of_row(plan: InsertPlan) -> Block:
    """Return a block with the text values of a single row, and a placeholder timestamp. Raise `ValueRefused`."""
    device, names = names_of(plan)
    if len(plan.values) != len(names):
        raise ValueRefused(f"{device}: {len(names)} measurements, but {len(plan.values)} values")
    columns: dict[str, BlockColumn] = {}
    for name, text in zip(names, plan.values, strict=True):
        if text is None:
            raise ValueRefused(f"{name}: no value")
        columns.setdefault(name, BlockColumn(name, None, packed_texts([text.encode()])))
    rules = CURRENT_TEXT_WRITES if plan.prefers_double else V2020_WRITES
    return Block((device,), (1).to_bytes(4, "little"), bytes(8), tuple(columns.values()), rules=rules)
