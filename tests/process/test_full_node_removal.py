"""A running node with a really full disk is removed, although the change that has added it waits for that disk."""

import subprocess

import numpy as np
import pytest

from tests.process.conftest import wait_for
from tests.process.machines import Machine, collecting, play, start_all
from tests.process.small_disks import fill

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(900)]

DEVICES = 60
POINTS = 100_000


def values_of(device):
    return np.random.default_rng(device).random(POINTS)


def check_every_point(machine):
    """With three nodes, each has all replicas, and a weak read takes its own."""
    with machine.session(dialect="current") as session:
        session.execute("SET CONSISTENCY LEVEL WEAK")
        for device in range(DEVICES):
            times, values = session.query(f"SELECT force FROM root.plant.press{device}").to_arrow().columns
            assert np.array_equal(np.arange(POINTS), times.cast("int64"))
            assert np.array_equal(values_of(device), values)


def a_new_node_with_a_full_disk_is_removed(site):
    first, *_ = machines = site.machines(3)
    site.init(machines, http_port=0, disk_reserve_mb=16, segment_max_mb=1, log_keep_mb=1)
    start_all(machines)
    with first.session() as session:
        session.execute("CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM=3")
        for device in range(DEVICES):
            path = f"root.plant.press{device}"
            session.insert_tablet(path, ["force"], ["DOUBLE"], np.arange(POINTS), [values_of(device)])
        session.execute("FLUSH")

    full = Machine(site, 4)
    first.run(f"init {full.host} --join")
    full.home = first.home / full.host
    full.configure(log_file=str(full.home / "node.log"), http_port=0, disk_reserve_mb=16, segment_max_mb=1)
    data = full.home / "data"
    data.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=20m", "none", data], check=True)
    with collecting(first):
        full.run("add -d --timeout 5", status=1)
        wait_for(lambda: "change_stuck" in first.problems(), "the addition waits for room")
        fill(data)
        wait_for(lambda: "disk_full" in first.problems(), "the node runs on a full disk")
        assert "removed" == first.run(f"remove {full.host}:9003 --timeout 60").splitlines()[-1]
        first.wait_for_problems()
    for machine in machines:
        check_every_point(machine)


def test_no_point_is_lost(tmp_path):
    play(a_new_node_with_a_full_disk_is_removed, tmp_path)
