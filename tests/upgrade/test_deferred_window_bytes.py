"""The bytes of deferred windows, which no fixture has, because they need a wrong clock. Never change them."""

from dataclasses import replace

from iotdb_cluster.cluster.metagroup.continuous.query import NOTHING_DEFERRED, ContinuousQuery
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries
from iotdb_cluster.cluster.metagroup.continuous.steps import (
    ContinuousQueryAdvanced,
    RunNotes,
    read_continuous_query_step,
)
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.types.spans import MarkedSpan


def test_the_step():
    head = bytes.fromhex("1a 00000001 71 0000000000000005 0000000000000002 0000000000000009 01 00000001 65")
    notes = bytes.fromhex("0000000000000008 00000000 00000000 00000001 0000000000000003 0000000000000004 00000000")
    data = head + notes + bytes.fromhex("0000000000000007")
    step = read_all(read_continuous_query_step, "step", data)
    assert (
        ContinuousQueryAdvanced("q", 5, 2, 9, True, "e", RunNotes(8, gaps=(MarkedSpan(3, 4),)), deferred_from=7) == step
    )
    assert data == step.encode()


def test_the_section_of_the_meta_group_has_a_time_for_each_query():
    queries = tuple(ContinuousQuery(name, "text", "root", b"", "Z", 5, 0, (), ()) for name in "pq")
    without_section = encode_state(replace(MetaState(), continuous_queries=ContinuousQueries(queries)))
    times = bytes.fromhex("00000002 7fffffffffffffff 0000000000000007")
    data = without_section + b"\0\0\0\x10deferred windows\0\0\0\x14" + times
    state = decode_state(data)
    assert [NOTHING_DEFERRED, 7] == [query.deferred_from for query in state.continuous_queries.queries]
    assert data == encode_state(state)
