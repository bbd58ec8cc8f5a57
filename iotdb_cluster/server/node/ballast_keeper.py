"""Sizes the ballast: disk space that a node reserves, and releases to recover from a full disk.

The rules are in docs/internals/storage.md, "A full disk".

While the file system reports more free space than it grants, the keeper also probes how much it does grant.
"""

import structlog

from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.system.ballast import SLACK_BYTES, Ballast
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.helpers.sizes import MIB

log = structlog.get_logger()

CHECK_INTERVAL_MS = 1_000

STEP_BYTES = 8 * MIB
"""The step in which the ballast (reserved disk space) grows. The first step covers the log and the manifests."""

PROBE_INTERVAL_MS = 3_000

PROBE_SHARE = 20
"""The time between disk probes as a multiple of a probe's duration, so probes take at most 1/20 of the time.

A probe tests how much space the file system really grants. That is slow where space is allocated by writing to it.
"""


def probe_bytes(reserve_mb: int) -> int:
    """Return how many bytes to allocate in order to test whether the file system really grants enough space.

    A disk that grants this many bytes is neither full nor low.
    """
    return DiskFloors.of_mb(reserve_mb).low_bytes + STEP_BYTES


class BallastKeeper:
    def __init__(self, context: Context, groups: DataGroups, ballast: Ballast) -> None:
        self._context = context
        self._groups = groups
        self._ballast = ballast
        self._most_bytes = DiskFloors.of_mb(context.settings.disk_reserve_mb).way_out_bytes
        """The largest size of the ballast: the half of `disk_reserve_mb` that writes and file copies never use."""
        self._check_at_ms = 0
        self._may_resize = True
        """False while a resize is queued or running, and permanently on a file system that cannot reserve space."""
        self._probe_at_ms: int | None = 0
        """The time of the next disk probe, or None while one is queued or running."""

    def after_turn(self, now_ms: int) -> None:
        if self._ballast.beside.is_overstated != self._context.is_disk_overstated:
            self._note_change_of_trust()
        if now_ms < self._check_at_ms:
            return
        self._check_at_ms = now_ms + CHECK_INTERVAL_MS
        self._context.ballast_bytes = self._ballast.size()
        if self._context.is_disk_overstated and self._probe_at_ms is not None and now_ms >= self._probe_at_ms:
            self._probe_at_ms = None
            self._context.submit(self._probe)
        if self._may_resize:
            self._check_size()

    def _note_change_of_trust(self) -> None:
        self._context.is_disk_overstated = not self._context.is_disk_overstated
        # The groups would go on with their last figure for a second, and their inserts could use up the ballast.
        for member in self._groups:
            member.room.measure()
        if self._context.is_disk_overstated:
            log.warning(
                "disk_space_refused",
                reported_free_mb=self._ballast.beside.reported_bytes() // MIB,
                effect="the node counts only the space that the file system grants",
                remedy="look for a quota",
            )

    def _probe(self) -> None:
        clock = self._context.clock
        began_at_ms = clock.now_ms()
        self._ballast.probe(probe_bytes(self._context.settings.disk_reserve_mb))
        took_ms = clock.now_ms() - began_at_ms
        self._probe_at_ms = began_at_ms + max(PROBE_INTERVAL_MS, PROBE_SHARE * took_ms)

    def _check_size(self) -> None:
        size = self._ballast.size()
        if size == self._most_bytes:
            return
        wanted = self._wanted_bytes()
        if size > self._most_bytes or (size < wanted and not self._ballast.is_needed_for(SLACK_BYTES)):
            self._may_resize = False
            # This is the thread of flushes and compactions, so the ballast takes no space from under them.
            self._context.submit(lambda: self._resize(wanted))

    def _wanted_bytes(self) -> int:
        """Return how much disk space to reserve: enough to flush all points in memory and to rewrite all files.

        The result is at most `_most_bytes`. A node with little data thus reserves little.
        """
        needed = sum([member.store.space.flush_bytes + member.store.space.file_bytes for member in self._groups])
        steps = 1 + round(needed / STEP_BYTES)
        return min(self._most_bytes, steps * STEP_BYTES)

    def _resize(self, wanted: int) -> None:
        if (surplus := self._ballast.size() - self._most_bytes) > 0:
            self._ballast.give_up(surplus)
        self._may_resize = self._ballast.grow_to(wanted)
        if not self._may_resize:
            log.warning("ballast_not_supported", effect="if another program fills this file system, the node stops")
