"""A file that cannot be looked up is damaged, not absent, and it stops no work that can do without it."""

import errno
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from iotdb_cluster.cluster.controllers.repairs import file_checks
from iotdb_cluster.cluster.controllers.startup.group_maker import sweep_directories
from iotdb_cluster.cluster.controllers.startup.log_end import check_log_end
from iotdb_cluster.errors import Corruption, StorageFailure
from iotdb_cluster.server.node.reports.kept_directories import KeptDirectories
from iotdb_cluster.storage.logstore import journal_reader
from iotdb_cluster.storage.logstore.check import _meta_log_behind, check_directory
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.logstore.earlier_node import earlier_stores
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, IdentityStore
from iotdb_cluster.storage.logstore.segment import segment_name
from iotdb_cluster.storage.logstore.snapshots import META_SNAPSHOT_FILE
from iotdb_cluster.storage.timeseries.history.checksum_cache import ChecksumCache
from iotdb_cluster.storage.timeseries.history.disputes import DISPUTES_FILE, Disputes
from iotdb_cluster.storage.timeseries.jobs.check import damage_in
from iotdb_cluster.storage.timeseries.jobs.opening import surviving_catalog
from iotdb_cluster.types.identity import META_GROUP, EntryId
from tests.storage.logstore.look_ups import fail_look_ups


@pytest.fixture
def disk(tmp_path):
    with closing(RealDisk(tmp_path)) as disk:
        yield disk


@pytest.mark.parametrize(("code", "error"), [(errno.EIO, Corruption), (errno.EACCES, StorageFailure)])
def test_a_directory_with_an_unreadable_identity_is_not_new(disk, monkeypatch, code, error):
    fail_look_ups(monkeypatch, disk.root / IDENTITY_FILE, code)
    with pytest.raises(error, match="identity"):
        IdentityStore(disk).load()


@pytest.mark.parametrize("path", [IDENTITY_FILE, META_SNAPSHOT_FILE])
def test_a_check_reports_the_file_as_unreadable(disk, monkeypatch, path):
    fail_look_ups(monkeypatch, disk.root / path)
    assert [(path, True)] == [(finding.path, "cannot be read" in finding.what) for finding in check_directory(disk)]


def test_an_unreadable_older_segment_of_the_log_is_damaged(disk, monkeypatch):
    older, newest = (f"raft/{segment_name(sequence)}" for sequence in (1, 2))
    for path in (older, newest):
        disk.write_durably(path, b"")
    monkeypatch.setattr(journal_reader, "read_segment", Mock())
    fail_look_ups(monkeypatch, disk.root / older)
    with pytest.raises(Corruption, match=f"{older}.*it cannot be read"):
        journal_reader.read_journal(disk, "raft")


def test_the_log_is_not_blamed_for_an_unreadable_snapshot(disk, monkeypatch):
    fail_look_ups(monkeypatch, disk.root / META_SNAPSHOT_FILE)
    shortened = Mock(base=Mock(snapshot=EntryId(1, 5)))
    assert [] == _meta_log_behind(Mock(groups={META_GROUP: shortened}), None, disk)
    check_log_end(disk, Mock(), {}, {META_GROUP: Mock(entries=(), snapshot=EntryId(0, 0))})


def test_an_unreadable_manifest_is_damaged(disk, monkeypatch):
    fail_look_ups(monkeypatch, disk.root / "data/7/manifest")
    assert ["data/7/manifest"] == [damage.path for damage in damage_in(disk, "data/7")]
    assert surviving_catalog(Mock(disk=disk, directory="data/7"), 0) is None


def test_a_node_does_without_files_that_it_can_compute_again(disk, monkeypatch):
    cache = ChecksumCache(disk, "data/7")
    for path in (cache._path, f"data/7/{DISPUTES_FILE}", file_checks.POSITION_FILE):
        fail_look_ups(monkeypatch, disk.root / path)
    assert 0 == len(cache)
    assert {} == Disputes(disk, "data/7").by_database()
    assert file_checks._load_position(Mock(disk=disk)) is None


def test_an_unreadable_data_file_is_not_replaced_by_an_empty_one(disk, monkeypatch):
    disk.write_durably("data/7/root.a/1.parquet", b"points")
    member = Mock(is_closed=False, context=Mock(disk=disk))
    member.store.history.directory = "data/7"
    with monkeypatch.context() as patch:
        fail_look_ups(patch, disk.root / "data/7/root.a/1.parquet")
        file_checks.replace_if_missing(member, "root.a/1.parquet")
    assert b"points" == disk.read("data/7/root.a/1.parquet")


@pytest.mark.parametrize("code", [errno.EIO, errno.EACCES])
def test_unreadable_leftovers_are_skipped(disk, monkeypatch, code):
    for path in ("left-1/data/7/manifest", "left-2/data/7/manifest", "data/7/manifest"):
        disk.write_durably(path, b"")
    for path in ("left-1", "data/7"):
        fail_look_ups(monkeypatch, disk.root / path, code)
    assert ["left-2/data/7"] == earlier_stores(disk)
    assert ["left-2"] == list(KeptDirectories(disk, Mock(now_ms=lambda: 0), low_bytes=1 << 62).sizes())
    sweep_directories(disk, {7: SimpleNamespace(present=False)})
