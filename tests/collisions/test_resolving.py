"""The rules by which colliding rows move, on a dictionary in place of a cluster. Times are milliseconds."""

from itertools import pairwise
from random import Random

import numpy as np
import pytest

from iotdb_cluster.collisions.latest_values import LatestValues
from iotdb_cluster.collisions.resolving import CLEAN, Rule, resolve_with
from iotdb_cluster.collisions.sent_values import ListedWrite, RowWrite
from iotdb_cluster.types.precision import Precision


class Writer:
    """A way in. A row is a time and a value of `v`, or a mapping of measurements to values."""

    def __init__(self, stored=None, **rule):
        self.stored = {} if stored is None else stored
        self.memory = LatestValues(10**8, recent_rows=64)
        self.rule = Rule(Precision.MS, moves=True, **rule)
        self.looks = 0

    def fill(self, points):
        self.looks += 1
        for _, names, first, last in points.scans():
            if found := [
                (*at, value) for at, value in self.stored.items() if at[0] in names and first <= at[1] <= last
            ]:
                own, times, values = zip(*found, strict=True)
                points.add(["d"] * len(found), own, np.array(times), np.array(values))

    def send(self, *rows):
        writes = []
        for time, given in rows:
            values = given if isinstance(given, dict) else {"v": given}
            writes.append(RowWrite("d", *divmod(round(time * 10**6), 10**6), list(values), list(values.values())))
        resolution = resolve_with(ListedWrite(writes), self.rule, self.memory, self.fill)
        resolution.remember()
        refused = {(each.row, each.name) for each in resolution.refused}
        for row, write in enumerate(writes):
            time = write.newest if resolution.times is None else int(resolution.times[row])
            kept = {name: v for name, v in zip(write.names, write.values, strict=True) if (row, name) not in refused}
            self.stored |= {(name, time): value for name, value in kept.items()}
            self.memory.remember(RowWrite("d", time, write.rest_ns, list(kept), list(kept.values())))
        return resolution

    def points(self, name="v"):
        return {time: value for (own, time), value in sorted(self.stored.items()) if own == name}


@pytest.mark.parametrize(
    ("requests", "points"),
    [
        ([[(7.1, 1), (7.2, 2), (8.0, 3)]], {7: 1, 8: 2, 9: 3}),
        ([[(7.2, 2), (8.0, 3), (7.1, 1)]], {7: 1, 8: 2, 9: 3}),
        ([[(7.1, 1)], [(7.2, 2)], [(8.0, 3)], [(20, 4)]], {7: 1, 8: 2, 9: 3, 20: 4}),
        ([[(7.1, 1), (7.2, 2), (8.0, 3)], [(7.15, 4)]], {6: 4, 7: 1, 8: 2, 9: 3}),
        ([[(7.1, 1)], [(12.1, 3)], [(7.2, 2)]], {7: 1, 8: 2, 12: 3}),
        ([[(8.1, 4), (8.2, 5)], [(7.1, 1), (7.2, 2), (7.3, 3)]], {5: 1, 6: 2, 7: 3, 8: 4, 9: 5}),
        ([[(7.1, 1), (7.2, 1), (7.3, 2), (7.4, 2), (7.5, 1)]], {7: 1, 8: 2, 9: 1}),
        ([[(7.1, 1)], [(7.2, 2)], [(7.3, 1)]], {7: 1, 8: 2, 9: 1}),
        ([[(7.1, 1), (7.2, 2)], [(7.2, 5)], [(7.1, 6)]], {7: 6, 8: 5}),
        ([[(7.1, 1), (7.2, 1), (7.2, 2)]], {7: 1, 8: 2}),
        ([[(7.1, 1), (7.2, 2)], [(7, 3)]], {7: 3, 8: 2}),
        ([[(7, 1), (7, 2)]], {7: 2}),
    ],
)
def test_lines_move_in_order_and_only_the_same_time_replaces(requests, points):
    writer = Writer()
    for request in requests:
        writer.send(*request)
    assert points == writer.points()
    assert 0 == writer.send(*requests[-1]).moved_values
    assert points == writer.points()


@pytest.mark.parametrize(
    ("requests", "values"),
    [
        ([[1, 2, 1]], [1, 2, 1]),
        ([[1], [2], [1]], [1, 2, 1]),
        ([[1], [2], [2]], [1, 2]),
        ([[1, 2], [1, 2]], [1, 2]),
        ([[1, 2], [1, 2, 3]], [1, 2, 3]),
        ([[1, 2], [1, 3]], [1, 2, 1, 3]),
        ([[1, 2], [3, 2]], [1, 2, 3, 2]),
    ],
)
def test_rows_with_the_same_time_are_all_kept_unless_they_repeat_the_latest_ones(requests, values):
    writer = Writer(replaces=False)
    for request in requests:
        writer.send(*[(7, value) for value in request])
    assert dict(enumerate(values, 7)) == writer.points()


