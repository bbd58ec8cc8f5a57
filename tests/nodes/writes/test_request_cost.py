"""The work of a node for one write, counted in calls. Many small additions once made tablets a quarter slower."""

import itertools
import statistics
from functools import partial

import pytest

from bench import writers
from iotdb_cluster.rpc.dispatch import Dispatcher
from tests.counting import calls_in
from tests.nodes.rig import one_node

WARM_UP, COUNTED = 4, 15

CASES = {
    "insert": (writers.single_rows, 860),
    "insertTablet": (partial(writers.tablets, is_current=True), 1_140),
    "insertBatch": (partial(writers.tablets, is_current=False), 1_300),
    "insertRecords": (partial(writers.records, changing=False), 1_180),
    "insertRecords of 20 kinds": (partial(writers.records, changing=False, kinds=20), 6_500),
}
"""Each limit is a tenth above the calls on Python 3.11. Raise one only if `python -m bench` shows no loss."""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("cost")) as started:
        yield started


@pytest.mark.parametrize("case", CASES)
def test_a_write_stays_within_its_number_of_calls(node, case, monkeypatch):
    """The thread of the connection decodes, routes, logs and applies the request."""
    write, calls_max = CASES[case]
    requests = write(node.client_address[1], f"case{list(CASES).index(case)}")
    list(itertools.islice(requests, WARM_UP))
    answer, counts = Dispatcher.answer, []

    def counted(self, message, connection):
        answers = []
        calls = calls_in(lambda: answers.append(answer(self, message, connection)))
        if b"insert" in message[:20]:
            counts.append(calls)
        return answers[0]

    monkeypatch.setattr(Dispatcher, "answer", counted)
    list(itertools.islice(requests, COUNTED))
    assert COUNTED == len(counts)
    # Now and then another thread takes the turn, or a turn has other work, too.
    assert statistics.median(counts) <= calls_max
