"""Requests that a node joins keep their own results. One cluster seed of sixteen plays this among faults."""

from unittest.mock import patch

import pytest

from iotdb_cluster.server.requests.ingest import joining
from tests.sim.bugs.cluster.joining_bugs import BUGS
from tests.sim.cluster.crowd import fault_of_crowds
from tests.sim.hunt import hunt

pytestmark = pytest.mark.slow


@pytest.mark.long
def test_each_row_of_a_crowd_is_written_once_or_refused_by_itself():
    with patch.object(joining, "merged", wraps=joining.merged) as merge:
        assert None is fault_of_crowds(0)
    assert sum(len(call.args[0]) > 1 for call in merge.call_args_list) >= 5


def test_a_planted_mistake_in_joining_is_found():
    """`python -m tests.sim --bugs` looks for the others."""
    found = hunt(BUGS[0], fault_of_crowds)
    assert found.is_found, found.line()
