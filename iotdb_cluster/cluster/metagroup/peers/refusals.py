"""The members and the clones that this node refuses, for its report."""

from typing import NamedTuple

import structlog

from iotdb_cluster.clock import Clock
from iotdb_cluster.types.identity import Node, NodeId

log = structlog.get_logger()

UNCONFIRMED_MS = 10_000
"""How long the refusal of an unverified caller is reported. A refused node calls again within a second if it runs."""

CLONE_MS = 30 * 60_000
"""How long a clone is reported after its last call.

The alert for warnings fires only after 15 minutes, so the report must last longer.
"""


class _Note(NamedTuple):
    text: str
    until_ms: int | None


class Refusals:
    """Remembers the members and clones that this node has refused, for its report. Any thread may use it.

    Only peers that have proved the cluster secret are recorded.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._reasons: dict[NodeId, _Note] = {}
        self._clones: dict[NodeId, _Note] = {}

    @property
    def reasons(self) -> dict[NodeId, str]:
        """Why each of these members is refused, with the remedy."""
        return self._current(self._reasons)

    @property
    def clones(self) -> dict[NodeId, str]:
        """The address from which a clone of each of these members has called last."""
        return self._current(self._clones)

    def note_old_copy(self, node: Node, reason: str) -> None:
        """Record that a member is refused because it runs from an old copy of its directory.

        The record does not expire, because a member whose old connections work seldom opens a new one.
        """
        self._reasons[node.identifier] = _Note(reason, None)

    def note_unconfirmed(self, node: Node, reason: str) -> None:
        self._reasons[node.identifier] = _Note(reason, self._clock.now_ms() + UNCONFIRMED_MS)

    def note_accepted(self, node: Node) -> None:
        self._reasons.pop(node.identifier, None)

    def note_clone(self, node: Node, source: str) -> None:
        if node.identifier not in self.clones:
            log.warning("clone_refused", node=str(node), calls_from=source)
        self._clones[node.identifier] = _Note(source, self._clock.now_ms() + CLONE_MS)

    def _current(self, notes: dict[NodeId, _Note]) -> dict[NodeId, str]:
        now_ms = self._clock.now_ms()
        return {node: text for node, (text, until_ms) in notes.copy().items() if until_ms is None or now_ms < until_ms}
