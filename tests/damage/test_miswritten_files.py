"""Backups of a node with a data file whose checksums are right, but whose content is wrong."""

from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from iotdb_cluster.apps.backup.places import Place
from iotdb_cluster.storage.logstore.disk import RealDisk
from tests.apps.backup.conftest import Server, command
from tests.damage.faults import flip
from tests.damage.history import points_of
from tests.nodes.rig import one_node, running
from tests.storage.timeseries.miswritten import MISTAKES, miswrite, wrong_fill, wrong_page

pytestmark = pytest.mark.slow

OTHER_POINTS = {("root.a.d.s", 1): 1, ("root.z.d.s", 3): 3}
ALL_POINTS = OTHER_POINTS | {("root.a.d.s", 2): 2}


def stop_with(server, mistake):
    """The first generation of `nightly` is from before the mistake."""
    server.sql("INSERT INTO root.a.d(time, s) VALUES (1, 1)")
    server.run("backup", "nightly")
    server.sql("INSERT INTO root.a.d(time, s) VALUES (2, 2)", "INSERT INTO root.z.d(time, s) VALUES (3, 3)", "FLUSH")
    server.node.stop()
    with closing(RealDisk(server.node.directory)) as disk:
        (group,) = disk.list_directory("data")
        miswrite(disk, f"data/{group}", "root.a", mistake)


@contextmanager
def new_server():
    with one_node(Path("new").resolve()) as node:
        yield Server(node.client_address)


@pytest.mark.parametrize("mistake", MISTAKES)
def test_all_commands_agree_and_the_other_points_are_restored(server, mistake):
    stop_with(server, mistake)
    checked = command("check", server.node.directory)
    assert (1, mistake is not wrong_fill) == (checked.status, "--set-aside" in checked.out)
    with running([server.node]):
        for _ in range(2):
            done = command("backup", "nightly", "--keep", 1, "--node", server.address)
            assert (3, True) == (done.status, "not a valid data file" in done.err), done.err
    verdicts = command("backup", "nightly", "--verify").out.splitlines()[-2:]
    assert ["generation 1 is whole", "generation 3 is damaged"] == verdicts
    with new_server() as new:
        if mistake is not wrong_fill:
            assert "--skip-damaged" in new.refusal("restore", "nightly")
        assert "the restore has finished" in new.refusal("restore", "nightly", "--skip-damaged")
        assert (ALL_POINTS if mistake is wrong_fill else OTHER_POINTS) == points_of(new)


@pytest.mark.parametrize("is_bucket", [False, True])
def test_the_last_whole_generation_stays_although_later_runs_skip_the_file(server, monkeypatch, is_bucket):
    monkeypatch.setattr(Place, "checks_itself", is_bucket)
    stop_with(server, wrong_page)
    words = ("backup", "nightly", "--keep", 2, "--check-every", 2**100, "--node", server.address)
    with running([server.node]):
        *_, done = [command(*words) for _ in range(3)]
        assert "generation 1 is kept" in done.out and "removed generation 2" in done.out
        server.sql("DROP DATABASE root.a")
        *_, done = [command(*words) for _ in range(2)]
        assert (0, True) == (done.status, "removed generation 1" in done.out)


def test_a_rescue_keeps_a_file_whose_rows_can_be_read(server):
    stop_with(server, wrong_fill)
    flip(next(server.node.directory.glob("data/*/schema-*")), 0.5)
    command("backup", "rescued", "--from-dir", server.node.directory)
    with new_server() as new:
        assert "the restore has finished" in new.refusal("restore", "rescued")
        assert ALL_POINTS == points_of(new)
