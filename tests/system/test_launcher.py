"""Our processes run the installation of their parent, and import nothing from the working directory."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import iotdb_cluster
from iotdb_cluster.system.launcher import command_for

PACKAGE = Path(iotdb_cluster.__file__).parent
TRAP = "raise SystemExit('imported from the working directory')"


def output_of(command, directory):
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=60, check=False)
    assert (0, "") == (done.returncode, done.stderr)
    return done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("command", [command_for("iotdb_cluster"), [sys.executable, "-m", "iotdb_cluster"]])
def test_the_scripts_of_a_lab_are_not_run(tmp_path, command):
    for name in ("random", "typing", "argparse", "yaml"):
        (tmp_path / f"{name}.py").write_text(TRAP)
    assert "--add" in output_of([*command, "--help"], tmp_path)


def test_a_child_runs_the_copy_of_its_parent_although_another_is_installed_and_a_third_is_here(tmp_path):
    copy, here = tmp_path / "release" / "iotdb_cluster", tmp_path / "clone" / "iotdb_cluster"
    (copy / "system").mkdir(parents=True)
    here.mkdir(parents=True)
    (here / "__init__.py").write_text(TRAP)
    (copy / "__init__.py").touch()
    (copy / "probe.py").write_text("import sys; print(__file__, *sys.argv[1:])")
    launcher = shutil.copy(PACKAGE / "system" / "launcher.py", copy / "system")
    command = [str(launcher) if "launcher" in word else word for word in command_for("iotdb_cluster.probe", "-x")]
    assert f"{copy / 'probe.py'} -x\n" == output_of(command, here.parent)


def test_a_program_that_uses_the_client_keeps_its_working_directory(tmp_path):
    (tmp_path / "lab").mkdir()
    (tmp_path / "lab" / "__init__.py").write_text("import iotdb_cluster")
    (tmp_path / "lab" / "__main__.py").write_text("import helper")
    (tmp_path / "helper.py").write_text("print('found')")
    assert "found\n" == output_of([sys.executable, "-m", "lab", "iotdb_cluster"], tmp_path)


def test_no_other_place_starts_a_module():
    starts = re.compile(r'sys\.executable,\s*"-[mc]"|@PYTHON@ -m')
    files = [*PACKAGE.rglob("*.py"), *(PACKAGE / "cli/local/units").iterdir()]
    assert [] == [file for file in files if starts.search(file.read_text(encoding="utf-8"))]
