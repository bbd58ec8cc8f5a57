"""The checksum of a period covers each part of each visible point, and costs only what has changed."""

from collections import Counter
from dataclasses import replace

import pytest

from iotdb_cluster.columns.blocks import rows_of
from iotdb_cluster.columns.checksums import checksum_of
from iotdb_cluster.storage.timeseries.history import checksums as checksums_module
from iotdb_cluster.storage.timeseries.history.periods import deletions_of
from iotdb_cluster.storage.timeseries.history.settling import SettledPeriods
from iotdb_cluster.storage.timeseries.jobs import visible_files
from iotdb_cluster.storage.timeseries.memory.visible_points import checksum_of_blocks
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.periods import PeriodSummary, sum_of
from iotdb_cluster.types.plans import DeletePlan, DeleteStorageGroupPlan, ExpirePlan, WidenPlan, WidenStep
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.spans import pair_up
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.test_copies import DEVICES, SCHEMA, day, replica
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import block, sparse_block


def of_point(device="root.sg.d", name="s", data_type=DataType.INT32, time=1, value=1):
    return checksum_of(rows_of(block("root.sg", [(device, time, {(name, data_type): value})]).block))


@pytest.mark.parametrize(
    "change", [{"device": "root.sg.e"}, {"name": "t"}, {"data_type": DataType.INT64}, {"time": 2}, {"value": 2}]
)
def test_each_part_of_a_point_counts(change):
    assert of_point() != of_point(**change)


def test_values_that_change_places_are_a_difference():
    one = of_point(value=1) + of_point(device="root.sg.e", value=2)
    assert one != of_point(value=2) + of_point(device="root.sg.e", value=1)


def test_sparse_rows_have_the_checksum_of_their_points():
    points = [(f"root.sg.d{at % 3}", at - 50, {(f"s{at}", DataType(at % 5)): at % 2}) for at in range(100)]
    points.append(("root.sg.d0", 7, {("t", DataType.TEXT): b"text"}))
    one_by_one = sum_of(checksum_of(rows_of(block("root.sg", [point]).block)) for point in points)
    assert one_by_one == checksum_of(rows_of(sparse_block("root.sg", points).block))


def test_ranges_divide_no_period_of_either_side():
    own = [PeriodSummary(*times, 1) for times in ((0, 3), (4, 7), (20, 21))]
    other = [PeriodSummary(*times, 1) for times in ((1, 4), (8, 8), (21, 30))]
    found = [(pair.first, pair.last, len(pair.own), len(pair.other)) for pair in pair_up(own, other)]
    assert [(0, 7, 2, 1), (8, 8, 0, 1), (20, 30, 1, 1)] == found


@pytest.fixture
def hashed(monkeypatch):
    """Counts the points that are hashed."""
    count = Counter()

    def counted(blocks, deletions):
        checksum = checksum_of_blocks(blocks, deletions)
        count["points"] += checksum.points
        return checksum

    monkeypatch.setattr(visible_files, "checksum_of_blocks", counted)
    return count


def total_of(bench):
    present = bench.store.history.present("root.sg")
    checksums = bench.store.history.checksums_of("root.sg", present.widened)
    return sum_of(map(checksums.computed, present.periods_from(LEAST_TIME)))


def test_a_deletion_of_one_series_decodes_only_that_series(hashed):
    bench, fresh = replica(2), replica(3)
    fresh.reopen()  # forgets the checksums of its proofs
    everything = total_of(bench).points
    for each in (bench, fresh):
        each.write(DeletePlan(GREATEST_TIME, DEVICES[0]))
    hashed.clear()
    after = total_of(bench)
    assert everything // len(DEVICES) == hashed["points"]
    assert total_of(fresh) == after


