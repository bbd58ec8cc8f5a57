"""One table of slips and of the ordinary forms beside them, sent through every way in.

A new Thrift method, route, command or method of `Session` fails the last test, until it is either a `Way` in
`ways_in.py` or listed here with the reason why no slip can take it.
"""

import re
import struct
import time
from contextlib import ExitStack
from datetime import UTC, datetime
from inspect import getmembers, isfunction
from itertools import count
from typing import NamedTuple
from unittest.mock import patch

import pytest

from iotdb_cluster.apps.gateway.app import routes_of
from iotdb_cluster.apps.gateway.influx.calls import Collectors
from iotdb_cluster.apps.gateway.requests import Gateway
from iotdb_cluster.apps.gateway.settings import GatewaySettings
from iotdb_cluster.cli.subcommands import SUBCOMMANDS
from iotdb_cluster.client import dbapi
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.wire import structs_v3
from iotdb_cluster.protocol.wire.idl import MIRRORED
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.schema import DataType
from tests.apps.gateway.rig import gateway
from tests.apps.gateway.ways_in import CURRENT, V2020, VALUE, Refused, WaysIn, of_2020
from tests.nodes import rig

HOUR, DAY = 3_600_000, 86_400_000
NOW = time.time_ns() // 10**6
AGES = {"400d": 400 * DAY, "40d": 40 * DAY, "2d": 2 * DAY, "2h": 2 * HOUR, "new": 0}
"""The points of the device `d`, by their age. Only the point `2d` has the status `bad`."""
ALL = tuple(AGES)
ELAPSED = (20, 2026, 202612, 20240312, 1_710_313_200)
"""The timestamps of the device `rec`, a recording that counts from zero."""
WEEK_AGO = datetime.fromtimestamp(NOW // 1000 - 7 * 86_400, UTC)
WORDS = {
    "SECONDS": f"{WEEK_AGO.timestamp():.0f}",
    "DIGITS": f"{WEEK_AGO:%Y%m%d}",
    "DAY": f"{WEEK_AGO:%Y-%m-%d}",
    "MOMENT": WEEK_AGO.isoformat(),
}
_numbers = count()


class Slip(NamedTuple):
    text: str
    remedy: str
    """What the refusal must say."""
    corrected: str
    """The text after following that remedy."""
    meant: tuple[str, ...]
    """The points that the corrected condition selects, or that the corrected TTL keeps."""


OLD, RECENT = ("400d", "40d"), ("2d", "2h", "new")
CONDITION_SLIPS = [
    Slip("time < now() - 30", "as in time < now() - 30d", "time < now() - 30d", OLD),
    Slip("time < now() - 2592000", "y, mo, w, d, h, s and ms", "time < now() - 2592000s", OLD),
    Slip("time < now() - 30 * 86400", "has no unit", "time < now() - 30d", OLD),
    Slip("time > DAY + 1", "has no unit", "time > DAY + 1d", RECENT),
    Slip("v > 0 AND now() - time > 30", "as in time < now() - 30d", "v > 0 AND time < now() - 30d", OLD),
    Slip("time < now() - 6M", "write 6mo", "time < now() - 6mo", ("400d",)),
    Slip("time < now() - 1d * 30", "as in now() - 30d", "time < now() - 30d", OLD),
    Slip("v > 0 AND time > now() - 14d / 2", "cannot be multiplied", "v > 0 AND time > now() - 7d", RECENT),
    Slip("time > DAYT00:00:00+0800", "write 08:00", "time > DAYT00:00:00+08:00", RECENT),
    Slip("time > 2003", "such as 2003-01-01", "time > 2003-01-01", ALL),
    Slip("2003 < time", "such as 2003-01-01", "2003-01-01 < time", ALL),
    Slip("time >= 200312", "such as 2003-12-01", "time >= 2003-12-01", ALL),
    Slip("time >= DIGITS", "such as DAY", "time >= DAY", RECENT),
    Slip("time >= DIGITS0000", "such as DAYT00:00:00", "time >= DAYT00:00:00", RECENT),
    Slip("time > 2003-12", "such as 2003-12-31", "time > 2003-12-31", ALL),
    Slip("time > 26-12-31", "all four digits of its year", "time > DAY", RECENT),
    Slip("v > 0 AND time > 12/2003", "such as 2003-12-31", "v > 0 AND time > 2003-12-31", ALL),
    Slip("time > SECONDS", "such as MOMENT", "time > MOMENT", RECENT),
    Slip("v > 0 AND time > SECONDS.5", "such as MOMENT", "v > 0 AND time > MOMENT", RECENT),
    Slip("time < SECONDS000000000", "such as MOMENT", "time < MOMENT", OLD),
    Slip("time < (now() - 7d) * 1000000", "looks like nanoseconds", "time < now() - 7d", OLD),
    Slip("v > 0 AND time > (now() - 7d) / 1000", "looks like seconds", "v > 0 AND time > now() - 7d", RECENT),
    Slip("v > 0 AND time > now() / 1000 - 7 * 86400", "looks like seconds", "v > 0 AND time > now() - 7d", RECENT),
    Slip("time BETWEEN SECONDS AND now()", "such as MOMENT", "time BETWEEN MOMENT AND now()", RECENT),
    Slip("v < 0 OR time > SECONDS", "such as MOMENT", "v < 0 OR time > MOMENT", RECENT),
    Slip("""v < 0 OR "st" <> 'ok'""", "write `st`", "v < 0 OR `st` <> 'ok'", ("2d",)),
    Slip(""""st" != 'ok'""", "write `st`", "`st` != 'ok'", ("2d",)),
    Slip("""v > 0 AND "st" NOT IN ('ok')""", "write `st`", "v > 0 AND `st` NOT IN ('ok')", ("2d",)),
    Slip("""v > 0 AND "st" IS NULL""", "write `st`", "v > 0 AND `st` IS NULL", ()),
    Slip("""v > 0 AND "st" NOT LIKE 'o%'""", "write `st`", "v > 0 AND `st` NOT LIKE 'o%'", ("2d",)),
    Slip("""v > 0 AND "time" > 'DAY'""", "write time", "v > 0 AND time > 'DAY'", RECENT),
]
"""These are refused in a DELETE, and doubtful in a SELECT."""

DELETE_SLIPS = [
    Slip("time < now() - 6m", "6mo for months", "time < now() - 6mo", ("400d",)),
    Slip("time >= 0 AND time < now() - 6m", "360s for minutes", "time >= 0 AND time < now() - 360s", ALL[:-1]),
    Slip("NOT (time >= now() - 6m)", "6mo for months", "NOT (time >= now() - 6mo)", ("400d",)),
    Slip("time BETWEEN 0 AND now() - 6m", "6mo for months", "time BETWEEN 0 AND now() - 6mo", ("400d",)),
    Slip("v < 0 OR time < now() - 6m", "6mo for months", "v < 0 OR time < now() - 6mo", ("400d",)),
    Slip("time > now() AND time < DAY", "swap the bounds", "time > DAY AND time < now()", RECENT),
]

ORDINARY_CONDITIONS = {
    "time > 20": ALL,
    "time >= 0": ALL,
    "time < now() - 1h30m": ALL[:-1],
    "time > now() - 90m": ("new",),
    "time > now() - 180m AND time < now() - 60m": ("2h",),
    "time BETWEEN now() - 180m AND now() - 60m": ("2h",),
    "time > SECONDS000": RECENT,
    "time > SECONDS * 1000 - 5": RECENT,
    "v > 0 AND time > (now() - 7d) / 1000 * 1000": RECENT,
    "time > 1970-01-20T19:05:13.200": ALL,
    "time >= 1970-01-01T00:00:00+00:00 AND v + 1 > 0": ALL,
    'st != "ok"': ("2d",),
    "1 = 1 AND st = 'bad'": ("2d",),
}
ORDINARY_IN_RECORDINGS = {"time >= 2026": 4, "time > 202612": 2, "time < 20240312": 3, "time <= 1710313200": 5}
"""How many points of the recording each condition selects."""
ORDINARY_QUERIES = [
    "SELECT v FROM DB.d WHERE time < now() - 6m",
    "SELECT v FROM DB.d FILL(previous) ORDER BY time DESC LIMIT 2",
    "SELECT time_weighted_sum(v) FROM DB.d WHERE time >= now() - 1d",
    "SELECT avg(v) FROM DB.* WHERE v > 0 GROUP BY LEVEL=1",
    "SELECT increase(v) FROM DB.d",
    "SELECT count(v) FROM DB.d GROUP BY([now() - 1H30M, now()), 5m, 1MO)",
    "SELECT time_in_state(st, 'value'='1M', 'unit'='1MS') FROM DB.d WHERE time >= now() - 1d",
]
QUERIES_WITH_A_DURATION = [
    "SELECT count(v) FROM DB.d GROUP BY([now() - 1d, now()), {})",
    "SELECT count(v) FROM DB.d GROUP BY([now() - 1d, now()), 1h, {})",
    "SELECT count(v) FROM DB.d GROUP BY LOCAL TIME([now() - 1d, now()), {})",
    "SELECT count(v) FROM DB.d GROUP BY SESSION({})",
    "SELECT v FROM DB.d FILL(PREVIOUS, {})",
    "SELECT v FROM DB.d WHERE time < now() - {} AND time < now() - 7200s",
    "SELECT time_weighted_avg(v, 'MAX_GAP'='{}') FROM DB.d WHERE time >= now() - 1d",
    "SELECT time_weighted_sum(v, 'unit'='{}') FROM DB.d WHERE time >= now() - 1d",
    "SHOW DEVICES DB.** WHERE time > now() - {}",
]
CHANGES_WITH_A_DURATION = [
    "INSERT INTO DB.d(time, v) VALUES(now() - {}, 1.5)",
    "CREATE CQ unit BEGIN SELECT avg(v) INTO DB_m.d(v) FROM DB.d GROUP BY({}) END",
    "CREATE CQ unit RESAMPLE EVERY {} BEGIN SELECT avg(v) INTO DB_m.d(v) FROM DB.d GROUP BY(1h) END",
]
MISSING_SERIES = ["rec.st", "new.v", "new.*", "7.*"]
"""Paths that match nothing, but are no mistake: a device lacks a field, or has not written yet."""
DOUBTFUL_PATHS = {"d.V": "no device of the database has the name V; try DB.d.v", "*": "try DB.**,", "d": "try DB.d.**,"}
DOUBTFUL_QUERIES = {
    "SELECT v FROM DB.* WHERE v > 0": "add ALIGN BY DEVICE",
    "SELECT sum(v * v) FROM DB.*": "add ALIGN BY DEVICE",
    "SELECT increase(kwh) FROM DB.meter WHERE time > 2": "looks like a bad reading",
}
"""Each with what its message must say. `tests/nodes/queries/test_doubts.py` follows these remedies."""

TTL_SLIPS = [
    Slip("31536000", "Add one of y, mo, w, d, h, s and ms", "31536000s", ALL[1:]),
    Slip("30", "as in 30d", "30d", RECENT),
    Slip("0", "write INF", "INF", ALL),
    Slip("6m", "6mo for months", "6mo", ALL[1:]),
    Slip("30m", "1800s for minutes", "1800s", ("new",)),
    Slip("6M", "write 6mo", "6mo", ALL[1:]),
]
ORDINARY_TTLS = {"3600000": "points are kept for 1 hour", "9223372036854775807": "", "1h30m": "", "30d": ""}
"""Each TTL, with what the response must say."""


def filled(text, database=""):
    for word, value in {**WORDS, "DB": database}.items():
        text = text.replace(word, value)
    return text


@pytest.fixture(scope="module")
def ways(node, http):
    with ExitStack() as opened:
        yield WaysIn(node, http, opened)


class Plant:
    """A database with the devices `d` and `rec`."""

    def __init__(self, session):
        self.session, self.path = session, f"root.slips{next(_numbers)}"
        self.now = time.time_ns() // 10**6  # The module may have been imported long ago.
        self.fill()

    def fill(self):
        rows = [(f"{self.path}.rec", at, ["v"], [VALUE]) for at in ELAPSED]
        for name, age in AGES.items():
            rows.append((f"{self.path}.d", self.now - age, ["v", "st"], [VALUE, "bad" if name == "2d" else "ok"]))
        self.session.insert_rows(rows)

    def points(self, where=""):
        times = {row[0] for row in self.session.query(f"SELECT v FROM {self.path}.d {filled(where)}")}
        return tuple(name for name, age in AGES.items() if self.now - age in times)

    def deleted_by(self, send, statement):
        send(filled(statement, self.path))
        left = self.points()
        self.fill()
        return tuple(name for name in ALL if name not in left)


@pytest.fixture
def plant(ways):
    return Plant(ways.session)


def refusal_of(way, *arguments):
    try:
        way.send(*arguments)
    except Refused as refusal:
        return str(refusal)
    pytest.fail(f"{way} has accepted {arguments}")


# -- DELETE ------------------------------------------------------------------------------------------------------------


def test_no_way_in_lets_a_slip_delete_a_point(ways, plant):
    for way in ways.for_changes():
        for slip in CONDITION_SLIPS + DELETE_SLIPS:
            statement = filled(f"DELETE FROM DB.d.* WHERE {slip.text}", plant.path)
            assert filled(slip.remedy) in refusal_of(way, statement), (way, slip)
    for way in ways.for_deletions():
        for number in ("SECONDS", "SECONDS000000000", "DIGITS"):
            assert "nothing was deleted" in refusal_of(way, f"{plant.path}.d.v", int(filled(number))), way
    assert ALL == plant.points()


@pytest.mark.parametrize("slip", CONDITION_SLIPS + DELETE_SLIPS, ids=lambda slip: slip.text)
def test_the_2020_dialect_lets_no_slip_delete_a_point(ways, plant, slip):
    with pytest.raises(RequestError):
        ways.session_2020.execute(filled(f"DELETE FROM DB.d.v WHERE {slip.text}", plant.path))
    assert ALL == plant.points()


@pytest.mark.parametrize("slip", CONDITION_SLIPS + DELETE_SLIPS, ids=lambda slip: slip.text)
def test_the_remedy_for_a_condition_selects_and_deletes_what_was_meant(ways, plant, slip):
    assert slip.meant == plant.points(f"WHERE {slip.corrected}")
    assert slip.meant == plant.deleted_by(ways.session.execute, f"DELETE FROM DB.d.* WHERE {slip.corrected}")


@pytest.mark.slow
def test_each_way_in_takes_the_ordinary_deletions(ways, plant):
    for way in ways.for_changes():
        for condition, selected in ORDINARY_CONDITIONS.items():
            assert selected == plant.deleted_by(way.send, f"DELETE FROM DB.d.* WHERE {condition}"), (way, condition)
        for condition, selected in ORDINARY_IN_RECORDINGS.items():
            way.send(f"DELETE FROM {plant.path}.rec.v WHERE {condition}")
            assert len(ELAPSED) - selected == len(list(ways.session.query(f"SELECT v FROM {plant.path}.rec"))), way
            plant.fill()
    for way in ways.for_deletions():
        way.send(f"{plant.path}.rec.v", ELAPSED[-1])
        way.send(f"{plant.path}.d.v", NOW - 7 * DAY)
        assert RECENT == plant.points(), way
        plant.fill()


def test_each_way_in_tells_a_missing_series_from_a_mistake_in_a_delete(ways, plant):
    for way in ways.for_changes():
        for path in MISSING_SERIES:
            assert "try" not in way.send(f"DELETE FROM {plant.path}.{path} WHERE time < now() - 30d"), (way, path)
        for path, remedy in DOUBTFUL_PATHS.items():
            assert filled(remedy, plant.path) in refusal_of(way, f"DELETE FROM {plant.path}.{path}"), (way, path)
        assert "none of the devices has" in refusal_of(way, f"DELETE FROM {plant.path}.rec.* WHERE st IS NULL"), way
    assert ALL == plant.points()


def test_no_way_in_deletes_the_downsampled_history_along_with_old_points(ways, plant):
    run, means = ways.session.execute, f"{plant.path}_means"
    run(f"CREATE CQ slips BEGIN SELECT avg(v) INTO {means}.d(v) FROM {plant.path}.d GROUP BY(1d) END")
    try:
        for way in ways.for_changes():
            assert "time >= 0" in refusal_of(way, f"DELETE FROM {plant.path}.** WHERE time < now() - 30d"), way
        for way in ways.for_deletions():
            assert "use SET TTL" in refusal_of(way, f"{plant.path}.d.v", NOW - 30 * DAY), way
        assert ALL == plant.points()
        assert OLD == plant.deleted_by(run, "DELETE FROM DB.d.* WHERE time >= 0 AND time < now() - 30d")
    finally:
        run("DROP CQ slips")


def test_no_way_in_drops_databases_if_one_name_is_misspelt(ways, plant):
    for way in ways.for_changes():
        assert "SHOW DATABASES" in refusal_of(way, f"DROP DATABASE {plant.path}, root.slisp"), way
    assert ALL == plant.points()


# -- SELECT ------------------------------------------------------------------------------------------------------------


def test_a_doubtful_query_is_refused_except_for_the_libraries_of_iotdb(ways, plant):
    for way in ways.for_queries():
        for slip in CONDITION_SLIPS:
            query = filled(f"SELECT v FROM DB.d WHERE {slip.text}", plant.path)
            if way.kind is not ClientKind.LIBRARY:
                assert filled(slip.remedy) in refusal_of(way, query), (way, slip)
            else:
                assert filled(slip.remedy) in way.send(query) or way.variant == "for charts", (way, slip)
    for way in ways.for_reads():
        assert "looks like seconds" in way.send(f"{plant.path}.d.v", int(WORDS["SECONDS"])), way


@pytest.mark.parametrize("listing", ["SHOW DEVICES DB.{}", "COUNT DEVICES DB.{}", "SHOW TIMESERIES DB.{}.v"])
def test_the_time_of_a_listing_is_judged_like_that_of_a_select(ways, plant, listing):
    for way in ways.for_queries():
        if way.entrance == "POST /grafana/v1/query/expression":
            continue  # This route takes the parts of a SELECT.
        for slip in [slip for slip in CONDITION_SLIPS if slip.text.startswith("time")]:
            query = filled(f"{listing.format('d')} WHERE {slip.text}", plant.path)
            if way.kind is not ClientKind.LIBRARY:
                assert filled(slip.remedy) in refusal_of(way, query), (way, slip)
            else:
                assert filled(slip.remedy) in way.send(query) or way.variant == "for charts", (way, slip)
    for condition in ORDINARY_IN_RECORDINGS:
        assert 1 == len(list(ways.session.query(filled(f"{listing.format('rec')} WHERE {condition}", plant.path))))
        assert ways.session.warning is None


@pytest.mark.parametrize("form", QUERIES_WITH_A_DURATION)
def test_a_capital_m_is_doubtful_in_each_duration_of_a_query(ways, plant, form):
    query = filled(form.format("120M"), plant.path)
    for way in ways.for_queries():
        if form.startswith("SHOW") and way.entrance == "POST /grafana/v1/query/expression":
            continue  # This route takes the parts of a SELECT.
        if way.kind is not ClientKind.LIBRARY:
            assert "write 120mo" in refusal_of(way, query), way
        else:
            assert "write 120mo" in way.send(query) or way.variant == "for charts", way
    list(ways.session.query(filled(form.format("120mo"), plant.path)))
    assert ways.session.warning is None


@pytest.mark.parametrize("form", CHANGES_WITH_A_DURATION)
def test_a_capital_m_is_doubtful_in_each_duration_of_a_change(ways, plant, form):
    statement, is_query = filled(form.format("1M"), plant.path), form.startswith("CREATE CQ")
    for way in ways.for_changes():
        if is_query and way.kind is ClientKind.LIBRARY:
            assert "write 1mo" in way.send(statement) or way.variant == "for charts", way
            ways.session.execute("DROP CQ unit")
        else:
            assert "write 1mo" in refusal_of(way, statement), way
    ways.session.execute(filled(form.format("1mo"), plant.path))
    if is_query:
        ways.session.execute("DROP CQ unit")


def test_no_way_in_inserts_a_date_of_the_first_century(ways, plant):
    for way in ways.for_changes():
        statement = f"INSERT INTO {plant.path}.d(time, v) VALUES (10-01-27 08:00:00, 1.5)"
        assert "all four digits of its year" in refusal_of(way, statement), way


def test_each_way_in_tells_a_missing_series_from_a_mistake_in_a_query(ways, plant):
    def query_of(path):
        prefix, _, name = f"{plant.path}.{path}".rpartition(".")
        return f"SELECT {name} FROM {prefix}"

    for way in ways.for_queries():
        for path in MISSING_SERIES:
            way.send(query_of(path))
        for path, remedy in DOUBTFUL_PATHS.items():
            if way.kind is ClientKind.LIBRARY:
                way.send(query_of(path))
            else:
                assert filled(remedy, plant.path) in refusal_of(way, query_of(path)), (way, path)


def test_a_doubtful_result_is_refused_except_for_the_libraries_of_iotdb(ways, plant):
    ways.session.insert_rows([(f"{plant.path}.meter", at, ["kwh"], [kwh]) for at, kwh in enumerate((52, 53, 0, 54))])
    for way in ways.for_queries():
        for query, remedy in DOUBTFUL_QUERIES.items():
            if way.kind is not ClientKind.LIBRARY:
                assert remedy in refusal_of(way, filled(query, plant.path)), (way, query)
            else:
                assert remedy in way.send(filled(query, plant.path)) or way.variant == "for charts", (way, query)


def test_each_way_in_takes_the_ordinary_queries_without_a_warning(ways, plant):
    queries = [f"SELECT v FROM DB.d WHERE {condition}" for condition in ORDINARY_CONDITIONS]
    queries += [f"SELECT v FROM DB.rec WHERE {condition}" for condition in ORDINARY_IN_RECORDINGS]
    for way in ways.for_queries():
        for query in queries + ORDINARY_QUERIES:
            assert "warning" not in way.send(filled(query, plant.path)).lower(), (way, query)
    for way in ways.for_reads():
        assert "" == way.send(f"{plant.path}.rec.v", ELAPSED[-1]), way


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT count(v) FROM DB.d GROUP BY([SECONDS, SECONDS9), 1d)",
        """SELECT count(v) FROM DB.d HAVING count(v) > 0 AND "st" = 'ok'""",
        """SELECT CASE WHEN "st" = 'ok' THEN v END FROM DB.d""",
        "SELECT v INTO DB.copy(v) FROM DB.d WHERE time > SECONDS",
        """CREATE CQ q BEGIN SELECT avg(v) INTO DB_m.d(v) FROM DB.d WHERE "st" != 'ok' GROUP BY(1d) END""",
    ],
)
def test_the_other_clauses_of_a_query_are_judged_too(ways, plant, statement):
    way = next(ways.for_queries())
    assert re.search("looks like seconds|only strings", refusal_of(way, filled(statement, plant.path)))


