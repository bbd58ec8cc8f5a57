"""The Makefile says what a machine lacks, and each target installs what its tests import."""

import os
import re
import shlex
import subprocess
import sys
import venv

import pytest

from tests.project.pages import PROJECT


@pytest.fixture
def make(tmp_path):
    """Runs the Makefile in a directory without a virtual environment. Modules in there hide those of Python."""
    for name in ("Makefile", "pyproject.toml", "constraints.txt", ".python-version", "tests"):
        (tmp_path / name).symlink_to(PROJECT / name)
    environment = {"PATH": os.environ["PATH"], "PYTHON": sys.executable}

    def run(*arguments):
        command = ["make", *arguments]
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    return run


@pytest.mark.parametrize("target", ["run", "test", "wheels"])
@pytest.mark.parametrize("module", ["venv", "ensurepip"])
def test_a_python_that_cannot_make_environments_gets_the_name_of_the_package(make, tmp_path, target, module):
    (tmp_path / f"{module}.py").write_text("raise ModuleNotFoundError")

    done = make(target)

    assert 2 == done.returncode
    assert f"apt install python3.{sys.version_info.minor}-venv" in done.stderr
    assert not (tmp_path / ".venv").exists()


@pytest.mark.parametrize("python", ["", "no-such-python"])
def test_a_missing_python_is_named(make, python):
    done = make("run", f"PYTHON={python}")

    assert 2 == done.returncode
    assert done.stderr.startswith("Python 3.14 or later is needed")


def test_an_environment_of_an_older_python_is_named_with_its_remedy(make, tmp_path):
    (tmp_path / ".venv/bin").mkdir(parents=True)
    for name in ("python", "pip"):
        (tmp_path / ".venv/bin" / name).write_text("#!/bin/sh\nexit 1\n")
        (tmp_path / ".venv/bin" / name).chmod(0o755)

    assert make("run").stderr.startswith(".venv was made with a Python older than 3.14. Stop the nodes")


def test_another_system_is_told_in_one_line_that_it_needs_linux(tmp_path):
    (tmp_path / "uname").write_text("#!/bin/sh\necho Darwin\n")
    (tmp_path / "uname").chmod(0o755)
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}

    done = subprocess.run(
        ["make", "-n", "run"], cwd=PROJECT, env=environment, capture_output=True, text=True, check=False
    )

    (line,) = done.stderr.splitlines()
    assert "needs Linux" in line


def test_an_environment_that_the_readmes_first_command_left_without_pip_is_completed(make, tmp_path):
    venv.create(tmp_path / ".venv", with_pip=False, symlinks=True)
    (tmp_path / "ensurepip.py").write_text("raise ModuleNotFoundError")
    assert "apt install python3." in make("run").stderr

    (tmp_path / "ensurepip.py").write_text("if __name__ == '__main__': open('.venv/bin/pip', 'w').close()")
    assert 0 == make(".venv/bin/pip").returncode
    assert (tmp_path / ".venv" / "bin" / "pip").exists()


FAILING_VENV = """
import pathlib
if __name__ == "__main__":
    pathlib.Path(".venv/bin").mkdir(parents=True)
    pathlib.Path(".venv/bin/python").touch()
    raise SystemExit("no space left on device")
"""


def test_an_environment_that_was_only_half_made_is_made_again(make, tmp_path):
    (tmp_path / "venv.py").write_text(FAILING_VENV)

    for _ in range(2):
        assert "-m venv" in make("run").stdout


@pytest.mark.parametrize(
    ("command", "extras"),
    [
        ("run", ["demo"]),
        ("test", ["test"]),
        ("test-integration", ["test"]),
        ("test-process", ["test"]),
        ("test-process LONG=1", ["test", "analysts"]),
        ("interop", ["test", "interop"]),
        ("docs", ["docs"]),
        ("bench", ["bench"]),
        ("bench-peers", ["test", "peers"]),
    ],
)
def test_a_target_installs_the_extras_that_it_needs(make, command, extras):
    assert extras == re.findall(r"-e '\.\[(\w+)\]'", make("--dry-run", *command.split()).stdout)


def pytest_commands(make, *arguments):
    return [shlex.split(line) for line in make("--dry-run", *arguments).stdout.splitlines() if " -m pytest " in line]


def paths_in(command, prefix=""):
    """The paths of tests that a command names behind `prefix`."""
    return [word.removeprefix(prefix) for word in command if word.startswith(f"{prefix}tests/")]


def test_the_integration_tests_are_all_quick_tests_that_make_test_leaves_out(make):
    (units,) = pytest_commands(make, "test")
    others, expensive = pytest_commands(make, "test-integration")

    assert ([], paths_in(units)) == (paths_in(others), paths_in(others, "--ignore="))
    assert ([], paths_in(units, "--ignore=")) == (paths_in(expensive, "--ignore="), paths_in(expensive))
    assert 1 == len({tuple(word for word in command if "tests/" not in word) for command in (units, others, expensive)})
    assert [units, others, expensive] == pytest_commands(make, "check")[:3]
    assert [units, others, expensive] == pytest_commands(make, "verify")[:3]


@pytest.mark.parametrize("subject", ["consensus", "storage", "membership"])
def test_a_subject_selects_its_directory_of_scenes(make, subject):
    (command,) = pytest_commands(make, "test-scenes", f"SUBJECT={subject}")

    assert [f"tests/sim/scenes/{subject}"] == paths_in(command)


def test_each_file_of_scenes_belongs_to_a_subject():
    simulator = PROJECT / "tests/sim"

    assert set() == set(simulator.rglob("test_*_scenes.py")) - set(simulator.glob("scenes/*/*.py"))


def test_all_scenes_run_without_a_subject_and_none_with_an_unknown_one(make):
    assert [["tests/sim"]] == list(map(paths_in, pytest_commands(make, "test-scenes")))

    done = make("--dry-run", "test-scenes", "SUBJECT=raft")

    assert 2 == done.returncode
    assert "There is no subject 'raft'. Choose one of: consensus databases membership" in done.stderr


def test_the_help_begins_with_the_commands_that_a_newcomer_needs(make):
    first, others = make("help").stdout.split("\nOther targets")

    commands = re.findall(r"(?m)^  (make \w+|\S+)", first)
    assert ["make run", "make test", "make check", ".ci/run", ".ci/long"] == commands
    assert "make clean" in others
