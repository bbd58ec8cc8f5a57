"""Tests whether all data files of a node are usable, in passes that take hours if it has years of history.

The files have a fixed order. A pass reads each of them once: from a position to the end, and then from the beginning.
The node saves its position, so the pass after a restart begins with the files that have waited longest.
Otherwise a node that restarts every night would never reach some of them.

The position is only a hint. Whatever it is, a pass reads all files.
"""

import json
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import structlog

from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.pull import ArrivedDamaged
from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.history.tested_files import TestedFiles
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.usable import (
    Miswritten,
    check_content,
    check_footer,
    content_steps,
)
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.system.background_time import Work
from iotdb_cluster.types.damage import may_exist, read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.disk_floors import SMALL_FILES_FLOOR_BYTES
from iotdb_cluster.types.identity import GroupId

log = structlog.get_logger()

POSITION_FILE = "check_position"

SAVE_MS = 60_000
"""The interval at which a check of all data files saves its position. A check that ends sooner saves nothing."""


class _Position(NamedTuple):
    """The place of a data file in the order in which all files are checked.

    It uses the file's first timestamp, because merges change the names of files, but hardly their time ranges.
    """

    group: GroupId
    database: str
    min_time: int


def checked_blocks(context: Context, groups: DataGroups) -> Iterator[bool]:
    """Check all data files of the node once, in small steps.

    Yield True after each step, and also while the node's budget for background work allows no step. The stores record
    any damage.
    """
    steps = _steps_of_pass(context, groups)
    while True:
        if context.background.allows(Work.FILE_CHECKS):
            with context.background.step(Work.FILE_CHECKS):
                if not next(steps, False):
                    return
        yield True


def _steps_of_pass(context: Context, groups: DataGroups) -> Iterator[bool]:
    files = [
        (_Position(member.group, file.database, file.min_time), file.directory_path)
        for member in groups
        for file in member.store.files.data_files()
    ]
    files.sort()
    begin = _load_position(context)
    start = 0 if begin is None else bisect_left(files, begin, key=lambda pair: pair[0])
    saved_at_ms = context.clock.now_ms()
    for checked, (position, path) in enumerate([*files[start:], *files[:start]]):
        context.background.note_pending(Work.FILE_CHECKS, len(files) - checked)
        if context.clock.now_ms() - saved_at_ms >= SAVE_MS:
            _save_position(context, position)
            saved_at_ms = context.clock.now_ms()
        if (member := groups.get(position.group)) is not None:
            for _ in checking_steps(context.disk, member.store, path):
                yield True
    context.background.note_pending(Work.FILE_CHECKS, 0)


def checking_steps(disk: Disk, store: GroupStore, path: str) -> Iterator[None]:
    """Check one data file of a store, and yield after each small step. The store records any damage.

    It verifies the checksums of the bytes. It also decodes the content, unless that has succeeded before.
    """
    yield from store.health.check_file(path)
    file = store.files.data_file(path)
    if file is None or file in store.history.tested:
        return
    try:
        yield from content_steps(disk, store.history.directory, file)
    except Corruption as damage:
        # The store knows decayed bytes already, with their offset. It ignores a file that was merged meanwhile.
        if isinstance(damage, Miswritten) or path not in store.health.damaged_paths:
            store.health.note_damage(path, damage.what)
    except MemoryError:
        log.warning(
            "data_file_not_checked", path=path, reason="too little memory", remedy="none: the next pass tries it"
        )
    else:
        # Decayed bytes may decode, too, but that says nothing about the right ones.
        if store.health.damage_of(path) is None:
            store.history.tested.add([file])


def miswritten_in(
    disk: Disk, tested: TestedFiles, fetched: Iterable[tuple[DataFile, str]], *, only_footers: bool
) -> list[DataFile]:
    """Test the files that a repair has fetched, each with its path. Remove and return those that were written wrongly.

    Such a file matches its checksums, but its content is invalid.

    Replicas that have all made the same mistake would otherwise exchange their files for ever.
    """
    check = check_footer if only_footers else check_content
    miswritten: list[DataFile] = []
    for file, path in fetched:
        try:
            check(disk, path.removesuffix(f"/{file.directory_path}"), file)
        except Miswritten:
            # The source still has the file. If this copy stayed, the attempt with the next source might keep it.
            disk.remove(path)
            miswritten.append(file)
        except Corruption as damage:
            raise ArrivedDamaged(f"{damage.path} has decayed since it arrived: {damage.what}") from damage
        else:
            if not only_footers:
                tested.add([file])
    return miswritten


def replace_if_missing(member: DataGroupMember, path: str) -> None:
    """Put an empty file in the place of a missing data file, if the disk has room. It still counts as damaged. Call
    this in a turn.

    Otherwise, if an unfinished job had also left an unlisted file, the next start would conclude that the list of files
    (the catalog) is outdated.
    """
    disk, full_path = member.context.disk, f"{member.store.history.directory}/{path}"
    is_needed = not member.is_closed and member.store.files.data_file(path) is not None
    if is_needed and not may_exist(disk, full_path) and disk.free_bytes() >= SMALL_FILES_FLOOR_BYTES:
        disk.write_durably(full_path, b"")


def _load_position(context: Context) -> _Position | None:
    if not may_exist(context.disk, POSITION_FILE):
        return None
    try:
        group, database, min_time = json.loads(read_stored(context.disk, POSITION_FILE))
        return _Position(GroupId(int(group)), str(database), int(min_time))
    except (Corruption, ValueError, TypeError, OverflowError, RecursionError) as error:
        log.warning("check_position_unreadable", reason=str(error), remedy="none: the check begins at the first file")
        return None


def _save_position(context: Context, position: _Position) -> None:
    """Save how far the check of all data files has got.

    A nearly full disk keeps the old position, because a failed write would stop the node.
    """
    if context.disk.free_bytes() >= SMALL_FILES_FLOOR_BYTES:
        context.disk.write_durably(POSITION_FILE, json.dumps(position).encode())
