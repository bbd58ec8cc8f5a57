"""Three nodes age through five compressed years. They lose no point, and hold no more at the end than after one."""

import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from iotdb_cluster.cli.local.cluster import LocalCluster
from tests.apps.pipe.rig import pipe_line, sending
from tests.process.conftest import wait_for
from tests.process.small_disks import running_on_small_disks
from tests.years import faults
from tests.years.plant import Calendar, Plant

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(3_600)]

SETTINGS = {
    "disk_reserve_mb": 16,
    "segment_max_mb": 4,
    "log_keep_mb": 2,
    "memtable_limit_mb": 16,
    # The source of a repair keeps the files that it has offered for so long. The default would outlast all years.
    "snapshot_timeout_ms": 15_000,
    "ttl_check_interval_ms": faults.TTL_CHECK_MS,
}
FAULTS = {2: faults.too_much_work, 4: faults.flipped_bits, 6: faults.full_disks, 8: faults.wrong_clock}
"""By the month of the year."""

GROWTH = {"other files": 1.5, "threads": 1.25, "descriptors": 1.25}
"""These vary with the connections, and with the jobs that are running."""

DATA_FILES_MAX = 12
"""In one region. Four similar files are merged, so 200 flushes leave at most three files in each of four sizes."""


@pytest.fixture
def plant(tmp_path, monkeypatch):
    calendar = Calendar(tmp_path / "shift")
    monkeypatch.setenv("CLOCK_SHIFT_FILE", str(calendar.file))
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).with_name("shifted_clock")))
    with ExitStack() as stack:
        centre = LocalCluster.open(tmp_path / "centre", node_count=1, settings={})
        stack.callback(centre.stop)
        centre.start()
        centre.wait_until_ready()
        edge = LocalCluster.open(tmp_path / "edge", node_count=3, settings=SETTINGS)
        stack.enter_context(running_on_small_disks(edge))
        plant = Plant(edge, centre, calendar, stack)
        with sending(tmp_path, pipe_line(plant.edge.nodes, plant.centre.nodes, "--every 500ms --deletes")):
            wait_for(plant.centre.content, "the pipe runs")
            yield plant


def test_five_years(plant):
    resources = []
    for year in range(5):
        for month in range(12):
            plant.pass_month(12 * year + month)
            if month % 2 == 0:
                plant.compare()
            if month in FAULTS:
                FAULTS[month](plant)
        plant.compare()
        plant.compare_replicas()
        resources.append(plant.resources())
        sys.stdout.write(f"after year {year + 1}: {len(plant.points)} points, {resources[-1]}\n")

    assert [] == plant.edge.rows("SHOW PIPE LOSSES")
    assert [] == plant.edge.rows("SHOW CQ LOSSES")
    first, last = resources[0], resources[-1]
    assert all(last[name] <= GROWTH[name] * first[name] for name in GROWTH), resources
    assert max(last["data files"]) <= DATA_FILES_MAX, resources
