"""One table for every way in: the same awkward times and values go through each, and each has a stated outcome.

A way stores the rows correctly, warns, refuses, or does what the specification of its protocol says. No way may lose
or change a value without one of these.
"""

import itertools
import math
import re
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from iotdb_cluster import Error, Session
from iotdb_cluster.apps.mqtt.session import SubscriberSession
from iotdb_cluster.client.internal_session import TransferSession
from iotdb_cluster.errors import ClusterError
from tests.apps.gateway.rig import gateway
from tests.apps.ways_in import DATABASE, GAP, WAYS, ZONE, Doors
from tests.nodes.rig import one_node

pytestmark = pytest.mark.slow


@dataclass(frozen=True)
class Outcome:
    points: list
    """The times and values that the series has afterwards."""
    warning: str = ""
    refusal: str = ""
    specification: str = ""
    """The rule of the protocol that explains why these points are stored without a warning."""


def stored(points):
    return Outcome(points)


def warned(pattern, points):
    return Outcome(points, warning=pattern)


def refused(pattern, points=()):
    return Outcome(list(points), refusal=pattern)


def specified(rule, points):
    return Outcome(points, specification=rule)


CANNOT_SAY = None
"""The way has no means to express such rows."""


@dataclass(frozen=True)
class Case:
    rows: list
    usual: Outcome
    others: dict
    """The ways whose outcome is not the usual one. A key has their names between spaces."""
    series_type: str = ""
    """The type of a series that exists before."""
    is_alias: bool = False
    """True if that series has another name, and `v` is its alias."""

    def outcome_of(self, way):
        return next((outcome for names, outcome in self.others.items() if way in names.split()), self.usual)


def ms(*parts):
    return round(datetime(*parts, tzinfo=UTC).timestamp() * 1000)


def local(day, *clocks):
    return [datetime.fromisoformat(f"{day} {clock}") for clock in clocks]


def numbered(times):
    return [(time, number + 0.5) for number, time in enumerate(times)]


def at_steps(*values):
    return [(T + 60_000 * number, value) for number, value in enumerate(values)]


T = ms(2025, 3, 5, 8)
HALF_HOUR = 1_800_000
ONLY_NUMBERS = "rest"
NO_LOCAL_TIMES = f"{ONLY_NUMBERS} line_protocol"
LAST_WINS = "a series has one value for each time, and the last one counts"
MOVES = "a collector's value that collides moves to the next free timestamp, and `status` counts it"
FIRST_HOUR = "a local time that exists twice is the first one, as for Python's datetimes and in IoTDB's SQL"
NEARER_HOUR = "a local time that exists twice is the one that is nearer to the arrival of its message"

