"""An idle cluster writes nothing. `make bench` measures its processor time and memory."""

import time

import pytest

from tests.process.clusters import log_of, report_of
from tests.process.conftest import wait_for

pytestmark = [pytest.mark.process, pytest.mark.long]

WATCHED_S = 10


def test_an_idle_cluster_writes_neither_entries_nor_log_lines(cluster_of):
    cluster = cluster_of(3)

    def written():
        return [(log_of(node), [group.last_index for group in report_of(node).groups]) for node in cluster.nodes]

    def is_quiet():
        before = written()
        time.sleep(WATCHED_S)
        return before == written()

    # At first groups go to their headers, and a busy machine may cause an election.
    wait_for(is_quiet, f"{WATCHED_S} s in which nothing is written")
