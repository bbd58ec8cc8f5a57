"""A scene in which leaders hand over while meta logs lag and clients write."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import cycle, pairwise
from random import Random

from iotdb_cluster.cluster.raft.core import Raft
from iotdb_cluster.cluster.raft.events import TransferLeadership
from iotdb_cluster.errors import StatusCode
from iotdb_cluster.types.identity import GroupId
from tests.sim.cluster.clients import Client
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.oracle import Attempt, Fate

LOOK_MS = 10
PAUSE_MS = 2


class HandoverScene(MovingScene):
    """The scene looks at one data group, `group`, which owns `database`. By default, all nodes are its members.

    `first` leads the meta group, `header` is the header of `group`, and `others` are the remaining nodes.
    """

    def __init__(self, nodes: int = 3, seed: str = "handover", **knobs: object) -> None:
        super().__init__(nodes, seed, **{"replica_num": nodes, "clients": 2 * nodes, **knobs})
        self._meta_entries = 0

    def begin(self) -> HandoverScene:
        self.boot()
        self.first = self.leader()
        rest = [node for node in self.nodes if node is not self.first]
        # If some groups lack the meta leader, take one of these: any of its members can then be made to lag.
        self.header = min(rest, key=lambda node: self.first.node.groups.get(_group_of(node)) is not None)
        self.others = [node for node in rest if node is not self.header]
        self.group = _group_of(self.header)
        self.database = next(path for path, group in self.owners().items() if group == self.group)
        self.write_until_taken(self.database)
        return self

    def raft(self, node: SimNode) -> Raft:
        return self.member(node, self.group).raft

    def replicas(self) -> list[SimNode]:
        """The members of `group` that run."""
        return [node for node, member in self.members() if member.group == self.group]

    def let_lead(self, node: SimNode, group: GroupId | None = None) -> None:
        group = self.group if group is None else group
        self.leader(group).node.context.runtime.post(group, TransferLeadership(node.node.context.me.identifier))
        self.until(lambda: self.member(node, group).raft.has_committed_own_term)
        self.run_ms(LOOK_MS)

    @contextmanager
    def lagging(self, *nodes: SimNode) -> Iterator[None]:
        """These nodes miss a new entry of the meta log, which all others apply. They are a minority."""
        with ExitStack() as stack:
            for node in nodes:
                stack.enter_context(self.old_meta_log(node))
            self._meta_entries += 1
            assert self.attempt(f"CREATE DATABASE root.new{self._meta_entries}", self.first) is None
            self.run_ms(2 * self.knobs.heartbeat_interval_ms)
            yield

    @contextmanager
    def writing(self) -> Iterator[list[Attempt]]:
        """Each client writes into `database` through one node, again and again. Yields their attempts."""
        attempts: list[Attempt] = []
        ended: list[Exception | None] = []
        is_over = False

        async def write(client: Client) -> None:
            while not is_over:
                attempt = await client.insert_row(self.database)
                if attempt is not None:
                    attempts.append(attempt)
                await client.sleep(PAUSE_MS if attempt is not None and attempt.fate is Fate.ACKED else 10 * PAUSE_MS)

        for client, node in zip(self.clients, cycle(self.nodes)):
            client.hang_up()
            client.only_host = node.host
            client.run(write(client), lambda _, error: ended.append(error))
        self.run_ms(20)
        yield attempts
        is_over = True
        self.until(lambda: len(ended) == len(self.clients))
        assert not any(ended), ended
        for client in self.clients:
            client.only_host = None

    def log_in_at(self, node: SimNode) -> Client:
        """The first client opens a session that it keeps, so its later writes need no confirmation of the login."""
        client = self.clients[0]
        client.hang_up()
        client.only_host, client.keeps_session = node.host, True
        self.write_until_taken(self.database)
        return client

    def waiting_at(self, node: SimNode) -> list[Attempt]:
        """The writes through this node that have no response yet."""
        clients = {client.place for client in self.clients if client.only_host == node.host}
        return [attempt for attempt in self.oracle.attempts if not attempt.is_over and attempt.client in clients]

    def stop(self, *nodes: SimNode) -> None:
        """Stop nodes at the same moment, and wait until they have exited."""
        for node in nodes:
            node.stop_politely()
        self.until(lambda: not any(node.is_alive for node in nodes))

    def has_leader(self) -> bool:
        return any(self.raft(node).is_leader for node in self.replicas())


def _group_of(header: SimNode) -> GroupId:
    return GroupId(header.node.context.me.identifier)


def unknown(attempts: list[Attempt]) -> list[str]:
    return [str(attempt) for attempt in attempts if attempt.fate is Fate.UNKNOWN]


def fault_of_lagging_header(seed: int) -> str | None:
    """What is wrong if a header lags behind the meta log while another member leads its group."""
    scene = HandoverScene(seed=f"lagging/{seed}").begin()
    leader = scene.first
    scene.let_lead(leader)
    term = scene.raft(leader).term
    blocked: list[bool] = []
    with scene.lagging(scene.header):
        for _ in range(10 * scene.knobs.election_timeout_max_ms // LOOK_MS):
            scene.run_ms(LOOK_MS)
            blocked.append(scene.raft(leader).is_handing_over)
        terms = sorted(scene.raft(node).term for node in scene.nodes)
    if terms != [term] * len(terms):
        return f"the terms rose from {term} to {terms}"
    blocks = sum(now and not before for before, now in pairwise(blocked))
    if blocks > 1:
        return f"the leader blocked proposals {blocks} times for a header that lags"
    scene.until(lambda: scene.raft(scene.header).is_leader)
    return None if scene.raft(scene.header).term == term + 1 else "the header needed several elections"


def fault_of_stop(seed: int, nodes: int = 3) -> str | None:
    """What is wrong if a leader stops at any moment while clients write through all nodes."""
    scene = HandoverScene(nodes, seed=f"stop/{seed}").begin()
    leader = scene.first
    scene.let_lead(leader)
    term = scene.raft(leader).term
    with scene.writing() as attempts:
        scene.run_ms(Random(seed).randint(0, 20))
        scene.stop(leader)
        terms = {scene.raft(node).term for node in scene.nodes if node.is_alive}
        has_leader = scene.has_leader()
    if unknown(attempts):
        return f"unknown outcomes: {unknown(attempts)}"
    return None if has_leader and terms == {term + 1} else f"the leader of term {term} left no next leader: {terms}"


def fault_of_stop_without_leader(seed: int) -> str | None:
    """What is wrong if a node stops while its clients' writes wait for a leader, because the other nodes are off."""
    scene = HandoverScene(seed=f"alone/{seed}", write_deadline_ms=20_000).begin()
    client = scene.log_in_at(scene.first)
    scene.stop(scene.header, *scene.others)
    scene.run_ms(2 * scene.knobs.election_timeout_max_ms)
    client.run(client.insert_row(scene.database), lambda attempt, error: None)
    scene.run_ms(20)
    waiting = scene.waiting_at(scene.first)
    scene.stop(scene.first)
    scene.until(lambda: all(attempt.is_over for attempt in waiting))
    codes = {attempt.answer.partition(" ")[0] for attempt in waiting}
    return None if codes == {str(StatusCode.NODE_READ_ONLY.value)} else f"not refused: {list(map(str, waiting))}"
