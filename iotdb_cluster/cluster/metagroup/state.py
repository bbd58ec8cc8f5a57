"""The state machine of the meta group: an immutable value, and `apply`, which returns the next one.

The state depends on the log alone, so all nodes have the same state at the same index. If an entry can't be applied,
every node gets the same error as its outcome.
"""

from bisect import bisect_left
from dataclasses import dataclass, field, replace
from functools import cached_property, reduce
from hashlib import blake2b

from iotdb_cluster.cluster.metagroup.accounts import AccountChange, Accounts
from iotdb_cluster.cluster.metagroup.backups import (
    AccountsRestored,
    BackupMade,
    Backups,
    BackupStep,
    Restore,
    RestoreBegun,
    RestoreDone,
    RestoreUnfinished,
)
from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import IncompleteRecord, RangesChanged
from iotdb_cluster.cluster.metagroup.continuous.query import NOTHING_DEFERRED
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries, PlanOutdated
from iotdb_cluster.cluster.metagroup.continuous.steps import (
    ContinuousQueryAdded,
    ContinuousQueryAdvanced,
    ContinuousQueryDropped,
    ContinuousQueryStep,
    ContinuousQueryTakenOver,
    ExpiryAllowed,
    IncompleteRangesChanged,
    LossesCleared,
    PointsChanged,
    RulesAdded,
    ZoneRulesAdopted,
)
from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped, Incarnations, Purged
from iotdb_cluster.cluster.metagroup.databases.placement import PlacementPlan, SizeReport, Spread, after_spread
from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeyChanges, TagKeys
from iotdb_cluster.cluster.metagroup.databases.time_base import TimeBase
from iotdb_cluster.cluster.metagroup.databases.ttls import Ttls
from iotdb_cluster.cluster.metagroup.databases.unknown_databases import (
    UnknownDatabases,
    UnknownFound,
    unknown_database_text,
)
from iotdb_cluster.cluster.metagroup.entries import (
    DatabasePlan,
    FormatChange,
    GroupMembers,
    HistoryOrder,
    MetaChange,
    NewMembership,
    NewTagKeys,
    NodeChange,
    NodeRemoval,
    NodeStart,
    ReplicaCount,
    SlotStep,
    decode_change,
)
from iotdb_cluster.cluster.metagroup.jobs import JobDropped, JobReported, Jobs, JobStep
from iotdb_cluster.cluster.metagroup.membership.arrivals import NodeAddition
from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap
from iotdb_cluster.cluster.metagroup.membership.moves import after_intent, after_progress
from iotdb_cluster.cluster.metagroup.membership.replacements import ReplacementStep
from iotdb_cluster.cluster.metagroup.membership.takeovers import Takeover, is_awaiting_takeover
from iotdb_cluster.cluster.metagroup.membership.zones import NodeZone, Zones
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.cluster.metagroup.pipes.steps import (
    PipeAccepted,
    PipeOpened,
    PipeStep,
    SourceDamaged,
    feature_of_step,
)
from iotdb_cluster.cluster.metagroup.relations import (
    DatabaseRelations,
    DatabaseRenamed,
    PieceStored,
    RelationChange,
    Relations,
)
from iotdb_cluster.cluster.metagroup.renames import RenameChange, Renames
from iotdb_cluster.errors import (
    ChangeRunning,
    MalformedInput,
    MetadataRefused,
    PathExists,
    PathIllegal,
    RequestError,
    UnreadableEntry,
    Unsupported,
)
from iotdb_cluster.protocol.payloads.moves import Intent, MetaStep, Progress
from iotdb_cluster.protocol.payloads.reader import blob
from iotdb_cluster.topology.hashing import SLOT_COUNT, SlotMap
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.placement import Placement
from iotdb_cluster.topology.rebalancing import slots_to_move
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.buckets import AUTO_GROUPS, BucketSplit
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.formats import (
    FIRST_RELEASES,
    FORMAT_2,
    MINIMUM_FORMAT,
    NEWEST_FORMAT,
    Feature,
    release_too_old,
    supports,
)
from iotdb_cluster.types.identity import GroupId, LogIndex, Node, NodeId, Slot, Start
from iotdb_cluster.types.incarnations import (
    OLD_INCARNATION,
    DatabaseChanged,
    Incarnation,
    Named,
    PurgeUnfinished,
    named,
)
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.membership import Membership
from iotdb_cluster.types.paths import is_prefix
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.pipes import PIPE_JOB
from iotdb_cluster.types.plans import DeleteStorageGroupPlan, Plan, SetStorageGroupPlan, SetTtlPlan
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.replacements import Replacements

Outcome = RequestError | None
"""The result of applying an entry: None for a success, or else the error that every replica reports."""

RELATION_COPIES = 2
"""How often a node has a table without time in its memory: in the state, and in the log or in a snapshot."""


