"""An operator follows the advice about removing and rejoining nodes, beside a collector, a query and a pipe."""

import re
import shutil
import subprocess
import time
from contextlib import contextmanager

import numpy as np
import pytest

from iotdb_cluster.cli.local.client_environment import client_variables
from iotdb_cluster.server.node.configuration.config import load
from iotdb_cluster.storage.logstore.identity import PERMIT_FILE
from iotdb_cluster.types.helpers.sizes import MIB
from tests.process.conftest import PROJECT, wait_for
from tests.process.machines import CLIENT_PORT, PASSWORD, Machine, collecting, play, start_all
from tests.project.followers import Followers

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(900)]

RESERVE_MB = 8
LITTLE_MB = 7
"""With its ballast file, a node then has a little more than its reserve."""
DEVICES = 200
POINTS = 36_000
PROBES_S = 5
"""The nodes tell each other their free disk once a second. No report shows what they have heard."""


def advised_command(message):
    return re.search("'iotdb-cluster (.*?)'", message)[1]


@contextmanager
def at_work(machine):
    """A collector writes meanwhile. In the end, a query and a pipe must have all points of one of its databases."""
    wait_for(machine.takes_writes, "the database exists")
    followers = Followers((machine.host, CLIENT_PORT), "root.probe0", PASSWORD)
    with collecting(machine):
        yield
    followers.check()


def the_only_seed_is_removed_and_comes_back(site):
    seed, *others = site.machines(3)
    site.init([seed], http_port=0)
    start_all([seed])
    seed.run(f"init {others[0].host} {others[1].host} --join")
    for machine in others:
        machine.home = seed.home / machine.host
        machine.run("add -d")
    settings = load(seed.home / "conf").settings
    wait_for(lambda: 3 == len(client_variables(settings)["IOTDB_NODE"].split(",")), "its services get all nodes")
    with at_work(others[0]):
        done = seed.execute(PROJECT / "sbin/remove-node.sh", "-c", "conf", seed.host, "9003", timeout=180)
        assert (0, "removed") == (done.returncode, done.stdout.splitlines()[-1]), done
        wait_for(lambda: not seed.pid, "the removed node exits")
        seed.run(advised_command(seed.run("start -d", status=2)))
        assert "3 of 3 nodes alive" in seed.run("status")


def an_old_copy_rejoins(site):
    first, _, copied = machines = site.machines(3)
    site.init(machines, http_port=0)
    start_all(machines)
    with at_work(first):
        copied.kill()
        shutil.copytree(copied.home, site.directory / "snapshot")
        start_all([copied])
        copied.kill()
        copied.home = site.directory / "snapshot"
        copied.run(advised_command(copied.run("start", status=2)))
        first.wait_for_problems()
        (left,) = copied.home.glob("data/left-*")
        shutil.rmtree(left)
        machines[1].kill()


def a_node_with_needed_replicas_does_not_rejoin(site):
    first, _, stopped = machines = site.machines(3)
    site.init(machines, http_port=0)
    start_all(machines)
    with at_work(first):
        for count in (2, 1):
            first.run(f"replicas {count}")
            stopped.run("stop")
            assert "may have the only copy" in stopped.run("rejoin", status=1)
            start_all([stopped])


@pytest.mark.parametrize(
    "scene", [the_only_seed_is_removed_and_comes_back, an_old_copy_rejoins, a_node_with_needed_replicas_does_not_rejoin]
)
def test_no_point_is_lost_when(scene, tmp_path):
    play(scene, tmp_path)


def leave_free(machine, mb):
    data = machine.home / "data"
    subprocess.run(["mount", "-o", f"remount,size={shutil.disk_usage(data).used + mb * MIB}", data], check=True)


def fill(machine):
    """A node whose disk is low shortens its log, and so gets room again at first."""

    def stays_full():
        leave_free(machine, LITTLE_MB)
        time.sleep(PROBES_S)
        log_bytes = int(machine.execute("du", "-sb", "data/raft").stdout.splitlines()[-1].split()[0])
        return log_bytes < 6 * MIB and shutil.disk_usage(machine.home / "data").free <= LITTLE_MB * MIB

    wait_for(stays_full, "the disk stays full")


def four_full_machines(site):
    machines = site.machines(4)
    site.init(machines, http_port=0, disk_reserve_mb=RESERVE_MB, segment_max_mb=1, log_keep_entries=10, log_keep_mb=1)
    for machine in machines:
        machine.configure(log_file=str(machine.home / "node.log"))
        permit = machine.home / "data" / PERMIT_FILE
        content = permit.read_bytes()
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m", "none", permit.parent], check=True)
        permit.write_bytes(content)
    start_all(machines)
    values = np.random.default_rng(1).random(POINTS)
    with machines[0].session() as session:
        session.execute("CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM=4")
        for number in range(DEVICES):
            session.insert_tablet(f"root.plant.press{number}", ["force"], ["DOUBLE"], np.arange(POINTS), [values])
    for machine in machines:
        with machine.session() as session:
            session.execute("FLUSH")
    with machines[0].session() as session:
        least_bytes = 6 * POINTS * DEVICES
        wait_for(lambda: sum(session.report().group_bytes.values()) > least_bytes, "the sizes are known")
    return machines


def a_removal_lacks_room(site, way_out):
    *staying, leaving = four_full_machines(site)
    with staying[0].session() as session:
        report = session.report()
    emptiest = min(
        (node for node in report.members if node.ip != leaving.ip), key=lambda node: report.bytes_on(node.identifier)
    )
    (full,) = [machine for machine in staying if machine.ip == emptiest.ip]
    asked = next(machine for machine in staying if machine is not full)
    removal = f"remove {leaving.host}:9003"
    with at_work(asked):
        fill(full)
        assert re.search(
            rf"not removed: .*does not fit.* {full.host}:9003 lacks \d+ MB",
            asked.run(f"{removal} --timeout 20", status=1),
        )

        if way_out == "a larger disk":
            leaving.kill()  # The removal of a dead node is never refused.
        else:
            # The room runs out after the removal was accepted.
            leave_free(full, 200)
            time.sleep(PROBES_S)
            full.filter("tcp dport 40010 drop")
            asked.run(f"{removal} --no-wait", status=3)
            leave_free(full, LITTLE_MB)
            full.filter("")
        assert re.search(rf"{full.host}:9003 lacks \d+ MB", asked.run(f"{removal} --timeout 20", status=3))
        assert "Make room" in asked.problems()["change_stuck"]

        if way_out == "a larger disk":
            leave_free(full, 200)
        elif way_out == "a larger machine":
            new = Machine(site, 5)
            asked.run(f"init {new.host} --join")
            new.home = asked.home / new.host
            full.run("stop")
            new.run(f"replace {emptiest.identifier} --timeout 600")
        else:
            asked.run("replicas 1 --timeout 600")
        with asked.session() as session:
            wait_for(lambda: len(session.report().members) == 3, "the removal ends")
            (counts,) = session.query("SELECT count(force) FROM root.plant.*")
            assert [POINTS] * DEVICES == list(counts)[-DEVICES:]


@pytest.mark.parametrize("way_out", ["a larger disk", "a larger machine", "fewer replicas"])
def test_a_removal_without_room_is_refused_or_says_why_it_waits_and_ends_with(way_out, tmp_path):
    play(a_removal_lacks_room, tmp_path, way_out)
