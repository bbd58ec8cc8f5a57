"""Tracks how far this node has copied the files of a move."""

from collections.abc import KeysView, Sequence
from dataclasses import dataclass, field
from enum import Enum

import structlog

from iotdb_cluster.clock import Clock
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.protocol.payloads.moves import GroupStep
from iotdb_cluster.storage.timeseries.history.periods import Period
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import Node, NodeId

log = structlog.get_logger()

LAST_ROUND_BYTES = 16 * MIB
"""The size up to which a round of a move's initial copy is the last one, because little is written during such a
round.
"""

REFRESH_MS = 60_000
"""The interval at which a member with a move's initial copy fetches the newest files, while it waits for the other
members.
"""

WARN_AFTER_MS = 10_000
"""How long a copy must keep failing before a warning is logged.

Short refusals occur in every move, for example until the source has applied the entry that stops its writes.
"""

WARN_AGAIN_MS = 60_000

QUICK_RETRIES_MS = 1_000
"""How long a failing step is retried without a pause, because writers may be waiting for it."""

LONGEST_RETRY_PAUSE_MS = 1_000


class CopyStage(Enum):
    NEEDS_BULK = "needs the bulk"
    HAS_BULK = "has the bulk"
    """The initial copy is complete. Only the last files are missing, so the source may stop its writes."""
    HAS_ALL = "has all"
    """All points that the source took before it stopped its writes are durable on this node."""


class CopyActivity(Enum):
    IDLE = "idle"
    PULLING = "pulling"
    WAITING_FOR_ROOM = "waiting for room"


@dataclass(frozen=True, slots=True)
class PlannedOffer:
    """The files that the source of a move has offered (`offer`), and the files that the target has staged for them
    (`content`).

    Both hold exactly the same points. The files may differ, because the target reuses those that it already has.
    """

    offer: RemoteHistory
    content: MoveContent


