"""What has expired is gone for good: from reads, from writes that come late, and behind a compaction from the disk."""

from typing import Any

import pytest

from iotdb_cluster.errors import OutOfTtl, RowsNotWritten, StatusCode, StorageGroupUnknown
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import DeleteStorageGroupPlan, ExpirePlan, InsertPlan, SetStorageGroupPlan
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.content_hash import expired_until
from tests.storage.timeseries.timeseries_model import create, read_all, tablet

I = DataType.INT32  # noqa: E741


def rows(*times: int) -> Any:
    return tablet("root.sg.d", {"s": (I, list(times))}, list(times))


def test_what_has_expired_is_not_read_wherever_it_lies(bench: Any) -> None:
    bench.device("root.sg.d", s=I)
    bench.write(rows(1, 2, 3))
    bench.flush()
    bench.write(rows(4, 5), ExpirePlan("root.sg", 4))
    for _ in range(2):
        assert [(5, 5)] == read_all(bench.store, "root.sg.d.s")
        assert 4 == expired_until(bench.store, "root.sg")
        bench.flush()
        bench.reopen()


def test_what_has_expired_stays_gone_when_points_of_its_age_are_taken_again(bench: Any) -> None:
    bench.device("root.sg.d", s=I)
    bench.write(rows(1, 3, 9), ExpirePlan("root.sg", 4), ExpirePlan("root.sg", 2))
    assert 2 == expired_until(bench.store, "root.sg")
    assert (True, False) == (bench.store.reads.expires("root.sg", 1), bench.store.reads.expires("root.sg", 2))
    bench.write(InsertPlan(4, "root.sg.d", ("s",), ("44",)), ExpirePlan("root.sg", LEAST_TIME))
    assert expired_until(bench.store, "root.sg") is None
    bench.write(rows(1))
    assert [(1, 1), (4, 44), (9, 9)] == read_all(bench.store, "root.sg.d.s")


def test_a_row_that_is_too_old_is_refused_and_a_tablet_keeps_what_is_not(bench: Any) -> None:
    bench.device("root.sg.d", s=I)
    bench.write(ExpirePlan("root.sg", 4))
    with pytest.raises(OutOfTtl):
        bench.write(InsertPlan(4, "root.sg.d", ("s",), ("1",)))
    for times, expired in ((3, 4), [0, 1]), ((4, 5), [0]):
        with pytest.raises(RowsNotWritten) as refused:
            bench.write(rows(*times))
        ((error, positions),) = refused.value.refusals
        assert (StatusCode.OUT_OF_TTL_ERROR, expired) == (error.code, positions)
    assert [(5, 5)] == read_all(bench.store, "root.sg.d.s")
    bench.flush()
    bench.reopen()
    with pytest.raises(OutOfTtl):
        bench.write(InsertPlan(4, "root.sg.d", ("s",), ("1",)))


def test_files_in_which_everything_has_expired_are_removed(bench_over: Any) -> None:
    bench = bench_over(compact_at_tiers=99)
    bench.device("root.sg.d", s=I)
    for time in range(3):
        bench.write(rows(time))
        bench.flush()
    bench.write(ExpirePlan("root.sg", 1))
    bench.flush()
    while bench.compact():
        pass
    assert 1 == len(bench.disk.list_directory("data/7/root.sg"))
    assert [(2, 2)] == read_all(bench.store, "root.sg.d.s")


def test_a_group_asks_only_for_what_concerns_something(bench: Any) -> None:
    bench.device("root.sg.d", s=I)
    assert not bench.store.reads.expires("root.sg", 10)
    bench.write(rows(5))
    bench.flush()
    assert not bench.store.reads.expires("root.sg", 4)
    assert bench.store.reads.expires("root.sg", 5)
    assert not bench.store.reads.expires("root.other", 5)
    with pytest.raises(StorageGroupUnknown):
        bench.store.apply(EntryId(1, 99), ExpirePlan("root.other", 1))


def test_a_database_that_is_made_again_has_nothing_expired(bench: Any) -> None:
    bench.device("root.sg.d", s=I)
    bench.write(ExpirePlan("root.sg", 4), DeleteStorageGroupPlan("root.sg"), SetStorageGroupPlan("root.sg"))
    bench.write(create("root.sg.d.s", I), rows(1))
    assert [(1, 1)] == read_all(bench.store, "root.sg.d.s")


def test_points_that_wait_are_read_but_not_written_and_a_late_plan_has_no_effect(bench: Any) -> None:
    bench.device("root.sg.d", s=I)
    refused = (("root.sg", 8), ("root.sg.**", 8))
    bench.write(rows(1, 5, 9), ExpirePlan("root.sg", 2, number=7, refused=refused))
    bench.flush()
    bench.reopen()
    bench.write(ExpirePlan("root.sg", 8, number=6, refused=refused))
    assert [(5, 5), (9, 9)] == read_all(bench.store, "root.sg.d.s")
    with pytest.raises(OutOfTtl):
        bench.store.apply(EntryId(1, 99), InsertPlan(6, "root.sg.d", ("s",), ("6",)))


@pytest.mark.parametrize(("allows_exceptions", "deletion_count"), [(True, 1), (False, 20)])
def test_a_rule_with_exceptions_is_one_deletion_if_the_format_allows_it(bench, allows_exceptions, deletion_count):
    kept = ["root.sg.d1", "root.sg.hall.a", "root.sg.hall.b.c"]
    expiring = ["root.sg.d1.below", "root.sg.hall", *(f"root.sg.d{number}" for number in range(2, 20))]
    for device in (*kept, *expiring):
        bench.device(device, s=I)
        bench.write(tablet(device, {"s": (I, [1, 9])}, [1, 9]))
    bench.flush()
    for until in (3, 4):
        rules = {"root.sg": until, "root.sg.**": until, "root.sg.d1": LEAST_TIME, "root.sg.hall.**": LEAST_TIME}
        plan = ExpirePlan("root.sg", LEAST_TIME, tuple(rules.items()), allows_exceptions=allows_exceptions)
        bench.write(decode_plan(encode_plan(plan)))
    bench.flush()
    bench.reopen()
    with bench.store_snapshot() as snapshot:
        assert deletion_count == len(snapshot.manifest.deletions)
    for device in (*kept, *expiring):
        assert ([(1, 1), (9, 9)] if device in kept else [(9, 9)]) == read_all(bench.store, f"{device}.s")
