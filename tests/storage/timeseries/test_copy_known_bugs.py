"""Mistakes that were reported of the copies and checksums of other databases. Each docstring names one."""

import math
import struct
from itertools import count
from unittest.mock import Mock

import pytest

from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan, ExpirePlan, SetStorageGroupPlan
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.conftest import Bench
from tests.storage.timeseries.content_hash import content_hash
from tests.storage.timeseries.replicas import Source, copy
from tests.storage.timeseries.test_copies import DAYS, DEVICES, Absence, day, files_of, replica, rewrite_all
from tests.storage.timeseries.test_period_checksums import total_of
from tests.storage.timeseries.timeseries_disk import MemoryDisk
from tests.storage.timeseries.timeseries_model import block, create, last_point, read_all, sparse_block

NEGATIVE_NAN = struct.unpack(">d", bytes.fromhex("fff8000000000000"))[0]
NAN_WITH_PAYLOAD = struct.unpack(">d", bytes.fromhex("7ffc000000000000"))[0]
SPECIAL_DECIMALS = [0.0, -0.0, math.nan, NEGATIVE_NAN, NAN_WITH_PAYLOAD, math.inf, -math.inf, 21.5]
VALUES = {
    DataType.BOOLEAN: [False, True],
    DataType.INT32: [0, -1, -(1 << 31), (1 << 31) - 1],
    DataType.INT64: [0, -1, -(1 << 63), (1 << 63) - 1],
    DataType.FLOAT: SPECIAL_DECIMALS,
    DataType.DOUBLE: SPECIAL_DECIMALS,
    DataType.TEXT: [b"", b"\0", b"valve\0", b"\xff\xfe"],
}


def points(device, times, value):
    return block("root.sg", [(device, time, {("s", DataType.INT32): value}) for time in times])


def write_to_both(absence, *plans):
    for bench in (absence.leader, absence.follower):
        bench.write(*plans)
        bench.flush()


def with_every_type(**settings):
    """An empty replica whose devices have one series of each type."""
    bench = Bench(MemoryDisk(), StoreSettings(**settings))
    bench.write(SetStorageGroupPlan("root.sg"))
    bench.write(*(create(f"{device}.{data_type.name}", data_type) for device in DEVICES for data_type in VALUES))
    return bench


