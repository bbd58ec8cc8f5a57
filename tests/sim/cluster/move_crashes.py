"""Crashes around one step of a move, in groups whose replicas have the same points in different files."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import islice
from random import Random
from typing import TYPE_CHECKING

from iotdb_cluster.protocol.payloads.moves import Intent, MetaStep, progress_payload, read_meta_step, read_step
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.topology.moves import Move, MoveStep
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.identity import META_GROUP, GroupId, Slot
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.progress import Writer, propose
from tests.sim.cluster.scheduler import MS

if TYPE_CHECKING:
    from tests.sim.cluster.world import World

Step = MetaStep | MoveStep
"""An entry of a move, in the meta log or in the log of a data group."""

STEPS: Sequence[Step] = (*MetaStep, *MoveStep)

ABORT_STEPS = frozenset({MetaStep.ABORT, MoveStep.UNFENCE, MoveStep.DISCARD})

WRITE_TIMEOUTS = 4
"""A flush waits so many election timeouts for the write before it. The progress check judges writes, not this."""

SLOW_FACTOR = 30
"""The messages of a slow follower take so many times longer, which is still far less than an election timeout."""

FLUSH_MS = 200
"""A node has flushed its groups after this time."""


class Stage(Enum):
    LOGGED = "logged"
    """The entry is only in the log of the leader."""
    COMMITTED = "committed"
    """The leader has applied the entry, and the followers have not."""


class Victims(Enum):
    """The healthy nodes that crash, by their role in the group that takes the step."""

    LEADER = "leader"
    FOLLOWERS = "followers"
    ALL = "all"


@dataclass(frozen=True, slots=True)
class MoveCrash:
    """The power goes `delay_us` after a step has reached a stage, and returns after `down_ms`."""

    step: Step
    stage: Stage
    victims: Victims
    delay_us: int = 0
    down_ms: int = 100
    has_slow_followers: bool = True
    """The target's followers are slow after the fence. So its leader logs the install before they have the files."""

    def __str__(self) -> str:
        return f"{self.step.name.lower()}-{self.stage.value}-{self.victims.value}"