@pytest.mark.parametrize("is_restarted", [False, True])
def test_redelivered_rows_find_their_copies_one_by_one(is_restarted):
    writer = Writer(replaces=False)
    writer.send((7, 1), (7, 2), (7, 3))
    writer = Writer(writer.stored) if is_restarted else writer
    writer.rule = Rule(Precision.MS, moves=True, replaces=False, unsure=np.array([0]), are_redelivered=True)
    for value in (2, 3, 4):
        writer.send((7, value))
    assert {7: 1, 8: 2, 9: 3, 10: 4} == writer.points()


def test_a_row_moves_as_a_whole_past_the_stored_points_of_all_its_series():
    writer = Writer({("v", 8): 80, ("w", 9): 90})
    resolution = writer.send((7.1, 1), (7.2, {"v": 2, "w": 3}))
    assert ({7: 1, 8: 80, 10: 2}, {9: 90, 10: 3}) == (writer.points(), writer.points("w"))
    assert (1, 2, 3) == (resolution.moved_rows, resolution.moved_values, resolution.farthest)
    writer.send((8.5, {"w": 4}))
    assert {9: 90, 10: 3, 11: 4} == writer.points("w")


def test_clean_requests_look_at_no_stored_point():
    writer = Writer()
    requests = [(7.1, 1), (7.2, {"w": 2})], [(7.1, 1), (7.3, 1)], [(7.3, 2)], [(7, 3)], [(8.1, 4), (5.5, 5)]
    assert all(writer.send(*request) is CLEAN for request in requests)
    assert 0 == writer.looks


def test_a_move_pushes_on_through_a_dense_series():
    writer = Writer()
    writer.send((0.1, -1), *[(time + 0.5, time) for time in range(9_000)])
    assert dict(enumerate(range(-1, 9_000))) == writer.points()


@pytest.mark.parametrize("size", [700, 9_000])
def test_a_fast_signal_stops_moving_and_a_later_burst_moves_again(size):
    writer, rows = Writer(), [(number / 3 + 0.01, number) for number in range(9_000)]
    refused = sum(len(writer.send(*rows[first : first + size]).refused) for first in range(0, len(rows), size))
    points = writer.points()
    assert len(rows) == refused + len(points) and list(points.values()) == sorted(points.values())
    assert 1_000 == max(time - value // 3 for time, value in points.items())
    assert all(time == value // 3 for time, value in points.items() if time > 1_510)
    assert 8_999 == points[2_999]
    assert not writer.send((3_200.1, 1), (3_200.2, 2)).refused


def test_a_late_row_moves_back_by_less_than_a_second():
    writer = Writer({("v", time): -1 for time in range(-999, 0)})
    writer.send((0.5, 1))
    assert [(0, "v")] == [each[:2] for each in writer.send((0.4, 2)).refused]
    assert 1 == writer.points()[0]


@pytest.mark.parametrize("seed", range(12))
def test_random_requests_in_any_order_lose_nothing(seed):
    random, time, rows = Random(seed), 0.0, []
    for number in range(200):
        time += random.choice([0.01, 0.01, 0.3, 1, 6])
        rows.append((time + 0.001, dict.fromkeys(random.choice(["v", "v", "w", "vw"]), number)))
    cuts = [0, *sorted(random.sample(range(1, 200), 30)), 200]
    requests = [rows[first:end] for first, end in pairwise(cuts)]
    is_in_order = seed % 2 == 0
    for place in () if is_in_order else random.sample(range(30), 10):
        requests[place : place + 2] = requests[place + 1], requests[place]
    writer = Writer()
    for place, request in enumerate(requests):
        assert not writer.send(*request).refused
        before = dict(writer.stored)
        writer.send(*random.choice(requests[max(0, place - 1) : place + 1]))
        assert before == writer.stored
    times = {}
    for name in "vw":
        values = list(writer.points(name).values())
        assert [own[name] for _, own in rows if name in own] == (values if is_in_order else sorted(values))
        assert values[-1] == max(values)
        for own in ([row[name] for _, row in request if name in row] for request in requests):
            assert own == [value for value in values if value in own]
        for time, value in writer.points(name).items():
            assert time == times.setdefault(value, time)