@dataclass(slots=True)
class RetryBackoff:
    """Decides when a step of a copy that keeps failing is attempted again.

    There is no pause during the first `QUICK_RETRIES_MS`. Then it is a tenth of the time for which the step has been
    failing, up to `LONGEST_RETRY_PAUSE_MS`. So it makes no wait much longer than its cause does, and a node that stays
    behind for minutes is asked only once a second.
    """

    _failing_since_ms: int | None = None
    _retry_at_ms: int = 0

    def is_due(self, now_ms: int) -> bool:
        return self._failing_since_ms is None or now_ms >= self._retry_at_ms

    def note_failure(self, now_ms: int) -> None:
        if self._failing_since_ms is None:
            self._failing_since_ms = now_ms
        failing_ms = now_ms - self._failing_since_ms
        pause_ms = 0 if failing_ms < QUICK_RETRIES_MS else min(failing_ms // 10, LONGEST_RETRY_PAUSE_MS)
        self._retry_at_ms = now_ms + pause_ms

    def note_success(self) -> None:
        self._failing_since_ms = None


@dataclass(slots=True)
class CopyProgress:
    """The progress of copying one move's files into one replica.

    Only the copying thread changes it, and any thread may read it.

    The initial copy (the *bulk*) is made in *rounds*, because the source writes and merges files meanwhile. Each round
    fetches what has changed since the one before. So writers wait only for the last files, however long the first round
    took.
    """

    replica: DataGroupMember | None = None
    """The replica that has the files. They are deleted with it, and this node may get a new one during the move."""
    stage: CopyStage = CopyStage.NEEDS_BULK
    activity: CopyActivity = CopyActivity.IDLE
    install: GroupStep | None = None
    """In the stage `HAS_ALL`, the install step that this member proposes if it is the leader."""
    copied_at: set[NodeId] = field(default_factory=set)
    """The other members of the target group that this leader knows to have the initial copy (the bulk)."""
    ask_at_ms: int = 0
    bulk_retries: RetryBackoff = field(default_factory=RetryBackoff)
    member_retries: RetryBackoff = field(default_factory=RetryBackoff)
    """The backoff for asking the other members of the target whether they have the initial copy."""
    rest_retries: RetryBackoff = field(default_factory=RetryBackoff)
    """The backoff for fetching the last files, after the source has stopped its writes."""

    source: Node | None = None
    """The node that supplied the initial copy (the bulk), unless a later file from it was damaged."""
    damaged_sources: list[Node] = field(default_factory=list)
    """The nodes whose files were damaged. The one that failed most recently is last."""
    may_link: bool = True
    """Whether files of a local source may be hard-linked instead of copied. It is False once a staged file was damaged.

    A link would share the damage, whereas a source notices the damage when the file is read.
    """
    refused_since_ms: int | None = None
    """When a source node first refused to offer the initial copy (the bulk)."""
    fenced_since_ms: int | None = None
    """When this node first asked for the move's last files, after the source had stopped its writes."""
    has_begun_rest: bool = False
    is_fetching_rest: bool = False
    """True during the first attempt to fetch the last files, if they come from the node that gave the initial copy."""
    last_copied: PlannedOffer | None = None
    """The last offer of a source whose planned files have all arrived."""
    last_round_bytes: int | None = None
    last_round_at_ms: int = 0

    total_bytes: int | None = None
    """The total size of the files that a source has last offered, or None before the first offer."""
    pulled_bytes: int = 0
    started_ms: int = 0
    started_bytes: int = 0
    """`pulled_bytes` when the current pull started."""
    new_bytes: int = 0
    """The total bytes that count as progress of the move. A file that is pulled again and again adds nothing."""
    furthest: dict[bytes, int] = field(default_factory=dict)
    """How far each file has ever been pulled, by its digest."""
    compared: set[bytes] = field(default_factory=set)
    """The digests of the staged files that were compared with other files of a source."""
    round_compared_bytes: int = 0
    """The size of the files that were first compared in this round. Comparing may take as long as fetching."""

    @property
    def is_copied(self) -> bool:
        return self.stage is not CopyStage.NEEDS_BULK

    @property
    def waits_for_room(self) -> bool:
        return self.activity is CopyActivity.WAITING_FOR_ROOM

    def is_round_due(self, now_ms: int) -> bool:
        if self.stage is CopyStage.HAS_BULK:
            return now_ms - self.last_round_at_ms >= REFRESH_MS
        return self.stage is CopyStage.NEEDS_BULK

    def note_round(self, source: Node, now_ms: int) -> None:
        """Record a completed round of a move's initial copy (the bulk).

        The initial copy counts as complete if the round fetched little, or more than half as much as the round
        before.
        """
        fetched_bytes = self.pulled_bytes - self.started_bytes + self.round_compared_bytes
        self.round_compared_bytes = 0
        is_shrinking = self.last_round_bytes is None or 2 * fetched_bytes <= self.last_round_bytes
        if self.stage is CopyStage.NEEDS_BULK and (fetched_bytes <= LAST_ROUND_BYTES or not is_shrinking):
            self.stage = CopyStage.HAS_BULK
        self.source = source
        self.last_round_bytes = fetched_bytes
        self.last_round_at_ms = now_ms

    def note_all(self, source: Node, install: GroupStep) -> None:
        self.source = source
        self.install = install
        self.stage = CopyStage.HAS_ALL

    def note_chunk(self, file: DataFile, offset: int, length: int) -> None:
        self.pulled_bytes += length
        gain = offset + length - self.furthest.get(file.digest, 0)
        if gain <= 0:
            return
        self.furthest[file.digest] = offset + length
        self._note_gain(gain)

    def note_comparison(self, period: Period) -> None:
        """Count the reading of local files for a comparison with the source's as progress of the move, once per file.

        Otherwise a move would be aborted during a long comparison. The refresh of a complete initial copy is not
        progress, so its comparisons do not count.
        """
        gain = sum(file.size for file in period.files if file.digest not in self.compared)
        self.compared.update(file.digest for file in period.files)
        self.round_compared_bytes += gain
        self._note_gain(gain)

    def _note_gain(self, gain: int) -> None:
        # Otherwise a move that is stuck elsewhere would seem to advance for as long as clients write.
        is_refresh = self.stage is CopyStage.HAS_BULK and self.fenced_since_ms is None
        if not is_refresh:
            self.new_bytes += gain

    def note_damage(self, source: Node) -> None:
        self.damaged_sources = [*(node for node in self.damaged_sources if node != source), source]
        if self.source == source:
            self.source = None

    def damaged_last(self, sources: Sequence[Node]) -> list[Node]:
        """Return the source nodes, with those that had damaged files at the end.

        A damaged source is still asked if no other one responds, because it may be repaired by now.
        """
        sound = [node for node in sources if node not in self.damaged_sources]
        return sound + [node for node in self.damaged_sources if node in sources]

    def bytes_per_second(self, now_ms: int) -> int:
        if self.activity is not CopyActivity.PULLING:
            return 0
        return 1_000 * (self.pulled_bytes - self.started_bytes) // max(1, now_ms - self.started_ms)


class CopyFailures:
    """Logs why the copy of a move fails. A lasting failure is logged as a warning, once per minute."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._warn_at_ms: dict[int, int] = {}

    @property
    def moves(self) -> KeysView[int]:
        """The moves whose last attempt has failed."""
        return self._warn_at_ms.keys()

    def note(self, move: int, reason: str) -> None:
        now_ms = self._clock.now_ms()
        if now_ms < self._warn_at_ms.setdefault(move, now_ms + WARN_AFTER_MS):
            log.debug("copy_interrupted", move=move, reason=reason)
        else:
            self._warn_at_ms[move] = now_ms + WARN_AGAIN_MS
            log.warning("move_copy_waits", move=move, reason=reason)

    def clear(self, move: int) -> None:
        self._warn_at_ms.pop(move, None)

    def expire(self) -> None:
        """Forget the moves that are not attempted any more."""
        oldest_ms = self._clock.now_ms() - WARN_AGAIN_MS
        self._warn_at_ms = {move: at_ms for move, at_ms in self._warn_at_ms.items() if at_ms > oldest_ms}
