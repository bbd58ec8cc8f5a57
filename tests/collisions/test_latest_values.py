"""The memory of each series' latest value: what it keeps, what it forgets, and the timestamps that it gives."""

import math
import tracemalloc
from dataclasses import replace
from functools import partial
from random import Random

import numpy as np
import pytest

from iotdb_cluster.apps.line_protocol.latest_lines import LatestLines, LineAdmission
from iotdb_cluster.apps.line_protocol.parser import parse
from iotdb_cluster.client.tables.mixed_writes import MixedWrite
from iotdb_cluster.collisions.latest_values import LatestValues
from iotdb_cluster.collisions.resolving import CLEAN, Rule, resolve_with
from iotdb_cluster.collisions.sent_values import NO_TIME, ListedWrite, RowWrite
from iotdb_cluster.types.precision import Precision
from tests.counting import calls_in

LIMIT = 200_000


def collides(memory, write):
    return resolve_with(write, Rule(Precision.MS, moves=False), memory, pytest.fail) is not CLEAN


def is_known(memory, device, time, name="v"):
    row = RowWrite(device, time, 2, [name], ["other"])
    assert memory.may_collide(row) == collides(memory, ListedWrite([row]))
    return memory.may_collide(row)


def batch_of(rows, rest_ns=1):
    """Each row is a device, a timestamp, and the values by measurement."""
    lines = [
        f"{device} {','.join(f'{name}={value}' for name, value in values.items())} {time}"
        for device, time, values in rows
    ]
    (batch,) = parse("\n".join(lines).encode(), "ms", 0)
    return MixedWrite(batch.rows, np.full(len(rows), rest_ns))


@pytest.mark.parametrize("seed", range(3))
def test_each_series_keeps_its_newest_and_its_last_value_among_any_writes(seed):
    random, memory, times_of = Random(seed), LatestValues(LIMIT), {}
    for step in range(300):
        rows = [
            (device, step + random.randrange(-40, 40), dict.fromkeys(random.sample("abc", random.randint(1, 2)), 1))
            for device in random.choices("pqrs", [20, 20, 5, 1], k=random.randint(1, 3))
        ]
        device, time, values = rows[0]
        memory.remember(batch_of(rows) if len(rows) > 1 else RowWrite(device, time, 1, list(values), [1] * len(values)))
        for device, time, values in rows:
            for name in values:
                times_of.setdefault((device, name), []).append(time)
        if step % 60 == 0:
            latest = {(*series, time) for series, times in times_of.items() for time in (max(times), times[-1])}
            unused = {(*series, max(times) + 1) for series, times in times_of.items()}
            assert latest == {
                (device, name, time) for device, name, time in latest | unused if is_known(memory, device, time, name)
            }


def test_the_horizon_of_a_device_is_its_greatest_timestamp_although_it_is_listed_twice():
    (batch,) = parse(b"m,a=1,b=2 v=1 9\nm,b=2,a=1 v=1 5", "ms", 0)
    memory = LatestValues(LIMIT)
    memory.remember(MixedWrite(replace(batch.rows, devices=["d", "d"]), np.ones(2, np.int64)))
    assert 9 == memory.horizon("d")


def test_many_batches_of_other_series_neither_displace_a_value_nor_fill_the_memory():
    random, memory = Random(1), LatestValues(LIMIT)
    memory.remember(batch_of([("quiet", 5, {"v": 1}), ("busy", 5, {"v": 1})]))
    tracemalloc.start()
    try:
        for time in range(6, 300):
            memory.remember(batch_of([("busy", time, {f"tag{tag}": 1}) for tag in random.sample(range(20), 8)]))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert is_known(memory, "quiet", 5)
    assert peak_bytes < LIMIT


def test_too_many_series_in_batches_displace_the_oldest_ones():
    memory = LatestValues(LIMIT)
    for number in range(200):
        memory.remember(batch_of([(f"d{number}", 5, {"v": 1}), (f"e{number}", 5, {"v": 1})]))
    assert (False, True) == (is_known(memory, "d0", 5), is_known(memory, "d199", 5))


