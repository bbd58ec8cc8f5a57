"""Clusters that grow and shrink: nodes join and are removed while everything else goes on."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from random import Random
from typing import Any

from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.member import MetaGroupMember
from iotdb_cluster.cluster.metagroup.snapshot import encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.replication.peers import AGREE, CLUSTER_TOO_SMALL, REJECT
from iotdb_cluster.errors import StatusCode
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.rpc.handshake import Greeting
from iotdb_cluster.protocol.rpc.nodes import node_struct
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.topology.placement import Placement
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.buckets import AUTO_GROUPS
from iotdb_cluster.types.identity import META_GROUP, GroupId, Node
from tests.sim.cluster.changes import CHANGE_TIMEOUTS, ChangeCheck
from tests.sim.cluster.clients import Client
from tests.sim.cluster.knobs import Knobs
from tests.sim.cluster.move_crashes import crash_in_move, draw_crash, flush_at_different_moments
from tests.sim.cluster.nemesis import Ending, Nemesis
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.progress import check_commits
from tests.sim.cluster.world import CLUSTER_SECRET, World

META_PORT = 9003
SPARES = 3
"""So many machines join among the faults."""

LATE_SPARES = 4
"""So many more may join during the progress check: one to start a change, the others to replace faulty nodes."""

STEP_TIMEOUTS = 8
"""A crash waits so many election timeouts for its step of a move. The change may wait for a faulty node instead."""


def with_spares(knobs: Knobs) -> Knobs:
    """Knobs for a few machines more than the cluster begins with."""
    return replace(
        knobs,
        sync_us=knobs.sync_us + knobs.sync_us[:1] * (SPARES + LATE_SPARES),
        drift_ppm=knobs.drift_ppm + knobs.drift_ppm[:1] * (SPARES + LATE_SPARES),
    )


class Operator:
    """Asks nodes to remove others, or to change the number of replicas, until one of them says what came of it."""

    def __init__(self, client: Client, hosts: Callable[[], Sequence[str]], timeout_ms: int) -> None:
        self.client = client
        self._hosts = hosts
        self._timeout_ms = timeout_ms
        self.under_way: list[Node | int] = []
        """Nodes to be removed, and numbers of replicas."""
        self.answers: list[tuple[Node, int]] = []
        self.refusals: list[str] = []
        """Why a number of replicas is not possible."""
        self.replica_counts: list[int] = []
        """Every number of replicas that was asked for."""
        self.last_answer: object = None
        """The last answer to a removal, also one after which it asks again."""

    def remove(self, node: Node) -> None:
        """Begin to ask for a removal."""
        self.under_way.append(node)

        def done(answer: int, error: Exception | None) -> None:
            if error is not None:
                raise error
            self.under_way.remove(node)
            self.answers.append((node, answer))
            self.client.around.trace.note("operator", "removal of", node, "is answered", answer)

        self.client.around.trace.note("operator", "removes", node)
        self.client.run(self._remove(node), done)

    async def _remove(self, node: Node) -> int:
        while True:
            host = self.client.random.choice(list(self._hosts()))
            self.last_answer = answer = await self.ask(host, "removeNode", node_struct(node))
            if answer in (AGREE, REJECT, CLUSTER_TOO_SMALL):
                return int(answer)
            self.client.around.trace.note("operator", host, "answers", answer)
            await self.client.sleep(self._timeout_ms // 4)

    def set_replicas(self, count: int) -> None:
        """Begin to ask for so many replicas."""
        self.under_way.append(count)
        self.replica_counts.append(count)

        def done(_: None, error: Exception | None) -> None:
            if error is not None:
                raise error
            self.under_way.remove(count)

        self.client.around.trace.note("operator", "wants replicas:", count)
        self.client.run(self._set_replicas(count), done)

    async def _set_replicas(self, count: int) -> None:
        while True:
            host = self.client.random.choice(list(self._hosts()))
            error = await self.ask(host, "setReplicas", count)
            self.client.around.trace.note("operator", host, "answers", error or "done", "for replicas:", count)
            if error is None:
                return
            if error.code == StatusCode.METADATA_ERROR:
                self.refusals.append(error.message)
                return
            await self.client.sleep(self._timeout_ms // 4)

    async def ask(self, host: str, method: str, *arguments: Any) -> Any:
        """One call on a meta port, by a caller that knows the secret; its result, or the error."""
        connection = self.client.caller.connect(host, META_PORT, "MetaExtension")

        async def call(method: str, *arguments: Any) -> Any:
            answered: Pending[Any] = Pending()
            connection.call(method, arguments, self._timeout_ms, lambda result: answered.resolve(result) and None)
            return await answered

        greeting = Greeting(CLUSTER_SECRET.encode(), None)
        result = await call("hello", greeting.request())
        if not isinstance(result, Exception):
            result = await call("prove", greeting.accepted(result)[1])
        if not isinstance(result, Exception):
            result = await call(method, *arguments)
        connection.close()
        return result


class Growing:
    """What grows and shrinks in a world; mixed into one."""

    def __init__(self, world: World) -> None:
        self.world = world
        client = world.connect_client("operator", Random(f"{world.seed}/operator"))
        self.operator = Operator(client, world.healthy_hosts, 4 * world.short_ms)
        self.initial_members = len(world.nodes)
        self.moves: MoveSettings | None = None

    def add(self, *, later_ms: int = 0) -> SimNode:
        """Start one machine more, which asks to be added."""
        node = self.new_machine()
        node.joins = True
        self.world.scheduler.after(later_ms * 1_000, node.start)
        return node

    def new_machine(self) -> SimNode:
        """Set up one machine more, with an empty disk, and leave it off."""
        world = self.world
        number = len(world.nodes) + 1
        host = f"10.0.0.{number}"
        node = SimNode(number, replace(world.nodes[0].settings, local_ip=host), world.hardware)
        node.moves = self.moves
        world.hosts = (*world.hosts, host)
        world.nodes.append(node)
        return node

    def stranded(self) -> list[SimNode]:
        """Nodes that know no cluster, and whose seed nodes have all been removed from it or stay faulty."""
        roster = self.roster()
        if roster is None:
            return []
        members = {node.ip for node in roster.nodes}.intersection(self.world.healthy_hosts())
        return [
            node
            for node in self.world.healthy
            if node.is_alive
            and not node.node.cluster.state.is_bootstrapped
            and members.isdisjoint(seed.ip for seed in node.settings.seeds)
        ]

    def rescue_stranded(self) -> None:
        for node in self.stranded():
            self.name_other_seeds(node)

    def name_other_seeds(self, node: SimNode) -> None:
        """Start a stranded node again with `seed_nodes` that name members, as the documentation asks for."""
        roster = self.roster()
        assert roster is not None
        seeds = ",".join(f"{member.ip}:{member.meta_port}:{member.data_port}" for member in roster.nodes)
        self.world.trace.note("operator", "names other seed nodes to", node.place, seeds)
        node.crash(power_loss=False)
        node.settings = replace(node.settings, seed_nodes=seeds)
        node.start()

    def remove(self, node: SimNode, known: Node) -> None:
        """Ask for the removal of a node, dead or alive."""
        node.may_be_removed = node.may_be_refused = True
        self.operator.remove(known)

    def roster(self) -> Roster | None:
        """What the node that is furthest says of the cluster."""
        return self.world.newest_state().roster

    def machine_of(self, node: Node) -> SimNode | None:
        """The machine at a node's address."""
        return self.world.at(node.ip)

    def removable(self) -> list[tuple[SimNode, Node]]:
        """Nodes that have joined, or are joining, and that nobody has asked to remove yet."""
        roster = self.roster()
        if roster is None:
            return []
        found = [(self.machine_of(node), node) for node in roster.nodes]
        return [
            (machine, node)
            for machine, node in found
            if machine and (machine.joins or self.moves) and not machine.may_be_removed
        ]

    def members_of(self, database: str, device: str = "") -> tuple[Node, Sequence[Node]] | None:
        """Header and present members of the data group of a device."""
        roster = self.roster()
        if roster is None:
            return None
        header = roster.table.header_of(roster.table.slot_map.slot_of(database, device))
        record = roster.group(header)
        assert record is not None
        members = [roster.node(member) for member in sorted(record.members)]
        return record.header, [member for member in members if member is not None]

    def objection_to_slots(self) -> str | None:
        """Why slots are not where they should be when nothing is under way; None when they are (invariants 20, 30)."""
        for node in self.world.nodes:
            if node.is_alive and (objection := self.objection_to_slots_of(node.node.cluster.state)):
                return f"{node.place}: {objection}"
        return None

    @staticmethod
    def objection_to_slots_of(state: MetaState) -> str | None:
        """The same for the meta state of one node."""
        if state.table is None:
            return None
        if state.moves.records:
            return f"moves {[record.move.number for record in state.moves.records]} are not over"
        counts = [len(state.table.name_slots_of(header)) for header in state.table.headers]
        if max(counts) - min(counts) > 1:
            return f"the groups have {counts} slots"
        return _objection_to_placement(state.table, state.placement)

    @staticmethod
    def objection_to_roster(roster: Roster) -> str | None:
        """Which change of nodes or groups is under way; None if there is none."""
        if roster.joining or roster.leaving or roster.change_under_way:
            return f"joining {roster.joining}, leaving {sorted(roster.leaving)}, {roster.change_under_way}"
        return None

    def objection(self) -> str | None:
        """Why nodes and groups are not as they should be when nothing is under way; None when they are."""
        world = self.world
        if self.operator.under_way:
            return f"the operator waits for {self.operator.under_way}"
        staying = [node for node in world.nodes if not node.is_removed]
        for node in staying:
            if not node.is_alive:
                return f"{node.place} is not alive ({node.refusal})"
            if node.is_stopping:
                return f"{node.place} stops"
            state = node.node.cluster.state
            if state.roster is None:
                return f"{node.place} is blind"
            if state.start_of(node.node.context.me.identifier) != node.node.identity.start:
                return f"the start of {node.place} is not known"
            assert node.process is not None
            if node.node.context.runtime.backlog or node.process.transport.backlog:
                return f"{node.place} has something waiting"
        roster = staying[0].node.cluster.state.roster
        assert roster is not None
        if objection := self.objection_to_roster(roster):
            return objection
        if roster.table.identifiers != {node.node.context.me.identifier for node in staying}:
            return f"the ring has {sorted(roster.table.identifiers)}"
        if len({encode_state(node.node.cluster.state) for node in staying}) > 1:
            return "the meta states differ"
        return self._objection_to_groups(roster)

    def _objection_to_groups(self, roster: Roster) -> str | None:
        by_group: dict[GroupId, list[tuple[SimNode, MetaGroupMember | DataGroupMember]]] = {}
        for node, member in self.world.members():
            by_group.setdefault(member.group, []).append((node, member))
        wanted = {GroupId(record.header.identifier): record.members for record in roster.groups}
        wanted[META_GROUP] = roster.table.identifiers
        count = min(roster.table.replica_num, len(roster.table.nodes))
        for group in sorted(by_group.keys() | wanted.keys()):
            there = {node.node.context.me.identifier for node, _ in by_group.get(group, [])}
            if there != wanted.get(group) or (group != META_GROUP and len(there) != count):
                return f"group {group} has replicas on {sorted(there)}, members are {sorted(wanted.get(group, ()))}"
            objection = _objection_to_group([member for _, member in by_group[group]])
            if objection is not None:
                return f"group {group}: {objection}"
        return None


