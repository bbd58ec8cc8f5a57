"""Checks that a node leaves only through an accepted order that names it, shares its address or inherits it.

The check keeps its own record of what was typed, so it does not depend on the record in the meta log.
"""

from collections import defaultdict

from tests.sim.cluster.scheduler import MS

LOOK_EVERY_US = 10 * MS


class DepartureCheck:
    def __init__(self, scene):
        self._scene = scene
        self.state = scene.newest_state()
        """The newest meta state that any node has had so far."""
        self._removals = set()
        """The members that `remove` has named."""
        self._typed = defaultdict(set)
        """By host: the members that its node was told to replace before it became a member."""
        self._claims = {}
        """By new node: the members that it may replace."""
        self._look()

    def note_removal(self, identifier):
        self._removals.add(identifier)

    def note_replacement(self, host, identifier):
        self._typed[host].add(identifier)

    def _look(self):
        self._scene.scheduler.after(LOOK_EVERY_US, self._look)
        before, state = self.state, self._scene.newest_state()
        if state.applied <= before.applied or state.roster is None:
            return
        self.state = state
        nodes = {*before.nodes, *state.nodes}
        for new in sorted(set(state.nodes) - set(before.nodes), key=str):
            self._claims[new.identifier] = self._claim_of(new, nodes)
        gone = state.roster.leaving | state.tombstones
        allowed = self._removals.union(*self._claims.values())
        for node in before.nodes:
            if node.identifier in gone - before.roster.leaving - allowed and not _at_same_address(node, nodes):
                self._scene.violated(f"{node} leaves without an order")
        present = {node.identifier for node in state.nodes}
        claims = {new: claim & present for new, claim in self._claims.items() if new not in gone}
        self._claims = {new: claim for new, claim in claims.items() if claim}

    def _claim_of(self, new, nodes):
        claim = self._typed.pop(new.ip, set()) | _at_same_address(new, nodes)
        for successor, predecessors in self._claims.items():
            if claim & {successor, *predecessors}:
                claim |= {successor, *predecessors}
        return claim


def _at_same_address(node, nodes):
    return {other.identifier for other in nodes if other != node and other.meta_address == node.meta_address}
