"""The bytes with which format 13 records the changes during a run of a continuous query. Never change them."""

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.continuous.run_changes import RunChanges
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.types.spans import MarkedSpan

QUERY = ContinuousQuery("c", "text", "anna", b"id", "Z", 5, 0, ("root.a.**",), ("root.b.d.s",))
LOST = "00000001 0000000000000001 0000000000000002 00000000"
REFILLED = "00000001 0000000000000003 0000000000000004 00000000"
SECTION = bytes.fromhex(f"0000000b {b'run changes'.hex()} 00000034 00000001 {LOST} {REFILLED}")


def test_the_section_of_the_snapshot():
    query = QUERY._replace(run_changes=RunChanges(lost=(MarkedSpan(1, 2),), refilled=(MarkedSpan(3, 4),)))
    state = MetaState(continuous_queries=ContinuousQueries((query,)))
    data = encode_state(MetaState(continuous_queries=ContinuousQueries((QUERY,)))) + SECTION
    assert (state, data) == (decode_state(data), encode_state(state))
