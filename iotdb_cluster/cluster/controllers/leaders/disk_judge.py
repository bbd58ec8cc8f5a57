"""Judges whether the disk of this node is slow (docs/internals/consensus.md, "Slow disks").

A disk is slow only in comparison with a majority. If all disks are slow, another leader would gain nothing.
"""

from collections import deque
from collections.abc import Sequence
from statistics import median_low
from typing import NamedTuple

from iotdb_cluster.cluster.controllers.leaders.pause import LeadingPause
from iotdb_cluster.cluster.replication.sync_times import Syncs
from iotdb_cluster.types.membership import majority_of
from iotdb_cluster.types.status.links import DiskSpeed

MINUTE_MS = 60_000

FAR_SLOWER = 5
"""A disk is slow if its syncs take at least this many times as long as those of a majority."""
SLOW_MS = 100
"""Syncs faster than this never count as slow, because a busy process adds dozens of milliseconds to them."""
USUAL_ROUNDS = 3
USUAL_MAX_AGE_MS = 30_000
"""The age after which the syncs of a round of probes no longer count for the usual duration of a disk sync.

The usual duration is the median of the last `USUAL_ROUNDS` rounds that had syncs.
"""

STALL_MS = 500
STALL_COUNT = 3
STALL_WINDOW_MS = 10 * MINUTE_MS
"""A disk stalls repeatedly if `STALL_COUNT` syncs within this time take at least `STALL_MS`.

A VM snapshot causes only two such syncs.
"""
STALL_PERIOD_MS = 5_000
"""The length of the time intervals within which all long disk syncs together count as one stall."""

CONFIRMING_ROUNDS = 8
"""The number of rounds of probes in which a disk must be far slower than the others, before it is judged slow.

If all disks become slow together, the other nodes have said so within this time, even those that were idle.
"""
STALL_ROUNDS = 2 * CONFIRMING_ROUNDS
"""The number of rounds of probes for which a stall (a very long sync) counts against the disk."""
DOUBT_MS = 15_000
"""How long all nodes test their disks after one slow sync. After a stall, they do so for `STALL_WINDOW_MS`."""


class Evidence(NamedTuple):
    """The result of a comparison in which this node's disk was far slower than those of a majority."""

    own_ms: int
    others_ms: int
    """The sync duration that a majority of the nodes did not exceed."""
    are_stalls: bool
    """True if the durations are those of stalls, not of usual syncs."""


class Verdict(NamedTuple):
    """The finding that the disk is slow. It holds until `hold_ms` after `at_ms`, the time of the last evidence."""

    evidence: Evidence
    at_ms: int
    hold_ms: int


