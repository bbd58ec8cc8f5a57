"""A simulated node: the production node in a process that can be killed, paused and started again from its disk."""

import heapq
from collections import deque
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field, replace
from random import Random
from typing import Any, NamedTuple

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from iotdb_cluster.cluster.controllers.repairs import history_checks, repair
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.cluster.replication.runtime import Runtime, Steppable
from iotdb_cluster.errors import ClusterError, Fault
from iotdb_cluster.pending import pause
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.server.node.cluster_node import ClusterNode
from iotdb_cluster.server.node.process import CALLS_TIMEOUT_S, GRACE_S
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.services.backups import BackupService
from iotdb_cluster.server.services.devices import DeviceService
from iotdb_cluster.server.services.methods import client_service, data_service, meta_service
from iotdb_cluster.server.services.pipes import PipeService
from iotdb_cluster.server.services.relations import RelationService
from iotdb_cluster.server.services.standard_sql import StandardSqlService
from iotdb_cluster.server.services.v2020.client import ClientService
from iotdb_cluster.server.services.watched_changes import WatchedChangeService
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.segment import segment_name
from iotdb_cluster.storage.logstore.settings import JournalSettings
from iotdb_cluster.storage.logstore.trial import TRIAL_FILE
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.formats import MINIMUM_FORMAT, NEWEST_FORMAT
from iotdb_cluster.types.helpers.passwords import OLD_COST, Hasher
from tests.sim.cluster.calls import Caller, Endpoint
from tests.sim.cluster.knobs import Knobs
from tests.sim.cluster.network import Network, Place
from tests.sim.cluster.peers import SimTransport
from tests.sim.cluster.scheduler import MS, Act, Scheduler, Task
from tests.sim.cluster.trace import Trace
from tests.sim.cluster.watch import Watch, WatchedJournal
from tests.sim.disk import SimDisk, SimulatedCrash

repair.CHECK_AGAIN_MS = 2_000
repair.START_FILES_AGAIN_MS = 4_000
history_checks.ROUND_MS = 4_000
history_checks.FIRST_COMPARISON_MS = 4_000
history_checks.COMPARE_AGAIN_MS = 8_000

TURN_US = 20
"""What a turn takes at least."""

DRAIN_POLL_MS = 5

SMALL_STORE = StoreSettings(
    statistics_rows=2,
    scaled_rows=2,
    hour_points=1,
    hours_per_day=86_400_000 // 8,
    kind_cells=2,
    partition_cells=12,
    page_files=2,
    start_files=3,
    batch_files=2,
    summary_files=2,
    summary_hour_points=1,
    partitions_per_day=86_400_000 // 32,
)
"""Clients write a few points at about 100 times."""


