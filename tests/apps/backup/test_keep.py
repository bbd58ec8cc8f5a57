"""What `--keep` spares."""

import errno

import pytest

from iotdb_cluster.apps.backup import restores
from iotdb_cluster.apps.backup.archive import Archive
from iotdb_cluster.apps.backup.places import Place
from iotdb_cluster.apps.backup.restores import Restorer
from tests.apps.backup.conftest import Server, command
from tests.apps.backup.faults import power_cut
from tests.nodes.rig import one_node

pytestmark = pytest.mark.slow

RESTORE = ("--database", "root.a", "--as", "root.old", "--at", "1")


@pytest.fixture(scope="module")
def shared_server(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("keep")) as node:
        yield Server(node.client_address, node)


@pytest.fixture
def server(shared_server):
    shared_server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1)")
    yield shared_server
    shared_server.sql("DROP DATABASE root.**")


@pytest.fixture
def dest(server, tmp_path):
    """Only generation 1 has the point at time 1."""
    server.run("backup", tmp_path / "backup")
    server.sql("DROP DATABASE root.a", "INSERT INTO root.a.d(time, v) VALUES (2, 2)")
    return tmp_path / "backup"


def generations(dest):
    return sorted(int(file.name[:6]) for file in dest.glob("generations/*Z"))


def test_a_running_restore_keeps_its_generation_until_it_ends(server, dest, monkeypatch):
    check = Restorer.check

    def after_a_backup(restorer):
        assert "generation 1 is kept" in server.run("backup", dest, "--keep", "1")
        return check(restorer)

    monkeypatch.setattr(Restorer, "check", after_a_backup)
    server.run("restore", dest, *RESTORE)
    assert [(1, 1)] == server.sql("SELECT v FROM root.old.d")
    server.run("backup", dest, "--keep", "1")
    assert 1 == len(list(dest.glob("generations/*")))


def test_an_interrupted_restore_into_another_cluster_can_be_repeated(server, other, dest, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(restores, "RestoreDone", power_cut)
        other.refusal("restore", dest, *RESTORE)
    with monkeypatch.context() as patch:
        patch.setattr(Restorer, "check", power_cut)
        other.refusal("restore", dest, *RESTORE)
    for _ in range(2):
        assert ".restore-" in server.run("backup", dest, "--keep", "1")
    assert [1, 3] == generations(dest)
    other.run("restore", dest, *RESTORE)
    assert [(1, 1)] == other.sql("SELECT v FROM root.old.d")


def test_the_record_of_the_cluster_protects_a_restore_from_a_read_only_backup(server, dest, monkeypatch):
    def read_only(place, path):
        raise OSError(errno.EROFS, "Read-only file system")

    with monkeypatch.context() as patch:
        patch.setattr(Place, "add_marker", read_only)
        patch.setattr(restores, "RestoreDone", power_cut)
        assert "Read-only file system" in server.refusal("restore", dest, *RESTORE)
    assert "DROP DATABASE root.old" in server.run("backup", dest, "--keep", "1")
    server.run("restore", dest, *RESTORE)
    assert [(1, 1)] == server.sql("SELECT v FROM root.old.d")


def test_a_refused_restore_keeps_nothing(server, dest):
    server.refusal("restore", dest)
    server.run("backup", dest, "--keep", "1")
    assert [2] == generations(dest)


def test_a_restore_that_begins_while_its_generation_is_removed_is_noticed(server, dest, monkeypatch):
    remove = Place.remove

    def after_a_marker(place, path):
        monkeypatch.setattr(Place, "remove", remove)
        Archive(place).add_marker(path.rpartition("/")[2], "late")
        remove(place, path)

    monkeypatch.setattr(Place, "remove", after_a_marker)
    server.run("backup", dest, "--keep", "1")
    assert [1, 2] == generations(dest)
    assert 0 == command("backup", dest, "--verify").status


def test_databases_that_share_a_directory_keep_their_files(server, tmp_path):
    """A file system that ignores case gives `root.A` and `root.a` one directory, as this link does."""
    server.sql("INSERT INTO root.A.d(time, v) VALUES (1, 7)")
    (tmp_path / "files" / "root.A").mkdir(parents=True)
    (tmp_path / "files" / "root.a").symlink_to("root.A")
    server.run("backup", tmp_path, "--keep", "14")
    assert "generation 1 is whole\n" == server.run("backup", tmp_path, "--verify")


def test_a_failure_after_the_backup_has_a_status_that_the_service_does_not_repeat(server, dest, monkeypatch):
    def fail(archive, kept):
        raise OSError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(Archive, "remove_files_except", fail)
    done = command("backup", dest, "--keep", "1", "--node", server.address)
    assert 3 == done.status
    assert "the backup is complete" in done.err
