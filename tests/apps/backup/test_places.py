"""Shares and buckets: uploads, permissions, foreign entries, and keys in addresses."""

import errno
import os
import shutil
import stat
from urllib.parse import unquote

import pytest
from pyarrow import fs

from iotdb_cluster.apps.backup import places, s3
from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.errors import StorageFailure
from iotdb_cluster.storage.logstore.disk import RealDisk, ShareDisk
from tests.apps.backup.conftest import command


@pytest.fixture
def objects(tmp_path, monkeypatch):
    """A directory in place of each bucket. Like a bucket, it keeps what an abandoned stream has written."""
    monkeypatch.setattr(s3, "connect", lambda uri: (fs.LocalFileSystem(), str(tmp_path)))
    return tmp_path


@pytest.mark.parametrize("interruption", [KeyboardInterrupt, MemoryError])
def test_an_interrupted_upload_leaves_the_old_object_and_no_new_one(objects, monkeypatch, interruption):
    def cut(source, target, length):
        target.write(source.read(2))
        raise interruption

    with places.open_place("s3://vault", "a test", ("old",), to_write=True) as place:
        place.write("old", b"good")
        monkeypatch.setattr(shutil, "copyfileobj", cut)
        for name in ("old", "new"):
            with pytest.raises(interruption):
                place.write(name, b"better")
    assert {"old": b"good"} == {file.name: file.read_bytes() for file in objects.iterdir()}


def test_the_next_run_that_writes_removes_the_upload_of_a_killed_one(objects):
    for name in ("old", ".upload-1234"):
        (objects / name).touch()
    for to_write, left in ((False, {"old", ".upload-1234"}), (True, {"old"})):
        with places.open_place("s3://vault", "a test", ("old",), to_write=to_write) as place:
            assert left == place.sizes("").keys()


@pytest.mark.parametrize("secret", ["hush123", "hush/123", "hush@123", "hush%2F123", "hush?123", "hush#123"])
@pytest.mark.parametrize("scheme", ["s3", "S3", "https"])
def test_errors_show_no_keys(monkeypatch, scheme, secret):
    def refuse(uri):
        raise ValueError(f"Cannot parse URI: '{uri}', with the password {unquote(secret)}")

    monkeypatch.setattr(s3, "connect", refuse)
    done = command("backup", f"{scheme}://NAME456:{secret}@vault/backups?region=x", "--list")
    assert (1, True) == (done.status, f"{scheme}://vault/backups" in done.err), done.err
    assert [] == [part for part in ("hush", "123", "NAME456") if part in done.err]


def test_an_at_sign_in_a_prefix_is_no_key(objects):
    assert "s3://vault/anna@lab has no complete backup" in command("backup", "s3://vault/anna@lab", "--list").err


def test_what_a_file_server_keeps_in_a_share_is_neither_refused_nor_read(tmp_path, monkeypatch):
    for name in ("#recycle", "@eaDir", ".snapshot", "$RECYCLE.BIN", ".Trash-1000"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "foreign").touch()
    synced = []
    monkeypatch.setattr("iotdb_cluster.storage.logstore.disk._sync_path", lambda path, flags: synced.append(str(path)))
    with open_archive(str(tmp_path), to_write=True):
        assert [] == [path for path in synced if path.endswith("foreign")]


def test_a_new_directory_is_synced_into_its_parent(tmp_path, monkeypatch):
    synced = []
    monkeypatch.setattr(ShareDisk, "_sync_directory", staticmethod(synced.append))
    with open_archive(str(tmp_path / "new"), to_write=True):
        assert tmp_path in synced


def test_a_share_that_cannot_sync_a_directory_takes_backups_and_copies_but_no_node(server, tmp_path, monkeypatch):
    share, real_sync = tmp_path / "share", os.fsync

    def sync(descriptor):
        is_in_share = os.readlink(f"/proc/self/fd/{descriptor}").startswith(str(share))
        if is_in_share and stat.S_ISDIR(os.fstat(descriptor).st_mode):
            raise OSError(errno.EINVAL, "Invalid argument")
        real_sync(descriptor)

    monkeypatch.setattr(os, "fsync", sync)
    server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1)")
    for _ in range(2):
        server.run("backup", share / "backups", "--keep", "1")
    server.run("publish", share / "copy")
    assert "generation 2 is whole\n" == server.run("backup", share / "backups", "--verify")
    with pytest.raises(StorageFailure, match="Invalid argument"):
        RealDisk(share / "node")


def test_a_backup_in_a_public_directory_is_private(server, tmp_path):
    share = tmp_path / "share"
    (share / "generations").mkdir(parents=True)
    os.chmod(share, 0o755)
    server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1)")
    server.run("backup", share)
    public = [path.name for path in (share, *share.rglob("*")) if path.stat().st_mode & 0o077]
    assert ["share", "lock"] == public