@dataclass(slots=True)
class NodeClock:
    """The node's clock: it drifts, and stands still while the node is frozen together with its clock."""

    scheduler: Scheduler
    drift_ppm: int
    offset_us: int
    ahead_us: int = 0
    """How far the running turn has come since it began."""
    wall_offset_ms: int = 1_600_000_000_000

    def now_us(self) -> int:
        """The node's monotonic time."""
        us = self.scheduler.now_us + self.ahead_us
        return us + us * self.drift_ppm // 1_000_000 + self.offset_us

    def now_ms(self) -> int:
        """The node's monotonic time."""
        us = self.scheduler.now_us + self.ahead_us  # as above: this is asked more often than anything else
        return (us + us * self.drift_ppm // 1_000_000 + self.offset_us) // MS

    def wall_ns(self) -> int:
        """The time of day as the node sees it."""
        return self.scheduler.now_us * 1000 + self.wall_offset_ms * 1_000_000

    def delay_us(self, until_ms: int) -> int:
        """Virtual microseconds until this clock shows a time; at least one, so that it then does."""
        left_us = until_ms * MS - self.now_us()
        return max(1, left_us - left_us * self.drift_ppm // 1_000_000 + 1)


class Stalls(NamedTuple):
    """A disk completes no sync in the first `length_ms` of each period."""

    length_ms: int
    period_ms: int

    def left_us(self, now_us: int) -> int:
        return max(0, self.length_ms * MS - now_us % (self.period_ms * MS))


@dataclass(slots=True)
class Hardware:
    """What all nodes of a world share."""

    scheduler: Scheduler
    network: Network
    trace: Trace
    codec: Codec
    watch: Watch
    knobs: Knobs
    seed: str
    fault: Callable[[str], None]
    find: Callable[[str], SimNode | None]
    nodes: list[SimNode] = field(default_factory=list)
    store_settings: StoreSettings = SMALL_STORE


class WatchedRuntime(Runtime):
    """The production runtime; every member is watched from its first step on."""

    def __init__(self, owner: SimNode, journal: WatchedJournal) -> None:
        super().__init__(clock=owner.clock, journal=journal, wake=owner.wake)
        self._watch = owner.hardware.watch
        self._incarnation = owner.incarnation
        self._removes_replaced = owner.options.removes_replaced or owner.options.is_auto

    def add(self, member: Steppable) -> None:
        assert isinstance(member, RaftMember) and isinstance(self.journal, WatchedJournal)
        assert self.journal.node == member.raft.me
        self._watch.attach(member, self._incarnation, removes_replaced=self._removes_replaced)
        super().add(member)


class Background:
    """The background thread of one process. It runs each piece of work some time later, one after the other."""

    def __init__(self, owner: SimNode) -> None:
        self._owner = owner
        self._incarnation = owner.incarnation
        self._queue: deque[Act] = deque()

    def submit(self, work: Act, *, is_urgent: bool = False) -> None:
        if self._incarnation != self._owner.incarnation:
            return  # The `finally` blocks of a crashed process run here, but not in reality.
        self._queue.append(work)
        if len(self._queue) == 1:
            self._schedule_next()

    def _schedule_next(self) -> None:
        self._owner.in_us(self._owner.draw_job_us(), self._run_next)

    def _run_next(self) -> None:
        self._queue[0]()
        if waited_us := self._owner.end_background_sync():
            self._owner.in_us(waited_us, self._go_on)
        else:
            self._go_on()

    def _go_on(self) -> None:
        self._queue.popleft()
        if self._queue:
            self._schedule_next()


class Process:
    """One incarnation of a node."""

    def __init__(self, owner: SimNode, settings: Settings) -> None:
        self.has_stop_signal = False
        hardware = owner.hardware
        journal = WatchedJournal(
            owner.disk, settings=JournalSettings(segment_max_bytes=hardware.knobs.segment_max_bytes)
        )
        journal.watch = hardware.watch
        journal.identifier = lambda: self.node.context.me.identifier
        journal.same_disk, owner.has_other_disk = not owner.has_other_disk, False
        self.caller = Caller(owner, hardware.network, hardware.codec, hardware.find)
        self.transport = SimTransport(self.caller, owner.clock, settings.secret, lambda: self.node.introductions)
        self.node = ClusterNode(
            settings=settings,
            disk=owner.disk,
            clock=owner.clock,
            runtime=WatchedRuntime(owner, journal),
            transport=self.transport,
            draw=owner.draws.randint,
            hasher=Hasher(OLD_COST, lambda count: bytes(owner.draws.randint(0, 255) for _ in range(count))),
            submit=Background(owner).submit,
            removed=owner.was_removed,
            store_settings=replace(
                hardware.store_settings,
                memtable_limit_bytes=hardware.knobs.memtable_limit_bytes * hardware.knobs.groups,
            ),
            moves=owner.moves,
        )
        self.node.introductions.newest_format = owner.newest_format
        parts = self.node.parts()
        clients = Clients(parts.node, parts.writes, self.node)
        client = client_service(
            ClientService(clients, self.node),
            BackupService(parts),
            WatchedChangeService(parts),
            DeviceService(clients),
            PipeService(clients),
            RelationService(parts),
            StandardSqlService(clients),
        )
        services = {
            settings.local_meta_port: meta_service(parts),
            settings.local_data_port: data_service(parts, clients.statements.queries),
            settings.local_client_port: client,
        }
        self.endpoints = {
            port: Endpoint(owner, service, hardware.codec, owner.failed) for port, service in services.items()
        }


class SimNode:
    """A machine with one node on it: a place on the network, a disk that outlives the process, a clock."""

    def __init__(self, number: int, settings: Settings, hardware: Hardware) -> None:
        self.number = number
        self.place: Place = f"n{number}"
        self.host = settings.local_ip
        self.hardware = hardware
        self.settings = settings
        knobs = hardware.knobs
        index = number - 1
        self.disk = SimDisk(Random(f"{hardware.seed}/disk/{number}"))
        self.disk.on_sync = self.syncing
        self.draws = Random(f"{hardware.seed}/draw/{number}")
        self._pace = Random(f"{hardware.seed}/pace/{number}")
        offset_us = Random(f"{hardware.seed}/clock/{number}").randint(0, 10**9) * MS
        self.clock = NodeClock(hardware.scheduler, knobs.drift_ppm[index], offset_us)
        self.sync_us = knobs.sync_us[index]
        self.disk_factor = 1
        self.stalls: Stalls | None = None
        self.has_had_slow_disk = False
        self.longest_job_ms = 50
        self.incarnation = 0
        self.clean_stops: set[int] = set()
        self.process: Process | None = None
        self.is_dark = False
        self.is_paused = False
        self.starts = 0
        self.old_starts = 0
        """So many starts are those of the previous release, which reads up to the minimum format."""
        self.stops_by_fault = 0
        self.has_other_disk = False
        self.may_be_refused = False
        """The cluster has reasons not to take this node back."""
        self.refusal: str | None = None
        self.joins = False
        """Its next start asks to be added to the cluster."""
        self.options = StartOptions()
        """The other options of its next start."""
        self.moves: MoveSettings | None = None
        self.may_be_removed = False
        self.is_removed = False
        """It knows that it was removed: its directory is never started again."""
        self._starts_again = False
        self.damaged: set[str] = set()
        self.may_fail = 0
        """Faults of its own disk that were ordered and not met yet."""
        self._deferred: list[Act] = []
        self._tasks: dict[Task, None] = {}
        self._busy_until_us = 0
        self._turn_at_us: int | None = None
        self._armed: list[int] = []
        self._in_turn = False
        self._frozen_at_us: int | None = None

    # -- an actor, and a target of calls -------------------------------------------------------------------------------

    @property
    def is_alive(self) -> bool:
        return self.process is not None

    @property
    def is_stopping(self) -> bool:
        """True from the signal on. The node itself knows of it only in its next turn."""
        return self.process is not None and self.process.has_stop_signal

    @property
    def newest_format(self) -> int:
        return MINIMUM_FORMAT if self.starts <= self.old_starts else NEWEST_FORMAT

    @property
    def tasks(self) -> frozenset[Task]:
        """Coroutines under way: calls that are being served, and what the node does of its own."""
        return frozenset(self._tasks)

    @property
    def node(self) -> ClusterNode:
        """The production node; only of one that is alive."""
        assert self.process is not None
        return self.process.node

    def endpoint(self, port: int) -> Endpoint | None:
        return self.process.endpoints.get(port) if self.process is not None else None

    def soon(self, act: Act) -> None:
        self.in_us(0, act)

    def now(self, act: Act) -> None:
        """Run at once; for what comes from outside and stands in nothing else of this node."""
        self._run(self.incarnation, act)

    def in_us(self, delay_us: int, act: Act) -> None:
        """Run in so many microseconds, unless the process is another one by then."""
        incarnation = self.incarnation
        self.hardware.scheduler.after(delay_us, lambda: self._run(incarnation, act))

    def in_ms(self, delay_ms: int, act: Act) -> None:
        self.at_ms(self.clock.now_ms() + delay_ms, act)

    def at_ms(self, at_ms: int, act: Act) -> None:
        self.in_us(self.clock.delay_us(at_ms), act)

    def run(self, coroutine: Coroutine[Any, None, Any], on_done: Callable[[Any, Exception | None], None]) -> None:
        def done(value: Any, error: Exception | None) -> None:
            self._tasks.pop(task, None)
            on_done(value, error)

        task = Task(coroutine, self.soon, self.at_ms, done)
        self._tasks[task] = None
        task.start()

    def _run(self, incarnation: int, act: Act) -> None:
        """Everything that happens in the process happens in here."""
        if incarnation != self.incarnation or self.process is None:
            return
        if self.is_paused:
            self._deferred.append(act)
            return
        try:
            act()
        except SimulatedCrash as point:
            self.hardware.trace.note(self.place, "loses its power at", point)
            self.crash(power_loss=True)
        except Fault as fault:
            self.failed(fault)

    # -- the runtime's thread and the background -----------------------------------------------------------------------

    def wake(self) -> None:
        """Something waits for the runtime."""
        if self.process is not None:
            self._turn_in(self.hardware.knobs.turn_us)

    def _turn_in(self, delay_us: int) -> None:
        """Take a turn in so many microseconds, or earlier where that is due already."""
        at_us = max(self.hardware.scheduler.now_us + delay_us, self._busy_until_us)
        if self._turn_at_us is None or at_us < self._turn_at_us:
            self._turn_at_us = at_us
            self._arm(at_us)

    def _arm(self, at_us: int) -> None:
        """Make sure that something happens at this time at the latest; what happens earlier arms anew."""
        if not self._armed or at_us < self._armed[0]:
            heapq.heappush(self._armed, at_us)
            self.in_us(at_us - self.hardware.scheduler.now_us, self._alarm)

    def _alarm(self) -> None:
        now_us = self.hardware.scheduler.now_us
        while self._armed and self._armed[0] <= now_us:
            heapq.heappop(self._armed)
        if self._turn_at_us is None:
            return
        if self._turn_at_us <= now_us:
            self._turn()
        else:
            self._arm(self._turn_at_us)

    def _turn(self) -> None:
        self._turn_at_us = None
        self._in_turn = True
        due_ms = self.node.turn()
        self._in_turn = False
        if self.node.identity.format > self.newest_format:
            self.hardware.fault(f"32: {self.place} was given format {self.node.identity.format}, which it cannot read")
        if len(self.node.readers) > self.settings.read_open_max_count:
            self.hardware.fault(f"31: {len(self.node.readers)} readers are open on {self.place}")
        self._busy_until_us = self.hardware.scheduler.now_us + self.clock.ahead_us + TURN_US
        self._set_ahead(0)
        if due_ms <= 0:
            self._turn_in(0)
        else:
            self._turn_in(self.clock.delay_us(self.clock.now_ms() + min(due_ms, 1_000)))

    def syncing(self, path: str, size: int) -> None:
        """A sync takes time: in the runtime's thread everything behind it comes later.

        Of the syncs in the background, only the trial takes time, because only that one is measured.
        """
        if not self._in_turn and path != TRIAL_FILE:
            return
        cost_us = self.sync_us * self.disk_factor
        ahead_us = self.clock.ahead_us + self._pace.randint(cost_us // 2, cost_us + size // 100)
        if self.stalls is not None:
            ahead_us += self.stalls.left_us(self.hardware.scheduler.now_us + ahead_us)
        if self._in_turn:
            self._set_ahead(ahead_us)
        else:
            self.clock.ahead_us = ahead_us

    def end_background_sync(self) -> int:
        """How long the work in the background has waited for the disk. The other threads have not."""
        waited_us, self.clock.ahead_us = self.clock.ahead_us, 0
        return waited_us

    def _set_ahead(self, us: int) -> None:
        self.clock.ahead_us = us
        self.hardware.network.busy_us[self.place] = us

    def draw_job_us(self) -> int:
        """How long the next piece of work in the background takes."""
        return self._pace.randint(100, self.longest_job_ms * MS)

    # -- life ----------------------------------------------------------------------------------------------------------

    def start(self) -> None:
        if self.process is not None or self.is_removed:
            self._starts_again = self.is_stopping
            return
        self._starts_again = False
        self.is_dark = False
        self.starts += 1
        self.hardware.trace.note(self.place, "starts")
        process = Process(self, self.settings)
        self.process = process
        self._busy_until_us = 0
        try:
            process.node.open(replace(self.options, joins=self.joins))
        except SimulatedCrash as point:
            self.hardware.trace.note(self.place, "loses its power at", point)
            self.crash(power_loss=True)
            return
        except ClusterError as error:
            self._end(is_dark=False)
            self.refusal = str(error)
            if not self.may_be_refused:
                self._after_fault(f"{self.place} does not start: {error}")
            return
        self.run(process.node.live(), self._live_ended)
        for name, task in process.node.background_tasks().items():
            if name != "moves" or self.moves is not None:
                self.run(task(), self._work_ended)
        self.wake()

    def _work_ended(self, _: Any, error: Exception | None) -> None:
        if isinstance(error, Fault):
            self.failed(error)
        elif error is not None:
            raise error

    def _live_ended(self, _: Any, error: Exception | None) -> None:
        if error is None:
            return
        self.refusal = str(error)
        self.hardware.trace.note(self.place, "ends:", error)
        self._end(is_dark=False)
        if not self.may_be_refused:
            self.hardware.fault(f"{self.place} has no place in the cluster: {error}")

    def crash(self, *, power_loss: bool) -> None:
        if self.process is None:
            if power_loss:
                self.disk.crash(power_loss=True)
            return
        self.hardware.trace.note(self.place, "crashes", "without power" if power_loss else "")
        self._end(is_dark=power_loss)
        self.disk.crash(power_loss=power_loss)

    def stop_politely(self) -> None:
        """What SIGTERM comes to: others lead, running calls end, then the log is synced and closed."""
        if self.process is None or self.is_paused or self.is_stopping:
            return
        self.process.has_stop_signal = True
        self.hardware.trace.note(self.place, "hands over")
        self.run(self._hand_over_and_close_ports(), lambda *_: self._stop())

    async def _hand_over_and_close_ports(self) -> None:
        """The steps of `NodeProcess._stop`, on virtual time."""
        settings = self.settings
        await self.node.hand_over()
        await self._drain(settings.local_client_port, GRACE_S)
        self.node.refuse_waiting_calls()
        for port in (settings.local_client_port, settings.local_data_port, settings.local_meta_port):
            await self._drain(port, CALLS_TIMEOUT_S * 3 / 4)
        self.clean_stops.add(self.incarnation)

    async def _drain(self, port: int, timeout_s: float) -> None:
        endpoint = self.endpoint(port)
        assert endpoint is not None
        endpoint.is_closed = True
        deadline = Deadline.after(self.clock, int(timeout_s * 1000))
        while endpoint.running and not deadline.has_passed(self.clock.now_ms()):
            await pause(Deadline.after(self.clock, DRAIN_POLL_MS))

    def was_removed(self, why: str) -> None:
        """The cluster told the node to go; its process ends, or with `--auto` begins again."""
        if not self.may_be_removed:
            self.hardware.fault(f"{self.place} was told to go: {why}")
        if self.options.is_auto:
            self._starts_again = True
        else:
            self.is_removed = True
        self.soon(self._stop)

    def _stop(self) -> None:
        self.hardware.trace.note(self.place, "stops")
        try:
            self.node.close()
        except SimulatedCrash:
            self.crash(power_loss=True)
            return
        except Fault as fault:
            self.failed(fault)
            return
        self._end(is_dark=False)
        self.disk.crash(power_loss=False)
        if self._starts_again:
            self.start()

    def failed(self, fault: Fault) -> None:
        """The node stops itself."""
        self.hardware.trace.note(self.place, "stops itself:", fault)
        self._end(is_dark=False)
        # The file system is left as a failing disk leaves it: what was not synced may be gone.
        self.disk.crash(power_loss=True)
        self._after_fault(f"{self.place} stopped itself: {fault}")

    def _after_fault(self, text: str) -> None:
        self.stops_by_fault += 1
        if self.may_fail <= 0:
            self.hardware.fault(text)
        self.may_fail -= 1

    def _end(self, *, is_dark: bool) -> None:
        self.process = None
        self.incarnation += 1
        self.is_dark = is_dark
        self.is_paused = False
        self._deferred.clear()
        self._armed.clear()
        self._turn_at_us = None
        self._in_turn = False
        self.hardware.network.crashed_us[self.place] = self.hardware.scheduler.now_us + self.clock.ahead_us
        self._set_ahead(0)
        tasks, self._tasks = self._tasks, {}
        for task in tasks:
            task.close()

    def pause(self) -> None:
        if self.process is None or self.is_paused:
            return
        self.hardware.trace.note(self.place, "stands still")
        self.is_paused = True
        self._frozen_at_us = self.hardware.scheduler.now_us if self._pace.random() < 0.3 else None

    def resume(self) -> None:
        if not self.is_paused:
            return
        self.hardware.trace.note(self.place, "goes on")
        self.is_paused = False
        if self._frozen_at_us is not None:  # the machine stood still, its clock included
            self.clock.offset_us -= self.hardware.scheduler.now_us - self._frozen_at_us
        deferred, self._deferred = self._deferred, []
        for act in deferred:
            self.soon(act)

    def set_time_of_day(self, by_ms: int) -> None:
        self.clock.wall_offset_ms += by_ms

    # -- its disk ------------------------------------------------------------------------------------------------------

    def crash_at_step(self, steps: int) -> None:
        if self.process is not None:
            self.disk.crash_at(steps)

    def refuse_next_sync(self) -> None:
        if self.process is not None:
            self.may_fail += 1
            self.disk.refuse_next("sync")

    def slow_disk(self, factor: int) -> None:
        self.disk_factor = factor
        self.has_had_slow_disk |= factor > 1

    def stall_disk(self, stalls: Stalls | None) -> None:
        self.stalls = stalls
        self.has_had_slow_disk |= stalls is not None

    @property
    def busy_ms(self) -> int:
        """How long the last turn still lasts."""
        return max(0, self._busy_until_us - self.hardware.scheduler.now_us) // MS if self.is_alive else 0

    def fill_disk(self) -> None:
        self.disk.capacity_bytes = self.disk.used_bytes + (1 << 20)

    def empty_disk(self) -> None:
        self.disk.capacity_bytes = 1 << 40

    def damage_file(self) -> None:
        """Flip a bit in a data file that other nodes can replace."""
        groups = {
            f"data/{member.group}"
            for member in (self.node.groups if self.process is not None else ())
            if member.raft.membership is not None and len(member.raft.membership.voters) > 1
        }
        files = [path for path in self.disk.files() if path.endswith(".parquet") and path.rsplit("/", 2)[0] in groups]
        if files:
            path = self._pace.choice(sorted(files))
            self.hardware.trace.note(self.place, "has a bad sector in", path, self.disk.flip_somewhere(path))
            self.damaged.add(path)

    def damage_start_file(self) -> None:
        """Flip a bit in a file that the running node can write again from its memory."""
        if self.process is not None:
            path, length = self._pace.choice(sorted(self.start_files().items()))
            self.disk.misread(path, self._pace.randrange(length))
            self.hardware.trace.note(self.place, "has a flipped bit in", path)

    def start_files(self) -> dict[str, int]:
        """The files that only a start reads, each with the length of the part that counts."""
        segments = self.node.context.runtime.journal.durable_lengths()
        lengths = {f"raft/{segment_name(sequence)}": length for sequence, length in segments.items()}
        whole = ["identity", "raft/meta-snapshot"]
        for member in self.node.groups:
            whole.append(f"data/{member.group}/manifest")
            if (schema := member.store.files.manifest.schema) and schema.size:
                lengths[f"data/{member.group}/{schema.name}"] = schema.size
        return lengths | {path: self.disk.size(path) for path in whole if self.disk.exists(path)}

    @property
    def damaged_files(self) -> list[str]:
        """The damaged files that were not replaced yet."""
        return sorted(self.damaged.intersection(self.disk.files()))
