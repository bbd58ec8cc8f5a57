"""Random bursts, repeats and concurrent requests through every way in that moves colliding rows. No value is lost."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import pairwise
from random import Random

import pytest

from iotdb_cluster import Session
from iotdb_cluster.apps.mqtt.decoder import Decoder
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.sinks import ClusterSink
from iotdb_cluster.types.precision import Precision
from tests.apps.test_ways_in import T, doors, points_of
from tests.apps.ways_in import DATABASE, WAYS, ZONE

__all__ = ["doors"]

pytestmark = pytest.mark.slow

START = datetime.fromtimestamp(T // 1000, UTC)
MOVING_WAYS = sorted(set(WAYS) - {"rest", "import_csv"})
"""REST keeps the last value, as in IoTDB."""


def random_requests(random, *, has_same_times):
    """Return requests whose rows are a time and a value. The values count up in the order of time."""
    microseconds, rows = 1, []
    for number in range(60):
        microseconds += random.choice([0 if has_same_times else 10, 10, 10, 50, 400, 1_000, 9_000])
        rows.append((START + timedelta(microseconds=microseconds), number + 0.5))
    cuts = [0, *sorted(random.sample(range(1, len(rows)), 11)), len(rows)]
    return [rows[first:end] for first, end in pairwise(cuts)]


def with_points_of_others(doors, device, random, requests):
    """Store some points in the gaps of the requests, where moved values would go, and return them."""
    used = {T + (time - START) // timedelta(milliseconds=1) for request in requests for time, _ in request}
    points = dict.fromkeys(random.sample(sorted({time + 1 for time in used} - used), 5), -1.5)
    doors.session.insert_rows([(device, time, ["v"], [value]) for time, value in points.items()])
    return points


def check_rules(doors, device, requests, others, *, is_in_order):
    points = dict(points_of(doors, device))
    assert others.items() <= points.items(), "a moved value displaces no stored one"
    time_of = {value: time for time, value in points.items() if time not in others}
    sent = [row for request in requests for row in request]
    assert [value for _, value in sent] == sorted(time_of), "no value is lost"
    assert len(sent) + len(others) == len(points), "a repeated request adds no point"
    for rows in [sent] if is_in_order else requests:
        assert all(time_of[one] < time_of[other] for (_, one), (_, other) in pairwise(rows)), "rows keep their order"
    assert sent[-1][1] == max(time_of, key=time_of.get), "the latest value is the latest one"
    shifts = [time_of[value] - T - (time - START) // timedelta(milliseconds=1) for time, value in sent]
    assert 0 < max(map(abs, shifts)) <= 1_000
    return time_of


COLLECTORS = ("line_protocol", "mqtt")
CASES = [
    *[(way, "close times") for way in MOVING_WAYS],
    # Lines with the same time replace each other.
    *[(way, "same times") for way in MOVING_WAYS if way != "line_protocol"],
    # The calls of a session cannot overtake each other.
    *[(way, "overtaking") for way in COLLECTORS],
]


@pytest.mark.parametrize(("way", "kind"), CASES)
def test_bursts_and_repeats_lose_no_value(doors, way, kind):
    random, device = Random(f"{way} {kind}"), f"root.{DATABASE}.moved_{way}_{kind.split()[0]}"
    requests = random_requests(random, has_same_times=kind == "same times")
    others = with_points_of_others(doors, device, random, requests)
    arrivals = list(requests)
    for place in random.sample(range(0, len(requests), 2), 3) if kind == "overtaking" else ():
        arrivals[place : place + 2] = arrivals[place + 1], arrivals[place]
    sink = ClusterSink(doors.subscriber, f"root.{DATABASE}")
    doors.decoders[device] = Decoder(Mapping(f"root.{DATABASE}"), Precision.MS, read_stored=sink.read_stored)
    with Session([doors.node.client_address], time_zone=ZONE, keep_all=True) as session:
        for request in arrivals:
            # A loop of single rows is one request for each row.
            for rows in [[row] for row in request] if way == "insert_row" else [request]:
                for _ in range(random.choice([1, 1, 2])):
                    WAYS[way](replace(doors, session=session), device, rows)
    time_of = check_rules(doors, device, requests, others, is_in_order=arrivals == requests)
    if beside := points_of(doors, device, "beside"):
        assert {time for time, _ in beside} == set(time_of.values()), "rows move as a whole"


@pytest.mark.parametrize("seed", range(6))
def test_concurrent_requests_and_their_repeats_lose_no_line(doors, seed):
    random, device = Random(seed), f"root.{DATABASE}.concurrent{seed}"
    requests = random_requests(random, has_same_times=False)
    others = with_points_of_others(doors, device, random, requests)
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(partial(WAYS["line_protocol"], doors, device), random.sample(2 * requests, 2 * len(requests))))
    check_rules(doors, device, requests, others, is_in_order=False)
