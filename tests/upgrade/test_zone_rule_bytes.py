"""The bytes of recorded time zones. No fixture has them, because they follow `tzdata`. Never change them."""

import pytest

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery, Reach
from iotdb_cluster.cluster.metagroup.continuous.steps import ZoneRulesAdopted, read_continuous_query_step
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.types.dates.clock_changes import ClockChange, RecordedRules
from iotdb_cluster.types.precision import Precision

HOUR_MS = 3_600_000
RULES = RecordedRules("2026b", 7, (ClockChange(-1, -28_800, 0), ClockChange(9, -25_200, 3_600)))
CHANGES_BYTES = bytes.fromhex("00000002 ffffffffffffffff ffff8f80 00000000 0000000000000009 ffff9d90 00000e10")
RULES_BYTES = bytes.fromhex("00000005 3230323662 0000000000000007") + CHANGES_BYTES
STEP_HEAD = bytes.fromhex("1f 00000001 71 0000000000000005 0000000000000002")
DAILY_BYTES = (
    b"\0\0\0\x01q\0\0\0\x4fCREATE CQ q BEGIN SELECT sum(s) INTO root.b.d(s) FROM root.a.d GROUP BY(1d) END"
    b"\0\0\0\x04root\0\0\0\0\0\0\0\x0dEurope/Berlin"
    + bytes.fromhex("0000000000000005 fffffffffffffffd")
    + RULES_BYTES
    + bytes(8)
    + b"\0\0\0\x01\0\0\0\x0aroot.a.d.s\0\0\0\x01\0\0\0\x0aroot.b.d.s"
    + bytes.fromhex("0000000000000000 00000001 8000000000000000 7fffffffffffffff 00000000 00000000 00000000")
)
"""A whole query. Its rules are not those of its zone."""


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


def assert_that_days_follow_the_stored_rules(query):
    assert RULES == query.rules
    schedule = statement_of(query, Precision.MS).schedule
    assert 247 * HOUR_MS == schedule.start_of(schedule.window_at(250 * HOUR_MS))


def test_the_step_that_adds_a_query():
    data = b"\x14" + DAILY_BYTES + bytes.fromhex("00000001 ab 00000000")
    step = read_all(read_continuous_query_step, "step", data)
    assert_that_days_follow_the_stored_rules(step.query)
    assert data == step.encode()


def test_the_section_of_the_meta_group_and_of_backups():
    section = b"\x10\0\0\0\x01" + DAILY_BYTES + bytes(9)
    data = encode_state(MetaState()) + b"\0\0\0\x12continuous queries" + len(section).to_bytes(4) + section
    state = decode_state(data)
    assert_that_days_follow_the_stored_rules(*state.continuous_queries.queries)
    assert data == encode_state(state)


@pytest.mark.parametrize("changes", [(), RULES.changes[::-1], (ClockChange(0, 86_400, 0),)])
def test_impossible_rules_are_refused(changes):
    data = ZoneRulesAdopted("q", 5, 2, RULES._replace(changes=changes), ()).encode()
    with pytest.raises(MalformedInput, match="clock changes"):
        read_all(read_continuous_query_step, "step", data)