# -- TTL ---------------------------------------------------------------------------------------------------------------


def test_no_way_in_sets_a_ttl_in_a_wrong_unit(ways, plant):
    forms = (
        "SET TTL TO DB {}",
        "ALTER DATABASE DB WITH DATA_REGION_GROUP_NUM=1, TTL={}",
        "CREATE DATABASE DB_new WITH TTL={}",
    )
    for way in ways.for_changes():
        for slip, form in [(slip, form) for slip in TTL_SLIPS for form in forms]:
            assert slip.remedy in refusal_of(way, filled(form.format(slip.text), plant.path)), (way, slip)
    for slip in [slip for slip in TTL_SLIPS if slip.text != "0"]:  # In InfluxQL, 0 means for ever.
        assert slip.remedy in ways.influxql(f"CREATE DATABASE {plant.path[5:]}_new WITH DURATION {slip.text}")
    assert ALL == plant.points()
    assert [] == list(ways.session.query(f"SHOW DATABASES {plant.path}_new"))


@pytest.mark.parametrize("slip", TTL_SLIPS, ids=lambda slip: slip.text)
def test_the_remedy_for_a_ttl_keeps_what_was_meant(ways, plant, slip):
    ways.session.execute(f"SET TTL TO {plant.path} {slip.corrected}")
    assert slip.meant == plant.points()
    assert "" == ways.influxql(f"CREATE DATABASE {plant.path[5:]}_new WITH DURATION {slip.corrected}")