@dataclass(frozen=True)
class MetaState:
    """The cluster's metadata as an immutable value: everything that the meta log says up to the index `applied`.

    `bootstrap` and `roster` are None until the cluster is bootstrapped. `roster` has the nodes and groups, `databases`
    are sorted. `starts` has the last known start of each node.
    """

    bootstrap: Bootstrap | None = None
    roster: Roster | None = None
    databases: tuple[str, ...] = ()
    starts: tuple[tuple[NodeId, Start], ...] = ()
    moves: MoveBook = field(default_factory=MoveBook)
    placement: Placement = field(default_factory=Placement)
    accounts: Accounts = field(default_factory=Accounts)
    ttls: Ttls = field(default_factory=Ttls)
    continuous_queries: ContinuousQueries = field(default_factory=ContinuousQueries)
    tag_keys: TagKeys = field(default_factory=TagKeys)
    backups: Backups = field(default_factory=Backups)
    incarnations: Incarnations = field(default_factory=Incarnations)
    unknown_databases: UnknownDatabases = field(default_factory=UnknownDatabases)
    moved_buckets: frozenset[Slot] = frozenset()
    """The slots of spread (sharded) databases that have moved to another data group since the database was spread.

    No data group may adopt such a slot on the assumption that it is empty.
    """
    jobs: Jobs = field(default_factory=Jobs)
    pipes: Pipes = field(default_factory=Pipes)
    renames: Renames = field(default_factory=Renames)
    relations: Relations = field(default_factory=Relations)
    zones: Zones = field(default_factory=Zones)
    replacements: Replacements = field(default_factory=Replacements)
    newcomers: frozenset[NodeId] = frozenset()
    """The nodes that have got their place on the ring since data last stopped moving. They still receive their share.

    The roster alone cannot tell them from old nodes, which also receive data after a removal or for more replicas.
    """
    orders_earlier_history: bool = False
    """True after ORDER HISTORY. The nodes then also sort the files from before format 10 by series."""
    time_base: TimeBase | None = None
    format: int = FORMAT_2
    """The cluster's format, which all nodes can read. Files, entries and calls of a later format must not be used yet.
    """
    applied: LogIndex = 0

    @property
    def is_bootstrapped(self) -> bool:
        """True once the state has the cluster's first entry. Until then the node is *blind*: it knows no cluster."""
        return self.bootstrap is not None

    @property
    def has_minimum_format(self) -> bool:
        """True once the cluster has a format in which this release serves.

        It is False after an upgrade from an older format, and while the start of the log is replayed.
        """
        return self.format >= MINIMUM_FORMAT

    @property
    def is_being_set_up(self) -> bool:
        """True from the bootstrap until the main account's first password is logged. No clients are served meanwhile.

        The leader of a new cluster raises the format before it logs that password. A cluster that was upgraded from
        format 1 has no logged password, either. But its leader may be a node that was added later, and such a node
        never logs the first password. So this is False once an added node votes.
        """
        if self.accounts.main_secret or self.roster is None:
            return False
        return self.roster.membership.voters <= self.first_nodes

    @property
    def first_nodes(self) -> frozenset[NodeId]:
        """The nodes that have bootstrapped the cluster. Only they may log its first password."""
        return frozenset() if self.bootstrap is None else self.bootstrap.table.identifiers

    @property
    def cluster_id(self) -> bytes:
        """The cluster's id: 16 random bytes, or empty before the bootstrap."""
        return self.bootstrap.cluster_id if self.bootstrap else b""

    @property
    def precision(self) -> Precision:
        """The unit of the timestamps of all points."""
        return self.bootstrap.precision if self.bootstrap else Precision.MS

    @property
    def table(self) -> PartitionTable | None:
        return None if self.roster is None else self.roster.table

    @property
    def slot_map(self) -> SlotMap:
        return SlotMap() if self.roster is None else self.roster.table.slot_map

    @cached_property
    def splits(self) -> dict[GroupId, dict[str, BucketSplit]]:
        """How each data group must split the files of each spread (sharded) database, by group and database.

        The split gives the buckets (hash partitions of devices) that will move to another group files of their own.
        """
        return self.placement.splits(self.table, self.moves) if self.table and self.placement.limits else {}

    @property
    def tombstones(self) -> frozenset[NodeId]:
        """The identifiers of removed nodes, which are never used again."""
        return frozenset() if self.roster is None else self.roster.tombstones

    @property
    def nodes(self) -> tuple[Node, ...]:
        """All nodes of the cluster by identifier, including those that are still joining."""
        return () if self.roster is None else self.roster.nodes

    def node(self, identifier: NodeId) -> Node | None:
        return None if self.roster is None else self.roster.node(identifier)

    def is_awaiting_takeover(self, identifier: NodeId) -> bool:
        """Return True if the node has joined in order to replace members, and has not taken their place yet."""
        return self.roster is not None and is_awaiting_takeover(identifier, self.roster, self.replacements)

    def members_of(self, header: NodeId) -> tuple[Node, ...]:
        """The nodes of a data group, in the order in which to ask them: header, other members, future members.

        The header comes first because it usually leads.
        """
        record = None if self.roster is None else self.roster.group(header)
        if self.roster is None or record is None:
            return ()
        coming = (self.roster.wanted_members(header) or frozenset()) - record.members
        asked = (*sorted(record.members, key=lambda member: (member != header, member)), *sorted(coming))
        return tuple(node for node in map(self.roster.node, asked) if node is not None)

    def start_of(self, identifier: NodeId) -> Start | None:
        return dict(self.starts).get(identifier)

    def database_of(self, path: str) -> str | None:
        """The database that contains `path`: a series, a device, or a database."""
        databases = self.databases
        while path:
            position = bisect_left(databases, path)
            if position < len(databases) and databases[position] == path:
                return path
            path = path.rpartition(".")[0]
        return None

    def claimed_database_of(self, path: str) -> str | None:
        """Like `database_of`, but it also finds a database that is being restored."""
        restore = self.backups.unfinished_near(path) if self.backups.restores else None
        return restore.path if restore is not None and is_prefix(restore.path, path) else self.database_of(path)

    def incarnation_of(self, database: str) -> Incarnation | None:
        """Return the incarnation (the number that tells a database from earlier ones at its path) of a database.

        A database that is being restored has one, too. The result is None if no database is at exactly this path.
        """
        incarnation = self.incarnations.living.get(database)
        if incarnation is None and self.claimed_database_of(database) == database:
            return OLD_INCARNATION
        return incarnation

    def is_unknown(self, held: Dropped) -> bool:
        """Tell whether the meta log has no record of a database (path and incarnation) that a data group holds.

        That is so if the database does not exist in this state, is not being deleted after a DROP, and has not been
        reported as unknown yet.
        """
        is_recorded = held in self.incarnations.purges or held in self.unknown_databases.found
        return not is_recorded and self.incarnation_of(held.database) != held.incarnation

    def named_incarnation(self, path: str) -> Named:
        """Return the incarnation number that a command must carry to take effect in the database that contains `path`.

        The number keeps a late command from changing a newer database at the same path.
        """
        return named([self.incarnations.living.get(self.claimed_database_of(path) or "")])

    def databases_below(self, path: str) -> tuple[str, ...]:
        prefix = path + "."
        first = bisect_left(self.databases, prefix)
        last = first
        while last < len(self.databases) and self.databases[last].startswith(prefix):
            last += 1
        return self.databases[first:last]

    def visible_relations(self, database: str) -> DatabaseRelations:
        """Return the tables without time and the views of a database. One that is being restored shows none yet."""
        return self.relations.of(database) if self.database_of(database) == database else DatabaseRelations(database)

    @property
    def memory_bytes(self) -> int:
        """The memory of the tag keys, tables and views, which counts against `series_memory_limit_mb` on every node."""
        return self.tag_keys.size_bytes + RELATION_COPIES * self.relations.size_bytes

    def is_read(self, database: str) -> bool:
        """Return True if a continuous query or a pipe reads the database."""
        return bool(self.continuous_queries.readers_of(database) or self.pipes.readers_of(database))

    def is_watched(self, database: str) -> bool:
        """Tell whether a continuous query or a pipe needs to learn in which time ranges a database's points change."""
        is_of_query = any(query.watches(database) for query in self.continuous_queries.queries)
        return is_of_query or bool(self.pipes.readers_of(database))

    def knows_loss(self, database: str, loss: FileLoss) -> bool:
        """Return True if a `SourceDamaged` entry has already told the pipes and continuous queries of
        this lost file.
        """
        if (database, loss.id) not in self.pipes.known_losses:
            return False
        has_ranges = supports(self.format, Feature.INCOMPLETE_RANGES)
        return not has_ranges or self.continuous_queries.has_record(database, loss.id)

    def group_of_bucket(self, database: str, bucket: int) -> GroupId:
        """Return the data group that owns a bucket (a hash partition of the devices) of a database.

        If the database is not spread over several groups, the result is its only group.
        """
        assert self.table is not None, "only a bootstrapped cluster has databases"
        slots = self.slot_map.slots_of(database)
        return GroupId(self.table.header_of(slots[bucket % len(slots)]))

    # -- applying ----------------------------------------------------------------------------------------------------

    def apply(self, entry: Entry) -> tuple[MetaState, Outcome]:
        """The state after `entry`, and its outcome. An entry that can't be applied changes `applied` only.

        Raises `UnreadableEntry` or `ReleaseTooOld` if this node cannot know what the entry does.
        """
        try:
            change = decode_change(entry.kind, entry.body)
        except MalformedInput as error:
            raise UnreadableEntry(entry.index, entry.kind, error) from error
        outcome: Outcome = None
        state = self
        try:
            state = self if change is None else self._after(change, entry.index)
        except RequestError as error:
            outcome = error
        if self.roster and state.roster and self.roster.staying != state.roster.staying:
            state = replace(state, placement=state.placement.after_ring_change())
        if state.roster is not None and state.roster is not self.roster:
            replacements = state.replacements.limited_to(state.roster.identifiers, state.roster.leaving)
            state = replace(state, zones=state.zones.limited_to(state.roster), replacements=replacements)
        if state.newcomers or state.roster is not self.roster:
            state = replace(state, newcomers=state._newcomers_since(self))
        return replace(state, applied=entry.index), outcome

    def _newcomers_since(self, before: MetaState) -> frozenset[NodeId]:
        roster = self.roster
        if roster is None or before.roster is None or not supports(self.format, Feature.NEWCOMERS):
            return frozenset()
        on_ring = roster.table.identifiers
        newcomers = (self.newcomers & on_ring) | (on_ring - before.roster.table.identifiers)
        if not newcomers or roster.change_under_way or self.moves.records or self.placement.due:
            return newcomers
        has_to_move = slots_to_move(roster.table, roster.staying, self.moves, self.placement.wanted)
        return newcomers if has_to_move else frozenset()

    @property
    def joining(self) -> frozenset[NodeId]:
        """The nodes that were added, and still lack their vote or a part of their data."""
        roster = self.roster
        if roster is None:
            return frozenset()
        return (self.newcomers | (roster.identifiers - roster.membership.voters)) - roster.leaving

    def _after(self, change: MetaChange, index: LogIndex) -> MetaState:
        if isinstance(change, NewMembership):
            return self._after_membership(change, index)
        roster = self.roster
        if roster is None:
            raise MetadataRefused("this entry came before the bootstrap of the cluster")
        if isinstance(change, NodeChange):
            return self._after_node_change(change, roster, index)
        if isinstance(change, SlotStep):
            return self._after_slot_step(change, roster, index)
        if isinstance(change, BackupStep):
            return self._after_backup_step(change, index)
        if isinstance(change, JobStep):
            return self._after_job_step(change)
        if isinstance(change, ContinuousQueryStep):
            return self._after_query_step(change)
        if isinstance(change, PipeStep):
            return self._after_pipe_step(change)
        if isinstance(change, RenameChange):
            self.require(Feature.RECORDED_RENAMES)
            pipes = self.pipes.with_renames(self.renames.pairs_deleted_after(change))
            return replace(self, renames=self.renames.after(change), pipes=pipes)
        if isinstance(change, RelationChange):
            return self._after_relation_change(change, index)
        match change:
            case AccountChange():
                return replace(self, accounts=self.accounts.after(change))
            case NewTagKeys(keys):
                return replace(self, tag_keys=self.tag_keys.after(keys))
            case TagKeyChanges():
                self.require(Feature.TAG_KEY_CHANGES)
                return replace(self, tag_keys=self.tag_keys.after_changes(change))
            case FormatChange():
                return self._after_format(change)
            case Purged():
                return replace(self, incarnations=self.incarnations.after_report(change, roster.table))
            case UnknownFound(number, databases):
                self.require(Feature.UNKNOWN_DATABASES)
                report = UnknownFound(number, tuple(filter(self.is_unknown, databases)))
                return replace(self, unknown_databases=self.unknown_databases.after_report(report))
            case TimeBase():
                self.require(Feature.GUARDED_TIME)
                change.check_follows(self.time_base)
                return replace(self, time_base=change)
            case HistoryOrder(is_wanted):
                self.require(Feature.TILES)
                return replace(self, orders_earlier_history=is_wanted)
            case DatabasePlan(plan, incarnations):
                return self._after_plan(plan, incarnations, index)

    def _after_node_change(self, change: NodeChange, roster: Roster, index: LogIndex) -> MetaState:
        match change:
            case NodeStart():
                return self._after_start(*change)
            case NodeAddition():
                return self._after_addition(change, roster)
            case NodeZone():
                self.require(Feature.ZONES)
                return replace(self, zones=self.zones.after_zone(change, roster))
            case NodeRemoval(node, is_urgent):
                return replace(self, roster=roster.after_removing(node, is_urgent=is_urgent, moving=self._moving))
            case Takeover():
                self.require(Feature.TAKEOVERS)
                return replace(self, roster=change.roster_after(roster, self.replacements, index, self._moving))
            case ReplicaCount(count):
                may_relieve = supports(self.format, Feature.FEWER_REPLICAS_IN_REMOVALS)
                roster = roster.after_replicas(count, index, moving=self._moving, may_relieve=may_relieve)
                return replace(self, roster=roster)
            case ReplacementStep():
                self.require(Feature.CONFIRMED_REPLACEMENTS)
                return replace(self, replacements=self.replacements.after_step(change.begun, change.confirmed))
            case GroupMembers():
                return replace(self, roster=roster.after_report(*change))

    def _after_slot_step(self, change: SlotStep, roster: Roster, index: LogIndex) -> MetaState:
        match change:
            case Intent():
                return replace(self, moves=after_intent(change, roster, self.moves, self.placement))
            case Progress():
                return self._after_progress(change, roster, index)
            case Spread():
                return self._after_spread(change, roster, index)
            case SizeReport(sizes):
                known = {path: each for path, each in sizes.items() if self.database_of(path) == path}
                return replace(self, placement=self.placement.after_sizes(roster.table, known))
            case PlacementPlan(number, wanted):
                if not all(0 <= slot < len(roster.table.owners) and wanted[slot] in roster.staying for slot in wanted):
                    raise MetadataRefused("the plan names a slot that does not exist, or a node that does not stay")
                return replace(self, placement=self.placement.after_plan(number, wanted))

    def _after_backup_step(self, change: BackupStep, index: LogIndex) -> MetaState:
        match change:
            case BackupMade(time_ms):
                return replace(self, backups=replace(self.backups, last_made_ms=time_ms))
            case RestoreBegun():
                return self._after_restore_begun(change, index)
            case RestoreDone():
                return self._after_restore_done(change)
            case AccountsRestored(accounts):
                return replace(self, accounts=self.accounts.with_missing(accounts))

    def _after_job_step(self, change: JobStep) -> MetaState:
        match change:
            case JobReported(user, identity):
                self.require(Feature.JOBS)
                if identity and not self.accounts.has_user(user, identity):
                    raise MetadataRefused(f"the user {user} was dropped")
                if change.status.kind == PIPE_JOB and not self.pipes.has(change.status.name):
                    raise MetadataRefused(f"there is no pipe {change.status.name}")
                return replace(self, jobs=self.jobs.after_report(change))
            case JobDropped(key):
                return replace(self, jobs=self.jobs.without(key))

    def _after_relation_change(self, change: RelationChange, index: LogIndex) -> MetaState:
        self.require(Feature.RELATIONS)
        if isinstance(change, DatabaseRenamed):
            return self._after_rename(change, index)
        if not isinstance(change, PieceStored):
            return replace(self, relations=self.relations.after_drop(change, index))
        database = change.request.relation.database
        if self.incarnation_of(database) != change.incarnation:
            raise RequestError(f"the database {database} was dropped meanwhile, so nothing was stored")
        return replace(self, relations=self.relations.after_piece(change, index))

    def _after_rename(self, change: DatabaseRenamed, index: LogIndex) -> MetaState:
        relations, renames = self.relations, self.renames
        if self.incarnation_of(change.database) == change.incarnation and relations.of(change.database).stored:
            if change.heir not in self.databases:
                raise MetadataRefused(f"{change.heir} is not a database")
            relations = relations.after_move(change.database, change.heir, index)
            renames = replace(renames, deletions=renames.deletions + 1)
        return replace(self, relations=relations, renames=renames)._after_drop(
            Dropped(change.database, change.incarnation)
        )

    def _after_query_step(self, change: ContinuousQueryStep) -> MetaState:
        match change:
            case RulesAdded():
                ttls = self.ttls.with_missing(change.ttls)
                return replace(self, ttls=ttls, continuous_queries=self.continuous_queries.after(change))
            case PointsChanged():
                notes_late = supports(self.format, Feature.QUERY_UPKEEP)
                after = self.continuous_queries.after_changes(change, notes_late=notes_late)
                pipes = self.pipes.after_changes(change, names_deletes=supports(self.format, Feature.EXACT_DELETES))
                return replace(self, continuous_queries=after, pipes=pipes)
            case ContinuousQueryDropped():
                return replace(self, continuous_queries=self.continuous_queries.after(change))
            case ContinuousQueryAdvanced():
                if change.waiting is not None:
                    self.require(Feature.WAITING_RESULTS)
                if change.deferred_from != NOTHING_DEFERRED:
                    self.require(Feature.DEFERRED_WINDOWS)
                if change.notes is not None:
                    self.require(Feature.QUERY_UPKEEP)
                return replace(self, continuous_queries=self.continuous_queries.after(change))
            case ContinuousQueryAdded() | ContinuousQueryTakenOver() | LossesCleared():
                self.require(Feature.QUERY_UPKEEP)
                return replace(self, continuous_queries=self.continuous_queries.after(change))
            case ExpiryAllowed():
                return self._after_expiry(change)
            case IncompleteRangesChanged(ranges):
                return self._after_ranges(ranges)
            case ZoneRulesAdopted():
                self.require(Feature.RECORDED_ZONES)
                return replace(self, continuous_queries=self.continuous_queries.after(change))

    def _after_ranges(self, change: RangesChanged) -> MetaState:
        self.require(Feature.INCOMPLETE_RANGES)
        if self.claimed_database_of(change.database) != change.database:
            raise MetadataRefused(f"{change.database} is not a database")
        queries = self.continuous_queries
        pipes = self.pipes
        for record in change.added:
            if not queries.has_record(record.database, record.id):
                pipes = pipes.with_incomplete(record)
            queries = queries.with_merged(record)
        if change.refilled:
            queries = queries.after_refill(
                change,
                keeps_unfilled=supports(self.format, Feature.PARTIAL_REFILLS),
                by_series=supports(self.format, Feature.REFILLS_BY_SERIES),
            )
        return replace(self, pipes=pipes)._with_queries(queries)

    def _after_expiry(self, change: ExpiryAllowed) -> MetaState:
        self.require(Feature.EXPIRY_PAUSES if change.has_pause else Feature.WAITING_EXPIRY)
        if change.basis != self.expiry_basis(change.expiry.database):
            raise PlanOutdated("a TTL, a database or a continuous query has changed: plan the expiry again")
        # The first entry for a database only records what its time to live has deleted before.
        guard = self.continuous_queries.guard_of(change.expiry.database)
        pipes = self.pipes if guard is None else self.pipes.after_expiry(change, guard.allowed)
        return replace(self, pipes=pipes)._with_queries(self.continuous_queries.after(change))

    def _with_queries(self, queries: ContinuousQueries) -> MetaState:
        """Return the state with `queries`, after an entry that may have added to their `run_changes`."""
        if not supports(self.format, Feature.RUN_CHANGES):
            queries = queries.without_run_changes()
        return replace(self, continuous_queries=queries)

    def _after_pipe_step(self, step: PipeStep) -> MetaState:
        self.require(feature_of_step(step))
        if isinstance(step, PipeOpened | PipeAccepted):
            database = step.options.database if isinstance(step, PipeOpened) else step.pipe.target.path
            if database not in self.databases:
                raise ChangeRunning(f"the database {database} was dropped meanwhile")
        after = self._with_pipes(self.pipes.after(step, keeps_notes=supports(self.format, Feature.PIPE_NOTES)))
        if isinstance(step, SourceDamaged) and supports(self.format, Feature.INCOMPLETE_RANGES):
            record = IncompleteRecord.of_loss(step.database, step.loss)
            return after._with_queries(self.continuous_queries.with_incomplete(record))
        return after

    def _with_pipes(self, pipes: Pipes) -> MetaState:
        """Return the state with `pipes`, and without the job reports of the pipes that no longer exist.

        These jobs would otherwise be reported as silent for ever.
        """
        if len(pipes) >= len(self.pipes):
            return replace(self, pipes=pipes)
        gone = [job.key for job in self.jobs.jobs if job.key.kind == PIPE_JOB and not pipes.has(job.key.name)]
        return replace(self, pipes=pipes, jobs=reduce(Jobs.without, gone, self.jobs))

    def _after_addition(self, change: NodeAddition, roster: Roster) -> MetaState:
        node, arrival = change
        after = roster.after_adding(node)
        if arrival is None:
            return replace(self, roster=after)
        self.require(Feature.ZONES)
        if roster.node(node.identifier) is not None:
            return replace(self, roster=after)
        arrival.check_known(roster)
        if arrival.takes_over:
            self.require(Feature.TAKEOVERS)
        if arrival.is_ordered:
            self.require(Feature.ORDERED_REPLACEMENTS)
        replacements = self.replacements.after_arrival(
            node.identifier, arrival.replaced, takes_over=arrival.takes_over, is_ordered=arrival.is_ordered
        )
        zones = self.zones.after_zone(NodeZone(node.identifier, arrival.zone), after)
        return replace(self, roster=after, zones=zones, replacements=replacements)

    def _after_progress(self, progress: Progress, roster: Roster, index: LogIndex) -> MetaState:
        self._check_progress(progress)
        after, moves, placement = after_progress(progress, roster, self.moves, self.placement, index)
        record, moved = self.moves.record(progress.move), self.moved_buckets
        if record and after.table is not roster.table and supports(self.format, Feature.MOVED_BUCKETS):
            moved = moved.union(slot for slot in record.move.slots if slot >= SLOT_COUNT)
        return replace(self, roster=after, moves=moves, placement=placement, moved_buckets=moved)

    def _check_progress(self, progress: Progress) -> None:
        """Raise `ChangeRunning` if a move reports as copied some slots in which a dropped database is being deleted.

        The target group of the move repeats the report later.
        """
        record = self.moves.record(progress.move)
        if progress.step is MetaStep.COPIED and record and self.incarnations.holds_up(record.move, self.slot_map):
            raise ChangeRunning(f"move {progress.move} waits until a dropped database is deleted")

    def _after_spread(self, step: Spread, roster: Roster, index: LogIndex) -> MetaState:
        if step.limit == AUTO_GROUPS:
            self.require(Feature.AUTO_GROUPS)
        exists = self.claimed_database_of(step.database) == step.database
        if step.is_for_new and (refusal := self.purge_error(step.database)):
            # Fail like the creation itself, so that the caller repeats both after the purge.
            raise refusal
        if step.is_for_new and (exists or self.database_error(step.database)):
            return self
        if not (step.is_for_new or exists):
            raise MetadataRefused(f"{step.database} is not a database")
        table, placement = after_spread(step, roster, self.placement, self.moves)
        return replace(self, roster=replace(roster, table=table.at(index)), placement=placement)

    def _after_restore_begun(self, step: RestoreBegun, index: LogIndex) -> MetaState:
        restore = Restore(*step, is_done=False)
        if step.path in self.databases:
            raise PathExists(f"the database {step.path} exists")
        known = self.backups.restore_of(step.path)
        refusal = None if known and known.origin == restore.origin else self.database_error(step.path)
        if refusal is not None:
            raise refusal
        return replace(self._with_incarnation(step.path, index), backups=self.backups.with_restore(step.path, restore))

    def _after_restore_done(self, step: RestoreDone) -> MetaState:
        """Return the state after a restore has finished: the database becomes visible, with its TTL and
        its tag keys.
        """
        restore = self.backups.restore_of(step.path)
        if restore is None or restore.source != step.source:
            raise MetadataRefused(f"{step.path} was dropped while it was restored, or another restore has taken over")
        if restore.is_done:
            return self
        return replace(
            self,
            databases=tuple(sorted({*self.databases, step.path})),
            ttls=self.ttls.with_rule(step.path, step.ttl_ms),
            tag_keys=self.tag_keys.without(step.path).after_claims(step.tag_keys.entries),
            backups=self.backups.with_restore(step.path, restore._replace(is_done=True)),
        )

    def _after_format(self, change: FormatChange) -> MetaState:
        """Return the state with the cluster's format raised.

        Raises `MetadataRefused` if a node was added after the leader had asked all nodes whether they can read that
        format. Raises `ReleaseTooOld` if this node cannot read it.
        """
        unasked = [node for node in self.nodes if node.identifier not in change.readers]
        if unasked:
            raise MetadataRefused(f"{unasked[0]} may not read format {change.format}")
        if change.format > NEWEST_FORMAT:
            raise release_too_old(f"the cluster has format {change.format}", change.release)
        return replace(self, format=max(self.format, change.format))

    @property
    def _moving(self) -> str | None:
        """A message about the first slot move that is not over, or None if there is none."""
        return f"move {self.moves.records[0].move.number} of slots is not over" if self.moves.records else None

    def _after_membership(self, change: NewMembership, index: LogIndex) -> MetaState:
        membership, bootstrap = change
        if self.roster is not None:
            roster = self.roster.after_membership(membership, index)
            starts = tuple(pair for pair in self.starts if pair[0] not in roster.tombstones)
            return replace(self, roster=roster, starts=starts)
        if bootstrap is None:
            raise MalformedInput("the first membership does not bootstrap the cluster")
        table = bootstrap.table.at(index)
        if membership != Membership(table.identifiers):
            raise MalformedInput("the bootstrap entry's voters are not the nodes of its table")
        bootstrap = replace(bootstrap, table=table)
        return replace(self, bootstrap=bootstrap, roster=Roster.bootstrapped(table))

    def _after_plan(self, plan: Plan, incarnations: Named, index: LogIndex) -> MetaState:
        match plan:
            case SetStorageGroupPlan(path):
                refusal = self.database_error(path)
                if refusal is not None:
                    raise refusal
                paths = tuple(sorted({*self.databases, path}))
                return replace(self._with_incarnation(path, index), databases=paths)
            case DeleteStorageGroupPlan(path):
                return self._after_drop(Dropped(path, max(incarnations, default=OLD_INCARNATION)))
            case SetTtlPlan(path, ttl_ms):
                if incarnations != self.named_incarnation(path):
                    raise DatabaseChanged(f"the database of {path} was dropped or created meanwhile: set the TTL again")
                after = self.with_ttl(path, ttl_ms)
                if after.ttls == self.ttls:
                    return after
                return replace(after, continuous_queries=self.continuous_queries.with_new_ttl(path))
            case _:
                raise Unsupported(f"the meta group has no use for a plan of type {type(plan).__name__}")

    def _with_incarnation(self, database: str, index: LogIndex) -> MetaState:
        """Return the state with an incarnation number for the database that the entry at `index` creates.

        A database that already exists keeps its incarnation. Nothing changes in a format without incarnations.
        """
        if not supports(self.format, Feature.DATABASE_INCARNATIONS) or self.incarnation_of(database) is not None:
            return self
        incarnation, unknown = self.unknown_databases.next_incarnation(index)
        return replace(
            self,
            incarnations=self.incarnations.after_creation(database, incarnation),
            unknown_databases=unknown,
            continuous_queries=self.continuous_queries.with_new_database(database),
        )

    def _after_drop(self, dropped: Dropped) -> MetaState:
        """Return the state after DROP DATABASE.

        From format 5 on, the state records that the data groups have yet to delete the data. A DROP of format 4 names
        no incarnation, so it cannot drop a database that was created in format 5, however late it is applied.
        """
        if dropped in self.incarnations.purges:
            return self
        if dropped in self.unknown_databases.found:
            unknown = self.unknown_databases.without(dropped)
            return replace(self, unknown_databases=unknown, incarnations=self.incarnations.with_purge(dropped))
        if self.incarnation_of(dropped.database) != dropped.incarnation:
            raise MetadataRefused(f"{dropped.database} is not a database")
        state = self.without_database(dropped.database)
        if not supports(self.format, Feature.DATABASE_INCARNATIONS):
            return state
        return replace(state, incarnations=state.incarnations.with_purge(dropped))

    def without_database(self, path: str) -> MetaState:
        """Remove a database or an unfinished restore, with what belongs to it, such as its TTLs and tag keys.

        The slots of a spread (sharded) database, and the privileges granted on the path, remain.
        """
        return replace(
            self._with_pipes(self.pipes.without(path, keeps_notes=supports(self.format, Feature.PIPE_NOTES))),
            databases=tuple(each for each in self.databases if each != path),
            incarnations=self.incarnations.without(path),
            ttls=self.ttls.without(path),
            backups=self.backups.with_restore(path, None),
            continuous_queries=self.continuous_queries.without(path),
            placement=self.placement.without(path),
            tag_keys=self.tag_keys.without(path),
            relations=self.relations.without_database(path),
            renames=self.renames.without_database(path),
        )

    def with_ttl(self, path: str, ttl_ms: int | None) -> MetaState:
        """Set or remove the time to live of a database, of a device in one, or of a pattern that ends in `**`."""
        if path in self.databases:
            return replace(self, ttls=self.ttls.with_database_rule(path, ttl_ms))
        if not supports(self.format, Feature.DEVICE_TTLS):
            raise MetadataRefused(f"{path} is not a database")
        if not path.endswith(BELOW) and self.database_of(path) is None:
            raise MetadataRefused(f"{path} is not a database, and not in one. For all below it, use {path}{BELOW}")
        return replace(self, ttls=self.ttls.with_rule(path, ttl_ms))

    @cached_property
    def ttl_rules(self) -> dict[str, int]:
        """The TTLs in milliseconds by device or pattern.

        A database's TTL appears twice, as `root.a` and as `root.a.**`.
        """
        return self.ttls.by_rule(self.databases)

    @property
    def expiry_delay_ns(self) -> int:
        """How far the time that TTL expiry uses was behind the clock, when the clock was last logged.

        The value is only exact enough for reports.
        """
        return 0 if self.time_base is None else max(0, self.time_base.ahead_ms) * 1_000_000

    def expiry_basis(self, database: str) -> bytes:
        """Return a digest of all that a database's expiry is planned from: its queries, TTLs, incarnation and pipes.

        A planned expiry is refused if this digest has changed meanwhile.
        """
        parts = (
            self.continuous_queries.digest,
            self.ttls.encode(),
            str(self.incarnation_of(database)).encode(),
            *(pipe.name.encode() for pipe in self.pipes.readers_of(database)),
        )
        return blake2b(b"".join(map(blob, parts)), digest_size=16).digest()

    def require(self, feature: Feature) -> None:
        """Raise `Unsupported` if the format of the cluster does not have this feature yet."""
        if not supports(self.format, feature):
            release = FIRST_RELEASES[feature.first_format]
            raise Unsupported(
                f"{feature.description} need release {release} on all nodes: "
                "finish the upgrade ('iotdb-cluster status')"
            )

    def database_error(self, path: str) -> RequestError | None:
        """The error if `path` can't become a database, or None. Being one already is not an error in itself."""
        nodes = path.split(".")
        if nodes[0] != "root" or len(nodes) < 2 or not all(nodes) or "*" in nodes:
            return PathIllegal(f"a database is a path below root without wildcards, not {path!r}")
        restore = self.backups.unfinished_near(path)
        if restore is not None:
            return RestoreUnfinished(
                f"the database {restore.path} is being restored. Wait for that restore, repeat it if it was "
                f"interrupted, or give it up with DROP DATABASE {restore.path}"
            )
        above = self.database_of(path)
        if above is not None and above != path:
            return MetadataRefused(f"{path} lies in the database {above}")
        below = self.databases_below(path)
        if below:
            return PathExists(f"{path} lies above the database {below[0]}")
        if above is None and (unknown := self.unknown_databases.near(path)):
            return MetadataRefused(unknown_database_text(unknown.database))
        return self.purge_error(path)

    def purge_error(self, path: str) -> PurgeUnfinished | None:
        """Return an error if a new database at `path` must wait until the data of a dropped one is deleted, else None.

        That deletion ends without any action by the user.
        """
        dropped = self.incarnations.purge_near(path)
        return None if dropped is None else PurgeUnfinished(self.unfinished_purge(dropped))

    def unfinished_purge(self, dropped: Dropped) -> str:
        """Return a message that names the data groups which have yet to delete a dropped database."""
        assert self.table is not None, "only a bootstrapped cluster has databases"
        groups = ", ".join(f"data group {group}" for group in self.incarnations.awaited_groups(dropped, self.table))
        return (
            f"{dropped.database} is dropped, but not yet deleted in {groups}. That continues by itself, and the name "
            "is free afterwards. If it takes long, run 'iotdb-cluster status'"
        )

    def _after_start(self, identifier: NodeId, start: Start) -> MetaState:
        starts = dict(self.starts)
        if self.node(identifier) is None:
            raise MetadataRefused(f"node {identifier} is not in the cluster")
        last = starts.get(identifier)
        if last is not None and last != start and start.count <= last.count:
            raise MetadataRefused(
                f"start {start.count} of node {identifier} comes behind its start {last.count}: an old copy of its disk"
            )
        starts[identifier] = start
        return replace(self, starts=tuple(sorted(starts.items())))
