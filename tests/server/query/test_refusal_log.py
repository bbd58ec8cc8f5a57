"""The refused writes that a node remembers."""

from iotdb_cluster.server.query.refusal_log import ENTRIES_MAX_COUNT, ENTRIES_OF_CLIENT_MAX_COUNT, RefusalLog, Writer
from iotdb_cluster.types.status.refused_writes import CAUSE_MAX_CHARACTERS, RefusedWrite

ANNA = Writer("anna", b"1")


def test_causes_that_differ_only_in_values_share_an_entry() -> None:
    log = RefusalLog()
    log.add(ANNA, "a", ["line 1: root.p.m1.t cannot hold 1.5", "line 2: root.p.m1.t cannot hold -2"], 10)
    log.add(ANNA, "a", ["line 7: root.p.m1.t cannot hold 3", "line 8: root.p.m2.t cannot hold 3"], 20)
    assert [
        RefusedWrite("anna", "a", "line 7: root.p.m1.t cannot hold 3", 2, 10, 20),
        RefusedWrite("anna", "a", "line 8: root.p.m2.t cannot hold 3", 1, 20, 20),
    ] == log.entries(ANNA)


def test_the_age_is_that_of_the_latest_request() -> None:
    log = RefusalLog()
    assert log.latest_age_s(1_000) is None
    for cause, now_ms in (("first", 1_000), ("second", 2_000), ("first", 9_000)):
        log.add(ANNA, "a", [cause], now_ms)
    assert 3 == log.latest_age_s(12_000)
    assert 7 == log.latest_age_s(2_000), "the clock has gone back"


def test_one_client_cannot_push_out_the_others() -> None:
    log = RefusalLog()
    log.add(ANNA, "quiet", ["no privilege"], 0)
    for number in range(ENTRIES_MAX_COUNT):
        log.add(ANNA, "noisy", [f"root.p.m{number} is wrong"], number)
    assert ["quiet"] + ["noisy"] * ENTRIES_OF_CLIENT_MAX_COUNT == [entry.address for entry in log.entries(None)]


def test_the_memory_is_bounded_and_the_oldest_entries_go() -> None:
    log = RefusalLog()
    for number in range(ENTRIES_MAX_COUNT + 5):
        log.add(ANNA, f"host{number}", ["x" * 10_000], number)
    entries = log.entries(None)
    assert (ENTRIES_MAX_COUNT, "host5") == (len(entries), entries[0].address)
    assert {CAUSE_MAX_CHARACTERS} == {len(entry.cause) for entry in entries}