FAST = numbered(datetime(2025, 3, 5, 8, tzinfo=UTC) + timedelta(microseconds=500 * step) for step in range(4))
FAST_KEPT = [(T, 1.5), (T + 1, 3.5)]
SPRING = numbered(local("2025-03-30", "01:30", "02:00", "02:30"))
SPRING_SHIFTED = numbered(ms(2025, 3, 30, 0, 30) + HALF_HOUR * step for step in range(3))
AUTUMN = numbered(local("2025-10-26", "01:30", "02:00", "02:30", "02:00", "02:30", "03:00"))
AUTUMN_RIGHT = numbered(ms(2025, 10, 25, 23, 30) + HALF_HOUR * step for step in range(6))
NO_SUMMER_TIME = numbered(local("2025-10-26", "01:30", "02:00", "02:30", "03:00"))
WITH_FALSE_GAP = numbered([time for time, _ in AUTUMN_RIGHT[:3] + AUTUMN_RIGHT[5:]])
SPARSE = numbered(local("2025-10-26", "00:00", "02:00", "04:00"))
SPARSE_RIGHT = numbered([ms(2025, 10, 25, 22), ms(2025, 10, 26, 0), ms(2025, 10, 26, 3)])
DIGITS = numbered([202503050900, 202503050901])
SECONDS = numbered([T // 1000, T // 1000 + 60])
NANOSECONDS = numbered([T * 10**6, (T + 60_000) * 10**6])
TWO_MINUTES = at_steps(0.5, 1.5)
LARGE = 2**53 + 1
QUOTES = 'it\'s "ok", größer'


def autumn_with(*values):
    """The points of the autumn night, where None is a half hour without one."""
    return [(time, value) for (time, _), value in zip(AUTUMN_RIGHT, values, strict=True) if value is not None]


def autumn_moved(*values):
    """The points of the autumn night if the second hour gets all four values, of which the last two move."""
    moved = [(time + 1, value) for (time, _), value in zip(AUTUMN_RIGHT[3:5], values[2:], strict=True)]
    return sorted(autumn_with(0.5, None, None, *values[:2], 5.5) + moved)


CASES = {
    "clean rows": Case(TWO_MINUTES, stored(TWO_MINUTES), {}),
    "an exact copy of a row": Case(
        [(T, 0.5), (T, 0.5)], stored([(T, 0.5)]), {"import_csv": warned("repeated with the same value", [(T, 0.5)])}
    ),
    "finer digits that keep apart, as those of Telegraf do": Case(
        FAST[1::2], stored(FAST_KEPT), {ONLY_NUMBERS: CANNOT_SAY}
    ),
    "one value twice within a millisecond": Case(
        [(time, 0.5) for time, _ in FAST[:2]],
        stored([(T, 0.5)]),
        {ONLY_NUMBERS: CANNOT_SAY, "import_csv": warned("repeated with the same value", [(T, 0.5)])},
    ),
    "different fields within a millisecond": Case(
        [FAST[0], (FAST[1][0], GAP)], stored([(T, 0.5)]), {ONLY_NUMBERS: CANNOT_SAY}
    ),
    "small timestamps": Case(numbered([0, 1, 1_000]), stored(numbered([0, 1, 1_000])), {"mqtt import_csv": CANNOT_SAY}),
    "a time with an offset where the clocks skip": Case(
        [(SPRING[2][0].replace(tzinfo=ZoneInfo(ZONE)), 2.5)],
        stored(SPRING_SHIFTED[2:]),
        {ONLY_NUMBERS: CANNOT_SAY},
    ),
    "a measurement that is an alias": Case(TWO_MINUTES, stored(TWO_MINUTES), {}, "DOUBLE", is_alias=True),
    "two values for one time": Case(
        [(T, 0.5), (T + 1, 1.5), (T, 2.5)],
        refused("would be overwritten.*its own device.*keep_last=True"),
        {
            "insert_row rest line_protocol": specified(LAST_WINS, [(T, 2.5), (T + 1, 1.5)]),
            "mqtt": warned("move to free timestamps", [(T, 0.5), (T + 1, 2.5), (T + 2, 1.5)]),
            "import_csv": refused("1 of 3 rows would be overwritten"),
        },
    ),
    "times finer than the cluster's unit": Case(
        FAST,
        refused("would be overwritten.*--precision us.*keep_last=True"),
        {
            ONLY_NUMBERS: CANNOT_SAY,
            "insert_row": refused("this session has written.*--precision us", [(T, 0.5)]),
            "line_protocol mqtt": specified(MOVES, numbered(range(T, T + 4))),
            "import_csv": refused("2 of 4 rows would be overwritten.*timestamp_precision: us"),
        },
    ),
    "local times that do not exist": Case(
        SPRING,
        refused(r"of 2 of 3 rows do not exist.*time_zone='\+01:00'"),
        {
            "insert_row": refused("of 1 of 1 row do not exist", SPRING_SHIFTED[:1]),
            NO_LOCAL_TIMES: CANNOT_SAY,
            "insert_statement": refused("does not exist"),
            "mqtt": warned(r"does not exist.*--time-zone=\+01:00", SPRING_SHIFTED),
            "import_csv": refused(r"do not exist.*--time-zone=\+01:00"),
        },
    ),
    "an autumn night": Case(
        AUTUMN,
        stored(AUTUMN_RIGHT),
        {
            NO_LOCAL_TIMES: CANNOT_SAY,
            "insert_statement": refused("occurs twice"),
            "mqtt": warned("move to free timestamps", autumn_moved(1.5, 2.5, 3.5, 4.5)),
        },
    ),
    "an autumn night, newest first": Case(
        AUTUMN[::-1],
        stored(AUTUMN_RIGHT),
        {
            NO_LOCAL_TIMES: CANNOT_SAY,
            "insert_row": specified(FIRST_HOUR, autumn_with(0.5, 1.5, 2.5, None, None, 5.5)),
            "insert_statement": refused("occurs twice"),
            "mqtt": warned("move to free timestamps", autumn_moved(3.5, 4.5, 1.5, 2.5)),
        },
    ),
    "an autumn night of a logger without summer time": Case(
        NO_SUMMER_TIME,
        refused(r"the clocks repeat an hour on 2025-10-26, but .* no summer time.*time_zone='\+01:00"),
        {
            NO_LOCAL_TIMES: CANNOT_SAY,
            "insert_statement": refused("occurs twice"),
            "insert_row": specified(FIRST_HOUR, WITH_FALSE_GAP),
            "mqtt": specified(NEARER_HOUR, autumn_with(0.5, None, None, 1.5, 2.5, 3.5)),
            "import_csv": refused(r"no summer time, pass --time-zone=\+01:00"),
        },
    ),
    "rows that begin in the second of the repeated hours": Case(
        AUTUMN[3:],
        refused("too few to show when the clocks"),
        {
            NO_LOCAL_TIMES: CANNOT_SAY,
            "insert_statement": refused("occurs twice"),
            "insert_row": specified(FIRST_HOUR, autumn_with(None, 3.5, 4.5, None, None, 5.5)),
            "mqtt": specified(NEARER_HOUR, AUTUMN_RIGHT[3:]),
            "import_csv": refused("too few to show when the clocks"),
        },
    ),
    "rows that all lie in the repeated hour": Case(
        AUTUMN[1:3],
        refused("too few to show when the clocks"),
        {
            NO_LOCAL_TIMES: CANNOT_SAY,
            "insert_statement": refused("occurs twice"),
            "insert_row": specified(FIRST_HOUR, AUTUMN_RIGHT[1:3]),
            "mqtt": specified(NEARER_HOUR, autumn_with(None, None, None, 1.5, 2.5, None)),
            "import_csv": refused("too few to show when the clocks"),
        },
    ),
    "rows that end in the first of the repeated hours": Case(
        AUTUMN[:3],
        stored(AUTUMN_RIGHT[:3]),
        {
            NO_LOCAL_TIMES: CANNOT_SAY,
            "insert_statement": refused("occurs twice"),
            "mqtt": specified(NEARER_HOUR, autumn_with(0.5, None, None, 1.5, 2.5, None)),
        },
    ),
    "rows too sparse to show the repeated hour": Case(
        SPARSE,
        stored(SPARSE_RIGHT),
        {
            NO_LOCAL_TIMES: CANNOT_SAY,
            "insert_statement": refused("occurs twice"),
            "mqtt": specified(NEARER_HOUR, [SPARSE_RIGHT[0], (ms(2025, 10, 26, 1), 1.5), SPARSE_RIGHT[2]]),
        },
    ),
    "the second hour, marked by fold": Case(
        [(AUTUMN[3][0].replace(fold=1), 3.5)],
        stored([AUTUMN_RIGHT[3]]),
        {f"{NO_LOCAL_TIMES} typed_arrays data_frame series arrow_table insert_statement mqtt import_csv": CANNOT_SAY},
    ),
    "seconds": Case(
        SECONDS,
        refused("looks like seconds since 1970.*on 1970-01-21. Multiply it by 1,000"),
        {"mqtt import_csv": stored(TWO_MINUTES)},
    ),
    "dates that are written as digits": Case(
        DIGITS,
        refused("looks like a date that is written as digits.*on 1976-06-01.*format %Y%m%d%H%M"),
        {"mqtt import_csv": stored(TWO_MINUTES)},
    ),
    "dates that are written as digits, with seconds": Case(
        [(time * 100, value) for time, value in DIGITS],
        refused("it looks like a date that is written as digits"),
        {"mqtt import_csv": stored(TWO_MINUTES)},
    ),
    "nanoseconds": Case(
        NANOSECONDS,
        refused("it looks like nanoseconds"),
        {"mqtt import_csv": stored(TWO_MINUTES)},
    ),
    "a missing value": Case(at_steps(0.5, GAP, 2.5), stored([(T, 0.5), (T + 120_000, 2.5)]), {}),
    "NaN": Case(
        at_steps(0.5, math.nan),
        stored(at_steps(0.5, "NaN")),
        {
            "data_frame series dbapi line_protocol mqtt import_csv": specified("NaN marks a gap there", [(T, 0.5)]),
        },
    ),
    "an integer that a DOUBLE would round": Case(
        at_steps(LARGE),
        refused("round"),
        {
            "typed_lists typed_arrays": refused("is DOUBLE, the tablet has INT64 values"),
            "mqtt": warned("v__integer takes values of", []),
        },
        "DOUBLE",
    ),
    "an integer beyond 2^53": Case(at_steps(LARGE), stored(at_steps(LARGE)), {}),
    "a number beyond the range of FLOAT": Case(
        at_steps(1e300),
        refused("FLOAT"),
        {"mqtt": warned("v__number takes values of", [])},
        "FLOAT",
    ),
    "a string with quotes": Case(at_steps(QUOTES), stored(at_steps(QUOTES)), {}),
}

_NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def doors(tmp_path_factory):
    directory = tmp_path_factory.mktemp("ways")
    with one_node(directory, enable_auto_create_schema=True) as node:
        nodes = [node.client_address]
        with (
            Session(nodes, dialect="current", time_zone=ZONE) as session,
            TransferSession(nodes, dialect="2020", time_zone=ZONE) as importer,
            closing(SubscriberSession(nodes, dialect="2020")) as subscriber,
            gateway(nodes) as http,
        ):
            session.execute(f"CREATE DATABASE root.{DATABASE}")
            yield Doors(session, importer, subscriber, http, directory, node)


def points_of(doors, device, name="v"):
    if f"{device}.{name}" not in doors.importer.paths(device):
        return []
    rows = doors.importer.query(f"SELECT {name} FROM {device}")
    return [(time, "NaN" if isinstance(value, float) and math.isnan(value) else value) for time, value in rows]


@pytest.mark.parametrize(
    ("name", "way"), [(name, way) for name, case in CASES.items() for way in WAYS if case.outcome_of(way)]
)
def test_a_way_in_has_the_stated_outcome(doors, name, way):
    case, device = CASES[name], f"root.{DATABASE}.d{next(_NUMBERS)}"
    expected = case.outcome_of(way)
    if case.is_alias:
        doors.session.execute(f"CREATE TIMESERIES {device}.real(v) WITH DATATYPE={case.series_type}")
    elif case.series_type:
        doors.session.create_timeseries(f"{device}.v", case.series_type)
    warnings, refusal = "", ""
    try:
        warnings = "\n".join(WAYS[way](doors, device, case.rows))
    except (ClusterError, Error) as error:
        refusal = str(error)
    seen = Outcome(points_of(doors, device, "real" if case.is_alias else "v"), warnings, refusal)
    assert (expected.points, bool(expected.warning), bool(expected.refusal)) == (
        seen.points,
        bool(warnings),
        bool(refusal),
    ), seen
    assert re.search(expected.warning, warnings) and re.search(expected.refusal, refusal), seen


def test_the_table_names_only_ways_that_exist():
    assert {way for case in CASES.values() for names in case.others for way in names.split()} <= set(WAYS)