def _objection_to_placement(table: PartitionTable, placement: Placement) -> str | None:
    """The plan is carried out, and each spread database is in as many groups as it should be (invariant 33)."""
    if placement.due:
        return f"{sorted(placement.due)} wait for a plan"
    if left := [slot for slot, header in placement.wanted.items() if table.header_of(slot) != header]:
        return f"slots {left} are not where the plan wants them"
    if uneven := placement.to_regroup(table, table.headers):
        return f"33: {uneven} are not in the fewest groups that fill all nodes evenly"
    for database, limit in placement.limits.items():
        if limit == AUTO_GROUPS:
            continue
        groups = [region.group for region in table.regions_of(database)]
        is_away = limit == 1 and groups != [table.header_of(slot_of(database))]
        if is_away or len(groups) != min(limit or len(table.nodes), len(table.nodes)):
            return f"33: {database} has the limit {limit}, and is in the groups {groups}"
    return None


def _objection_to_group(members: Sequence[MetaGroupMember | DataGroupMember]) -> str | None:
    leaders = [member.raft.me for member in members if member.raft.is_leader]
    if len(leaders) != 1:
        return f"leaders {leaders}"
    positions = {(member.raft.last_id, member.raft.commit_index, member.applied) for member in members}
    if len(positions) != 1:
        return f"positions {sorted(positions)}"
    ((last, commit, applied),) = positions
    if not last.index == commit == applied.index:
        return f"last {last}, committed {commit}, applied {applied}"
    return None


