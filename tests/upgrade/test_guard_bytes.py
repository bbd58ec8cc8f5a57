"""The bytes of format 9 that no fixture has, because they need a limit, a damage or a lost disk. Never change them."""

from dataclasses import replace

from iotdb_cluster.cluster.metagroup.derived.continuous_queries import ContinuousQueries
from iotdb_cluster.cluster.metagroup.derived.continuous_query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.derived.continuous_query_steps import ContinuousQueryAdvanced, RunNotes
from iotdb_cluster.cluster.metagroup.derived.waiting_results import WaitingResults
from iotdb_cluster.cluster.metagroup.entries import decode_change
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.protocol.payloads.reader import blob, text
from iotdb_cluster.types.entries import EntryKind

QUERY = ContinuousQuery("q", "text", "root", b"", "Z", 5, 0, (), ())


def with_section(state, name, content):
    """The state that a snapshot with one more section has. It must give the same bytes again."""
    data = encode_state(state) + text(name) + blob(bytes.fromhex(content))
    decoded = decode_state(data)
    assert data == encode_state(decoded)
    return decoded


def test_waiting_results():
    record = "0f0001 0b 00000001 00000001 64  0a0002 0000000000000003  0b0003 00000001 72  00"
    waiting = WaitingResults(("d",), 3, "r")
    head = "1b 00000001 71 0000000000000005 0000000000000002 0000000000000009 01 00000000"
    data = bytes.fromhex(f"{head} 0000000000000008 00000000 00000000 00000000 0000000000000007 {record}")
    step = ContinuousQueryAdvanced("q", 5, 2, 9, True, "", RunNotes(8), deferred_from=7, waiting=waiting)
    assert (step, data) == (decode_change(EntryKind.CONTINUOUS_QUERY, data), step.encode())

    state = replace(MetaState(), continuous_queries=ContinuousQueries((QUERY,)))
    state = with_section(state, "waiting results", f"00000001 0b0001 00000001 71 0c0002 {record} 00")
    assert (QUERY._replace(waiting=waiting),) == state.continuous_queries.queries
