"""Pipes between real nodes and senders of the previous release and of this one."""

import subprocess
from contextlib import ExitStack, contextmanager

import pytest

from iotdb_cluster.types.formats import FORMAT_8, MINIMUM_FORMAT, NEWEST_FORMAT
from tests.apps.pipe.rig import SOURCE, TARGET, Site, pipe_line
from tests.upgrade.releases import PROJECT, Machine, Release, kill_all, wait_until_settled

pytestmark = [pytest.mark.process, pytest.mark.long]

THIS = Release(PROJECT, NEWEST_FORMAT)


@contextmanager
def sites(directory, edge_release, centre_release):
    with ExitStack() as stack:
        opened = []
        for database, release in ((SOURCE, edge_release), (TARGET, centre_release)):
            machine = Machine(directory / database, "127.0.0.1")
            stack.callback(kill_all, [machine])
            machine.start(release, [machine])
            wait_until_settled([machine])
            opened.append(stack.enter_context(Site([(machine.host, machine.client_port)], database)))
        yield opened


def send(release, edge, centre, flags, status):
    words = pipe_line(edge.nodes, centre.nodes, f"--deletes {flags}").split()[1:]
    sender = release.python(
        "-m", "iotdb_cluster.cli.main", *words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    said = sender.communicate(timeout=180)[0]
    assert status == sender.returncode, said
    return said


def write_and_delete(edge, time):
    edge.put("press.bar", [time, 100], time + 0.5)
    edge.delete("press.bar", time - 1, time - 1)


@pytest.mark.parametrize("old_side", ["edge", "centre"])
def test_the_senders_of_both_releases_alternate(old_side, tmp_path):
    previous = Release.unpacked(MINIMUM_FORMAT, tmp_path)
    with sites(tmp_path, *((previous, THIS) if old_side == "edge" else (THIS, previous))) as (edge, centre):
        for time, sender in enumerate((previous, THIS, previous), 1):
            write_and_delete(edge, time)
            send(sender, edge, centre, "--once", 0)
            assert edge.content() == centre.content()

        # Both senders must read the loss that one of them has recorded, and the protection of its point.
        centre.execute("DROP PIPE ulm")
        centre.put("press.bar", [100], 20.5)
        assert "--overwrite" in send(THIS, edge, centre, "--once --adopt", 1)
        assert "--overwrite" in send(previous, edge, centre, "--repair", 1)
        assert edge.content() | {("press.bar", 100): 20.5} == centre.content()


def test_a_sender_of_0_7_0_is_refused_and_loses_nothing_once_it_is_upgraded(tmp_path):
    with sites(tmp_path, THIS, THIS) as (edge, centre):
        write_and_delete(edge, 1)
        send(THIS, edge, centre, "--once", 0)
        before = centre.content()
        write_and_delete(edge, 2)
        said = send(Release.unpacked(FORMAT_8, tmp_path), edge, centre, "--once", 2)
        assert "Upgrade iotdb-cluster on the sender's machine" in said
        assert before == centre.content()
        send(THIS, edge, centre, "--once", 0)
        assert (edge.content(), []) == (centre.content(), edge.rows("SHOW PIPE LOSSES"))
