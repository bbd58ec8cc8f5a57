"""One node without its sockets: identity, log, groups, and its life cycle.

`NodeProcess` gives it threads, sockets and a real disk; the simulator gives it virtual ones. `open` reads the disk.
Then one thread calls `turn` again and again, and another one drives `live`.
"""

from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any

import structlog

from iotdb_cluster.clock import Clock, Deadline
from iotdb_cluster.cluster.controllers.continuous.controller import ContinuousQueryController
from iotdb_cluster.cluster.controllers.members.predecessors import Predecessors
from iotdb_cluster.cluster.controllers.members.unfit import cause_and_remedy
from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from iotdb_cluster.cluster.controllers.own_node import Obstacle
from iotdb_cluster.cluster.controllers.retention.expiry import ExpiryController, is_disk_low
from iotdb_cluster.cluster.controllers.retention.expiry_rounds import ExpiryRounds
from iotdb_cluster.cluster.controllers.retention.loop import run_retention
from iotdb_cluster.cluster.controllers.retention.time_keeper import TimeKeeper
from iotdb_cluster.cluster.controllers.startup.bootstrap import Bootstrapper, ClusterExists
from iotdb_cluster.cluster.controllers.startup.group_maker import sweep_directories
from iotdb_cluster.cluster.controllers.startup.joining import Joiner
from iotdb_cluster.cluster.controllers.startup.named_cluster import check_named_cluster
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.readers import Readers
from iotdb_cluster.cluster.metagroup.confirmations import Confirmations
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.raft.events import ContextChanged
from iotdb_cluster.cluster.replication.context import Context, Submit
from iotdb_cluster.cluster.replication.group_client import GroupClient, LocalMember
from iotdb_cluster.cluster.replication.runtime import Runtime
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.errors import (
    Corruption,
    DirectoryUnfit,
    DiskNearlyFull,
    JobFailed,
    OutcomeUnknown,
    RequestError,
    UnfitReplica,
)
from iotdb_cluster.metrics import Metrics
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.rpc.transport import Transport
from iotdb_cluster.server.node.configuration.config import default_password_warning
from iotdb_cluster.server.node.directory import NodeDirectory
from iotdb_cluster.server.node.meta_start import MetaStart
from iotdb_cluster.server.node.ordering_keeper import OrderingKeeper
from iotdb_cluster.server.node.reports.reporting import node_report
from iotdb_cluster.server.node.summary_keeper import SummaryKeeper
from iotdb_cluster.server.node.wiring import Controllers
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.refusal_log import RefusalLog
from iotdb_cluster.server.query.remote.examiner import ClusterExaminer
from iotdb_cluster.server.requests.continuous.guarded_expiry import GuardedExpiries
from iotdb_cluster.server.requests.continuous.run import ContinuousQueryRun
from iotdb_cluster.server.requests.node_changes import NodeChanges
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.server.services.peers.calls import PeerCalls
from iotdb_cluster.server.services.peers.fragments import RemoteFragments
from iotdb_cluster.server.services.peers.raft import ClusterPorts
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.logstore.identity import Identity, IdentityStore
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.types.damage import with_advice
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.helpers.passwords import DEFAULT_PASSWORD, Hasher, matches_secret
from iotdb_cluster.types.identity import META_GROUP, GroupId, Node, NodeId, address_text, is_host_name
from iotdb_cluster.types.introduction import Introduction
from iotdb_cluster.types.status.report import ProcessReport, Report