class GrowingWorld(World):
    """A world of one seed in which nodes come and go among the faults."""

    def __init__(
        self, seed: str, show: Callable[[str], None] | None = None, adjust: Callable[[Knobs], Knobs] | None = None
    ) -> None:
        super().__init__(seed, show, lambda drawn: with_spares(adjust(drawn) if adjust else drawn))
        self.growing = Growing(self)
        self._whims = Random(f"{seed}/growth")
        self.nemesis.add_faults(((self._grow, 6), (self._shrink, 5)))

    def _grow(self, nemesis: Nemesis) -> Ending:
        if len(self.nodes) < self.growing.initial_members + SPARES:
            node = self.growing.add(later_ms=self._whims.randint(0, self.short_ms))
            self.trace.note("world", node.place, "is to join")
        return _nothing

    def _shrink(self, nemesis: Nemesis) -> Ending:
        removable = self.growing.removable()
        if removable:
            machine, known = self._whims.choice(removable)
            if self._whims.random() < 0.3:
                machine.crash(power_loss=self._whims.random() < 0.5)
            self.growing.remove(machine, known)
        return _nothing

    def members_of(self, database: str, device: str = "") -> tuple[Node, Sequence[Node]] | None:
        return self.growing.members_of(database, device)

    def _objection(self) -> str | None:
        return self.growing.objection()

    def converge(self) -> None:
        """As in any world, and every change that was asked for is over."""
        limit_ms, what = CHANGE_TIMEOUTS * self.short_ms, "without faults it does not converge"
        self.run_until(lambda: None if self.growing.stranded() else self._objection(), limit_ms, what)
        self.growing.rescue_stranded()
        self.run_until(self._objection, limit_ms, what)