def special_row(device, time):
    """Each value lasts four rows, so a small file has a constant column. Each row lacks one measurement."""
    cells = {(data_type.name, data_type): values[time // 4 % len(values)] for data_type, values in VALUES.items()}
    del cells[list(cells)[time % len(cells)]]
    return device, time, cells


@pytest.mark.parametrize(
    ("settings", "make_block"),
    [
        ({"scaled_rows": 1, "statistics_rows": 1}, block),
        ({"rows_per_row_group": 5, "piece_cells": 12, "least_group_rows": 4}, block),
        ({}, sparse_block),
    ],
    ids=["scaled decimals", "small pieces", "sparse blocks"],
)
def test_special_values_have_one_checksum_in_any_layout(settings, make_block):
    """starrocks 3438: the checksum depended on the progress of compaction, and on the size of the chunks."""
    leader = with_every_type()
    follower = with_every_type(**settings)
    for first in range(0, 32, 4):
        rows = [special_row(device, time) for device in DEVICES[:2] for time in (*range(first, first + 4), 40)]
        leader.write(block("root.sg", rows))
        follower.write(make_block("root.sg", rows))
        follower.flush()
    leader.flush()
    assert total_of(leader) == total_of(follower)
    rewrite_all(follower)
    assert 1 == len(files_of(follower))
    assert total_of(leader) == total_of(follower)
    assert 0 == copy(Source(leader.store, leader.disk), follower.store, follower.disk)
    assert content_hash(leader.store) == content_hash(follower.store)


@pytest.mark.parametrize(
    ("data_type", "old", "new"),
    [
        (DataType.DOUBLE, 0.0, -0.0),
        (DataType.FLOAT, math.nan, NEGATIVE_NAN),
        (DataType.TEXT, b"valve", b"valve\0"),
        (DataType.TEXT, None, b""),
        (DataType.INT64, None, 0),
    ],
)
def test_a_small_change_after_an_empty_cell_is_fetched(data_type, old, new):
    """scylladb 4567: the hash of a row ended at its first missing cell, so different rows looked equal."""
    leader = with_every_type()
    follower = with_every_type()
    key = data_type.name, data_type
    full_row = {(each.name, each): values[-1] for each, values in VALUES.items()}
    row_with_gaps = {("INT32", DataType.INT32): 3} | ({} if old is None else {key: old})
    for bench in (leader, follower):
        bench.write(block("root.sg", [(DEVICES[0], 1, full_row), (DEVICES[0], 2, row_with_gaps)]))
        bench.flush()
    leader.write(block("root.sg", [(DEVICES[0], 2, {key: new})]))
    leader.flush()
    assert content_hash(leader.store) != content_hash(follower.store)
    copy(Source(leader.store, leader.disk), follower.store, follower.disk)
    assert content_hash(leader.store) == content_hash(follower.store)


def compact_the_follower(absence):
    rewrite_all(absence.follower)


def copy_to_the_follower(absence):
    absence.miss(day(DAYS))
    absence.catch_up()


def copy_to_the_leader(absence):
    absence.follower.write(day(DAYS))
    absence.follower.flush()
    copy(Source(absence.follower.store, absence.follower.disk), absence.leader.store, absence.leader.disk)
    absence.leader.index = absence.follower.index


@pytest.mark.parametrize("diverge", [compact_the_follower, copy_to_the_follower, copy_to_the_leader])
def test_an_old_deletion_that_the_replicas_store_differently_costs_no_copy(diverge):
    """scylladb 14756: repair saw differences that came only from the state of compaction on each node."""
    absence = Absence()
    series = f"{DEVICES[0]}.s"
    write_to_both(absence, DeleteTimeseriesPlan(series), create(series, DataType.INT32))
    for number in range(DAYS):
        write_to_both(absence, points(DEVICES[0], [100 * number + 5], 2))
    diverge(absence)
    absence.miss(DeleteTimeseriesPlan(f"{DEVICES[1]}.s"))
    assert [] == absence.catch_up()


def test_a_deletion_that_runs_again_costs_no_copy():
    """scylladb 14756: the state of compaction differed. Here, only the leader still has a repeated deletion."""
    absence = Absence()
    deletion = DeletePlan(GREATEST_TIME, DEVICES[0])
    write_to_both(absence, deletion)
    for number in range(DAYS):
        write_to_both(absence, points(DEVICES[0], [100 * number + 5], 2))
    rewrite_all(absence.follower)
    absence.miss(deletion, DeleteTimeseriesPlan(f"{DEVICES[1]}.s"))
    assert [] == absence.catch_up()


class Stopped(Exception):
    pass


@pytest.mark.parametrize("is_known_before", [False, True], ids=["whole", "by subtraction"])
def test_an_interrupted_checksum_is_never_saved(is_known_before):
    """etcd 15919: a hash that was resumed after a restart covered only some keys, and raised a false alarm."""
    undisturbed = replica(days_per_flush=1, days=2)
    bench = Bench(replica(days_per_flush=2, days=2).disk, StoreSettings(rows_per_row_group=16))
    bench.index = bench.store.applied.index
    if is_known_before:
        total_of(bench)
        bench.store.history.cache.save(math.inf)
    for each in (undisturbed, bench):
        each.write(DeletePlan(104, DEVICES[2], 5))
        each.flush()
    for steps in count():
        present = bench.store.history.present("root.sg")
        (period,) = present.periods_from(LEAST_TIME)
        checksums = bench.store.history.checksums_of("root.sg", present.widened)
        try:
            checksum = checksums.computed(period, Mock(side_effect=[*[None] * steps, Stopped]))
            break
        except Stopped:
            bench.store.history.cache.save(math.inf)
            bench.reopen()
    assert steps > 1
    assert total_of(undisturbed) == checksum


def test_a_deletion_across_kept_and_fetched_files_spares_later_points_in_all_compactions():
    """cockroach 31752: a range deletion that lay in several files removed a newer key after compactions."""
    absence = Absence()
    write_to_both(absence, DeletePlan(504, DEVICES[0], 5))
    write_to_both(absence, points(DEVICES[0], [7], 2))
    write_to_both(absence, points(DEVICES[0], [502], 2))
    absence.miss(points(DEVICES[0], [150, 205, 350], 3))
    assert [1, 2, 3] == absence.catch_up()
    absence.follower.index = absence.leader.index
    write_to_both(absence, points(DEVICES[0], [50, 205, 450], 4))
    rewrite_all(absence.follower)
    expected = {7: 2, 502: 2, 150: 3, 350: 3, 50: 4, 205: 4, 450: 4} | dict.fromkeys([*range(5), *range(505, 510)], 1)
    assert sorted(expected.items()) == read_all(absence.follower.store, f"{DEVICES[0]}.s")
    assert total_of(absence.leader) == total_of(absence.follower)


@pytest.mark.parametrize("late_time", [LEAST_TIME, GREATEST_TIME])
def test_a_deletion_of_all_times_ends_at_the_files_of_the_other_replica(late_time):
    """cockroach 44048: a snapshot brought a range deletion up to the greatest key, which lay over later data."""
    absence = Absence()
    write_to_both(absence, points(DEVICES[1], [LEAST_TIME], 2))
    write_to_both(absence, points(DEVICES[1], [GREATEST_TIME], 2))
    absence.miss(DeletePlan(GREATEST_TIME, DEVICES[0]), points(DEVICES[0], [late_time], 3))
    assert [late_time // 100] == absence.catch_up()
    assert [(late_time, 3)] == read_all(absence.follower.store, f"{DEVICES[0]}.s")


def test_a_deletion_at_the_source_does_not_change_a_running_copy():
    """iotdb 11728: a snapshot linked the file of deletions, which went on changing."""
    absence = Absence()
    leader = absence.leader
    absence.miss(day(2, value=2), day(DAYS))
    offered = content_hash(leader.store)
    source = Source(leader.store, leader.disk)
    list_periods = source.list_periods

    async def list_after_a_deletion(*arguments):
        absence.miss(DeletePlan(GREATEST_TIME, DEVICES[len(source.messages) % 3]))
        rewrite_all(leader)
        return await list_periods(*arguments)

    source.list_periods = list_after_a_deletion
    copy(source, absence.follower.store, absence.follower.disk)
    assert offered != content_hash(leader.store)
    assert offered == content_hash(absence.follower.store)
    assert total_of(leader).points < total_of(absence.follower).points
    assert [] == absence.catch_up()


@pytest.mark.parametrize("is_new", [False, True], ids=["old replica", "new replica"])
def test_a_database_without_points_is_copied_with_its_series(is_new):
    """influxdb 21275: anti-entropy tried for ever to copy an empty shard."""
    absence = Absence()
    if is_new:
        absence.follower = Bench(MemoryDisk(), StoreSettings())
    absence.miss(DeletePlan(GREATEST_TIME, "root.sg"))
    assert [] == absence.catch_up()
    assert () == files_of(absence.follower)
    assert absence.leader.store.covered == absence.follower.store.covered
    assert len(DEVICES) == absence.follower.store.schema.series_count


def test_readers_get_the_new_points_after_a_copy_without_a_restart():
    """iotdb 7236: queries failed after a snapshot was loaded, because the earlier files were still there."""
    absence = Absence()
    store = absence.follower.store
    series = f"{DEVICES[0]}.s"

    def answers():
        newest = last_point(store, series, DataType.INT32, LEAST_TIME, GREATEST_TIME)
        return (
            newest,
            store.reads.value_at(series, 5),
            store.reads.value_at(series, 105),
            len(read_all(store, series)),
        )

    assert ((509, 1), 1, 1, 60) == answers()
    absence.follower.write(points(DEVICES[0], [900], 2))
    absence.miss(points(DEVICES[0], [900], 2), points(DEVICES[0], [5], 3), DeletePlan(900, series, 105))
    earlier_reader = store.reads.open_series(series)
    copy(Source(absence.leader.store, absence.leader.disk), store, absence.follower.disk)
    assert ((104, 1), 3, None, 15) == answers()
    batches = iter(lambda: len(earlier_reader.next_batch(1_000)[0]), 0)
    assert 61 == sum(batches)


@pytest.mark.parametrize("allows_exceptions", [False, True])
@pytest.mark.parametrize("compacted", ["leader", "follower"])
def test_two_times_to_live_in_one_file_are_no_difference(compacted, allows_exceptions):
    """clickhouse 8504: with a TTL on two columns, the merges of the replicas had different checksums."""

    def expiry(until):
        rules = (("root.sg.**", until + 200), (DEVICES[0], until), (DEVICES[1], until + 100))
        return ExpirePlan("root.sg", until, rules, allows_exceptions=allows_exceptions)

    absence = Absence()
    write_to_both(absence, expiry(4))
    rewrite_all(getattr(absence, compacted))
    assert total_of(absence.leader) == total_of(absence.follower)
    absence.miss(expiry(106))
    assert [] == absence.catch_up()
    first_times = [read_all(absence.follower.store, f"{device}.s")[0][0] for device in DEVICES]
    assert [107, 207, 307, 307] == first_times
