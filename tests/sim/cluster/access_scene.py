"""Changes of accounts while one node is frozen, cut off, or cannot be reached at its meta port."""

from collections.abc import Callable, Coroutine, Sequence
from itertools import product
from typing import Any

from iotdb_cluster.errors import StatusCode
from tests.sim.cluster.access import REQUESTS, SHUT_OUTS, WRITE_GRACE_US, Administrator, User, Visitor, block_meta_port
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.world import Violated

LAGS = ("frozen", "blocked", "cut off")


class AccessScene(MovingScene):
    """Three nodes and one user, who has no grant yet. The administrator avoids `lagging`, a follower or the leader."""

    def __init__(self, shut_out: str = "drop", *, lags_as_leader: bool = False) -> None:
        # The clients wait for as long as the node does.
        super().__init__(3, "access", databases=2, write_deadline_ms=4_000)
        self.boot()
        leader = self.leader()
        self.lagging = leader if lags_as_leader else next(node for node in self.nodes if node is not leader)
        self.user = User("anna", shut_out)
        self.administrator = Administrator(self)
        self.administrator.client.only_host = next(node.host for node in self.nodes if node is not self.lagging)
        self.administer(self.administrator.create)

    def administer(self, step: Callable[[User], Coroutine[Any, None, bool]]) -> None:
        assert self.do(lambda _: step(self.user)), "the statement was not acknowledged"

    def visitor(self, *, is_gateway: bool = False) -> Visitor:
        return Visitor(self, self.user, self.lagging.host, is_gateway=is_gateway)

    def visitors(self) -> list[tuple[Visitor, str]]:
        """For each kind of request, an ordinary session at the lagging node, and that of a gateway."""
        pairs = [(self.visitor(is_gateway=flag), kind) for kind, flag in product(REQUESTS, (False, True))]
        for visitor, _ in pairs:
            assert StatusCode.SUCCESS_STATUS == self.do(lambda _, visitor=visitor: visitor.log_in())
        return pairs

    def lag(self, how: str) -> None:
        """Make the node lag, and wait until the others have a meta leader."""
        was_leader = self.member(self.lagging).raft.is_leader
        if how == "frozen":
            self.lagging.pause()
        elif how == "blocked":
            block_meta_port(self.lagging)
        else:
            self.cut_off(self.lagging)
        self.run_ms(4 * self.short_ms if was_leader else 0)

    def heal(self) -> None:
        block_meta_port(self.lagging, is_blocked=False)
        self.network.heal()
        self.settle()

    def send_all(self, pairs: Sequence[tuple[Visitor, str]]) -> list[int]:
        """Send the requests at the same moment, and return their codes. A frozen node wakes once they have arrived.

        It then gets them before any news from the other nodes.
        """
        codes: dict[int, int] = {}
        for position, (visitor, kind) in enumerate(pairs):
            visitor.client.run(visitor.send(kind), lambda code, error, at=position: codes.update({at: error or code}))
        if self.lagging.is_paused:
            self.run_ms(10)
            self.lagging.resume()
        self.until(lambda: len(codes) == len(pairs))
        assert all(isinstance(code, int) for code in codes.values()), codes
        return [codes[position] for position in range(len(pairs))]


def play_shut_out(lag: str, shut_out: str, *, after_ms: int, lags_as_leader: bool = False) -> list[int]:
    """Shut a user out while a node lags, and send requests there `after_ms` later. Raises `Violated`.

    Returns the codes that the same sessions get once the node has caught up.
    """
    scene = AccessScene(shut_out, lags_as_leader=lags_as_leader)
    scene.administer(scene.administrator.grant)
    pairs = scene.visitors()
    for pair in pairs * 2:  # The second row is a prepared one.
        assert [StatusCode.SUCCESS_STATUS] == scene.send_all([pair]), pair
    scene.lag(lag)
    scene.administer(scene.administrator.shut_out)
    scene.run_ms(after_ms)
    late_logins = [(scene.visitor(), kind) for kind in REQUESTS]
    scene.send_all([*pairs, *late_logins])
    scene.heal()
    scene.send_all(late_logins)
    return [scene.send_all([pair])[0] for pair in pairs]


def play_grant(lag: str) -> list[int]:
    """Grant a right while a node lags, and use it there at once. Raises `Violated`. Returns the codes after healing."""
    scene = AccessScene()
    pairs = scene.visitors()
    scene.lag(lag)
    scene.administer(scene.administrator.grant)
    scene.send_all(pairs)
    scene.heal()
    return [scene.send_all([pair])[0] for pair in pairs]


def fault_of_shut_out(seed: int) -> str | None:
    """What the scenes say in which a user is shut out; the seed chooses one of them."""
    after_ms, shut_out = list(product((WRITE_GRACE_US // 1_000 + 1, 1), reversed(SHUT_OUTS)))[seed]
    try:
        play_shut_out("blocked", shut_out, after_ms=after_ms)
    except Violated as violated:
        return str(violated)
    return None


def fault_of_grant(seed: int) -> str | None:
    try:
        play_grant("blocked")
    except Violated as violated:
        return str(violated)
    return None