class DiskJudge:
    """Decides whether this node's disk is slow, by comparing its sync times with those of the other nodes.

    It gets the figures once per round of probes. `pause` is the time in which this node gets no leadership back. A
    single very long sync (a stall) starts that pause, and a slow disk also lengthens it. The verdict ends one such
    pause after the last evidence.
    """

    def __init__(self, pause: LeadingPause) -> None:
        self._pause = pause
        self._means: deque[tuple[int, int]] = deque(maxlen=USUAL_ROUNDS)
        """The time and the mean sync duration of each of the last rounds that had syncs."""
        self._longest_ms: dict[int, int] = {}
        """The longest sync in each recent period of `STALL_PERIOD_MS`, by the number of the period."""
        self._stall_rounds_left = 0
        self._doubt_until_ms = 0
        self._bad_rounds = 0
        self.verdict: Verdict | None = None
        """The verdict while the disk counts as slow, otherwise None. Any thread may read it."""

    def note(self, syncs: Syncs, now_ms: int, *, is_trial: bool = False) -> None:
        """Record the durations of the disk syncs in one round of probes.

        A slow sync makes all nodes test their disks with trial syncs. A slow trial does not, or an idle cluster would
        test slow disks for ever.
        """
        if syncs.mean_ms is not None:
            self._means.append((now_ms, syncs.mean_ms))
        self._note_longest(syncs.longest_ms, now_ms)
        is_stall = syncs.longest_ms >= STALL_MS
        self._stall_rounds_left = STALL_ROUNDS if is_stall else max(0, self._stall_rounds_left - 1)
        if is_stall:
            self._pause.note_warning(now_ms)
        if syncs.longest_ms >= SLOW_MS and not is_trial:
            self._doubt_until_ms = max(self._doubt_until_ms, now_ms + (STALL_WINDOW_MS if is_stall else DOUBT_MS))

    def _note_longest(self, longest_ms: int, now_ms: int) -> None:
        period, oldest = now_ms // STALL_PERIOD_MS, (now_ms - STALL_WINDOW_MS) // STALL_PERIOD_MS
        self._longest_ms = {each: ms for each, ms in self._longest_ms.items() if each >= oldest}
        if longest_ms * FAR_SLOWER >= STALL_MS:
            self._longest_ms[period] = max(longest_ms, self._longest_ms.get(period, 0))

    def speed(self, now_ms: int) -> DiskSpeed:
        """Return this disk's usual sync duration and that of its stalls (very long syncs), to send to the other nodes.

        Each node compares its own disk with these reports. They show a slowdown earlier than the figures by which a
        node judges itself: one slow round raises the usual duration, and one stall less than `STALL_COUNT` is enough.
        So if all disks become slow together, a node learns that the others are slow, too, before it blames its own
        disk. That holds even if the others were idle during the first stall, and so have counted one stall less.
        """
        means = self._recent_means(now_ms)
        return DiskSpeed(
            usual_ms=max(median_low(means), means[-1]) if means else None,
            stall_ms=self._reached_ms(STALL_COUNT - 1),
            is_in_doubt=now_ms < self._doubt_until_ms or self._bad_rounds > 0 or self.verdict is not None,
        )

    def judge(self, peers: Sequence[DiskSpeed | None], now_ms: int) -> None:
        """Compare this disk with those of all other nodes, and update the verdict. Call it once per round.

        None in `peers` stands for a node that does not respond.
        """
        evidence = self._evidence(peers, now_ms)
        if self.verdict is None:
            self._bad_rounds = max(0, self._bad_rounds + (-1 if evidence is None else 1))
            if evidence is not None and self._bad_rounds >= CONFIRMING_ROUNDS:
                self.verdict = self._verdict_on(evidence, now_ms)
                self._bad_rounds = 0
        elif evidence is not None:
            # The wait begins when the trouble ends, however long that has lasted.
            self.verdict = self._verdict_on(evidence, now_ms)
        elif now_ms >= self.verdict.at_ms + self.verdict.hold_ms:
            self.verdict = None

    def _verdict_on(self, evidence: Evidence, now_ms: int) -> Verdict:
        self._pause.note_failure(now_ms)
        return Verdict(evidence, now_ms, self._pause.length_ms)

    def _evidence(self, peers: Sequence[DiskSpeed | None], now_ms: int) -> Evidence | None:
        measured = [each for each in peers if each is not None and each.usual_ms is not None]
        if self.verdict is None:
            node_count, assumed = 1 + sum(each is not None for each in peers), []
        else:
            # A disk does not become well because a faster node has died. So nodes without figures count as fast.
            node_count, assumed = 1 + len(peers), [0] * (len(peers) - len(measured))
        means = self._recent_means(now_ms)
        if len(means) == USUAL_ROUNDS and (usual_ms := median_low(means)) >= SLOW_MS:
            others_ms = _of_majority([each.usual_ms or 0 for each in measured] + assumed, node_count)
            if others_ms is not None and usual_ms >= FAR_SLOWER * others_ms:
                return Evidence(usual_ms, others_ms, are_stalls=False)
        # One stall is enough to show that a slow disk is not well yet.
        stall_ms = self._reached_ms(STALL_COUNT if self.verdict is None else 1)
        if self._stall_rounds_left and stall_ms >= STALL_MS:
            others_ms = _of_majority([each.stall_ms for each in measured] + assumed, node_count)
            if others_ms is not None and stall_ms >= FAR_SLOWER * others_ms:
                return Evidence(stall_ms, others_ms, are_stalls=True)
        return None

    def _recent_means(self, now_ms: int) -> list[int]:
        return [mean_ms for at_ms, mean_ms in self._means if at_ms > now_ms - USUAL_MAX_AGE_MS]

    def _reached_ms(self, count: int) -> int:
        """Return the duration that the longest sync has reached in at least `count` recent intervals, or 0 if that is
        short.
        """
        longest = sorted(self._longest_ms.values(), reverse=True)
        return longest[count - 1] if len(longest) >= count else 0


def _of_majority(others_ms: list[int], node_count: int) -> int | None:
    """Return the duration that a majority of all nodes does not exceed, or None if too few have reported one."""
    majority = majority_of(node_count)
    return sorted(others_ms)[majority - 1] if len(others_ms) >= majority else None
