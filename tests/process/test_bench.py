"""The benchmarks run, and notice a wrong answer."""

import subprocess
import sys

import pyarrow as pa
import pytest

from bench.answers import check
from tests.project.pages import PROJECT


@pytest.mark.parametrize("values", [[1.0, 2.5], [1.0], [2.0, 1.0], [1.0, None]])
def test_a_wrong_answer_fails_the_run(values):
    check(pa.table({"Time": [5, 6], "s": [1.0, 2.0]}), [1, 2], "right")
    with pytest.raises(AssertionError, match="wrong"):
        check(pa.table({"s": values}), [1, 2], "wrong")


@pytest.mark.process
@pytest.mark.long
@pytest.mark.parametrize(
    "workload",
    ["databases", "standard", "walk", "kinds", "commands", "history --beside duckdb", "records --nodes 1 --only kinds"],
)
def test_a_small_run_prints_its_table(workload):
    command = [sys.executable, "-m", "bench", *workload.split(), "--scale", "0.01", "--seconds", "0.2"]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)
    assert 0 == done.returncode, done.stderr
    assert "| 1 node |" in done.stdout
