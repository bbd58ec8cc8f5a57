"""The memory of each series' latest value: what it keeps, what it forgets, and the timestamps that it gives."""

import math
import tracemalloc

from iotdb_cluster.storage.columns.latest_values import NO_TIME, LatestValues, Point, RowWrite
from iotdb_cluster.types.precision import Precision

LIMIT = 200_000


def is_known(memory, device, time):
    return memory.rival(device, "v", time, Point(2, "other")) is not None


def test_much_traffic_of_other_series_does_not_displace_a_value():
    memory = LatestValues(LIMIT)
    memory.remember(RowWrite("quiet", 5, 1, ["v"], [1]))
    for time in range(5_000):
        memory.remember(RowWrite(f"busy{time % 10}", time, 1, ["v"], [1]))
    assert is_known(memory, "quiet", 5)


def test_too_many_series_displace_the_oldest_ones():
    memory = LatestValues(LIMIT)
    tracemalloc.start()
    try:
        for number in range(5_000):
            memory.remember(RowWrite(f"d{number}", 5, 1, ["v", f"own{number}"], [1, 2]))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 1.5 * LIMIT
    assert (False, True) == (is_known(memory, "d0", 5), is_known(memory, "d4990", 5))


def test_a_write_that_ends_late_does_not_hide_the_writes_that_overtook_it():
    memory, slow = LatestValues(LIMIT), RowWrite("d", 4, 1, ["v", "w"], [1, 1])
    memory.begin(slow)
    memory.remember(RowWrite("d", 5, 1, ["v"], [1]))
    memory.end(slow, is_stored=True)
    assert is_known(memory, "d", 5)
    memory.remember(RowWrite("d", 6, 1, ["v"], [1]))
    assert is_known(memory, "d", 6)


def test_nan_is_the_same_value_as_nan():
    memory = LatestValues(LIMIT)
    memory.remember(RowWrite("d", 5, 1, ["v"], [math.nan]))
    assert memory.rival("d", "v", 5, Point(2, float("nan"))) is None
    assert memory.rival("d", "v", 5, Point(2, 1.0)) is not None


def test_rows_without_a_time_keep_their_order_unless_the_clock_is_set_back_far():
    memory, times = LatestValues(LIMIT), []
    for now in (100_000, 100_000, 99_000, 100_001, 100_010, 50_000, 50_000):
        times.append(memory.free_time("d", ["v"], now, Precision.MS))
        write = RowWrite("d", times[-1], NO_TIME, ["v"], [1])
        write.now = now
        memory.remember(write)
    assert [100_000, 100_001, 100_002, 100_003, 100_010, 50_000, 50_001] == times
