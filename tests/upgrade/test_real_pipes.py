"""Pipes between the real releases 0.5.0 or 0.6.0 and this one, with the senders of both."""

import subprocess
from contextlib import ExitStack

import pytest

from iotdb_cluster.types.formats import FORMAT_6, FORMAT_7, FORMAT_8, NEWEST_FORMAT
from tests.apps.pipe.rig import SOURCE, TARGET, Site, pipe_line
from tests.process.conftest import wait_for
from tests.sim.cluster.two_sites import saved_points
from tests.upgrade.releases import PROJECT, Machine, Release, kill_all, wait_until_settled
from tests.upgrade.sparse_writes import points_of, send_records, sparse_rows

pytestmark = [pytest.mark.process, pytest.mark.long]

THIS = Release(PROJECT, NEWEST_FORMAT)


@pytest.fixture(scope="module", params=[FORMAT_6, FORMAT_7, FORMAT_8])
def old(request, tmp_path_factory):
    return Release.unpacked(request.param, tmp_path_factory.mktemp("release"))


def start(machine, release):
    machine.stop()
    machine.start(release, [machine])
    wait_until_settled([machine])
    wait_for(lambda: machine.report().cluster_format == release.format, "the cluster has the format of its release")


@pytest.mark.parametrize("old_side", [SOURCE, TARGET])
def test_the_senders_of_both_releases_take_turns_before_and_after_the_upgrade(old_side, old, tmp_path):
    machines = {database: Machine(tmp_path / database, "127.0.0.1") for database in (SOURCE, TARGET)}

    def send(release, flags, status):
        words = pipe_line(edge.nodes, centre.nodes, f"--deletes {flags}").split()[1:]
        sender = release.python(
            "-m", "iotdb_cluster.cli.main", *words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )
        said = sender.communicate(timeout=180)[0]
        assert status == sender.returncode, said
        return said

    def take_turns(first):
        for time, release in enumerate((old, THIS, old), first):
            edge.put("press.bar", [time, 100], time + 0.5)
            edge.delete("press.bar", time - 1, time - 1)
            rows = sparse_rows(1_000 * time)
            assert send_records(machines[SOURCE], SOURCE, rows)
            edge.delete("mixer.a.*", 1_000 * (time - 1), 1_000 * time - 1)
            send(release, "--once", 0)
            assert points_of(rows).items() <= edge.content().items()
            assert edge.content() == centre.content()
        for release in (old, THIS):
            send(release, "--verify", 0)

    with ExitStack() as stack:
        stack.callback(kill_all, list(machines.values()))
        for database, machine in machines.items():
            start(machine, old if database == old_side else THIS)
        edge, centre = (
            stack.enter_context(Site([(machine.host, machine.client_port)], database))
            for database, machine in machines.items()
        )
        edge.put("pump.rpm", [5_000])
        take_turns(1)

        centre.execute(f"DELETE TIMESERIES {TARGET}.pump.rpm")
        send(THIS, "--once", 0)
        assert edge.content() == centre.content()

        centre.put("pump.rpm", [5_000], 20.5)
        centre.execute(f"ALTER TIMESERIES {TARGET}.pump.rpm ADD TAGS unit=rpm")
        assert "--overwrite" in send(THIS, "--once --adopt", 1)
        start(machines[old_side], THIS)
        assert "--overwrite" in send(THIS, "--repair", 1)
        assert "rpm" in centre.rows(f"SHOW TIMESERIES {TARGET}.pump.rpm")[0]["Tags"]
        if old.format == FORMAT_6:
            assert "upgrade the sender" in send(old, "--once", 2)
        else:
            assert "--overwrite" in send(old, "--repair", 1)
        assert "with another value" in send(old, "--verify", 1)
        assert edge.content() | {("pump.rpm", 5_000): 20.5} == centre.content()

        send(THIS, f"--overwrite {tmp_path / 'replaced'}", 0)
        assert {("pump.rpm", 5_000, 20.5)} == saved_points(tmp_path / "replaced")
        take_turns(4)
        send(old, "--once", 0)
        assert machines[SOURCE].report().old_senders
