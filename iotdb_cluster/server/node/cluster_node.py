"""One node without its sockets: identity, log, groups, and its life cycle.

`NodeProcess` gives it threads, sockets and a real disk; the simulator gives it virtual ones. `open` reads the disk.
Then one thread calls `turn` again and again, and another one drives `live`.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

import structlog

from iotdb_cluster.clock import Clock, Deadline
from iotdb_cluster.cluster.controllers.clocks.agreed_time import AgreedClock
from iotdb_cluster.cluster.controllers.loop import ControlLoop
from iotdb_cluster.cluster.controllers.members.group_comparison import GroupComparison
from iotdb_cluster.cluster.controllers.members.other_clusters import OtherClusters
from iotdb_cluster.cluster.controllers.members.own_membership import OwnMembership
from iotdb_cluster.cluster.controllers.members.own_zone import OwnZone
from iotdb_cluster.cluster.controllers.members.predecessors import Predecessors
from iotdb_cluster.cluster.controllers.members.replicas import ReplicaController
from iotdb_cluster.cluster.controllers.members.unfit import cause_and_remedy
from iotdb_cluster.cluster.controllers.moves.copies import CopyController
from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from iotdb_cluster.cluster.controllers.readiness import Readiness
from iotdb_cluster.cluster.controllers.repairs.repair import RepairController
from iotdb_cluster.cluster.controllers.repairs.start_files import StartFiles
from iotdb_cluster.cluster.controllers.retention.continuous_queries import ContinuousQueryController
from iotdb_cluster.cluster.controllers.retention.expiry import ExpiryController, is_disk_low
from iotdb_cluster.cluster.controllers.retention.expiry_rounds import ExpiryRounds
from iotdb_cluster.cluster.controllers.retention.loop import run_retention
from iotdb_cluster.cluster.controllers.retention.time_keeper import TimeKeeper
from iotdb_cluster.cluster.controllers.startup.bootstrap import Bootstrapper, ClusterExists
from iotdb_cluster.cluster.controllers.startup.format_1 import has_format_1, read_manifests
from iotdb_cluster.cluster.controllers.startup.group_maker import (
    GroupMaker,
    bootstrap_in_log,
    nodes_in_log,
    sweep_directories,
)
from iotdb_cluster.cluster.controllers.startup.joining import Joiner
from iotdb_cluster.cluster.controllers.startup.log_end import check_log_end
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import NodeHooks
from iotdb_cluster.cluster.datagroup.readers import Readers
from iotdb_cluster.cluster.datagroup.series_limit import SeriesRoom
from iotdb_cluster.cluster.datagroup.snapshots import SnapshotReceiver, SnapshotSender
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.raft.events import ContextChanged
from iotdb_cluster.cluster.replication.context import Context, Submit
from iotdb_cluster.cluster.replication.group_client import GroupClient, LocalMember
from iotdb_cluster.cluster.replication.runtime import Runtime
from iotdb_cluster.cluster.replication.waiting import Proposal
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.errors import (
    Corruption,
    DirectoryUnfit,
    DiskNearlyFull,
    OutcomeUnknown,
    RequestError,
    StartRefused,
    UnfitReplica,
)
from iotdb_cluster.metrics import Metrics
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.rpc.transport import Transport
from iotdb_cluster.server.node.reports.move_progress import MoveProgress, MoveTargets
from iotdb_cluster.server.node.reports.reporting import node_report
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.refusal_log import RefusalLog
from iotdb_cluster.server.requests.continuous.guarded_expiry import GuardedExpiries
from iotdb_cluster.server.requests.continuous.run import ContinuousQueryRun
from iotdb_cluster.server.requests.node_changes import NodeChanges
from iotdb_cluster.server.requests.old_drop import CreationIndexes
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.server.services.peers.calls import PeerCalls
from iotdb_cluster.server.services.peers.fragments import RemoteFragments
from iotdb_cluster.server.services.peers.raft import ClusterPorts
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.earlier_node import is_partly_aside, set_node_aside
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, Identity, IdentityStore, LocalAddress
from iotdb_cluster.storage.partition.roster import Roster
from iotdb_cluster.storage.partition.slots import HASH_SEED, SLOT_COUNT
from iotdb_cluster.storage.partition.table import PartitionTable
from iotdb_cluster.storage.partition.zones import IDENTIFIERS
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.damage import with_advice
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.helpers.passwords import Hasher, matches_secret
from iotdb_cluster.types.identity import BEFORE_FIRST, META_GROUP, GroupId, Node, NodeId, address_text, is_host_name
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.status.report import ProcessReport, Report

log = structlog.get_logger()

MAX_START_RANDOM = 2**31 - 1

FLUSH_AT_STOP_MS = 300
"""How long a stopping node waits for its last flushes."""


class ClusterNode:
    def __init__(
        self,
        *,
        settings: Settings,
        disk: Disk,
        clock: Clock,
        runtime: Runtime,
        transport: Transport,
        draw: Callable[[int, int], int],
        hasher: Hasher,
        submit: Submit,
        removed: Callable[[str], None],
        store_settings: StoreSettings,
        moves: MoveSettings | None,
        metrics: Metrics | None = None,
    ) -> None:
        """`removed` is called with the reason when the node must end for good. Without `moves`, no slots move.

        The groups share the memory limit in `store_settings`.
        """
        self._settings = settings
        self._identity = IdentityStore(disk)
        nobody = Node(settings.local_ip, settings.local_meta_port, NodeId(0), settings.local_data_port)
        self.peers = PeerCalls(transport, settings, lambda: self.context.me, self.find)
        self.context = Context(
            nobody, settings, clock, runtime, self.peers, disk, self, draw, submit, metrics or Metrics(), hasher
        )
        self.cluster = ClusterView()
        self._creations = CreationIndexes()
        self._refusals = RefusalLog()
        self.groups = DataGroups(runtime, store_settings.memtable_limit_bytes)
        self._series_room = SeriesRoom(self.context, lambda: sum([member.store.series_bytes for member in self.groups]))
        self.group_client = GroupClient(
            self.context, self.cluster.members_of, self._local_member, self.cluster.is_leaving
        )
        self.offered_files = OfferedFiles(
            disk, clock, settings.snapshot_timeout_ms, self.groups.note_damage, self.groups.data_file_at
        )
        self.readers = Readers(clock, max_count=settings.read_open_max_count, idle_ms=lambda: settings.reader_idle_ms)
        self.introductions = self._new_introductions()
        self._hints: dict[NodeId, Node] = {}
        """Addresses from seed nodes and from entries that may not be applied yet. The meta state overrides them."""
        self._recovered: dict[GroupId, RecoveredGroup] = {}
        self.waits_for: dict[str, str] = {}
        self._obstacle: str | None = None
        self._options = StartOptions()
        self._exit = removed
        self._stays_out = False
        """The node was removed before this start. It has no groups, and only responds to probes and to `rejoin`."""
        self._rejoins = False
        self.failing_processes: Callable[[], tuple[ProcessReport, ...]] = tuple
        """Set by `NodeProcess`, which runs the processes beside the node."""
        self.has_gateway: Callable[[], bool] = lambda: False
        """Also set by `NodeProcess`."""
        self.watch_name: Callable[[str], str | None] = lambda name: None
        """Describes a slow or failed look-up. Set by `NodeProcess`, which has a real resolver."""
        self._end: Pending[None] = Pending()
        self._make_controllers(store_settings, moves, removed)

    def _new_introductions(self) -> Introductions:
        seeds = [(seed.ip, seed.meta_port, seed.data_port) for seed in self._settings.seeds]
        return Introductions(
            lambda: self.context.me,
            self._settings,
            seeds,
            lambda: self._identity.current,
            lambda: self.cluster.state,
            self.context.clock,
            lambda: is_disk_low(self.context),
        )

    def _make_controllers(
        self, store_settings: StoreSettings, moves: MoveSettings | None, removed: Callable[[str], None]
    ) -> None:
        """Make the parts that act by themselves, and let the runtime call those that follow its turns."""
        self._other_clusters = OtherClusters(self.context, self.cluster, self.introductions)
        shared = self.context, self.cluster, self.groups
        self.copies = CopyController(*shared, self.offered_files, moves or MoveSettings())
        self._maker = self._group_maker(store_settings)
        self._start_files = StartFiles(*shared, self._identity)
        self._repairs = RepairController(
            self.context, self.groups, self._maker, self._start_files, lambda: self._replicas.post_context()
        )
        self._membership = OwnMembership(
            self.context,
            self.cluster,
            self.group_client,
            self._identity,
            self._other_clusters,
            GroupComparison(*shared, self.group_client),
            lambda: self._hints.values(),
            removed,
        )
        self._agreed_clock = AgreedClock(self.context, self.cluster)
        self._replicas: ReplicaController = ReplicaController(*shared, self._maker, self._repairs.is_damaged)
        self._control = ControlLoop(
            *shared,
            self._replicas,
            self.copies,
            moves,
            self.readers,
            self.offered_files,
            self.introductions,
            self._series_room,
        )
        self._move_progress = MoveProgress(self.cluster, self.groups, self.copies)
        self._move_targets = MoveTargets(self.cluster, self.groups)
        self._readiness = Readiness(*shared)
        own_zone = OwnZone(self.context, self.cluster)
        for part in (self._control, own_zone, self._move_progress, self._move_targets, self._readiness):
            self.context.runtime.after_turns(part.after_turn)

    def _group_maker(self, store_settings: StoreSettings) -> GroupMaker:
        hooks = NodeHooks(
            database_of=lambda path: self.cluster.state.claimed_database_of(path),
            generation_of=lambda database: self.cluster.state.generation_of(database),
            table_of=lambda device: self.cluster.state.tag_keys.table_of(device),
            slot_map=lambda: self.cluster.state.slot_map,
            splits=lambda group: self.cluster.state.splits.get(group, {}),
            meta_catch_up=self.cluster.catch_up,
            install_wanted=self.copies.want_install,
            is_fence_up=lambda: self.cluster.state.moves.is_fence_up,
            cluster_format=lambda: self.cluster.state.format,
            require_format=self.require_format,
            sender=SnapshotSender(self.context, self.offered_files),
            receiver=SnapshotReceiver(self.context),
            readers=self.readers,
            series_room=self._series_room,
        )
        return GroupMaker(self.context, self, hooks, self._bootstrap, store_settings)

    def parts(self) -> ClusterPorts:
        remote = RemoteFragments(self.peers)
        time_ns = self._agreed_clock.estimate_ns
        node = NodeParts(
            self.context, self.cluster, self.groups, self.group_client, self.readers, remote, time_ns, self._refusals
        )
        writes = Writes(self.context, self.cluster, self.group_client)
        reachability = self._control.reachability
        return ClusterPorts(
            node, self, self.introductions, self.offered_files, writes, self.peers, reachability, self._creations
        )

    @property
    def identity(self) -> Identity:
        return self._identity.current

    def find(self, identifier: NodeId) -> Node | None:
        state = self.cluster.state
        if identifier in state.tombstones:
            return None
        return state.node(identifier) or self._hints.get(identifier)

    def client_port_of(self, identifier: NodeId) -> int | None:
        return self.introductions.client_port_of(identifier)

    def remember_address(self, node: Node) -> None:
        self._hints[node.identifier] = node

    def note_hello(self, peer: Introduction) -> None:
        if self._other_clusters.note_hello(peer):
            self._membership.wake()

    def require_format(self, number: int) -> None:
        self._identity.require_format(number)

    def report(self) -> Report:
        report = node_report(
            self.context,
            self.cluster,
            self.groups,
            self.copies,
            self.waits_for,
            self.introductions,
            self._move_progress,
            self._move_targets,
            agreed_time_ns=self._agreed_clock.estimate_ns(),
            reachability=self._control.reachability,
            is_under_repair=self._repairs.is_damaged,
        )
        return replace(
            report,
            groups=tuple(replace(each, leaderless_ms=self._leaderless_ms(each.header)) for each in report.groups),
            obstacle=self._obstacle,
            is_removed=self._stays_out,
            start_backlog=self._readiness.backlog,
            called_by=self._other_clusters.callers,
            is_stopping=self.is_stopping,
            start_files=self._start_files.reports(),
            disputed_groups=self._replicas.disputed_groups,
            purge_waits_ms=self._control.purges.waits_ms(self.context.clock.now_ms()),
            name_troubles=self._name_troubles(),
            snapshots=self._maker.hooks.receiver.reports(),
            failing_processes=self.failing_processes(),
            has_gateway=self.has_gateway(),
            refused_write_age_s=self._refusals.latest_age_s(self.context.clock.wall_ns() // 1_000_000),
        )

    def _leaderless_ms(self, header: NodeId | None) -> int | None:
        return self._readiness.leaderless_ms(META_GROUP if header is None else GroupId(header))

    def _name_troubles(self) -> tuple[str, ...]:
        """Until a node has heard a leader, only its log may name the members."""
        hosts = {node.ip for node in self.cluster.state.nodes or list(self._hints.values())}
        names = filter(is_host_name, sorted(hosts - {self.context.me.ip}))
        return tuple(filter(None, map(self.watch_name, names)))

    def _local_member(self, group: GroupId) -> LocalMember | None:
        return self.cluster.member if group == META_GROUP else self.groups.get(group)

    # -- the start ---------------------------------------------------------------------------------------------------

    def open(self, options: StartOptions) -> None:
        """Read the directory and make its groups; raises `StartRefused` or `Corruption`."""
        self._options = options
        self.introductions.replaces = options.replaces
        try:
            self._open(joins=options.joins)
        except Corruption as damage:
            raise with_advice(damage, self._settings.data_dir) from damage

    def _open(self, *, joins: bool) -> None:
        local = self._settings
        address = LocalAddress(local.local_ip, local.local_meta_port, local.local_data_port, local.local_client_port)
        identity = self._identity.load()
        if identity is None:
            if self.context.disk.list_directory("raft") or self.context.disk.list_directory("data"):
                raise Corruption(IDENTITY_FILE, 0, "the file is missing, but the directory holds a log or data")
            identity = self._identity.create(self._new_identifier(IDENTIFIERS), address, joins=joins)
        if identity.cluster_id is not None:
            self._check_address(identity.address, address)
        if self._options.is_auto and identity.tombstone is not None and identity.unfit is None:
            if is_partly_aside(self.context.disk, identity.identifier):
                self._set_aside()
                self._open(joins=joins)
            else:
                self._stay_out()
            return
        self._identity.check_may_start()
        if is_partly_aside(self.context.disk, identity.identifier):
            raise StartRefused(
                f"'iotdb-cluster rejoin' or 'replace' has moved only a part of the files of node {identity.identifier} "
                f"to left-{identity.identifier} in {local.data_dir}: run that command again"
            )
        manifests = read_manifests(self.context.disk)
        if joins:
            identity = self._identity.join()
        self._become(identity.identifier)
        self._recovered = self.context.runtime.journal.recover(partial(self._make_room_for_log, manifests))
        check_log_end(self.context.disk, identity, manifests, self._recovered)
        may_have_format_1 = not supports(identity.format, Feature.CONVERTED_DIRECTORIES)
        if may_have_format_1 and has_format_1(manifests, self._recovered):
            # Raise the format first, because the releases of formats 1 and 2 would miss data in a converted directory.
            self.require_format(Feature.CONVERTED_DIRECTORIES.first_format)
        self._open_meta(self._recovered.get(META_GROUP))
        sweep_directories(self.context.disk, self._recovered)
        for group in sorted(self._recovered):
            if group != META_GROUP and self._recovered[group].present:
                header = self.find(NodeId(group)) or Node("", 0, NodeId(group), 0)
                self._open_data_group(group, header)
        if identity.cluster_id is not None:
            self._replicas.begin_cold_start()
        # Record the start only now. Otherwise, refused starts would fill the list that `hello` sends.
        self._identity.record_start(self.context.draw(0, MAX_START_RANDOM), address)
        log.info("node_opened", node=str(self.context.me), groups=len(self.groups), blind=identity.cluster_id is None)

    def _make_room_for_log(self, manifests: Mapping[str, Manifest], logs: Mapping[GroupId, RecoveredGroup]) -> None:
        # If the log has lost its end, the files of an unfinished flush may hold the only copy of it.
        check_log_end(self.context.disk, self.identity, manifests, logs)
        self._maker.clear_stores(manifests, logs)

    def _stay_out(self) -> None:
        """A platform would start a node that exits again and again."""
        self._stays_out = True
        self._become(self.identity.identifier)
        self.context.runtime.journal.recover()  # Turns need the log.
        self.set_obstacle(
            f"node {self.identity.identifier} was removed from its cluster, and stays out. "
            f"'iotdb-cluster rejoin {address_text(self.context.me.meta_address)}' lets it join as a new node"
        )

    def _open_meta(self, meta: RecoveredGroup | None) -> None:
        identity = self.identity
        if meta is not None:
            self._hints.update({node.identifier: node for node in nodes_in_log(meta)})
        if identity.cluster_id is not None or identity.joins:
            # A joining node has an empty member, which the leader of the cluster will fill.
            self._set_meta(self._maker.meta(meta, frozenset(), bootstrapped=True))
        elif meta is not None and meta.entries:
            self._set_meta(self._maker.meta(meta, frozenset(self._hints), bootstrapped=False))

    def _open_data_group(self, group: GroupId, header: Node) -> None:
        recovered = self._recovered[group]
        try:
            member = self._maker.recovered_data_group(header, recovered)
        except Corruption as damage:
            if not self._repairs.add(group, recovered, damage):
                raise
        else:
            self.groups.add(member)

    def turn(self) -> int:
        """Take one turn of the runtime; returns the milliseconds until the next one is due."""
        runtime = self.context.runtime
        try:
            return runtime.turn()
        except UnfitReplica as error:
            why = cause_and_remedy(error, self._settings.data_dir)
            if error.was_told or supports(runtime.journal.format, Feature.LOG_CHECKS):
                self._identity.record_unfit(why)
            raise DirectoryUnfit(why) from error

    async def live(self) -> None:
        """Bootstrap or join the cluster, enter this start into the meta log, then watch over the membership.

        Returns when the node is removed, or after `end`. Raises `StartRefused` if it has no place in the cluster.
        """
        if self._stays_out:
            await self._end
            return
        if not self.cluster.state.is_bootstrapped and self.identity.cluster_id is None:
            await self._enter_cluster()
        predecessors = Predecessors(self.context, self.cluster, self, self._options, self._remove_member)
        await self._membership.run(self._end, predecessors)

    async def _enter_cluster(self) -> None:
        """With `is_auto`, the node joins wherever a guard of the bootstrap would tell a person to."""
        parts = (self.context, self.cluster, self.introductions, self._other_clusters, self)
        joiner = Joiner(*parts, self._options)
        if self.identity.joins:
            await joiner.run(self._end)
            return
        try:
            await Bootstrapper(*parts).run(self._end)
        except ClusterExists:
            if not self._options.is_auto or self._has_entries:
                raise
            self.waits_for = {}
            await joiner.run(self._end)

    @property
    def _has_entries(self) -> bool:
        return self.cluster.member is not None and self.cluster.member.raft.last_id != BEFORE_FIRST

    async def _remove_member(self, member: Node) -> int:
        changes = NodeChanges(
            self.context, self.cluster, self.group_client, self.introductions, self._control.reachability
        )
        return await changes.remove(*member.meta_address, member.identifier, self.context.me.ip)

    def set_obstacle(self, obstacle: str | None) -> None:
        if obstacle is not None and obstacle != self._obstacle:
            log.warning("node_waits", reason=obstacle)
        self._obstacle = obstacle

    async def move_slots(self) -> None:
        """Copy the slots that move to this node; runs beside `live`, and returns soon after `end`."""
        await self.copies.run()

    async def look_after_files(self) -> None:
        """Check the files and repair damaged ones; runs beside `live`, and returns soon after `end`."""
        await self._repairs.run(self._end)

    async def compute_windows(self) -> None:
        """Run continuous queries, and expire points; runs beside `live`, and returns soon after `end`."""
        node, shared = self.parts().node, (self.context, self.cluster)
        queries = ContinuousQueryController(
            *shared,
            self.groups,
            self.group_client,
            self._agreed_clock,
            ExpiryRounds(*shared, GuardedExpiries(*shared, self.group_client).expire),
            lambda query, windows: ContinuousQueryRun(node, query).compute(windows),
        )
        time_keeper = TimeKeeper(*shared, self.groups, self.group_client)
        await run_retention(self.context.clock, time_keeper, queries, ExpiryController(*shared, self.groups), self._end)

    def end(self) -> None:
        """Let `live` and the tasks beside it return soon; from any thread."""
        self._end.resolve(None)
        self.copies.end()
        self._membership.wake()

    async def hand_over(self) -> None:
        """Before a planned stop, let others lead. The node serves meanwhile."""
        await self._control.stop.hand_over()

    def refuse_waiting_calls(self) -> None:
        """The ports close soon. End the calls that wait for a leader, so that their callers know they had no effect.

        Writes that are in a log or on their way to a leader go on. From any thread.
        """
        self.context.is_closing = True
        self.group_client.refuse_unsent()

    async def flush_before_stop(self) -> None:
        """Flush the groups for which that takes only a moment. The log has the points of the others."""
        if not self._settings.flush_interval_s:
            return
        deadline = Deadline.after(self.context.clock, FLUSH_AT_STOP_MS)
        with suppress(OutcomeUnknown, DiskNearlyFull):
            for member in list(self.groups):
                if member.flushing.is_quick_to_flush:
                    await member.flushing.flush_up_to(member.applied.index, deadline)

    @property
    def is_stopping(self) -> bool:
        return self._control.stop.has_begun

    def close(self) -> None:
        self.context.runtime.journal.close()
        if self._rejoins:
            self._set_aside()

    def _set_aside(self) -> None:
        successor = Identity(self._new_identifier(IDENTIFIERS), self.identity.address, joins=True)
        aside = set_node_aside(self.context.disk, self.identity.identifier, successor)
        log.info("earlier_node_set_aside", directory=aside)

    def _check_address(self, known: LocalAddress, given: LocalAddress) -> None:
        if (known.ip, known.meta_port, known.data_port) != (given.ip, given.meta_port, given.data_port):
            raise StartRefused(
                f"this directory's node is {known.ip}:{known.meta_port}:{known.data_port} in its cluster, the settings "
                f"say {given.ip}:{given.meta_port}:{given.data_port}: change local_ip and the ports back. If this "
                "machine has lost the old address, see 'If an address changes' in docs/deploy.md"
            )

    def _new_identifier(self, among: range) -> NodeId:
        return NodeId(self.context.draw(among[0], among[-1]))

    def _become(self, identifier: NodeId) -> None:
        self.context.me = replace(self.context.me, identifier=identifier)

    def _bootstrap(self) -> Bootstrap | None:
        """The first nodes and settings of the cluster. At a start, the log may have them before the state."""
        return self.cluster.state.bootstrap or bootstrap_in_log(self._recovered.get(META_GROUP))

    def _set_meta(self, member: MetaGroupMember) -> None:
        self.cluster.member = member
        self.context.runtime.add(member)
        if member.state.is_bootstrapped:
            self._compare_precision(member.state)
            self._use_format(member.state.format)

    # -- bootstrap ---------------------------------------------------------------------------------------------------

    def bootstrap_cluster(self, initial_members: Sequence[Node]) -> None:
        """Bootstrap the cluster, in a turn. If a seed node has another identifier since the last call, begin again."""
        if self.cluster.state.is_bootstrapped:
            return
        self._hints = {node.identifier: node for node in initial_members}
        identifiers = frozenset(self._hints)
        recovered = self._recovered.get(META_GROUP)
        if self.cluster.member is not None:
            raft = self.cluster.member.raft
            recovered = RecoveredGroup(
                True, raft.hard_state, raft.log.snapshot, None, raft.log.entries(1, raft.log.last_index), None
            )
        self._set_meta(self._maker.meta(recovered, identifiers, bootstrapped=False))
        log.info("seed_nodes_met", nodes=[str(node) for node in initial_members])

    def regenerate_identifier(self, among: range) -> None:
        """Take a new identifier, but only before the seed nodes have met. After that, they rely on it."""
        if self.cluster.member is None and self.identity.cluster_id is None:
            self._become(self._identity.change_identifier(self._new_identifier(among)).identifier)
            log.info("identifier_changed", node=str(self.context.me))

    async def take_new_identifier(self, among: range) -> None:
        """Take a new identifier, because the cluster refuses this one. Does nothing once it has sent entries."""
        await self.context.runtime.run_in_turn(partial(self._take_new_identifier, among))

    def _take_new_identifier(self, among: range) -> None:
        assert self.cluster.member is not None, "a joining node has an empty member of the meta group"
        if self.identity.cluster_id is None and not self._has_entries:
            kept = self._empty_meta_log()
            self.cluster.member = None
            self.regenerate_identifier(among)
            self._set_meta(self._maker.meta(kept, frozenset(), bootstrapped=True))

    async def begin_joining(self) -> None:
        if not self.identity.joins and not await self.context.runtime.run_in_turn(self._begin_joining):
            raise StartRefused("this directory has begun to bootstrap a cluster, so it cannot join another one")

    def _begin_joining(self) -> bool:
        if self._has_entries:
            return False
        self._identity.join()
        self._hints = {}
        self._set_meta(self._maker.meta(self._empty_meta_log(), frozenset(), bootstrapped=True))
        return True

    def _empty_meta_log(self) -> RecoveredGroup | None:
        """The log of a node without entries, for a new member. It keeps term and vote."""
        if self.cluster.member is None:
            return self._recovered.get(META_GROUP)
        return RecoveredGroup(True, self.cluster.member.raft.hard_state, BEFORE_FIRST, None, (), None)

    def propose_bootstrap(self) -> None:
        cluster_id = bytes(self.context.draw(0, 255) for _ in range(16))
        table = PartitionTable.initial(
            self._hints.values(), replica_num=self._settings.replica_num, slot_count=SLOT_COUNT
        )
        bootstrap = Bootstrap(cluster_id, HASH_SEED, table, Precision(self._settings.timestamp_precision))
        self.context.runtime.propose(META_GROUP, Proposal((bootstrap.payload(),), (None,)))

    # -- following the meta log --------------------------------------------------------------------------------------

    def meta_changed(self, before: MetaState, after: MetaState, *, is_news: bool) -> None:
        self._creations.follow(before, after)
        if not before.is_bootstrapped and after.is_bootstrapped:
            self._identity.set_cluster_id(after.cluster_id)
            log.info("cluster_known", cluster_id=after.cluster_id.hex(), nodes=len(after.nodes))
            self._compare_precision(after)
        if after.format != before.format and is_news:
            log.info("cluster_format_raised", format=after.format)
        if after.accounts.main_secret and not before.accounts.main_secret:
            # This computes a hash, which would hold up the turn for too long.
            self.context.submit(partial(self._compare_password, after.accounts.main_secret))
        if before.roster is not None and after.roster is not None and after.tombstones != before.tombstones:
            self._note_removals(before.roster, after, is_news=is_news)
        start = after.start_of(self.context.me.identifier)
        if start is not None and start != before.start_of(self.context.me.identifier):
            self._identity.acknowledge_start(start)
            if start == self.identity.start:
                log.info("start_known", count=start.count)

    def _compare_precision(self, state: MetaState) -> None:
        """Warn if the setting of this node differs from the cluster's unit. The cluster's unit applies."""
        if self._settings.timestamp_precision != state.precision:
            log.warning(
                "timestamp_precision_ignored",
                setting=self._settings.timestamp_precision,
                cluster=state.precision.value,
                remedy="set it to the cluster's; for another one, export the data and import it into a new cluster",
            )

    def _compare_password(self, secret: str) -> None:
        """Warn if the setting of this node differs from the password of the main account in the meta log."""
        if not matches_secret(self._settings.password, secret):
            log.warning(
                "password_ignored",
                user=self._settings.username,
                reason="the setting of this node is not the password of the cluster",
                remedy="log in with the cluster's password; ALTER USER changes it on all nodes",
            )

    def meta_applied(self) -> None:
        self._use_format(self.cluster.state.format)
        self._replicas.post_context()
        self.cluster.news.notify()

    def _use_format(self, number: int) -> None:
        self.require_format(number)
        self.context.runtime.journal.use_format(number)

    def _note_removals(self, before: Roster, after: MetaState, *, is_news: bool) -> None:
        """Tell the removed nodes, and the Raft core, which ignores their votes from now on."""
        assert self.cluster.member is not None
        for identifier in sorted(after.tombstones - before.tombstones):
            gone = before.node(identifier)
            log.info("node_removed", node=str(gone or identifier))
            if gone is not None and is_news:
                self._control.notices.add(gone)
        last = self.cluster.member.raft.last_id
        self.context.runtime.post(META_GROUP, ContextChanged(last, last, after.tombstones))

    # -- removal -----------------------------------------------------------------------------------------------------

    def check_membership(self) -> None:
        self._membership.check_soon()

    def removed(self, meta_index: int) -> None:
        self._membership.removed(meta_index)

    def rejoin(self) -> None:
        """The files move in `close`, when nothing uses them any more. The next start then joins."""
        if not self._stays_out:
            raise RequestError(
                f"{self.context.me} was not removed. To replace it, stop it, and run 'iotdb-cluster rejoin' there"
            )
        self._rejoins = True
        self._exit("the node joins its cluster again, as a new node")
