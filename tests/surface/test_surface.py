"""What a release offered to programs is still there. Adding is free; removing or renaming fails.

`released.txt` only grows. `conf-*.yaml` have the settings of the file that each release shipped.
"""

import shutil
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.surface.offered import RELEASED, offered, output_of


@pytest.mark.slow
def test_everything_that_was_released_is_still_offered(tmp_path):
    released = set(RELEASED.read_text().splitlines())
    assert released
    missing = released - offered(tmp_path)
    assert not missing, "programs rely on:\n" + "\n".join(sorted(missing))


@pytest.mark.parametrize("file", sorted(Path(__file__).parent.glob("conf-*.yaml")), ids=lambda file: file.stem)
def test_a_node_accepts_every_setting_that_a_release_shipped(tmp_path, file):
    (tmp_path / "conf").mkdir()
    shutil.copy(file, tmp_path / "conf" / "iotdb-cluster.yaml")
    directory = output_of(sys.executable, "-m", "iotdb_cluster", "--folder", "-c", tmp_path / "conf")
    assert f"{tmp_path}/run/node-9003\n" == directory


@pytest.mark.parametrize("module", ["cli.background_node", "cli.local.background_node"])
def test_the_modules_that_released_scripts_run_are_still_there(module):
    assert "--add" in output_of(sys.executable, "-m", f"iotdb_cluster.{module}", "--help")


@pytest.mark.parametrize("module", ["__main__", "cli.main", "cli.local.client_environment"])
def test_the_modules_that_installed_units_run_are_still_there(module):
    spec = find_spec(f"iotdb_cluster.{module}")
    assert 'if __name__ == "__main__":' in Path(spec.origin).read_text()