class MovingWorld(GrowingWorld):
    """A world in which slots follow the nodes that come and go, so that initial members are removed, too."""

    crashes_in_moves: Sequence[int] = (0, 0, 1)
    """How often the healthy nodes crash in a move while the minority is faulty. Each seed draws one number."""

    share_of_held_copies = 1 / 8
    """In this share of the seeds, the faulty nodes must be removed while a move copies for ever."""

    def __init__(
        self, seed: str, show: Callable[[str], None] | None = None, adjust: Callable[[Knobs], Knobs] | None = None
    ) -> None:
        super().__init__(seed, show, adjust)
        self.growing.moves = MoveSettings(timeout_s=max(1, 15 * self.short_ms // 1_000))
        for node in self.nodes:
            node.moves = self.growing.moves

    def _objection(self) -> str | None:
        return super()._objection() or self.growing.objection_to_slots()

    def _fewest_replicas(self) -> int:
        """A request that had no answer can take effect at any time, so all numbers count."""
        return min([super()._fewest_replicas(), *self.growing.operator.replica_counts])

    def _check_progress(self, random: Random) -> None:
        """As in any world, and every change ends. Most changes of the fight are over, so more may begin now."""
        changes = ChangeCheck(self.growing)
        for _ in range(random.choice(self.crashes_in_moves)):
            if not self._crash_in_a_move(random):
                break
            check_commits(self)
            self.run_while(lambda: changes.objection() is not None, STEP_TIMEOUTS * self.short_ms)
        patience = random.choice([2, 10, 20])
        if random.random() < self.share_of_held_copies:
            changes.hold_copies()
            self._begin_change(random)
            patience = 2
        super()._check_progress(random)
        changes.check(patience * self.short_ms)

    def _crash_in_a_move(self, random: Random) -> bool:
        """Begin a change, and crash healthy nodes at a step of one of its moves. False if no such step comes."""
        running = [node for node in self.healthy if node.is_alive]
        flush_at_different_moments(self, random.sample(running, len(running) - 1))
        self._begin_change(random)
        return crash_in_move(self, draw_crash(random, self.short_ms), STEP_TIMEOUTS * self.short_ms)

    def _begin_change(self, random: Random) -> None:
        """Add a machine, or remove a healthy node."""
        roster = self.growing.roster()
        removable = [(machine, node) for machine, node in self.growing.removable() if machine not in self.faulty]
        if roster is not None and len(roster.staying) > roster.table.replica_num and removable:
            self.growing.remove(*random.choice(removable))
        elif len(self.nodes) <= self.growing.initial_members + SPARES:
            self.trace.note("world", self.growing.add().place, "is to join")


class ReplicaWorld(MovingWorld):
    """A world in which the number of replicas changes, too."""

    def __init__(
        self, seed: str, show: Callable[[str], None] | None = None, adjust: Callable[[Knobs], Knobs] | None = None
    ) -> None:
        super().__init__(seed, show, adjust)
        self.nemesis.add_faults(((self._change_replicas, 8),))

    def _change_replicas(self, nemesis: Nemesis) -> Ending:
        self.growing.operator.set_replicas(self._whims.randint(1, min(4, len(self.nodes))))
        return _nothing


class ReplacementWorld(MovingWorld):
    """A world in which new machines also replace members, as `iotdb-cluster replace` does."""

    def __init__(
        self, seed: str, show: Callable[[str], None] | None = None, adjust: Callable[[Knobs], Knobs] | None = None
    ) -> None:
        super().__init__(seed, show, adjust)
        self.nemesis.add_faults(((self._replace, 16),))

    def _replace(self, nemesis: Nemesis) -> Ending:
        removable = self.growing.removable()
        if removable and len(self.nodes) < self.growing.initial_members + SPARES:
            machine, known = self._whims.choice(removable)
            if self._whims.random() < 0.7:
                machine.crash(power_loss=True)
            machine.may_be_removed = machine.may_be_refused = True
            successor = self.growing.add(later_ms=self._whims.randint(1, self.short_ms))
            successor.options = StartOptions(replaces=known.identifier, removes_replaced=True)
            self.trace.note("world", successor.place, "is to replace", known)
        return _nothing


def _nothing() -> None:
    """A change goes on by itself."""
