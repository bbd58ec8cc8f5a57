"""The bytes of `Feature.RECORDED_ZONES`. No fixture has them, because they follow `tzdata`. Never change them."""

import pytest

from iotdb_cluster.cluster.metagroup.derived.continuous_query import ContinuousQuery, Reach
from iotdb_cluster.cluster.metagroup.derived.continuous_query_steps import ZoneRulesAdopted, read_continuous_query_step
from iotdb_cluster.cluster.metagroup.derived.losses import Loss, LossCause
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.types.clock_changes import ClockChange, RecordedRules

RULES = RecordedRules("2026b", 7, (ClockChange(-1, -28_800, 0), ClockChange(9, -25_200, 3_600)))
CHANGES_BYTES = bytes.fromhex("00000002 ffffffffffffffff ffff8f80 00000000 0000000000000009 ffff9d90 00000e10")
RULES_BYTES = bytes.fromhex("00000005 3230323662 0000000000000007") + CHANGES_BYTES
STEP_HEAD = bytes.fromhex("1f 00000001 71 0000000000000005 0000000000000002")


def test_the_step():
    data = STEP_HEAD + RULES_BYTES + bytes.fromhex("00000001 00000001 71 32 00000001 5a") + bytes(15) + b"\x04"
    step = read_all(read_continuous_query_step, "step", data)
    assert ZoneRulesAdopted("q", 5, 2, RULES, (Loss("q", LossCause.OLD_ZONE_RULES, "Z", 0, 4),)) == step
    assert data == step.encode()


def test_the_rules_of_a_query_follow_the_time_of_its_creation():
    created = bytes.fromhex("0102030405060708")
    query = ContinuousQuery("q", "text", "root", b"", "A/B", int.from_bytes(created), 0, (), (), reach=Reach(6))
    data = query.encode().replace(created, created + bytes.fromhex("fffffffffffffffd") + RULES_BYTES)
    assert query._replace(rules=RULES) == read_all(ContinuousQuery.read, "query", data)
    assert data == query._replace(rules=RULES).encode()


@pytest.mark.parametrize("changes", [(), RULES.changes[::-1], (ClockChange(0, 86_400, 0),)])
def test_impossible_rules_are_refused(changes):
    data = ZoneRulesAdopted("q", 5, 2, RULES._replace(changes=changes), ()).encode()
    with pytest.raises(MalformedInput, match="clock changes"):
        read_all(read_continuous_query_step, "step", data)
