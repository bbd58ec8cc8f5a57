"""No test drops out of its stage unnoticed: not by a skip, an empty list of cases, or a file that is not collected."""

import os
import subprocess
import sys

import pytest

from tests.project.pages import PROJECT

pytestmark = pytest.mark.slow

ONE_WORKER = ("-p", "xdist.plugin", "-n", "1")


@pytest.fixture
def run_pytest(tmp_path):
    """Runs pytest with the settings and the plugin of this project, on files that are given as keywords."""

    def run(*arguments, **files):
        for name, text in files.items():
            (tmp_path / f"{name}.py").write_text(f"import pytest\n{text}\n")
        plugins = ["-p", "tests.selection", "-p", "tests.costs", "-p", "pytest_timeout", "-p", "no:cacheprovider"]
        done = subprocess.run(
            [sys.executable, "-m", "pytest", "-c", PROJECT / "pyproject.toml", *plugins, *arguments, tmp_path],
            cwd=tmp_path,
            env=os.environ | {"PYTEST_ADDOPTS": "", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        return done.returncode, done.stdout

    return run


SKIPS = """
@pytest.mark.skipif(True, reason="a tool is missing")
def test_by_marker(): ...

def test_by_call(): pytest.importorskip("no_such_library")

@pytest.mark.may_skip
def test_allowed(): pytest.skip("the kernel is too old")

@pytest.mark.xfail
def test_known_fault(): assert False
"""


def test_a_skip_fails_only_where_all_tools_are_expected(run_pytest):
    status, output = run_pytest(test_skips=SKIPS)
    assert (status, "3 skipped, 1 xfailed" in output) == (0, True), output

    status, output = run_pytest("--no-skips")
    assert (status, "1 failed, 1 skipped, 1 xfailed, 1 error" in output) == (1, True), output
    assert "a tool is missing" in output


def test_a_whole_file_may_not_skip_either(run_pytest):
    status, output = run_pytest("--no-skips", test_file="pytest.importorskip('no_such_library')")

    assert status == pytest.ExitCode.INTERRUPTED, output
    assert "no_such_library" in output


def test_a_file_that_is_left_out_needs_nothing_to_be_collected(run_pytest):
    needs_library = "import no_such_library\npytestmark = [pytest.mark.process, pytest.mark.long]"
    short = "@pytest.mark.process\ndef test_short(): ..."

    status, output = run_pytest("-m", "process and not long", test_long=needs_library, test_short=short)
    assert (0, True) == (status, "1 passed" in output), output

    status, output = run_pytest("-m", "process and long")
    assert (pytest.ExitCode.INTERRUPTED, True) == (status, "no_such_library" in output), output


def test_an_empty_list_of_cases_fails(run_pytest):
    status, output = run_pytest(test_file="@pytest.mark.parametrize('file', [])\ndef test_each(file): ...")

    assert status == pytest.ExitCode.INTERRUPTED, output
    assert "Empty parameter set" in output


def test_a_stage_imports_only_the_files_that_name_its_marker(run_pytest):
    files = {"test_wanted": "@pytest.mark.slow\ndef test_it(): ...", "test_other": "raise ImportError"}

    status, output = run_pytest("-m", "slow and not long", **files)
    assert (status, "1 passed" in output) == (0, True), output

    status, output = run_pytest("-m", "slow or not long")
    assert (status, "ImportError" in output) == (pytest.ExitCode.INTERRUPTED, True), output


def test_a_marker_that_its_stage_would_miss_is_refused_even_if_the_test_is_deselected(run_pytest):
    file = "@getattr(pytest.mark, 'slow')\ndef test_it(): ...\ndef test_other(): ..."

    status, output = run_pytest(*ONE_WORKER, "-m", "not slow", test_file=file)

    assert status == pytest.ExitCode.TESTS_FAILED, output
    assert "Write pytest.mark.slow in its own file" in output


def test_a_stage_without_tests_fails_also_with_workers(run_pytest):
    status, output = run_pytest(*ONE_WORKER, "-m", "slow", test_file="def test_it(): ...")

    assert status == pytest.ExitCode.NO_TESTS_COLLECTED, output


COSTS = """
import subprocess, sys, time

def test_waits(): time.sleep(0.5)

def test_has_a_busy_child():
    subprocess.run([sys.executable, "-c", "import time\\nwhile time.process_time() < 0.3: pass"], check=True)
"""


def test_the_most_expensive_test_is_chosen_by_cpu_time_including_that_of_its_children(run_pytest):
    status, output = run_pytest(*ONE_WORKER, "--costs=1", test_file=COSTS)

    listed = output.partition("the most expensive tests")[2]
    assert (0, True, False) == (status, "::test_has_a_busy_child" in listed, "test_waits" in listed), output
