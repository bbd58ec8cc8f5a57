"""Each scene of the demo passes with ten days of data. `.ci/run` plays the default scene in full, by `make run`."""

import subprocess
import sys

import pytest

from iotdb_cluster.demo.scenes import SCENES
from iotdb_cluster.demo.stations import STATIONS
from iotdb_cluster.examples import EXAMPLES

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

ROWS = 10 * 24


@pytest.mark.parametrize("scene", [scene for scene in SCENES if scene != "load-and-lose"])
def test_a_scene_ends_with_all_points_equal(tmp_path, scene):
    for station in STATIONS:
        lines = (EXAMPLES / f"{station}.csv").read_text().splitlines(keepends=True)
        (tmp_path / f"{station}.csv").write_text("".join(lines[: 1 + ROWS]))
    command = [sys.executable, "-m", "iotdb_cluster.demo", "--scene", scene, "--data", tmp_path, "--dir", tmp_path]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert (0, True) == (done.returncode, "all equal" in done.stdout), done.stdout
