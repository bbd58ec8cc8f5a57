"""A running node writes a damaged file again from memory, before a start needs it."""

import pytest

from iotdb_cluster.cluster.controllers.repairs import repair, start_files
from tests.apps.backup.conftest import Server, command, fill_plant
from tests.damage.faults import cut, flip, remove
from tests.nodes.rig import one_node, running, wait_for

pytestmark = pytest.mark.slow

FILES = ("identity", "raft/meta-snapshot", "raft/*.log", "data/*/manifest", "data/*/schema-*")


@pytest.fixture
def frequent_checks(monkeypatch):
    for name in ("START_FILES_AGAIN_MS", "IDLE_MS", "REPAIR_AGAIN_MS"):
        monkeypatch.setattr(repair, name, 20)


@pytest.fixture
def server(tmp_path, monkeypatch):
    """A node with each kind of file, and with series and points that only its log has."""
    monkeypatch.setattr("iotdb_cluster.cluster.datagroup.flushing.compaction_timing.FOLD_DELAY_MS", 10**12)
    with one_node(tmp_path, log_keep_entries=16) as node:
        server = Server(node.client_address, node)
        server.sql(*(f"SET TTL TO root.other.** {days}d" for days in range(1, 17)))
        fill_plant(server)
        yield server


def damage(server, pattern, fault):
    (path,) = server.node.directory.glob(pattern)
    fault(path, 0.3)
    return str(path.relative_to(server.node.directory))


def status(server):
    done = command("status", "--meta", "{}:{}".format(*server.node.meta_address))
    return " ".join((done.out + done.err).split())


def rewritten(server):
    return {file.path for file in server.node.report().start_files if file.rewritten_ms is not None}


def assert_survives_a_restart(server):
    before = server.content("root.plant")
    assert 0 == server.node.stop()
    checked = command("check", server.node.directory)
    assert 0 == checked.status, checked.out
    with running([server.node]):
        assert before == server.content("root.plant")


@pytest.mark.long
@pytest.mark.parametrize("fault", [flip, cut, remove])
def test_the_periodic_check_finds_each_file_and_reports_it(frequent_checks, server, fault):
    for pattern in FILES:
        name = damage(server, pattern, fault)
        wait_for(lambda name=name: name in rewritten(server), f"{name} is written again")
        wait_for(lambda: 1 == len(list(server.node.directory.glob("data/*/schema-*"))), "the old schema is removed")
    assert len(FILES) == len(rewritten(server))
    assert "found damage in identity, raft/meta-snapshot" in status(server)
    assert_survives_a_restart(server)


def test_a_stopping_node_checks_its_files_once_more(server, monkeypatch):
    monkeypatch.setattr(repair, "LAST_CHECK_MS", 60_000)
    for name in ("STOP_TIMEOUT_S", "STOP_ALL_S"):
        monkeypatch.setattr(f"iotdb_cluster.server.node.process.{name}", 50)
    for pattern in FILES:
        damage(server, pattern, flip)
    assert_survives_a_restart(server)


@pytest.mark.long
@pytest.mark.parametrize("fault", [flip, cut, remove])
def test_a_backup_that_meets_a_damaged_schema_succeeds(server, tmp_path, fault):
    name = damage(server, "data/*/schema-*", fault)
    assert "1 database" in server.run("backup", tmp_path / "nightly")
    wait_for(lambda: not (server.node.directory / name).exists(), "the old schema is removed")
    assert_survives_a_restart(server)


def test_without_room_the_node_reports_the_damage_and_waits(frequent_checks, server, monkeypatch):
    with monkeypatch.context() as full_disk:
        full_disk.setattr(start_files, "SMALL_FILES_FLOOR_BYTES", 2**62)
        damage(server, "identity", flip)
        wait_for(lambda: server.node.report().start_files, "the damage is found")
        assert "Do not stop the node" in status(server)
    wait_for(lambda: rewritten(server), "the file is written again")