def test_each_way_in_takes_the_ordinary_ttls(ways, plant):
    for way in ways.for_changes():
        for ttl, answer in ORDINARY_TTLS.items():
            said = way.send(f"SET TTL TO {plant.path} {ttl}")
            assert answer in said or way.entrance.startswith(("Cursor", "POST /api/sql")), (way, ttl)
        if way.kind is ClientKind.TOOL:
            assert "5400s for minutes" in refusal_of(way, f"SET TTL TO {plant.path} 90m"), way
        else:
            way.send(f"SET TTL TO {plant.path} 90m")


# -- writes ------------------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module", params=["ms", *(pytest.param(unit, marks=pytest.mark.slow) for unit in ("us", "ns"))])
def ways_of_any_unit(request, tmp_path_factory):
    if request.param == "ms":
        yield request.getfixturevalue("ways")
        return
    with ExitStack() as opened:
        node = opened.enter_context(rig.one_node(tmp_path_factory.mktemp("unit"), timestamp_precision=request.param))
        yield WaysIn(node, opened.enter_context(gateway([node.client_address])), opened)


def times_of(ways, device):
    return [row[0] for row in ways.session.query(f"SELECT v FROM {device}")]


def test_no_way_in_writes_a_time_in_a_wrong_unit(ways_of_any_unit):
    ways, database = ways_of_any_unit, f"root.slips{next(_numbers)}"
    per_second, seconds = ways.session.precision.per_second, int(WORDS["SECONDS"])
    in_units = [seconds * 10**digits for digits in (0, 3, 6, 9) if 10**digits != per_second]
    for number, way in enumerate(ways.for_rows()):
        device = f"{database}.d{number}"
        # First the series is new. Then it has a point, and the node has prepared its single rows.
        for _ in range(2):
            for wrong in [*in_units, int(WORDS["DIGITS"])]:
                assert re.search("looks like|precision", refusal_of(way, device, wrong)), (way, wrong)
            factor = re.search("Multiply it by ([0-9,]+)", refusal_of(way, device, seconds))[1]
            way.send(device, seconds * int(factor.replace(",", "")))
        assert "looks like seconds" in refusal_of(way, device, 631_152_000), way
        assert [seconds * per_second] == times_of(ways, device), way