@pytest.mark.parametrize("shares_device", [False, True], ids=["skewed clocks", "tags with the same times"])
def test_a_larger_clean_batch_needs_no_more_calls(shares_device):
    def calls_for(count):
        def batch(number):
            if shares_device:
                return batch_of([("press", at, {f"tag{number}_{at}": 1}) for at in range(count)])
            return batch_of(
                [(f"d{at}", 1_000 * at + number, {"v": 1}) for at in Random(number).sample(range(count), count)]
            )

        memory, write = LatestValues(100 * LIMIT), batch(2)
        memory.remember(batch(1))
        assert not collides(memory, batch(3))
        return calls_in(lambda: (collides(memory, write), memory.remember(write)))

    assert calls_for(100) == calls_for(400)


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
    assert [False, True] == [collides(memory, ListedWrite([RowWrite("d", 5, 2, ["v"], [v])])) for v in (-math.nan, 1.0)]


def test_the_recent_rows_stay_although_newer_ones_have_overtaken_them():
    memory = LatestValues(LIMIT, recent_rows=3)
    for time in range(5):
        memory.remember(RowWrite("d", time, 1, ["v"], [1]))
    assert [False, False, True, True, True] == [is_known(memory, "d", time) for time in range(5)]


def test_rows_without_a_time_keep_their_order_unless_the_clock_is_set_back_far():
    memory, times = LatestValues(LIMIT), []
    for now in (100_000, 100_000, 99_000, 100_001, 100_010, 50_000, 50_000):
        times.append(memory.free_time("d", ["v"], now, Precision.MS))
        write = RowWrite("d", times[-1], NO_TIME, ["v"], [1])
        write.now = now
        memory.remember(write)
    assert [100_000, 100_001, 100_002, 100_003, 100_010, 50_000, 50_001] == times


def test_lines_without_a_time_take_no_step_each_under_the_lock_if_their_time_is_free():
    latest, now_ns = LatestLines(), 1_700_000_000 * 10**9

    def admit(prefix):
        body = "\n".join(f"{prefix}{number} v=1" for number in range(2_000)).encode()
        (batch,) = parse(body, "ns", now_ns, Precision.MS)
        admission = LineAdmission(latest, "root", Precision.MS, pytest.fail)
        return calls_in(lambda: admission.admit(batch.rows, batch, np.arange(2_000)))

    admit("first")
    assert admit("second") < 1_000


def test_finding_free_times_for_a_fleet_takes_time_in_proportion_to_its_devices():
    now_ms = 1_700_000_000_000

    def third_request(devices):
        latest, calls = LatestLines(), []
        # The second request gives half of its devices another timestamp than the others.
        for count in (devices // 2, devices, devices):
            body = "\n".join(f"d{number} v=1" for number in range(count)).encode()
            (batch,) = parse(body, "ns", now_ms * 10**6, Precision.MS)
            admit = partial(
                LineAdmission(latest, "root", Precision.MS, pytest.fail).admit, batch.rows, batch, np.arange(count)
            )
            calls.append(calls_in(admit))
        assert [2] * (devices // 2) + [1] * (devices // 2) == (admit().times - now_ms).tolist()
        return calls[-1]

    assert third_request(1_000) < 11 * third_request(100)


def test_a_full_memory_visits_no_device_while_it_forgets(monkeypatch):
    """All writers of a gateway wait meanwhile."""
    memory, marked, mark = LatestValues(LIMIT), [], LatestValues._mark
    monkeypatch.setattr(LatestValues, "_mark", lambda self, write: marked.append(write) or mark(self, write))
    for step in range(20):
        memory.horizon("any")
        write = batch_of([(f"d{step}_{number}", step, {"v": 1}) for number in range(100)])
        marked.clear()
        memory.remember(write)
        assert not marked
    assert (False, True) == (is_known(memory, "d0_0", 0), is_known(memory, "d19_0", 19))
    assert 19 == memory.horizon("d19_0")
