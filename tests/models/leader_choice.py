"""Who leads a data group of three nodes whose troubles last (docs/internals/consensus.md, "Leadership").

Each node has a reluctance, and may also have a full disk, a broken link or a pause. Any node may have won the
election. From there the hand-overs must come to an end, and at a node that is as willing as any that could lead.
"""

from itertools import product
from typing import NamedTuple

RULES = {
    "only_to_less_reluctant": "a reluctant leader hands over only to a node that is less reluctant",
    "header_must_be_willing": "a reluctant header does not get its group back",
    "awaits_full_disks": "a reluctant leader waits until the others have reported their full disks",
    "skips_cut_off": "a reluctant leader does not hand over to a node that is partly cut off",
    "hands_over": "a reluctant leader hands over",
}

HEADER = 0
NODES = range(3)
WILLING, AVOIDS_LEADING, SLOW_DISK = range(3)


class Machine(NamedTuple):
    reluctance: int
    trouble: str | None


TROUBLES = (None, "full", "cut off", "paused")
MACHINES = [Machine(*each) for each in product((WILLING, AVOIDS_LEADING, SLOW_DISK), TROUBLES)]


class State(NamedTuple):
    machines: tuple[Machine, ...] = ()
    leader: int | None = None
    knows_full_disks: bool = False
    """Members report a full disk only to their leader, so a new leader learns of it a moment later."""
    earlier_leaders: frozenset[int] = frozenset()
    """The nodes that have handed over although they knew all troubles."""


class Model:
    def __init__(self, without=None):
        self.holds = {rule: rule != without for rule in RULES}

    def steps(self, state):
        if state.leader is None:
            for machines, leader in product(product(MACHINES, repeat=len(NODES)), NODES):
                yield f"{leader} is elected among {machines}", State(machines, leader), None
            return
        if not state.knows_full_disks:
            yield "full disks are reported", state._replace(knows_full_disks=True), None
        earlier = state.earlier_leaders | {state.leader} if state.knows_full_disks else state.earlier_leaders
        for reason, next_leader in self.hand_overs(state):
            fault = "the group goes back and forth" if next_leader in state.earlier_leaders else None
            yield f"to {next_leader}, because {reason}", State(state.machines, next_leader, False, earlier), fault

    def hand_overs(self, state):
        own = state.machines[state.leader]
        peers = [node for node in NODES if node != state.leader and not self.is_known_as_full(state, node)]
        connected = [node for node in peers if state.machines[node].trouble != "cut off"]
        steady = [node for node in connected if state.machines[node].trouble != "paused"]
        if own.trouble in ("full", "cut off") and state.knows_full_disks and connected:
            yield f"the leader is {own.trouble}", self.most_willing(state, connected)
        if self.holds["hands_over"] and (state.knows_full_disks or not self.holds["awaits_full_disks"]):
            limit = own.reluctance if self.holds["only_to_less_reluctant"] else own.reluctance + bool(own.reluctance)
            candidates = connected if self.holds["skips_cut_off"] else peers
            if own.reluctance != SLOW_DISK:
                candidates = [node for node in candidates if state.machines[node].trouble != "paused"]
            if better := [node for node in candidates if state.machines[node].reluctance < limit]:
                yield "the leader is reluctant", self.most_willing(state, better)
        is_willing = state.machines[HEADER].reluctance == WILLING or not self.holds["header_must_be_willing"]
        if HEADER in steady and state.knows_full_disks and is_willing:
            yield "it is the header", HEADER

    @staticmethod
    def is_known_as_full(state, node):
        return state.knows_full_disks and state.machines[node].trouble == "full"

    @staticmethod
    def most_willing(state, nodes):
        machines = state.machines
        return min(nodes, key=lambda node: (machines[node].trouble == "paused", machines[node].reluctance, node))

    def check(self, state):
        """Judge the leader once the hand-overs have ended."""
        if not state.knows_full_disks or any(self.hand_overs(state)):
            return None
        own = state.machines[state.leader]
        if any(each.trouble is None and each.reluctance < own.reluctance for each in state.machines):
            return "a reluctant node leads, although a more willing one could"
        return None