@pytest.mark.parametrize("method", ["insertBatch", "insertRowInBatch", "insertRowInBatch, sparse"])
def test_a_generated_client_loses_no_value_to_an_equal_time(ways, plant, method):
    def send(session_id, *values):
        device, count = f"{plant.path}.e", len(values)
        if method == "insertBatch":
            columns = struct.pack(f">{count}d", *values), struct.pack(">q", NOW) * count, [DataType.DOUBLE]
            return ways.generated.insertBatch(rig.RPC.TSBatchInsertionReq(session_id, device, ["v"], *columns, count))
        others = range(200 if "sparse" in method else 1)
        names = [["v"]] * count + [[f"w{number}"] for number in others]
        texts = [[str(value)] for value in (*values, *others)]
        request = rig.RPC.TSInsertInBatchReq(session_id, [device] * len(names), names, texts, [NOW] * len(names))
        return ways.generated.insertRowInBatch(request)

    def stored():
        return [row[1] for row in ways.session.query(f"SELECT v FROM {plant.path}.e")]

    with pytest.raises(Refused, match=rf"{plant.path}.e.v at {NOW} would be overwritten.*the key keep_last"):
        of_2020(send(ways.id, 1.5, 2.5))
    assert [] == stored()
    of_2020(send(ways.id, 1.5, 1.5))
    assert [1.5] == stored()
    login = rig.RPC.TSOpenSessionReq(0, "root", "root", {"sql": "current", "keep_last": ""})
    with rig.stock("ClientExtension", ways.address) as client, patch.object(ways, "generated", client):
        of_2020(send(client.openSession(login).sessionId, 1.5, 2.5))
    assert [2.5] == stored()