@pytest.mark.parametrize(
    "change", [{"path": DEVICES[1]}, {"first": 3}, {"time": 6}], ids=["series", "first time", "last time"]
)
def test_a_saved_checksum_counts_only_under_the_same_deletions(change):
    """The files stay the same. A replica that has saved nothing gives the right checksum."""
    bench, fresh = replica(2), replica(2)
    fresh.reopen()
    first_deletion = DeletePlan(5, DEVICES[0], 4)
    second_deletion = replace(first_deletion, **change)
    totals = [total_of(bench)]
    for deletion in (first_deletion, second_deletion):
        bench.write(deletion)
        totals.append(total_of(bench))
    fresh.write(first_deletion, second_deletion)
    assert total_of(fresh) == totals[-1]
    assert len(totals) == len(set(totals))


def test_a_deletion_of_a_measurement_that_a_period_lacks_leaves_its_checksum():
    bench = replica(2)
    before = total_of(bench)
    bench.write(DeletePlan(GREATEST_TIME, f"{DEVICES[0]}.other"))
    assert before == total_of(bench)


def test_each_round_of_an_expiry_reads_only_the_period_at_its_border(hashed):
    bench = replica(1)
    bench.write(ExpirePlan("root.sg", LEAST_TIME, ((DEVICES[0], 403),)))
    total_of(bench)
    bench.write(ExpirePlan("root.sg", LEAST_TIME, ((DEVICES[0], 405),)))
    hashed.clear()
    total_of(bench)
    assert 0 < hashed["points"] <= 10 * len(DEVICES)


def test_a_period_settles_after_a_round_without_a_change_and_complete_pages_are_skipped(monkeypatch):
    bench = Bench(MemoryDisk(), StoreSettings(page_files=2, partition_cells=40, partitions_per_day=86_400_000 // 64))
    monkeypatch.setattr(checksums_module.PeriodChecksums, "remember_proved", lambda *_: None)
    bench.write(*SCHEMA)
    settled, history = SettledPeriods(), bench.store.history

    def read_in_a_round(*days):
        for number in days:
            bench.write(day(number))
            bench.flush()
        present = history.present("root.sg")
        checksums = history.checksums_of("root.sg", present.widened)
        settled.begin_round(present.files)
        deletions = deletions_of("root.sg", present.all_deletions)
        unknown = settled.unknown(present.files, deletions, present.expiry_times, checksums)
        return sorted(period.first // 100 for period in unknown if checksums.computed(period))

    assert [] == read_in_a_round(*range(2, 8))
    assert [2, 4, 5, 6, 7] == read_in_a_round(0, 3)
    assert [0, 3] == read_in_a_round()
    bench.write(DeletePlan(505, DEVICES[0], 500))
    assert [5] == read_in_a_round()
    monkeypatch.setattr(checksums_module.PeriodChecksums, "known", lambda *_: pytest.fail("a page was not skipped"))
    assert [] == read_in_a_round()


@pytest.mark.parametrize(
    ("change", "is_comparable"),
    [
        (lambda bench: bench.write(day(0, value=2)), True),
        (lambda bench: (bench.write(day(0, value=2)), bench.flush()), False),
        (lambda bench: bench.write(DeletePlan(5, DEVICES[0])), False),
        (lambda bench: bench.write(WidenPlan(f"{DEVICES[0]}.s", DataType.INT64, WidenStep.FINISH, "")), False),
        (lambda bench: bench.write(DeleteStorageGroupPlan("root.sg"), *SCHEMA), False),
    ],
    ids=["rows", "flush", "deletion", "widening", "drop"],
)
def test_only_rows_in_memory_may_come_between_the_two_looks_of_a_comparison(change, is_comparable):
    bench = replica(1, days=1)
    before = bench.store.history.present("root.sg")
    change(bench)
    assert is_comparable is bench.store.history.present("root.sg").has_only_got_rows_since(before)


def test_late_rows_in_memory_leave_the_times_between_them_comparable():
    bench = replica(1)
    times = [LEAST_TIME, *range(1_000), GREATEST_TIME]
    bench.write(block("root.sg", [(DEVICES[0], time, {("s", DataType.INT32): 1}) for time in times]))
    spans = bench.store.history.present("root.sg").memory_spans()
    assert (LEAST_TIME, LEAST_TIME) == spans[0] and (GREATEST_TIME, GREATEST_TIME) == spans[-1]
    assert len(spans) <= 64 and all(any(first <= time <= last for first, last in spans) for time in times)
