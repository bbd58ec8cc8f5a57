"""Checks the files that only a start reads, and writes a damaged one again from memory.

These are the identity, the meta snapshot, the log, and the manifest and the schema file of each data group. A running
node has their whole content in memory. After its next start, a single node would have no other copy.
"""

from collections.abc import Callable, Iterator
from functools import partial

import structlog

from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.logstore.identity import IdentityStore
from iotdb_cluster.types.disk_floors import SMALL_FILES_FLOOR_BYTES
from iotdb_cluster.types.status.report import StartFileReport

log = structlog.get_logger()

REPORTED_MS = 7 * 24 * 3_600_000
"""How long `status` warns of a damaged file that was written again from memory. Its disk may damage a data file
next.
"""

REPORTED_MAX = 16


Rewrite = Callable[[], bool]
"""A function that writes a damaged file again, or begins to, in a turn. It returns True once the damaged file is out of
use.
"""


class StartFiles:
    """Checks the files that a node reads only at its start, such as the log and the manifests, and rewrites damaged
    ones from memory.

    One thread checks them outside of turns, because a bad sector can block a read for seconds.
    """

    def __init__(self, context: Context, cluster: ClusterView, groups: DataGroups, identity: IdentityStore) -> None:
        self._context = context
        self._cluster = cluster
        self._groups = groups
        self._identity = identity
        # Only turns change these two, and they replace them whole. So any thread may read them.
        self._waiting: dict[str, Rewrite] = {}
        self._rewritten_at_ms: dict[str, int] = {}

    def reports(self) -> tuple[StartFileReport, ...]:
        """Return the damaged files that wait to be written again, and those that were written again recently. For any
        thread.
        """
        now_ms = self._context.clock.now_ms()
        of_stores = [damage.path for member in self._groups for damage in member.store.health.catalog.damage]
        waiting = [StartFileReport(path, None) for path in (*self._waiting, *of_stores)]
        ages_ms = {path: now_ms - at_ms for path, at_ms in self._rewritten_at_ms.items()}
        return (*waiting, *(StartFileReport(path, age_ms) for path, age_ms in ages_ms.items() if age_ms < REPORTED_MS))

    @property
    def has_damage(self) -> bool:
        """True while `rewrite` has something to do."""
        return bool(self._waiting) or any(member.store.health.catalog.has_news for member in self._groups)

    async def check(self, should_stop: Callable[[], bool]) -> None:
        """Read each file once, the small ones first. `should_stop` is asked before each."""
        runtime = self._context.runtime
        for verify, on_damage in await runtime.run_in_turn(lambda: list(self._checks())):
            if should_stop():
                return
            try:
                verify()
            except Corruption as damage:
                await runtime.run_in_turn(partial(on_damage, damage))

    def _checks(self) -> Iterator[tuple[Callable[[], object], Callable[[Corruption], None]]]:
        """Yield two functions for each file: one verifies it in any thread, and one handles its damage in a turn."""
        journal = self._context.runtime.journal
        yield self._identity.verify, partial(self._note, self._rewrite_identity)
        if self._cluster.member is not None:
            yield self._cluster.member.verify_snapshot, partial(self._note, self._rewrite_snapshot)
        for member in self._groups:
            for verify in member.store.health.catalog_checks():
                yield verify, partial(self._note_catalog, member)
        for sequence, length in journal.durable_lengths().items():
            yield partial(journal.verify_segment, sequence, length), partial(self._note_segment, sequence)

    def _note_catalog(self, member: DataGroupMember, damage: Corruption) -> None:
        # The files of a replica are deleted when this node leaves its group.
        if not member.is_closed:
            member.store.health.note_catalog_damage(damage)

    def _note_segment(self, sequence: int, damage: Corruption) -> None:
        # The log may have removed the segment while it was read.
        if self._context.runtime.journal.needs(sequence):
            self._note(partial(self._rewrite_segment, sequence), damage)

    def _note(self, rewrite: Rewrite, damage: Corruption) -> None:
        if damage.path not in self._waiting:
            log.error("file_damaged", file=damage.path, offset=damage.offset, damage=damage.what)
            self._waiting = self._waiting | {damage.path: rewrite}

    async def rewrite(self) -> None:
        """Write the damaged files again, as far as the disk has room. Logs and stores finish that in later turns."""
        if self.has_damage:
            await self._context.runtime.run_in_turn(self._rewrite_in_turn)

    def _rewrite_in_turn(self) -> None:
        paths = [path for path, rewrite in self._waiting.items() if rewrite()]
        for member in self._groups:
            paths += member.store.health.catalog.take_rewritten()
        for path in paths:
            log.warning("file_rewritten", file=path, remedy="nothing is lost; check the disk")
        rewritten = self._rewritten_at_ms | dict.fromkeys(paths, self._context.clock.now_ms())
        self._rewritten_at_ms = dict(list(rewritten.items())[-REPORTED_MAX:])
        self._waiting = {path: rewrite for path, rewrite in self._waiting.items() if path not in paths}

    def _rewrite_identity(self) -> bool:
        if has_room := self._has_room():
            self._identity.rewrite()
        return has_room

    def _rewrite_snapshot(self) -> bool:
        assert self._cluster.member is not None, "a member with a snapshot stays"
        if has_room := self._has_room():
            self._cluster.member.save_snapshot()
        return has_room

    def _rewrite_segment(self, sequence: int) -> bool:
        journal = self._context.runtime.journal
        if self._has_room():
            journal.replace_segments(sequence)
        return not journal.needs(sequence)

    def _has_room(self) -> bool:
        return self._context.disk.free_bytes() >= SMALL_FILES_FLOOR_BYTES
