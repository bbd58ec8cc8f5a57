"""Backups of real nodes under load and faults, restored on clusters of other sizes."""

import shutil
import subprocess

import pytest

from iotdb_cluster.client.session import Session
from tests.process.clusters import address, all_written, has_settled, leader_of_most, report_of
from tests.process.conftest import COMMAND, wait_for

pytestmark = pytest.mark.process


def client_port(node):
    return f"{node.ip}:{node.client_port}"


def check_restored(cluster, promised, writers, run_command, backup):
    """The restored cluster has every promised row, and only rows that were sent."""
    done = run_command("restore", str(backup), "--node", client_port(cluster.nodes[0]))
    assert 0 == done.returncode, done.stderr
    with Session(client_port(cluster.nodes[-1]), timeout_ms=60_000) as session:
        for writer, rows in zip(writers, promised, strict=True):
            table = session.query(f"SELECT v FROM {writer.group}.d").to_arrow()
            found = dict(zip(table[0].cast("int64").to_pylist(), table[1].to_pylist(), strict=True))
            assert rows.items() <= found.items() <= (writer.acknowledged | writer.unknown).items(), writer.group


@pytest.mark.long
def test_a_backup_under_load_outlives_a_leader_and_fits_one_and_four_nodes(cluster_of, writers, run_command, tmp_path):
    cluster, backup = cluster_of(3), tmp_path / "backup"
    rows = writers(cluster)
    wait_for(all_written(rows, 20), "rows before the backup")
    promised, lost = [dict(writer.acknowledged) for writer in rows], leader_of_most(cluster)

    with subprocess.Popen([*COMMAND, "backup", backup, "--node", client_port(lost)], stderr=subprocess.PIPE) as process:
        wait_for(lambda: any(backup.glob("files/*")) or process.poll() is not None, "the first file")
        cluster.kill(lost)
        assert 0 == process.wait(180), process.stderr.read()
    for writer in rows:
        writer.stop()
    cluster.stop()

    for size in (1, 4):
        new = cluster_of(size, tmp_path / f"{size} nodes")
        check_restored(new, promised, rows, run_command, backup)
        new.stop()


@pytest.mark.long
def test_a_backup_has_every_database_while_they_move_to_a_new_node(cluster_of, writers, run_command, tmp_path):
    cluster, backup = cluster_of(3), tmp_path / "backup"
    rows = writers(cluster)
    wait_for(all_written(rows, 20), "rows before the backup")
    promises = []
    cluster.add_node()
    while not promises or not has_settled(cluster, 4):
        promises.append([dict(writer.acknowledged) for writer in rows])
        done = run_command("backup", str(backup), "--keep", "1", "--node", client_port(cluster.nodes[0]))
        assert 0 == done.returncode, done.stderr
    for writer in rows:
        writer.stop()
    cluster.stop()
    check_restored(cluster_of(1, tmp_path / "new"), promises[-1], rows, run_command, backup)


@pytest.mark.long
def test_the_last_of_three_directories_gives_everything_back(cluster_of, writers, run_command, tmp_path):
    cluster, backup = cluster_of(3), tmp_path / "backup"
    survivor, *burnt = cluster.nodes
    rows = writers(cluster)
    wait_for(all_written(rows, 20), "rows before the fire")
    for writer in rows:
        writer.stop()
    promised = [writer.acknowledged for writer in rows]
    with Session(client_port(survivor), timeout_ms=60_000) as session:
        # A strong read waits until this node has the whole log.
        assert sum(map(len, promised)) <= sum(next(iter(session.query("SELECT count(v) FROM root.*.d"))))
    for node in burnt:
        cluster.kill(node)
        shutil.rmtree(node.directory)

    assert "--from-dir" in run_command("backup", str(backup), "--node", client_port(survivor)).stderr
    assert "--from-dir" in run_command("replicas", "1", "--timeout", "1", "--meta", address(survivor)).stderr
    cluster.kill(survivor)
    cluster.start_node(survivor)
    wait_for(lambda: report_of(survivor), "the survivor answers")
    assert "--from-dir" in run_command("sql", "-e", "SHOW DATABASES", "--node", client_port(survivor)).stderr
    assert "--from-dir" in run_command("status", "--meta", address(survivor)).stdout
    cluster.kill(survivor)
    done = run_command("backup", str(backup), "--from-dir", str(survivor.directory))

    assert 0 == done.returncode, done.stderr
    check_restored(cluster_of(1, tmp_path / "new"), promised, rows, run_command, backup)
