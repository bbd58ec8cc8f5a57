"""Each of three stopped replicas has a damaged data file."""

import shutil
from contextlib import closing

import pytest

from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.history.disputes import Disputes
from iotdb_cluster.types.disputes import Verdict
from iotdb_cluster.types.spans import MarkedSpan
from tests.apps.backup.conftest import Server, command
from tests.damage.faults import flip, remove
from tests.damage.history import points_of
from tests.damage.test_rescue import restored_points
from tests.nodes.rig import new_nodes, running, wait_for
from tests.storage.logstore.look_ups import fail_look_ups

pytestmark = pytest.mark.slow


def data_files(directory, database="root.a"):
    return sorted(directory.glob(f"data/*/{database}/*.parquet"))


def count_files(node):
    return len(data_files(node.directory, "root.?"))


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    """Each of the times 1 to 3 has a file. The time 4 is in the logs, and the last node has missed it.

    The three files of `root.b` have the same time and different devices, as tiles do.
    """
    with running(new_nodes(tmp_path_factory.mktemp("three"), 3)) as nodes:
        server = Server(nodes[0].client_address)
        for time in (1, 2, 3):
            server.sql(f"INSERT INTO root.b.d{time}(time, s) VALUES (9, {time})")
            server.sql(f"INSERT INTO root.a.d(time, s) VALUES ({time}, {time})", "FLUSH")
            wait_for(lambda time=time: all(count_files(node) == 2 * time for node in nodes), "the flushes")
        nodes[2].stop()
        server.sql("INSERT INTO root.a.d(time, s) VALUES (4, 4)")
        points = points_of(server)
    return [node.directory for node in nodes], points


@pytest.fixture
def directories(stopped, tmp_path):
    return [shutil.copytree(directory, tmp_path / f"copy-{number}") for number, directory in enumerate(stopped[0])]


def rescue(directories):
    return command("backup", "rescued", *(word for directory in directories for word in ("--from-dir", directory)))


@pytest.mark.long
@pytest.mark.parametrize("database", ["root.a", "root.b"])
def test_the_rescue_takes_each_range_from_the_only_directory_that_has_it(database, stopped, directories, tmp_path):
    for intact, directory in enumerate(directories):
        files = data_files(directory, database)
        flip(files[intact - 1], 0.5)
        remove(files[intact - 2], 0)
    done = rescue(directories)
    assert 0 == done.status, done.out + done.err
    assert stopped[1] == restored_points(tmp_path, "rescued")


def test_the_rescue_loses_and_names_only_the_range_that_no_directory_has(stopped, directories, tmp_path):
    for directory, other in zip(directories, (1, 2, 2), strict=True):
        flip(data_files(directory)[0], 0.5)
        flip(data_files(directory)[other], 0.5)
    done = rescue(directories)
    assert (1, 1) == (done.status, done.out.count("lost: 1 row of root.a")), done.out + done.err
    assert {key: value for key, value in stopped[1].items() if key[1] != 1} == restored_points(tmp_path, "rescued")


def note_dispute(directory, *, is_outvoted):
    times = (MarkedSpan(2, 2),)
    with closing(RealDisk(directory)) as disk:
        disputes = Disputes(disk, f"data/{data_files(directory)[0].parents[1].name}")
        disputes.add("root.a", times)
        disputes.record("root.a", Verdict(outvoted=times if is_outvoted else ()))


@pytest.mark.parametrize("is_outvoted", [False, True])
@pytest.mark.parametrize("count", [1, 2])
def test_the_rescue_saves_one_side_of_a_dispute_and_says_so(count, is_outvoted, stopped, directories, tmp_path):
    for directory in directories:
        note_dispute(directory, is_outvoted=is_outvoted)
    done = rescue(directories[:count])
    assert 1 == done.out.count("uncertain: replicas of root.a differed from 1970-01-01T00:00:00.002"), done.out
    assert stopped[1] == restored_points(tmp_path, "rescued")


def test_a_replica_gives_up_only_a_damaged_file_that_a_person_names(directories):
    directory = directories[0]
    named, other, intact = data_files(directory)[:3]
    flip(named, 0.5)
    flip(other, 0.5)
    assert "repaired from the other replicas" in command("check", directory, "--set-aside").err
    assert "has no damaged file" in command("check", directory, "--give-up", intact.relative_to(directory)).err
    assert "lost: 1 row of root.a" in command("check", directory, "--give-up", named.relative_to(directory)).out
    assert [other, intact] == data_files(directory)[:2]
    assert (directory / "damaged" / named.relative_to(directory)).exists()


def test_a_replica_is_not_promised_the_repair_of_a_file_that_cannot_be_looked_up(directories, monkeypatch):
    fail_look_ups(monkeypatch, data_files(directories[0])[0])
    advice = command("check", directories[0]).out
    assert ("iotdb-cluster rejoin" in advice, "it is repaired" in advice) == (True, False), advice
