"""Runs the searches of this directory, and the known hostile inputs, in processes with a cap on memory."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from iotdb_cluster.apps.gateway.console.import_process import LEAN_LIBRARIES
from tests.fuzz import blocks, import_files, pipes, small_inputs, tablets


def output_of(module, *arguments):
    done = subprocess.run(
        [sys.executable, "-m", f"tests.fuzz.{module}", *map(str, arguments)],
        cwd=Path(__file__).parents[2],
        env=os.environ | LEAN_LIBRARIES,
        capture_output=True,
        text=True,
        check=False,
    )
    assert 0 == done.returncode, done.stderr
    return json.loads(done.stdout)


@pytest.mark.slow
@pytest.mark.parametrize(("search", "count"), [(import_files, 40), (tablets, 200), (pipes, 300), (blocks, 100)])
def test_some_mutated_inputs_are_read_or_refused(search, count):
    assert {"read", "refused"} == search.run(count, seed=1).keys()


@pytest.mark.long
@pytest.mark.search
@pytest.mark.parametrize(
    ("module", "count"), [("import_files", 3_000), ("tablets", 30_000), ("pipes", 30_000), ("blocks", 10_000)]
)
def test_many_mutated_inputs_are_read_or_refused(pytestconfig, module, count):
    outcomes = output_of(module, count, pytestconfig.getoption("shuffle") or 2)
    assert ({"read", "refused"}, count) == (outcomes.keys(), sum(outcomes.values()))


@pytest.mark.long
@pytest.mark.parametrize("name", small_inputs.CASES)
def test_a_small_input_that_stands_for_much_is_read_in_pieces(name):
    assert "passed" == output_of("small_inputs", name)