def draw_crash(random: Random, timeout_ms: int) -> MoveCrash:
    """A third of the crashes come right after the install is logged: only that entry needs files beside the log."""
    down_ms = random.choice([10, timeout_ms // 2, 2 * timeout_ms])
    if random.random() < 1 / 3:
        return MoveCrash(MoveStep.INSTALL, Stage.LOGGED, Victims.ALL, down_ms=down_ms)
    return MoveCrash(
        step=random.choice(STEPS),
        stage=random.choice(list(Stage)),
        victims=random.choice(list(Victims)),
        delay_us=random.choice([0, random.randint(0, 50 * MS)]),
        down_ms=down_ms,
        has_slow_followers=random.random() < 1 / 2,
    )


def flush_at_different_moments(world: World, nodes: Sequence[SimNode]) -> None:
    """Let these nodes flush one after the other, with a write before each of them and after the last."""
    for turn, node in enumerate((*nodes, None)):
        writer = Writer(world, f"flusher {world.scheduler.now_us}/{turn}")
        world.run_while(lambda writer=writer: writer.objection() is not None, WRITE_TIMEOUTS * world.short_ms)
        if node is not None and node.is_alive:
            for member in node.node.groups:
                if member.applied.index > 0:  # a new replica has nothing to flush, not even a membership
                    node.now(member.flush_soon)
            world.run_ms(FLUSH_MS)


@dataclass(frozen=True, slots=True)
class _Sighting:
    group: GroupId
    step: Step
    stage: Stage
    move: Move
    """An intent has the number 0, because a move gets its number only when that is applied."""


class StepWatch:
    """Finds the new steps of moves that carry points of the clients. Most other moves have no files."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._seen = {
            group: (len(watch.ledger.entries), len(watch.ledger.committed))
            for group, watch in world.watch.groups.items()
        }
        """For each group: how many entries were logged, and how many were committed, at the last look."""

    def new_steps(self) -> list[_Sighting]:
        """The steps since the last call. It is cheap if there are none, so it can be called after every event."""
        found = []
        for group, stage, entry in self._new_entries():
            if entry.kind == EntryKind.MOVE_STEP:
                step, move = self._read(group, entry)
                if move is not None and not self._slots_with_points().isdisjoint(move.slots):
                    found.append(_Sighting(group, step, stage, move))
        return found

    def _new_entries(self) -> Iterator[tuple[GroupId, Stage, Entry]]:
        for group, watch in self._world.watch.groups.items():
            ledger = watch.ledger
            logged, committed = self._seen.get(group, (0, 0))
            if (logged, committed) != (len(ledger.entries), len(ledger.committed)):
                self._seen[group] = len(ledger.entries), len(ledger.committed)
                yield from ((group, Stage.LOGGED, entry) for entry, _ in islice(ledger.entries.values(), logged, None))
                yield from ((group, Stage.COMMITTED, entry) for entry in ledger.committed[committed:])

    def _read(self, group: GroupId, entry: Entry) -> tuple[Step, Move | None]:
        if group != META_GROUP:
            step = read_step(entry.body)
            return step.kind, self._move(step.move)
        change = read_all(read_meta_step, "MOVE_STEP", entry.body)
        if isinstance(change, Intent):
            return MetaStep.INTEND, Move(0, change.source, change.target, change.slots)
        return change.step, self._move(change.move)

    def _move(self, number: int) -> Move | None:
        """A move as any living node knows it. The meta leader forgets it first, when it applies the last report."""
        books = (node.node.cluster.state.moves for node in self._world.nodes if node.is_alive)
        records = filter(None, (book.record(number) for book in books))
        return next((record.move for record in records), None)

    def _slots_with_points(self) -> set[Slot]:
        table = self._world.newest_state().table
        devices = self._world.space.devices if table is not None else ()
        return {table.slot_map.slot_of(device.rpartition(".")[0], device) for device in devices}


def crash_in_move(world: World, crash: MoveCrash, limit_ms: int) -> bool:
    """Wait for a step of a move, crash nodes, and start them again. False if the step does not come within the limit.

    A client writes at every step. So the source has points behind the first copy, and they need a second one.
    """
    watch, writer = StepWatch(world), Writer(world, f"mover {world.scheduler.now_us}")
    groups: list[GroupId] = []
    slow_before = dict(world.network.slow)

    def has_come() -> bool:
        for seen in watch.new_steps():
            if (seen.step, seen.stage) == (crash.step, crash.stage):
                groups.append(seen.group)
            elif (seen.step, seen.stage) == (MoveStep.INSTALL, Stage.LOGGED) and crash.step in ABORT_STEPS:
                _abort(world, seen.move)
            elif (seen.step, seen.stage) == (MoveStep.FENCE, Stage.COMMITTED) and crash.has_slow_followers:
                for node in _victims(world, seen.move.target, Victims.FOLLOWERS):
                    world.network.slow[node.place] = SLOW_FACTOR
            writer.write()
        return bool(groups)

    world.run_to_the_moment(has_come, limit_ms)
    world.network.slow = slow_before
    if not groups:
        return False
    victims = _victims(world, groups[0], crash.victims)
    if crash.delay_us:
        world.run_us(crash.delay_us)
    world.trace.note("nemesis", "crashes in a move:", crash)
    for node in victims:
        node.crash(power_loss=True)
    world.run_ms(crash.down_ms)
    for node in victims:
        node.start()
    return True


def _abort(world: World, move: Move) -> None:
    """Abort a move as its timeout does, at the last moment: both groups have a step to take back."""
    for node, member in world.members():
        if member.group == META_GROUP and member.raft.is_leader:
            propose(node, META_GROUP, progress_payload(MetaStep.ABORT, move.number))


def _victims(world: World, group: GroupId, victims: Victims) -> list[SimNode]:
    if victims is Victims.ALL:
        return [node for node in world.healthy if node.is_alive]
    return [
        node
        for node, member in world.members()
        if member.group == group and node not in world.faulty and member.raft.is_leader == (victims is Victims.LEADER)
    ]
