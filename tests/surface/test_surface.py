"""What the manual of the latest release shows is still there. Adding is free; removing or renaming fails.

`shown.py` writes `released.txt`. `conf-*.yaml` have the settings of the file that each release shipped.
"""

import shutil
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from tests.surface.offered import RELEASED, offered, output_of
from tests.surface.shown import Manual

PAGE = """Call `Session.query(sql, fetch_size=10)`, and catch `RowsRefused`. It may cancel.

```sh
iotdb-cluster sql --format csv
```
"""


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


def test_the_module_that_released_scripts_run_is_still_there():
    assert "--add" in output_of(sys.executable, "-m", "iotdb_cluster.cli.local.background_node", "--help")


@pytest.mark.parametrize("module", ["__main__", "cli.main", "cli.local.client_environment"])
def test_the_modules_that_installed_units_run_are_still_there(module):
    spec = find_spec(f"iotdb_cluster.{module}")
    assert 'if __name__ == "__main__":' in Path(spec.origin).read_text()


@pytest.mark.parametrize(
    ("fact", "is_promised"),
    [
        ("python Session.query(fetch_size=)", True),
        ("python Session.query(limit=)", False),
        ("python Session.query(text=) is argument 1", True),
        ("python Session.cancel", False),
        ("python Session.__enter__", True),
        ("python Cursor.fetchmany", True),
        ("python errors.RowsRefused.code = 1", False),
        ("python errors.RowsRefused", True),
        ("python errors.RowsRefused is a RequestError", False),
        ("command iotdb-cluster sql --format", True),
        ("command iotdb-cluster sql --form", False),
        ("http GET /ping answers 200", True),
        ("json GET /api/tree: .rows", False),
        ("json status --json: .nodes", False),
        ("log node_serves", False),
        ("thrift rpc.TSIService.insert", True),
    ],
)
def test_a_release_promises_what_its_manual_shows_as_code(fact, is_promised):
    assert is_promised == Manual([PAGE]).shows(fact)
