"""Compares all data files of a node with their checksums, in passes that take hours if it has years of history.

The files have a fixed order. A pass reads each of them once: from a position to the end, and then from the beginning.
The node saves its position, so the pass after a restart begins with the files that have waited longest. Otherwise a
node that restarts every night would never reach some of them.

The position is only a hint. Whatever it is, a pass reads all files.
"""

import json
from bisect import bisect_left
from collections.abc import Iterator
from typing import NamedTuple

import structlog

from iotdb_cluster.cluster.controllers.repairs.start_files import SPARE_BYTES
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import Corruption
from iotdb_cluster.types.damage import read_stored
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import GroupId

log = structlog.get_logger()

POSITION_FILE = "check_position"

SAVE_MS = 60_000
"""How often a pass saves its position. A shorter pass saves nothing."""


class _Position(NamedTuple):
    """Where a file is in the order of a pass. Merges change the names of files, but hardly their times."""

    group: GroupId
    database: str
    min_time: int


def checked_blocks(context: Context, groups: DataGroups) -> Iterator[bool]:
    """Make one pass. Yield true after each block. The stores note the damage."""
    files = [
        (_Position(member.group, file.database, file.min_time), file.directory_path)
        for member in groups
        for file in member.store.data_files()
    ]
    files.sort()
    begin = _load_position(context)
    start = 0 if begin is None else bisect_left(files, begin, key=lambda pair: pair[0])
    saved_at_ms = context.clock.now_ms()
    for position, path in [*files[start:], *files[:start]]:
        if context.clock.now_ms() - saved_at_ms >= SAVE_MS:
            _save_position(context, position)
            saved_at_ms = context.clock.now_ms()
        if (member := groups.get(position.group)) is not None:
            for _ in member.store.check_file(path):
                yield True


def _load_position(context: Context) -> _Position | None:
    if not context.disk.exists(POSITION_FILE):
        return None
    try:
        group, database, min_time = json.loads(read_stored(context.disk, POSITION_FILE))
        return _Position(GroupId(int(group)), str(database), int(min_time))
    except (Corruption, ValueError, TypeError, OverflowError, RecursionError) as error:
        log.warning("check_position_unreadable", reason=str(error), remedy="none: the check begins at the first file")
        return None


def _save_position(context: Context, position: _Position) -> None:
    """A write that fails would stop the node, so a nearly full disk keeps the old position."""
    if supports(context.runtime.journal.format, Feature.CHECK_POSITION) and context.disk.free_bytes() >= SPARE_BYTES:
        context.disk.write_durably(POSITION_FILE, json.dumps(position).encode())
