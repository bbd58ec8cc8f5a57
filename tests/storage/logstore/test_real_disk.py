"""The disk of a running node: paths, locks, failures; and the journal on it through kill -9."""

import errno
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from iotdb_cluster.errors import MalformedInput, StartRefused, StorageFailure
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.journal import Journal
from iotdb_cluster.system.ballast import BALLAST_FILE, SLACK_BYTES
from iotdb_cluster.types.disk import AppendFile, Disk
from iotdb_cluster.types.identity import GroupId
from tests.storage.logstore.journal_world import SMALL, entries_from
from tests.storage.logstore.look_ups import fail_look_ups
from tests.thread_patches import patch_for_this_thread

PROJECT = Path(__file__).parents[3]


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[RealDisk]:
    disk = RealDisk(tmp_path / "node")
    yield disk
    disk.close()


def test_it_is_a_disk(disk: RealDisk) -> None:
    as_disk: Disk = disk
    as_file: AppendFile = disk.append("a/b")
    as_file.close()
    assert as_disk.exists("a/b")


def test_what_is_appended_is_read_back(disk: RealDisk) -> None:
    file = disk.append("raft/log")
    file.write(b"one")
    file.write(bytearray(b"two"))
    file.write(memoryview(b"three"))
    file.sync()
    assert 11 == file.size() == disk.size("raft/log")
    file.close()
    file.close()
    assert b"onetwothree" == disk.read("raft/log") == bytes(disk.view("raft/log"))
    assert b"two" == disk.read("raft/log", 3, 3)
    assert b"three" == disk.read("raft/log", 6)
    assert b"three" == disk.read("raft/log", 6, 100)
    assert b"" == disk.read("raft/log", 100)


def test_a_file_is_cut_before_it_is_appended_to(disk: RealDisk) -> None:
    disk.write_durably("log", b"0123456789")
    file = disk.append("log", truncate_to=4)
    file.write(b"x")
    assert (5, b"0123x") == (file.size(), disk.read("log"))
    with pytest.raises(StorageFailure, match="cannot be cut"):
        disk.append("log", truncate_to=6)
    assert b"0123x" == disk.read("log")


def test_a_file_that_is_used_again_is_overwritten_from_its_beginning(disk: RealDisk) -> None:
    disk.write_durably("old", b"0123456789")
    file = disk.reuse("old", "new", b"ab")
    file.write(b"c")
    file.write_durably(b"de")
    assert (5, b"abcde56789") == (file.size(), disk.read("new"))
    assert not disk.exists("old")
    file.cut()
    file.write(b"f")
    assert b"abcdef" == disk.read("new")
    file.cut()
    file.close()
    with pytest.raises(FileNotFoundError):
        disk.reuse("old", "new", b"")


def test_only_the_owner_can_read_the_log_but_everybody_the_data(disk: RealDisk) -> None:
    disk.append("raft/1.log").close()
    disk.write_durably("data/7/root.a/1.parquet", b"")
    modes = [(disk.root / directory).stat().st_mode & 0o007 for directory in ("raft", "data", "data/7/root.a")]
    assert [0, 5, 5] == modes


def test_a_view_stays_when_the_file_is_replaced_or_removed(disk: RealDisk) -> None:
    disk.write_durably("flushed", b"old")
    view = disk.view("flushed")
    disk.write_durably("flushed", b"new")
    disk.remove("flushed")
    assert b"old" == bytes(view)
    disk.write_durably("empty", b"")
    assert b"" == bytes(disk.view("empty"))


def test_files_are_replaced_renamed_removed_and_listed(disk: RealDisk) -> None:
    disk.write_durably("data/7/manifest", b"1")
    disk.write_durably("data/7/manifest", b"2")
    disk.write_durably("data/7/b", b"b")
    assert ["b", "manifest"] == disk.list_directory("data/7")
    assert ["7"] == disk.list_directory("data")
    assert [] == disk.list_directory("none")
    disk.rename("data/7/b", "data/8/c")
    assert (["manifest"], ["c"]) == (disk.list_directory("data/7"), disk.list_directory("data/8"))
    disk.remove("data/8/c")
    disk.remove("data/8/c")
    disk.remove("nowhere/at/all")
    disk.remove_directory("data/7")
    disk.remove_directory("data/7")
    assert not disk.exists("data/7") and disk.exists("data/8")
    assert "lock" in disk.list_directory("")
    assert disk.free_bytes() > 0