def test_a_recording_that_counts_from_zero_never_stops(ways_of_any_unit):
    ways, database = ways_of_any_unit, f"root.slips{next(_numbers)}"
    times = [0, int(WORDS["DIGITS"]), 10**8, int(WORDS["SECONDS"])]
    for number, way in enumerate(ways.for_rows()):
        device = f"{database}.d{number}"
        assert "begin it with a point at the time 0" in refusal_of(way, device, times[-1]), way
        for at in times:
            way.send(device, at)
        assert times == times_of(ways, device), way


def test_a_recording_in_lines_of_a_finer_unit_never_stops(ways):
    """The node never sees the digits that show these slips, so the gateway asks it about the stored points."""
    name, run = f"slips{next(_numbers)}", ways.session.execute
    run(f"CREATE USER {name} 'a long password'")
    run(f"GRANT WRITE_DATA ON root.{name}.** TO USER {name}")

    def send(head, time_ns):
        return ways.http.post("/write", f"{head} v={VALUE} {time_ns}", headers={}, db=name, u=name, p="a long password")

    assert "begin it with a point at the time 0" in send("rig,id=a", NOW).json["message"]
    assert [204, 204] == [send("rig,id=a", at).status for at in (0, NOW)]
    assert [0, NOW // 10**6] == times_of(ways, f"root.{name}.rig.a")
    assert 204 == send("rig,id=b", NOW * 10**6).status
    assert "set precision=ms" in send("rig,id=b", NOW).json["message"]
    assert 204 == ways.http.post("/write", f"rig,id=a v={VALUE} {NOW + 10**6}", db=name).status
    with InternalSession([ways.address], name, "a long password") as collector:
        assert [f"root.{name}.rig.a"] == collector.find_recordings(
            [f"root.{name}.rig.a", f"{Plant(ways.session).path}.rec"]
        )


# -- who is exempt -----------------------------------------------------------------------------------------------------


def test_clients_of_iotdb_0_10_keep_their_behaviour(node, plant):
    seconds = int(WORDS["SECONDS"])
    with rig.logged_in(node) as old:
        for at in (seconds, seconds * 10**9):
            assert 200 == rig.code(old.insert(f"{plant.path}.d", at, v="2.5"))
        assert 200 == rig.code(old.delete(seconds * 10**9, f"{plant.path}.d.v"))
        request = rig.RPC.TSExecuteStatementReq(old.id, f"SET TTL TO {plant.path} 30", 1)
        assert 200 == rig.code(old.client.executeStatement(request).status)
    assert () == plant.points()


def test_programs_that_copy_points_carry_any_time(node, ways, plant):
    seconds = int(WORDS["SECONDS"])
    with InternalSession([node.client_address]) as copier:
        copier.insert_row(f"{plant.path}.d", seconds, ["v"], [VALUE])
    ways.session.execute(f"SELECT v INTO {plant.path}.copy(v) FROM {plant.path}.d WHERE time < 1971-01-01")
    assert [seconds] == times_of(ways, f"{plant.path}.copy")


NO_WAY_FOR_SLIPS = {
    "They take no time, condition or TTL": rf"""
        ({CURRENT}|{V2020})(openSession|closeSession|requestStatementId|[gs]etTimeZone|getProperties|setStorageGroup
            |create(Multi|Aligned)?Timeseries|test\w+|fetchResults(V2)?|fetchMetadata|(close|cancel)Operation
            |\w+SchemaTemplate|executeFastLastDataQuery\w+|report|health|hasDefaultPassword|reportRefusal|mayMaintain
            |reportMoves|reportJob|tagKeys|claimTagKeys|claimUnits|findRecordings|schemaVersion|listDevices
            |findRelations|storeRelation|dropRelation)
        | GET\ /(ping|livez.*|readyz.*|health|metrics|metrics/series|settings|grafana/v1/login)
        | GET\ /api/(login|cluster|tree|search)
        | POST\ /(api/v2/query|grafana/v1/node|rest/v./fastLastQuery|api/sql/split) | \w+\ /rest/table/.*
        | (POST|PUT|DELETE)\ /api/uploads(/{{id}})?
        | Session\.(open|close|drop|cancel|create_timeseries|devices|[gs]et_time_zone|paths|properties|report
            |schema_version|set_storage_group)
        | Cursor\.(close|fetch\w+|set\w+)
        | command\ (demo|local|examples|init|install|set-cluster-id|cert|secret|start|stop|restart|status|gateway|add
            |remove|replace|replicas|check|rejoin|reset-password)""",
    "They run as the statements DELETE TIMESERIES and DROP DATABASE": rf"""
        ({CURRENT}|{V2020})(deleteTimeseries|deleteStorageGroups)""",
    "They only read, in standard SQL or by scans, where a time has a type of its own": rf"""
        \w+\ /api/standard_sql.* | {V2020}(\w*[sS]tandardSql|(scan|query)Devices) | Session\.(scan|newest_rows)
        | command\ read""",
    "They copy what is stored": rf"""
        {V2020}(pipe\w+|backup\w+|relayDispute|renameStep|restorePlans|mergeSchema)
        | command\ (backup|restore|pipe|publish|rename|resolve)""",
    "They find the unit of each time in text that the node never receives": r"""
        command\ (import|mqtt) | POST\ /api/uploads/{id}/import""",
    "It runs its query in the session of the command sql": r"command\ export",
}


def all_entrances(node):
    process = Gateway(GatewaySettings(nodes=(node.client_address,)))
    routes = [route for route in routes_of(process, Collectors(process)).routes if hasattr(route, "methods")]
    return {
        *(CURRENT + name for name in structs_v3.INTERFACE.services["IClientRPCService"].methods),
        *(V2020 + name for name in MIRRORED.services["ClientExtension"].methods),
        *(f"{method} {route.path}" for route in routes for method in route.methods if method != "HEAD"),
        *(f"command {name}" for name in SUBCOMMANDS),
        *(
            f"{owner.__name__}.{name}"
            for owner in (Session, dbapi.Cursor)
            for name, _ in getmembers(owner, isfunction)
            if not name.startswith("_")
        ),
    }


def test_each_entrance_is_in_the_table_or_has_a_reason(node, ways):
    lists = ways.for_changes(), ways.for_queries(), ways.for_deletions(), ways.for_reads(), ways.for_rows()
    tested = {way.entrance for some in lists for way in some} | {"GET /query", "POST /query"}
    entrances = all_entrances(node)
    excused = {
        name for name in entrances for names in NO_WAY_FOR_SLIPS.values() if re.fullmatch(names, name, re.VERBOSE)
    }
    assert set() == entrances - tested - excused
    assert set() == (tested - entrances) | (tested & excused)
