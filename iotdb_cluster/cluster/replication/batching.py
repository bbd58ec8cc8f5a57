"""Collects the proposals of each group, so that one log write and one call per follower carry many of them."""

from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from iotdb_cluster.cluster.replication.waiting import Proposal, ProposalBatch
from iotdb_cluster.types.identity import GroupId

UNTIL_EVENT = 1 << 30
"""A number of awaited proposals that no batch reaches. A group with this number waits for a Raft event instead."""

WAIT_MAX_MS = 10
"""The longest time for which a batch waits for the callers of the last batch to send their next proposals."""

LARGE_PROPOSAL_BYTES = 32 * 1024
"""The mean size of proposals at or above which a group does not wait for more callers to fill a batch.

This applies only to a group with a single member and a fast disk.
"""

FAST_SYNC_MS = 4
"""The time within which a batch must be answered for the disk to count as fast."""

SKIPPED_WAITS_MAX = 16
"""The maximum number of batches that skip the wait after the expected callers did not return.

The number doubles with each such miss, up to this limit.
"""


@dataclass(slots=True)
class ExpectedCallers:
    """The callers that the next batch waits for, because they were just answered.

    Most callers send their next call as soon as they are answered. Without a wait the callers would split into two
    halves that alternate between batches, which doubles the syncs and calls.
    """

    count: int = 0
    """The number of callers to wait for. The wait ends at `until_ms` at the latest."""
    until_ms: int = 0
    misses: int = 0
    """For how many batches in a row most of the expected callers did not send another proposal in time."""
    skipped_waits: int = 0
    """How many of the next batches do not wait."""

    def expect(self, count: int, took_ms: int, now_ms: int, wait_max_ms: int) -> None:
        """After a batch was answered, expect `count` callers for at most twice the time that the batch took.

        Nobody is expected while waits are skipped, because most callers did not come in an earlier wait.
        """
        if self.skipped_waits:
            self.skipped_waits -= 1
            return
        self.count = count
        self.until_ms = now_ms + min(max(1, 2 * took_ms), wait_max_ms)

    def missing(self, arrived: int, now_ms: int) -> int:
        """Return how many expected callers have not arrived yet, or 0 if their time is over.

        The wait ends when this returns 0.
        """
        if not self.count:
            return 0
        missing = self.count - arrived
        if missing > 0 and now_ms < self.until_ms:
            return missing
        self.misses = self.misses + 1 if missing > self.count // 2 else 0
        self.skipped_waits = min(1 << self.misses, SKIPPED_WAITS_MAX) if self.misses else 0
        self.count = 0
        return 0


@dataclass(slots=True)
class _Group:
    """Proposals of one group, and how many more are expected."""

    batch: ProposalBatch = field(default_factory=ProposalBatch)
    proposed_at_ms: int = 0
    expected: ExpectedCallers = field(default_factory=ExpectedCallers)


class ProposalBatcher:
    """Collects the proposals of each group into a batch, until the group's leader can send another append.

    A batch also waits briefly for the callers of the last batch, which usually send their next proposal at once. Only
    `add` may be called outside of a turn (an iteration of the node's event loop).
    """

    def __init__(self) -> None:
        self._arrived: deque[tuple[GroupId, Proposal]] = deque()
        self._groups: dict[GroupId, _Group] = {}
        # Replaced as a whole at the end of each turn, so that other threads always see a consistent state.
        self._missing: dict[GroupId, int] = {}
        self.is_due = False
        """True if the next turn has proposals to submit."""

    def add(self, group: GroupId, proposal: Proposal) -> bool:
        """Add a proposal, and return True if the event loop must be woken for it.

        False means that the proposal waits in a batch, which a later event or a timeout will submit.
        """
        self._arrived.append((group, proposal))
        if len(self._arrived) < self._missing.get(group, 0):
            return False
        self.is_due = True
        return True

    def collect(self) -> None:
        self.is_due = False
        for _ in range(len(self._arrived)):
            group, proposal = self._arrived.popleft()
            self._of(group).batch.proposals.append(proposal)

    def waiting_groups(self) -> list[GroupId]:
        return [group for group, each in self._groups.items() if each.batch.proposals]

    def missing(self, group: GroupId, now_ms: int) -> int:
        """How many proposals a group still waits for; 0 if its batch may go."""
        of_group = self._groups.get(group)
        return 0 if of_group is None else of_group.expected.missing(len(of_group.batch.proposals), now_ms)

    def take(self, group: GroupId, now_ms: int) -> ProposalBatch:
        """Remove and return the batch of a group, to propose it now."""
        of_group = self._of(group)
        batch, of_group.batch = of_group.batch, ProposalBatch()
        of_group.proposed_at_ms = now_ms
        return batch

    def forget(self, group: GroupId) -> ProposalBatch | None:
        """Forget a group that is gone, and return its waiting proposals."""
        of_group = self._groups.pop(group, None)
        return None if of_group is None else of_group.batch

    def answered(self, group: GroupId, done: Sequence[Proposal], now_ms: int, *, is_alone: bool = False) -> None:
        """Record that the callers of `done` were answered together, so that the next batch may wait for them.

        `is_alone` says that the group has no other member.
        """
        of_group, count = self._of(group), len(done)
        if count < 2:
            return  # a single caller gains nothing from batching
        took_ms = now_ms - of_group.proposed_at_ms
        if is_alone and took_ms <= FAST_SYNC_MS and _bytes_of(done) >= LARGE_PROPOSAL_BYTES * count:
            return  # two halves are faster here: one is decoded while the other is synced
        of_group.expected.expect(len(of_group.batch.proposals) + count, took_ms, now_ms, WAIT_MAX_MS)

    def hold(self, busy: Iterable[GroupId], now_ms: int) -> int | None:
        """Decide at the end of a turn which proposals must wait.

        The proposals of `busy` groups, which cannot send another append now, wait for a Raft event. The others wait for
        the callers of the last batch to send their next proposals.

        Return when the first wait ends, or None. Sets `is_due` if some proposals need not wait.
        """
        missing_by_group = dict.fromkeys(busy, UNTIL_EVENT)
        due_ms: int | None = None
        for group, of_group in self._groups.items():
            if group in missing_by_group:
                continue
            if of_group.expected.count and (missing := self.missing(group, now_ms)):
                missing_by_group[group] = missing
                until_ms = of_group.expected.until_ms
                due_ms = until_ms if due_ms is None else min(due_ms, until_ms)
            elif of_group.batch.proposals:
                self.is_due = True
        self._missing = missing_by_group
        # A proposal added since then may have been told to wait, according to the old state.
        if self._arrived and any(
            len(self._arrived) >= missing_by_group.get(group, 0) for group, _ in tuple(self._arrived)
        ):
            self.is_due = True
        return due_ms

    def _of(self, group: GroupId) -> _Group:
        of_group = self._groups.get(group)
        if of_group is None:
            of_group = self._groups[group] = _Group()
        return of_group


def _bytes_of(proposals: Sequence[Proposal]) -> int:
    return sum([len(payload.body) for proposal in proposals for payload in proposal.payloads])