log = structlog.get_logger()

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
        """Assemble a node from its disk, clock, transport and other surroundings.

        `removed` is called with the reason when the node must end for good. Without `moves`, no slots move.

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
        self._refusals = RefusalLog()
        self.groups = DataGroups(runtime, store_settings.memtable_limit_bytes)
        self.group_client = GroupClient(
            self.context, self.cluster.members_of, self._local_member, self.cluster.is_leaving
        )
        self.offered_files = OfferedFiles(
            disk, clock, settings.snapshot_timeout_ms, self.groups.note_damage, self.groups.data_file_at
        )
        self.readers = Readers(clock, max_count=settings.read_open_max_count, idle_ms=lambda: settings.reader_idle_ms)
        self.introductions = self._new_introductions()
        self._directory = NodeDirectory(self.context, self._identity)
        self._meta_start = MetaStart(
            self.context, self.cluster, self._identity, self._directory, self._make_meta_member
        )
        self.waits_for: dict[str, str] = {}
        self.silent_seeds: tuple[str, ...] = ()
        self._obstacle: Obstacle | None = None
        self._options = StartOptions()
        self._exit = removed
        self._stays_out = False
        """True if the node was removed before this start.

        It then has no groups, and only responds to probes and `rejoin`.
        """
        self._rejoins = False
        self.failing_processes: Callable[[], tuple[ProcessReport, ...]] = tuple
        """Returns the child processes that keep failing. `NodeProcess`, which runs them, sets this function."""
        self.has_gateway: Callable[[], bool] = lambda: False
        """Returns True while the HTTP gateway is serving. `NodeProcess` sets this function."""
        self.gateway_url: Callable[[], str] = str
        """Returns the URL of the HTTP gateway, if there is one. `NodeProcess` sets this function."""
        self.watch_name: Callable[[str], str | None] = lambda name: None
        """Describes a slow or failed DNS look-up of a host name.

        `NodeProcess`, which has a real resolver, sets this function.
        """
        self.on_start_known: Callable[[], None] | None = None
        """Runs in the background once the cluster has accepted this start. `NodeProcess` may set this function."""
        self._end: Pending[None] = Pending()
        self._confirmations = Confirmations(self.context, self.cluster)
        self._examiner = ClusterExaminer(self.context, self.cluster, self.report)
        self._controllers = Controllers(
            self.context,
            self.cluster,
            self.groups,
            group_client=self.group_client,
            identity=self._identity,
            introductions=self.introductions,
            readers=self.readers,
            offered_files=self.offered_files,
            listener=self,
            known_nodes=lambda: self._meta_start.hints.values(),
            bootstrap=self._meta_start.bootstrap,
            removed=removed,
            store_settings=store_settings,
            moves=moves,
        )
        self.copies = self._controllers.copies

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

    def parts(self) -> ClusterPorts:
        remote = RemoteFragments(self.peers)
        time_ns = self._controllers.agreed_clock.estimate_ns
        node = NodeParts(
            self.context,
            self.cluster,
            self.groups,
            self.group_client,
            self.readers,
            remote,
            time_ns,
            self._refusals,
            self._confirmations,
            self._examiner,
        )
        writes = Writes(self.context, self.cluster, self.group_client)
        reachability = self._controllers.loop.reachability
        return ClusterPorts(
            node,
            self,
            self.introductions,
            self.offered_files,
            writes,
            self.peers,
            reachability,
            self._controllers.disputes,
        )

    @property
    def identity(self) -> Identity:
        return self._identity.current

    def find(self, identifier: NodeId) -> Node | None:
        state = self.cluster.state
        if identifier in state.tombstones:
            return None
        return state.node(identifier) or self._meta_start.hints.get(identifier)

    def client_port_of(self, identifier: NodeId) -> int | None:
        return self.introductions.client_port_of(identifier)

    def remember_address(self, node: Node) -> None:
        self._meta_start.hints[node.identifier] = node

    def note_hello(self, peer: Introduction) -> None:
        if self._controllers.other_clusters.note_hello(peer):
            self._controllers.membership.wake()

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
            self._controllers.move_progress,
            self._controllers.move_targets,
            agreed_time_ns=self._controllers.agreed_clock.estimate_ns(),
            reachability=self._controllers.loop.reachability,
            is_under_repair=self._controllers.repairs.is_damaged,
        )
        obstacle = self._obstacle
        return replace(
            report,
            groups=tuple(replace(each, leaderless_ms=self._leaderless_ms(each.header)) for each in report.groups),
            silent_seeds=self.silent_seeds,
            obstacle=None if obstacle is None else obstacle.text,
            awaits_confirmation=obstacle is not None and obstacle.awaits_confirmation,
            is_removed=self._stays_out,
            start_backlog=self._controllers.readiness.backlog,
            called_by=self._controllers.other_clusters.callers,
            is_stopping=self.is_stopping,
            start_files=self._controllers.start_files.reports(),
            disputed_groups=self._controllers.replicas.disputed_groups,
            purge_waits_ms=self._controllers.loop.purges.waits_ms(self.context.clock.now_ms()),
            kept_directories=self._controllers.kept_directories.sizes(),
            name_troubles=self._name_troubles(),
            snapshots=self._controllers.maker.hooks.receiver.reports(),
            unavailable_ranges=self._controllers.repairs.unavailable_ranges(),
            differences=self._controllers.repairs.history.reports(),
            comparisons=self._controllers.repairs.history.comparison_reports(),
            undecided_disputes=self._controllers.repairs.history.undecided_disputes,
            failing_processes=self.failing_processes(),
            has_gateway=self.has_gateway(),
            gateway_url=self.gateway_url(),
            refused_write_age_s=self._refusals.latest_age_s(self.context.clock.wall_ns() // 1_000_000),
            moved_values=self._refusals.moved,
            far_move_age_s=self._refusals.far_move_age_s(self.context.clock.wall_ns() // 1_000_000),
        )

    def _leaderless_ms(self, header: NodeId | None) -> int | None:
        return self._controllers.readiness.leaderless_ms(META_GROUP if header is None else GroupId(header))

    def _name_troubles(self) -> tuple[str, ...]:
        """Describe the slow or failed DNS look-ups of the other members' host names.

        Until a node has heard from a leader, the members may be known only from its log.
        """
        hosts = {node.ip for node in self.cluster.state.nodes or list(self._meta_start.hints.values())}
        names = filter(is_host_name, sorted(hosts - {self.context.me.ip}))
        return tuple(filter(None, map(self.watch_name, names)))

    def _local_member(self, group: GroupId) -> LocalMember | None:
        return self.cluster.member if group == META_GROUP else self.groups.get(group)

    # -- the start ---------------------------------------------------------------------------------------------------

    def open(self, options: StartOptions) -> None:
        """Read the data directory, and open the node's Raft groups. Raises `StartRefused` or `Corruption`."""
        self._options = options
        self.introductions.replaces = options.replaces
        self.introductions.removes_replaced = options.removes_replaced or options.is_auto
        try:
            self._open()
        except Corruption as damage:
            raise with_advice(damage, self.context.disk, self._settings.data_dir) from damage

    def _open(self) -> None:
        if not self._directory.open_identity(self._options):
            self._stay_out()
            return
        check_named_cluster(self._settings, self.identity.cluster_id)
        logs = self._directory.recover_logs(self._controllers.maker, joins=self._options.joins)
        self._meta_start.open(logs.get(META_GROUP))
        sweep_directories(self.context.disk, logs)
        for group in sorted(logs):
            if group != META_GROUP and logs[group].present:
                self._open_data_group(group, logs[group])
        is_blind = self.identity.cluster_id is None
        if not is_blind:
            self._controllers.replicas.begin_cold_start()
        for jobs in self.context.optional_jobs.values():
            jobs.open(self._has_file)
        self._directory.record_start()
        log.info("node_opened", node=str(self.context.me), groups=len(self.groups), blind=is_blind)

    def _stay_out(self) -> None:
        """Let a removed node run without groups, until somebody lets it rejoin.

        If it exited instead, a container platform would restart it again and again.
        """
        self._stays_out = True
        self._directory.become(self.identity.identifier)
        self.context.runtime.journal.recover()  # Turns need the log.
        text = (
            f"node {self.identity.identifier} was removed from its cluster, and stays out. "
            f"'iotdb-cluster rejoin {address_text(self.context.me.meta_address)}' lets it join as a new node"
        )
        self.set_obstacle(Obstacle(text))

    def _has_file(self, group: GroupId, path: str) -> bool:
        member = self.groups.get(group)
        return member is not None and member.store.files.has_file(path)

    def _open_data_group(self, group: GroupId, recovered: RecoveredGroup) -> None:
        header = self.find(NodeId(group)) or Node("", 0, NodeId(group), 0)
        try:
            member = self._controllers.maker.recovered_data_group(header, recovered)
        except Corruption as damage:
            if not self._controllers.repairs.add(group, recovered, damage):
                raise
        else:
            self.groups.add(member)

    def turn(self) -> int:
        """Run one iteration (a turn) of the node's event loop, and return the milliseconds until the
        next one is due.
        """
        try:
            return self.context.runtime.turn()
        except UnfitReplica as error:
            why = cause_and_remedy(error, self._settings.data_dir)
            self._identity.record_unfit(why)
            raise DirectoryUnfit(why) from error

    async def live(self) -> None:
        """Bootstrap or join the cluster, record this start in the meta log, then monitor this node's membership.

        Returns when the node is removed, or after `end`. Raises `StartRefused` if it has no place in the cluster.
        A node that was removed before this start only waits for `end`.
        """
        if self._stays_out:
            await self._end
            return
        if not self.cluster.state.is_bootstrapped and self.identity.cluster_id is None:
            await self._enter_cluster()
        changes = NodeChanges(
            self.context, self.cluster, self.group_client, self.introductions, self._controllers.loop.reachability
        )
        predecessors = Predecessors(self.context, self.cluster, self.group_client, self, self._options, changes)
        await self._controllers.membership.run(self._end, predecessors)

    async def _enter_cluster(self) -> None:
        """Bootstrap a new cluster, or join an existing one.

        If a node finds an existing cluster while it bootstraps, it normally raises `ClusterExists`. With the start
        option `is_auto`, it joins that cluster instead, unless its own meta log already has entries.
        """
        parts = (self.context, self.cluster, self.introductions, self._controllers.other_clusters, self)
        joiner = Joiner(*parts, self._options)
        if self.identity.joins:
            await joiner.run(self._end)
            return
        try:
            await Bootstrapper(*parts).run(self._end)
        except ClusterExists:
            if not self._options.is_auto or self._meta_start.has_entries:
                raise
            self.waits_for, self.silent_seeds = {}, ()
            await joiner.run(self._end)

    def set_obstacle(self, obstacle: Obstacle | None) -> None:
        if obstacle is not None and obstacle != self._obstacle:
            log.warning("node_waits", reason=obstacle.text)
        self._obstacle = obstacle

    def background_tasks(self) -> dict[str, Callable[[], Coroutine[Any, Any, None]]]:
        """Return the tasks that run beside `live`, by name.

        Each begins its work once the cluster has the minimum format, and returns soon after `end`.
        """
        parts = (self.context, self.cluster, self.groups)
        tasks: dict[str, Callable[[], Awaitable[None]]] = {
            "moves": self.copies.run,
            "files": partial(self._controllers.repairs.run, self._end),
            "summaries": lambda: SummaryKeeper(*parts, self._end).run(),
            "ordering": lambda: OrderingKeeper(*parts, self.offered_files, self._end).run(),
            "continuous_queries": self._run_retention,
            "confirmations": partial(self._confirmations.keep_renewed, self._end),
        }
        return {name: partial(self._controllers.gate.run, task, self._end) for name, task in tasks.items()}

    async def _run_retention(self) -> None:
        """Run continuous queries, and expire points."""
        node, shared = self.parts().node, (self.context, self.cluster)
        queries = ContinuousQueryController(
            *shared,
            self.groups,
            self.group_client,
            self._controllers.agreed_clock,
            ExpiryRounds(*shared, GuardedExpiries(*shared, self.group_client).expire),
            lambda query, windows: ContinuousQueryRun(node, query).compute(windows),
            lambda query: ContinuousQueryRun(node, query).pass_on_tag_keys(),
        )
        time_keeper = TimeKeeper(*shared, self.groups, self.group_client)
        await run_retention(self.context.clock, time_keeper, queries, ExpiryController(*shared, self.groups), self._end)

    def end(self) -> None:
        """Ask `live` and the tasks beside it to return soon. Any thread may call this."""
        self._end.resolve(None)
        self.cluster.news.notify()  # Tasks may wait at the gate.
        self.copies.end()
        for jobs in self.context.optional_jobs.values():
            jobs.stop()
        self._controllers.membership.wake()

    async def hand_over(self) -> None:
        """Try to transfer the leadership of this node's groups to other nodes, before a planned stop.

        This waits at most `HAND_OVER_MS`. The node serves meanwhile.
        """
        await self._controllers.loop.stop.hand_over()

    def refuse_waiting_calls(self) -> None:
        """Refuse the calls that wait for a leader, so that their callers know that they had no effect.

        Call this before the ports close. Writes that are already in a log, or on their way to a leader, continue. Any
        thread may call this.
        """
        self.context.is_closing = True
        self.group_client.refuse_unsent()

    async def flush_before_stop(self) -> None:
        """Flush the data groups whose points in memory can be written in a moment.

        This waits at most `FLUSH_AT_STOP_MS`, and does nothing if `flush_interval_s` is 0. The points that are not
        flushed are safe in the log, and are replayed at the next start.
        """
        if not self._settings.flush_interval_s:
            return
        deadline = Deadline.after(self.context.clock, FLUSH_AT_STOP_MS)
        with suppress(OutcomeUnknown, DiskNearlyFull, JobFailed):
            for member in list(self.groups):
                if member.flushing.is_quick_to_flush:
                    await member.flushing.flush_up_to(member.applied.index, deadline)

    @property
    def is_stopping(self) -> bool:
        return self._controllers.loop.stop.has_begun

    def close(self) -> None:
        self.context.runtime.journal.close()
        if self._rejoins:
            self._directory.set_aside()

    def _make_meta_member(self, log: RecoveredGroup | None, voters: frozenset[NodeId], *, bootstrapped: bool) -> None:
        member = self._controllers.maker.meta(log, voters, bootstrapped=bootstrapped)
        self.cluster.member = member
        self.context.runtime.add(member)
        if member.state.is_bootstrapped:
            self._compare_precision(member.state)
            self.require_format(member.state.format)

    # -- bootstrap ---------------------------------------------------------------------------------------------------

    def bootstrap_cluster(self, initial_members: Sequence[Node]) -> None:
        self._meta_start.bootstrap_cluster(initial_members)
        if len(initial_members) == 1 and not self._meta_start.has_entries:
            self._controllers.replicas.begin_new_cluster()

    def regenerate_identifier(self, among: range) -> None:
        self._meta_start.regenerate_identifier(among)

    async def take_new_identifier(self, among: range) -> None:
        await self._meta_start.take_new_identifier(among)

    async def begin_joining(self) -> None:
        await self._meta_start.begin_joining()

    def propose_bootstrap(self) -> None:
        self._meta_start.propose_bootstrap()

    # -- following the meta log --------------------------------------------------------------------------------------

    def meta_changed(self, before: MetaState, after: MetaState, *, is_news: bool) -> None:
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
                if self.on_start_known is not None:
                    self.context.submit(self.on_start_known)
                # The accounts are now at least as new as this start.
                if warning := default_password_warning(self._settings):
                    self.context.submit(partial(self._warn_of_default_password, after.accounts.main_secret, warning))

    def _compare_precision(self, state: MetaState) -> None:
        """Warn if this node's `timestamp_precision` differs from the cluster's. The cluster's unit applies."""
        if self._settings.timestamp_precision != state.precision:
            log.warning(
                "timestamp_precision_ignored",
                setting=self._settings.timestamp_precision,
                cluster=state.precision.value,
                remedy="set it to the cluster's; for another one, export the data and import it into a new cluster",
            )

    def _compare_password(self, secret: str) -> None:
        """Warn if this node's `password` setting differs from the main account's password, whose hash is `secret`."""
        if not matches_secret(self._settings.password, secret):
            log.warning(
                "password_ignored",
                user=self._settings.username,
                reason="the setting of this node is not the password of the cluster",
                remedy="log in with the cluster's password; ALTER USER changes it on all nodes",
            )

    def _warn_of_default_password(self, secret: str, warning: str) -> None:
        """Log the warning if the main account's hash is that of the default password. A new cluster has none yet."""
        if matches_secret(DEFAULT_PASSWORD, secret) if secret else self._settings.password == DEFAULT_PASSWORD:
            log.warning("default_password", why=warning)

    def meta_applied(self) -> None:
        self.require_format(self.cluster.state.format)
        self._controllers.replicas.post_context()
        self.cluster.news.notify()

    def _note_removals(self, before: Roster, after: MetaState, *, is_news: bool) -> None:
        """Tell newly removed nodes of their removal, and make the Raft core ignore their vote requests from now on.

        The nodes are told only with `is_news`, so not after a replayed entry or a snapshot.
        """
        assert self.cluster.member is not None
        for identifier in sorted(after.tombstones - before.tombstones):
            gone = before.node(identifier)
            log.info("node_removed", node=str(gone or identifier))
            if gone is not None and is_news:
                self._controllers.loop.notices.add(gone)
        last = self.cluster.member.raft.last_id
        self.context.runtime.post(META_GROUP, ContextChanged(last, last, after.tombstones))

    # -- removal -----------------------------------------------------------------------------------------------------

    def check_membership(self) -> None:
        self._controllers.membership.check_soon()

    def removed(self, meta_index: int) -> None:
        self._controllers.membership.removed(meta_index)

    def rejoin(self) -> None:
        """End this removed node, so that its next start joins the cluster as a new node.

        Raises unless the node was removed before this start. Its files are moved aside in `close`, when nothing uses
        them any more.
        """
        if not self._stays_out:
            raise RequestError(
                f"{self.context.me} was not removed. To replace it, stop it, and run 'iotdb-cluster rejoin' there"
            )
        self._rejoins = True
        self._exit("the node joins its cluster again, as a new node")
