"""Random calls through all ways in: every value of a successful call is stored, unless its replacement was asked for.

Times crowd into a few milliseconds, and values repeat. The model says what a later value may replace, and also when a
refusal is justified, so that a false alarm fails the test just as a loss does. `test_moved_values` has the collectors,
which move values instead of refusing them.
"""

from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from random import Random
from typing import NamedTuple

import pytest

from iotdb_cluster import Error, Session
from iotdb_cluster.errors import ClusterError
from tests.apps.test_ways_in import T, doors, points_of
from tests.apps.ways_in import DATABASE, WAYS, ZONE

__all__ = ["doors"]

pytestmark = pytest.mark.slow

METHODS = ("insert_row", "insert_rows", "typed_lists", "typed_arrays", "data_frame", "series", "arrow_table")
MEMORIES = {
    "methods": (*METHODS, "dict_of_lists"),
    "statements": ("dbapi", "insert_statement"),
    "session": ("insert_row", "insert_rows", "insert_statement"),
    "import": ("import_csv",),
    "rest": ("rest",),
}
"""The ways by what they share. The node compares a session's statements, and the client all its calls."""
COMPARES_CALLS = ("methods", "statements", "session")
REPLACES_SAME_TIME = ("rest",)
"""The protocols in which sending exactly the same time again within a call asks for a replacement."""


class Value(NamedTuple):
    time_ms: int
    rest_us: int
    value: float

    def collides_with(self, other):
        return self.time_ms == other.time_ms and self.rest_us != other.rest_us and self.value != other.value


def random_call(random, now_ms, *, is_single, has_digits):
    count = 1 if is_single else random.choice([1, 1, 2, 3, 5])
    rests = [0, 0, 1, 500] if has_digits else [0]
    return [
        Value(now_ms + random.choice([0, 0, 0, 1, 2, -9]), random.choice(rests), random.choice([0.5, 1.5, 2.5]))
        for _ in range(count)
    ]


def as_rows(call, *, has_digits):
    start = datetime.fromtimestamp(T // 1000, UTC)
    if not has_digits:
        return [(T + each.time_ms, each.value) for each in call]
    return [(start + timedelta(milliseconds=each.time_ms, microseconds=each.rest_us), each.value) for each in call]


def may_be_refused(call, stored, memory):
    """Tell whether the call has values that would replace each other, or one that collides with a stored value."""
    for one in call:
        for other in call:
            is_same_time = one[:2] == other[:2] and one.value != other.value
            if one.collides_with(other) or (is_same_time and memory not in REPLACES_SAME_TIME):
                return True
    return any(each.rest_us and each.collides_with(old) for each in call for old in stored.get(each.time_ms, ()))


def test_the_model_covers_all_ways():
    assert set(WAYS) - {"line_protocol", "mqtt"} == {way for ways in MEMORIES.values() for way in ways}


@pytest.mark.parametrize("memory", MEMORIES)
@pytest.mark.parametrize("seed", range(6))
def test_every_value_of_a_successful_call_is_stored(doors, memory, seed):
    random, device = Random(f"{memory}{seed}"), f"root.{DATABASE}.{memory}{seed}"
    keeps_last = seed == 0 and memory in ("methods", "statements")
    # REST takes only whole timestamps.
    has_digits = memory != "rest"
    stored: dict[int, list[Value]] = {}
    """For each timestamp, the sent values that equal the stored one. Any of them may be the one in the memory."""
    history: dict[int, list[Value]] = {}
    """All values that a timestamp has had. One that another kind of call has replaced may still be remembered."""
    refusals = now_ms = 0
    with ExitStack() as stack:
        session = stack.enter_context(Session([doors.node.client_address], time_zone=ZONE, keep_last=keeps_last))
        for _ in range(8 if memory == "import" else 30):
            way, now_ms = random.choice(MEMORIES[memory]), now_ms + random.choice([0, 0, 1, 2])
            call = random_call(random, now_ms, is_single=way == "insert_row", has_digits=has_digits)
            try:
                WAYS[way](replace(doors, session=session), device, as_rows(call, has_digits=has_digits))
                is_refused = False
            except ClusterError, Error:
                is_refused, refusals = True, refusals + 1
            points = {time - T: value for time, value in points_of(doors, device)}
            case = way, call, stored, points

            if is_refused:
                assert not keeps_last, case
                known = history if memory == "session" else stored
                assert memory == "import" or may_be_refused(call, known, memory), case
                assert points == {time: own[0].value for time, own in stored.items()}, case
            else:
                for place, each in enumerate(call):
                    later = [other for other in call[place + 1 :] if other.time_ms == each.time_ms]
                    is_replaced = memory in REPLACES_SAME_TIME and any(other[:2] == each[:2] for other in later)
                    assert points[each.time_ms] == each.value or is_replaced or (keeps_last and later), case

            for time, earlier in stored.items():
                if points[time] == earlier[0].value:
                    continue
                sent = [each for each in call if each.time_ms == time]
                is_asked_for = any(each.rest_us in (0, *[old.rest_us for old in earlier]) for each in sent)
                is_beyond_limit = memory not in COMPARES_CALLS or time < max(stored)
                assert sent and (is_asked_for or is_beyond_limit or keeps_last), case
            written = () if is_refused else call
            stored = {
                time: [each for each in (*stored.get(time, ()), *written) if each[::2] == (time, value)]
                for time, value in points.items()
            }
            for each in written:
                history.setdefault(each.time_ms, []).append(each)
    assert bool(refusals) == (has_digits and not keeps_last), "the calls must collide to test anything"