def test_every_write_and_rename_is_synced_with_its_directory(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[str] = []

    def recording_fsync(descriptor: int) -> None:
        synced.append(os.path.relpath(os.readlink(f"/proc/self/fd/{descriptor}"), disk.root))

    patch_for_this_thread(monkeypatch, os, "fsync", recording_fsync)
    disk.write_durably("data/7/manifest", b"1")
    assert [".", "data", "data/7/manifest.tmp", "data/7"] == synced
    synced.clear()
    disk.append("data/7/deletions").close()
    disk.append("data/7/deletions").close()
    assert ["data/7"] == synced
    synced.clear()
    disk.rename("data/7/manifest", "data/manifest")
    disk.remove("data/manifest")
    assert ["data", "data/7", "data"] == synced


def test_opening_a_directory_syncs_what_an_earlier_process_left(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "renamed").write_bytes(b"x")
    os.mkfifo(tmp_path / "data" / "pipe")
    synced: list[str] = []

    def recording_fsync(descriptor: int) -> None:
        synced.append(os.readlink(f"/proc/self/fd/{descriptor}"))

    patch_for_this_thread(monkeypatch, os, "fsync", recording_fsync)
    RealDisk(tmp_path).close()
    wanted = [str(tmp_path / "data" / "renamed"), str(tmp_path / "data"), str(tmp_path)]
    assert wanted == [path for path in synced if not path.endswith("lock")]


@pytest.mark.parametrize("can_sync_all", [True, False])
def test_opening_syncs_a_directory_of_many_files_in_one_step(tmp_path, monkeypatch, can_sync_all):
    (tmp_path / "data").mkdir()
    for number in range(3):
        (tmp_path / "data" / f"{number}.parquet").write_bytes(b"x")
    synced = []
    patch_for_this_thread(
        monkeypatch, os, "fsync", lambda number: synced.append(os.readlink(f"/proc/self/fd/{number}"))
    )
    monkeypatch.setattr("iotdb_cluster.storage.logstore.disk.MANY_FILES", 2)
    if not can_sync_all:
        monkeypatch.setattr("iotdb_cluster.storage.logstore.disk._sync_file_system", lambda directory: False)
    RealDisk(tmp_path).close()
    assert (0 if can_sync_all else 3) == sum(path.endswith(".parquet") for path in synced)


@pytest.mark.parametrize(
    "path", ["", "/etc/passwd", "..", "../x", "a/../../x", "a//b", "a/", "./a", "a/./b", "a\0b", "a\\..\\b"]
)
def test_no_path_leads_out_of_the_directory(disk: RealDisk, path: str) -> None:
    for action in (
        disk.exists,
        disk.size,
        disk.read,
        disk.view,
        disk.append,
        disk.remove,
        disk.remove_directory,
        lambda path: disk.write_durably(path, b""),
        lambda path: disk.rename(path, "a"),
        lambda path: disk.rename("a", path),
    ):
        with pytest.raises(MalformedInput):
            action(path)


def test_a_missing_file_is_told_apart_from_a_failing_disk(disk: RealDisk) -> None:
    for action in (disk.size, disk.read, disk.view, lambda path: disk.rename(path, "other")):
        with pytest.raises(FileNotFoundError):
            action("missing")
    disk.write_durably("directory/file", b"")
    for action in (disk.read, disk.append, disk.remove, lambda path: disk.write_durably(path, b"")):
        with pytest.raises(StorageFailure, match="directory"):
            action("directory")


def test_a_failed_sync_is_never_tried_again(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    """A second sync may succeed although the data is gone (Rebello et al., ATC 2020)."""
    file = disk.append("log")
    file.write(b"x")
    calls: list[int] = []

    def failing(descriptor: int) -> None:
        calls.append(descriptor)
        raise OSError(5, "Input/output error")

    patch_for_this_thread(monkeypatch, os, "fdatasync", failing)
    with pytest.raises(StorageFailure, match="Input/output error"):
        file.sync()
    monkeypatch.undo()
    for action in (file.sync, lambda: file.write(b"y")):
        with pytest.raises(StorageFailure, match="failed before"):
            action()
    assert 1 == len(calls)
    assert b"x" == disk.read("log")


def refuse_one_write(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    """The disk gets a ballast. Then a quota refuses the next write, although `statvfs` reports much room."""
    (disk.root / BALLAST_FILE).write_bytes(os.urandom(2 * SLACK_BYTES))
    write = os.pwrite

    def refusing(*_: object) -> int:
        monkeypatch.setattr(os, "pwrite", write)
        raise OSError(errno.EDQUOT, "Disk quota exceeded")

    patch_for_this_thread(monkeypatch, os, "pwrite", refusing)


def test_a_refused_write_gets_room_whatever_statvfs_says(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    file = disk.append("log")
    file.write(b"one")
    refuse_one_write(disk, monkeypatch)
    file.write(b"two")
    assert b"onetwo" == disk.read("log")
    assert disk.free_bytes() <= 2 * SLACK_BYTES


def test_a_refused_write_is_not_repeated_if_an_earlier_one_was_lost(
    disk: RealDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    """On NFS, the refusal may be that of the earlier write. Only another opening of the file still reports it."""
    writers: set[int] = set()
    write = os.pwrite

    def recording_write(descriptor: int, data: bytes, at: int) -> int:
        writers.add(descriptor)
        return write(descriptor, data, at)

    patch_for_this_thread(monkeypatch, os, "pwrite", recording_write)
    file = disk.append("log")
    file.write(b"one")
    refuse_one_write(disk, monkeypatch)

    def sync(descriptor: int) -> None:
        if descriptor not in writers:
            raise OSError(errno.EDQUOT, "Disk quota exceeded")

    patch_for_this_thread(monkeypatch, os, "fdatasync", sync)
    with pytest.raises(StorageFailure, match="quota"):
        file.write(b"two")
    with pytest.raises(StorageFailure, match="failed before"):
        file.sync()


def test_a_write_that_the_system_takes_in_pieces_is_whole(disk: RealDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    write = os.pwrite
    patch_for_this_thread(monkeypatch, os, "pwrite", lambda descriptor, data, at: write(descriptor, data[:3], at))
    file = disk.append("log")
    file.write(b"0123456789")
    assert b"0123456789" == disk.read("log")


@pytest.mark.parametrize("taken", [10, 3, 0])
def test_a_durable_write_is_whole_and_synced_whatever_the_file_system_takes_at_once(
    disk: RealDisk, monkeypatch: pytest.MonkeyPatch, taken: int
) -> None:
    write, flag, syncs = os.pwritev, 2, []

    def write_some(descriptor: int, buffers: tuple[bytes], offset: int, flags: int) -> int:
        assert flag == flags
        if not taken:
            raise OSError(errno.EOPNOTSUPP, "unknown flag")
        return write(descriptor, (buffers[0][:taken],), offset)

    patch_for_this_thread(monkeypatch, os, "pwritev", write_some)
    monkeypatch.setattr(os, "RWF_DSYNC", flag, raising=False)
    patch_for_this_thread(monkeypatch, os, "fdatasync", syncs.append)
    file = disk.append("log")
    file.write(b"before ")
    file.write_durably(b"0123456789")
    assert b"before 0123456789" == disk.read("log")
    assert (17, taken < 10) == (file.size(), len(syncs) == 1)


def test_a_durable_write_is_synced_by_a_python_without_the_flag(
    disk: RealDisk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr(os, "RWF_DSYNC", raising=False)
    syncs: list[int] = []
    patch_for_this_thread(monkeypatch, os, "fdatasync", syncs.append)
    file = disk.append("log")
    file.write_durably(b"0123456789")
    assert b"0123456789" == disk.read("log")
    assert 1 == len(syncs)


def test_two_processes_cannot_use_one_directory(tmp_path: Path) -> None:
    disk = RealDisk(tmp_path)
    code = "import sys, pathlib; from iotdb_cluster.storage.logstore.disk import RealDisk\n"
    code += "RealDisk(pathlib.Path(sys.argv[1]))"
    command = [sys.executable, "-c", code, str(tmp_path)]
    other = subprocess.run(command, check=False, capture_output=True, text=True, timeout=60, cwd=PROJECT)
    assert 1 == other.returncode
    assert f"in use by process {os.getpid()}" in other.stderr and "StartRefused" in other.stderr
    with pytest.raises(StartRefused, match=str(os.getpid())):
        RealDisk(tmp_path)
    disk.close()
    disk.close()
    RealDisk(tmp_path).close()


@pytest.mark.parametrize("error", [FileNotFoundError(2, "no such place"), PermissionError(13, "not yours")])
def test_a_directory_that_cannot_be_made_is_a_failure_that_names_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: OSError
) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise error

    monkeypatch.setattr(Path, "mkdir", refuse)
    with pytest.raises(StorageFailure, match=re.escape(str(tmp_path / "data"))):
        RealDisk(tmp_path / "data")


def test_a_disk_for_reading_changes_nothing(tmp_path: Path) -> None:
    writing = RealDisk(tmp_path)
    writing.write_durably("file", b"x")
    reading = RealDisk(tmp_path, read_only=True)
    assert b"x" == reading.read("file")
    for action in (
        lambda: reading.append("file"),
        lambda: reading.write_durably("file", b""),
        lambda: reading.rename("file", "b"),
        lambda: reading.remove("file"),
        lambda: reading.remove_directory("file"),
    ):
        with pytest.raises(StorageFailure, match="for reading only"):
            action()
    writing.close()
    absent = RealDisk(tmp_path / "absent", read_only=True)
    assert [] == absent.list_directory("raft") and not (tmp_path / "absent").exists()


WRITER = """
import sys, pathlib
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.journal import Journal
from iotdb_cluster.types.identity import EntryId, GroupId
from tests.storage.logstore.journal_world import SMALL, THREE, entries_from
journal = Journal(RealDisk(pathlib.Path(sys.argv[1])), settings=SMALL)
journal.recover()
journal.create_group(GroupId(1))
for index in range(1, 1_000_000):
    journal.save_entries(GroupId(1), entries_from(index, 1))
    if index % 20 == 0:
        journal.save_snapshot_point(GroupId(1), EntryId(1, index - 10), THREE, False)
    journal.sync()
    print(index, flush=True)
    journal.maintain(0)
"""


def test_a_killed_process_loses_nothing_that_it_had_synced(tmp_path: Path) -> None:
    command = [sys.executable, "-c", WRITER, str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=PROJECT) as writer:
        assert writer.stdout is not None
        for line in writer.stdout:
            if int(line) >= 400:
                break
        writer.send_signal(signal.SIGKILL)
        synced = max([400, *(int(line) for line in writer.stdout if line.endswith("\n"))])
    disk = RealDisk(tmp_path)
    found = Journal(disk, settings=SMALL).recover()[GroupId(1)]
    disk.close()
    assert found.entries[-1].index in (synced, synced + 1)
    assert entries_from(found.snapshot.index + 1, len(found.entries)) == found.entries
    assert len(list((tmp_path / "raft").iterdir())) < 8


def test_a_link_outlasts_the_first_name_and_takes_no_room(tmp_path):
    disk = RealDisk(tmp_path)
    disk.write_durably("data/1/a", b"points")
    assert not any(map(disk.is_linked, ["data/1/a", "missing"]))
    assert disk.link("data/1/a", "data/2/root.b/b")
    assert disk.is_linked("data/1/a")
    assert (tmp_path / "data/1/a").samefile(tmp_path / "data/2/root.b/b")
    disk.remove("data/1/a")
    assert b"points" == disk.read("data/2/root.b/b")
    disk.close()


def test_a_file_system_without_links_is_no_failure(tmp_path, monkeypatch):
    def refuse(old, new):
        raise OSError(errno.EPERM, "Operation not permitted")

    disk = RealDisk(tmp_path)
    disk.write_durably("a", b"points")
    monkeypatch.setattr(os, "link", refuse)
    assert not disk.link("a", "b")
    assert not disk.exists("b")
    disk.close()


@pytest.mark.parametrize("code", [errno.EIO, errno.EACCES])
@pytest.mark.parametrize("method", ["exists", "is_linked", "append", "remove", "remove_directory"])
def test_a_file_that_cannot_be_looked_up_does_not_count_as_absent(disk, monkeypatch, method, code):
    disk.write_durably("identity", b"content")
    fail_look_ups(monkeypatch, disk.root / "identity", code)
    with pytest.raises(StorageFailure, match="identity"):
        getattr(disk, method)("identity")


@pytest.mark.parametrize("path", ["missing", "missing/file", "file/below"])
def test_a_path_that_is_not_found_is_absent(disk, path):
    disk.write_durably("file", b"")
    assert (False, False) == (disk.exists(path), disk.is_linked(path))
