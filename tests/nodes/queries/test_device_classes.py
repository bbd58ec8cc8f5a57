"""Samples and batches of devices give the answer that each device gives when it is bound and computed by itself.

`tests/random_sql` compares such answers with an oracle.
"""

import math
from contextlib import ExitStack
from random import Random

import numpy as np
import pytest

from iotdb_cluster import Session
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.aggregate import weighted
from iotdb_cluster.server.query.plan import aggregate_planner, by_device, class_binder, planner
from iotdb_cluster.server.query.plan.binder import Binder
from iotdb_cluster.server.query.plan.class_binder import ClassBinder
from iotdb_cluster.server.query.scan import devices as device_scans
from iotdb_cluster.server.query.scan import row_scan, whole_devices
from tests.client.internal import internal
from tests.nodes.asking import rows

HOUR = 3_600_000
START = 1_711_670_400_000
"""Two days before the clocks change in Berlin, and three days before April."""
TIMES = [START + 5 * HOUR * number for number in range(20)]
KINDS = ("ab", "ab", "ba", "abc", "b", "ca")
VALUES = {"a": range(-3, 9), "b": (-1.5, 0.25, 2.0, 7.5, 8.0, math.nan), "c": ("x", "y", "")}
FUNCTIONS = ("count", "min_time", "max_time", "first_value", "last_value")
OF_NUMBERS = (*FUNCTIONS, "sum", "avg", "min_value", "max_value", "extreme")
CONDITIONS = (
    *("a > 2", "b >= 2 OR a = 0", "b > 0 AND c != 'x'", "NOT b < 1", "a IN (1, 2, 3)", "a + b > 1", "a > b"),
    *("b IS NULL", "c LIKE 'x%' OR a < 0", f"a > 4 OR time > {TIMES[12]}", "diff(a) > 0", "a > 0 AND b * 2 < 9"),
)
EXPRESSIONS = (
    *("a * 2", "a + b", "CASE WHEN a > 2 THEN c ELSE 'low' END", "upper(c)", "b IS NULL", "diff(a)", "derivative(b)"),
    *("diff(a, 'ignoreNull'='false')", "top_k(b, 'k'='2')", "M4(a, 'windowSize'='6')", "change_points(c)"),
)
AGGREGATES = (
    *("sum(a) + count(b)", "stddev(a)", "var_pop(*)", "max_by(c, a)", "min_by(time, b)", "mode(*)", "avg(a * b)"),
    *("count_if(a > 1, keep >= 2)", "time_duration(b)", "max_time(a + b)", "sum(diff(a))", "diff(count(a))"),
)
MERGED = ("stddev(a)", "var_pop(b)", "avg(a * b)", "sum(a * 2)", "time_duration(*)", "count(b IS NULL)", "sum(diff(a))")
WEIGHTED = (
    *("increase(a)", "time_weighted_avg(b)", "time_weighted_avg(a, 'method'='linear', 'max_gap'='20h')"),
    *("time_in_state(c, 'value'='x')", "increase(CASE WHEN a > 0 THEN a END)", "time_weighted_sum(b) / count(a)"),
)
ROW_GROUPS = ("SESSION(6h)", "VARIATION(a, 3)", "VARIATION(c)", "CONDITION(a > 1, KEEP >= 1)", "COUNT(b, 2)")
ORDERS = ("TIME", "TIME DESC", "DEVICE DESC", "DEVICE, TIME DESC")
PASSWORD = "viewer-secret"


def write_fleet(session, db, random):
    """Devices of a few kinds, with late points, deletions, later series, aliases, tags, and one below another."""
    session.execute(f"CREATE DATABASE {db}" + random.choice(["", " WITH DATA_REGION_GROUP_NUM=3"]))
    internal(session).tag_keys(f"{db}.m", ["hall", "id"])
    devices = [f"{db}.m.h{random.randrange(4)}.d{number}" for number in random.sample(range(99), 36)]
    devices += [f"{db}.m.h1.`x.y`", *random.choice([[], [f"{db}.m.h0", f"{devices[0]}.inner"]])]
    kinds = {device: random.choice(KINDS) for device in devices}
    for times, share in ((TIMES[:6], 1), (TIMES[4:], 0.5), (TIMES, 0.2)):
        session.execute("FLUSH")
        for device in random.sample(devices, int(share * len(devices))):
            names = list(kinds[device] if random.random() < 0.8 else random.choice("abc"))
            own = [(time, [random.choice(VALUES[name]) for name in names]) for time in random.sample(times, 4)]
            session.insert_rows([(device, time, names, values) for time, values in own])
    session.execute(f"DELETE FROM {db}.m.h2.*.a WHERE time < {TIMES[9]}")
    session.execute(f"DELETE FROM {db}.m.h3.** WHERE time > {TIMES[2]}")
    # Only a series whose path has no tags can have a `hall` of its own.
    for device, tag in (("odd", "unit"), ("odd.below", "hall")):
        session.execute(f"CREATE TIMESERIES {db}.m.h2.{device}.z(a) INT64 TAGS({tag}=own)")
        session.execute(f"INSERT INTO {db}.m.h2.{device}(time, z) VALUES ({TIMES[9]}, 5)")
    session.execute(f"CREATE USER viewer_{db[5:]} '{PASSWORD}'")
    session.execute(f"GRANT READ_DATA ON {db}.m.h1.**, {devices[1]}.b, {devices[2]}.a TO USER viewer_{db[5:]}")


def random_statement(random, db):
    def sometimes(share, *choices):
        return random.choice(choices) if random.random() < share else ""

    form = random.choice(["rows", "rows", "device", "device", "device", "weighted", "level", "level", "tags", "tags"])
    by_device = form in ("rows", "device", "weighted")
    names = random.sample(["a", "b", "c", "*"], random.randint(1, 2))
    items = [f"{random.choice(OF_NUMBERS if name in 'ab' else FUNCTIONS)}({name})" for name in names]
    items = names if form == "rows" else items
    if extra := sometimes(0.6 if by_device else 0.3, *(EXPRESSIONS if form == "rows" else AGGREGATES)):
        items = [*items[: random.randrange(2)], extra]
    if extra := sometimes(
        {"weighted": 1, "tags": 0.3, "level": 0.1}.get(form, 0), *(WEIGHTED if by_device else MERGED)
    ):
        items = [*items[: random.randrange(2)], extra, sometimes(0.3 * by_device, *WEIGHTED)]
    if form == "device" and random.random() < 0.05:
        items = ["count_time(*)"]
    sources = random.choice([f"{db}.**", f"{db}.m.*.*", f"{db}.m.*.*", f"{db}.m.h1.*", f"{db}.m.h2.*, {db}.m.*.d1*"])
    times = sometimes(0.6, f"time >= {TIMES[8]}", f"time < {TIMES[3]}", "time < 5", f"time != {TIMES[5]}")
    values = sometimes({"level": 0.05, "weighted": 0.05, "tags": 0.7}.get(form, 0.4), *CONDITIONS)
    where = " AND ".join(f"({each})" for each in (times, values) if each)
    lengths = random.choice(["7h", "1d", "1d", "1mo", "30h", "5h, 10h", "12h, 8h", "2d, 1d"])
    windows = (f"([{START + HOUR}, {TIMES[-2]}), {lengths})", f"(({START}, {TIMES[-1]}], {lengths})")
    windows += (random.choice(ROW_GROUPS),) * (form in ("rows", "device"))
    merged = {"level": f"LEVEL = {random.choice(['1', '3', '2, 3', '4'])}", "tags": "TAGS(hall)"}.get(form)
    groups = ", ".join(filter(None, [sometimes(0.6 * (form != "rows"), *windows), merged]))
    by_value = "a DESC" if form == "rows" else "max_value(a) DESC"
    words = [
        f"SELECT {', '.join(filter(None, items))} FROM {sources}",
        where and f"WHERE {where}",
        groups and f"GROUP BY {groups}",
        sometimes(0.2 * (form in ("device", "level")), "HAVING count(a) > 1"),
        sometimes(0.4 * by_device, *[f"ORDER BY {key}" for key in (*ORDERS, by_value, f"DEVICE, {by_value}")]),
        sometimes(0.2, "FILL(PREVIOUS)", "FILL(LINEAR)", "FILL(PREVIOUS, 6h)", "FILL(4)"),
        sometimes(0.3 * (form != "tags"), "LIMIT 7", "LIMIT 20 OFFSET 9", "SLIMIT 1"),
        "ALIGN BY DEVICE" * by_device,
    ]
    return " ".join(filter(None, words))


def rounded(cell):
    """The last digits depend on the order of the additions."""
    return float(f"{cell:.12g}") if isinstance(cell, float) else cell


def outcome(session, statement):
    try:
        with session.query(statement) as result:
            found = [result.columns, *[repr([*map(rounded, row)]) for row in result]]
            # With LIMIT, the warnings depend on how many devices were read ahead.
            return found, None if " LIMIT" in statement else session.warning
    except RequestError as error:
        return error.message


HANG_MS = 200_000
"""A product of two paths over all devices takes over ten seconds."""


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in (0, *range(2, 16)))])
def test_samples_give_the_answer_of_all_series(trio, new_name, seed, monkeypatch):
    random, db = Random(seed), new_name()
    monkeypatch.setattr(class_binder, "MANY_MATCHES", 1)
    if seed % 2:
        monkeypatch.setattr(by_device, "BLOCK_CELLS", 300)
        monkeypatch.setattr(whole_devices, "BATCH_CELLS", 100)
        monkeypatch.setattr(device_scans, "PAGE_CELLS", 150)
        monkeypatch.setattr(weighted, "BATCH_CELLS", 40)
    bound, sampled = ClassBinder.bound, []

    async def noting_samples(*arguments):
        sampled.append(await bound(*arguments))
        return sampled[-1]

    async def without_samples(*arguments):
        return None

    with ExitStack() as stack:
        sessions = [
            stack.enter_context(
                InternalSession([node.client_address], dialect=dialect, time_zone="Europe/Berlin", timeout_ms=HANG_MS)
            )
            for node in trio
            for dialect in ("current", "2020")
        ]
        write_fleet(sessions[0], db, random)
        for dialect in ("current", "current", "2020"):
            viewer = InternalSession(
                [trio[0].client_address], f"viewer_{db[5:]}", PASSWORD, dialect=dialect, timeout_ms=HANG_MS
            )
            sessions.append(stack.enter_context(viewer))
        for _ in range(100):
            session, statement = random.choice(sessions), random_statement(random, db)
            monkeypatch.setattr(ClassBinder, "bound", without_samples)
            in_batches = outcome(session, statement)
            with monkeypatch.context() as patch:
                patch.setattr(planner, "device_scopes", lambda *arguments: None)
                patch.setattr(aggregate_planner, "can_scan_aggregates", lambda *arguments: False)
                patch.setattr(aggregate_planner.AggregatePlanner, "_read_ahead", lambda self, inputs, parts: inputs)
                expected = outcome(session, statement)
            assert expected == in_batches, (sessions.index(session), statement)
            monkeypatch.setattr(ClassBinder, "bound", noting_samples)
            assert expected == outcome(session, statement), (sessions.index(session), statement)
    assert sum(each is not None for each in sampled) >= 30


@pytest.fixture
def line(node, new_name):
    """A session, and a database with 200 devices. Only the first three have a point after the time 1."""
    db = new_name()
    with InternalSession([node.client_address]) as session:
        for time, count in ((1, 200), (2, 3)):
            session.execute("FLUSH")
            devices = np.array([f"{db}.d{number:03}" for number in range(count)])
            session.insert_table({"device": devices, "time": np.full(count, time), "a": np.arange(count)})
        yield session, db


@pytest.mark.parametrize(
    ("statement", "row_count", "series_count"),
    [
        ("SELECT a FROM {}.** WHERE time > 1 ALIGN BY DEVICE", 3, 1),
        ("SELECT stddev(a * 2) FROM {}.** GROUP BY SESSION(1ms) ALIGN BY DEVICE", 200, 1),
        ("SELECT avg(a) FROM {}.** GROUP BY ([0, 4), 2ms) ALIGN BY DEVICE", 400, 1),
        ("SELECT count(a) FROM {}.** WHERE a > 5 ALIGN BY DEVICE", 200, 1),
        ("SELECT avg(a) FROM {}.** GROUP BY ([0, 4), 2ms), LEVEL = 1", 2, 1),
        ("SELECT stddev(a) FROM {}.** GROUP BY LEVEL = 1", 1, 1),
        ("SELECT avg(a) FROM {}.** WHERE a > 5 GROUP BY TAGS(hall)", 1, 1),
        ("SELECT stddev(a * 2) FROM {}.** WHERE a % 2 = 1 GROUP BY ([0, 4), 2ms), TAGS(hall)", 2, 1),
        ("SELECT increase(a), count(a) FROM {}.** ALIGN BY DEVICE", 200, 1),
        ("SELECT time_weighted_avg(a, 'method'='linear') FROM {}.** WHERE time < 2 ALIGN BY DEVICE", 200, 1),
        ("SELECT increase(a) FROM {}.** ORDER BY increase(a) DESC LIMIT 5 ALIGN BY DEVICE", 5, 1),
        ("SHOW DEVICES {}.** WHERE time > 1", 3, 0),
    ],
)
def test_only_samples_are_bound_and_no_series_is_read_by_itself(line, statement, row_count, series_count, monkeypatch):
    session, db = line
    bind, series = Binder.bind, []
    monkeypatch.setattr(
        Binder, "bind", lambda self, found, spare: series.extend(*found.values()) or bind(self, found, spare)
    )
    monkeypatch.delattr(row_scan, "RowPlan")
    assert row_count == len(rows(session, statement.format(db)))
    assert series_count == len(series)


def test_a_time_in_seconds_is_judged_by_more_devices_than_the_sample(node, line):
    _, db = line
    with Session([node.client_address]) as session:
        session.insert_row(f"{db}.d100", 1_710_313_200_000, ["a"], [1])
        with pytest.raises(RequestError, match="looks like seconds"):
            session.query(f"SELECT a FROM {db}.* WHERE time > 1710313200 ALIGN BY DEVICE")


def test_a_repeated_statement_sees_each_change_of_the_schema(line):
    session, db = line
    for change, counts in (
        (f"INSERT INTO {db}.other(time, z) VALUES (1, 1)", {"NULL": 203}),
        (f"INSERT INTO {db}.new(time, a) VALUES (1, 1)", {"NULL": 204}),
        (f"ALTER TIMESERIES {db}.other.z UPSERT ALIAS=a", {"NULL": 205}),
        (f"ALTER TIMESERIES {db}.d001.a ADD TAGS hall=north", {"NULL": 203, "north": 2}),
        (f"DELETE TIMESERIES {db}.d001.a", {"NULL": 203}),
    ):
        session.execute(change)
        assert counts == dict(rows(session, f"SELECT count(a) FROM {db}.* GROUP BY TAGS(hall)"))


@pytest.mark.parametrize("batch_cells", [3, 50, 1 << 18])
def test_the_rows_of_merged_series_come_from_scans_unless_a_device_is_too_long(line, batch_cells, monkeypatch):
    session, db = line
    plan, alone = row_scan.RowPlan, set()
    monkeypatch.setattr(row_scan, "RowPlan", lambda known, *rest: alone.add(known[0].path) or plan(known, *rest))
    monkeypatch.setattr(whole_devices, "BATCH_CELLS", batch_cells)
    ((variance,),) = rows(session, f"SELECT var_pop(a) FROM {db}.* GROUP BY LEVEL = 1")
    assert pytest.approx(np.var([*range(200), 0, 1, 2])) == variance
    assert (batch_cells == 3) == (f"{db}.d000.a" in alone)
    found = rows(session, f"SELECT sum(a * 2) FROM {db}.* WHERE time > 1 GROUP BY ([0, 4), 2ms), LEVEL = 1")
    assert [(0, None), (2, 6)] == found


@pytest.mark.parametrize("item", ["sum(a)", "a + 0"])
def test_a_refusal_names_its_device_and_not_the_sample(line, item):
    session, db = line
    session.execute(f"INSERT INTO {db}.d150(time, a) VALUES (3, {2**53 + 1})")
    with pytest.raises(RequestError, match=r"d150\.a.*: the result is DOUBLE"):
        rows(session, f"SELECT {item} FROM {db}.* ALIGN BY DEVICE")


@pytest.mark.parametrize(
    ("item", "rest", "refusal"),
    [
        ("increase(a)", "ALIGN BY DEVICE", r"increase of \S+d150\.a: the result is DOUBLE"),
        ("sum(a)", "WHERE a > 0 GROUP BY TAGS(hall)", r"sum\(a\): the result is DOUBLE"),
        ("max_value(a + 0)", "WHERE a > 0 GROUP BY TAGS(hall)", r"d150\.a.*: the result is DOUBLE"),
    ],
)
def test_merged_and_weighted_classes_keep_their_refusals(line, item, rest, refusal):
    session, db = line
    session.execute(f"INSERT INTO {db}.d150(time, a) VALUES (3, {2**60 + 1})")
    with pytest.raises(RequestError, match=refusal):
        rows(session, f"SELECT {item} FROM {db}.* {rest}")


def test_a_warning_about_a_restart_names_its_device_and_not_the_sample(line):
    session, db = line
    session.execute(f"INSERT INTO {db}.d150(time, a) VALUES (3, 1)")
    rows(session, f"SELECT increase(a) FROM {db}.* ALIGN BY DEVICE")
    assert f"restart from zero, first of {db}.d150.a" in session.warning


@pytest.mark.parametrize("value", [2**60 + 1, 1], ids=["refusal", "warning"])
@pytest.mark.parametrize(
    ("clauses", "row_count"),
    [("LIMIT 301", 301), ("OFFSET 302", 98), ("ORDER BY DEVICE DESC LIMIT 98", 98), ("LIMIT 2 OFFSET 302", 2)],
)
def test_a_weighted_aggregate_ignores_the_windows_that_limit_and_offset_leave_out(line, value, clauses, row_count):
    session, db = line
    session.execute(f"INSERT INTO {db}.d150(time, a) VALUES (3, {value})")
    statement = f"SELECT increase(a) FROM {db}.* GROUP BY ([0, 4), 2ms) {clauses} ALIGN BY DEVICE"
    assert row_count == len(rows(session, statement))
    assert not session.warning


@pytest.mark.parametrize("batch_cells", [3, 1 << 18])
@pytest.mark.parametrize("condition", ["b > 1", "b * 2 > 2", "b > 1 OR c = 1", "b IS NULL", "b > 1 AND time > 1"])
def test_each_class_of_a_group_is_tested_with_its_own_series(line, condition, batch_cells, monkeypatch):
    """Most devices lack `b`. One has it as an integer, one as a decimal, and one under an alias."""
    session, db = line
    monkeypatch.setattr(whole_devices, "BATCH_CELLS", batch_cells)
    session.execute(f"CREATE TIMESERIES {db}.d002.z(b) INT32")
    for device, name, values in (("d000", "b", (2, 1)), ("d001", "b", (0.5, 1.5)), ("d002", "z", (7, 7))):
        session.execute(f"INSERT INTO {db}.{device}(time, {name}) VALUES (1, {values[0]}), (2, {values[1]})")
    session.execute(f"ALTER TIMESERIES {db}.d001.a ADD TAGS hall=north")
    counts = {"b IS NULL": (197, 0), "b > 1 AND time > 1": (1, 1)}.get(condition, (3, 1))
    found = rows(session, f"SELECT count(a) FROM {db}.* WHERE {condition} GROUP BY TAGS(hall)")
    assert dict(zip(("NULL", "north"), counts, strict=True)) == dict(found)


@pytest.mark.parametrize(
    ("statement", "result"),
    [
        ("SELECT count(*.a) FROM {0} WHERE d001.a = 1 GROUP BY TAGS(hall)", 203),
        ("SELECT count(a) FROM {0}.* WHERE {0}.d001.a = 1 GROUP BY TAGS(hall)", 203),
        ("SELECT count(a IS NULL) FROM {0}.* GROUP BY TAGS(hall)", 400),
        ("SELECT count(a * b) FROM {0}.* GROUP BY LEVEL = 1", 200),
        ("SELECT count(a) FROM {0}.* WHERE {0}.d001.a = 1 GROUP BY LEVEL = 1", 203),
        ("SELECT count_if(a < 9, keep >= 1) FROM {0}.* WHERE a >= 0 GROUP BY TAGS(hall)", 9),
    ],
)
def test_a_result_that_depends_on_other_devices_is_not_merged_from_classes(line, statement, result):
    session, db = line
    session.execute(f"INSERT INTO {db}.d007(time, b) VALUES (1, 1)")
    assert [result] == [row[-1] for row in rows(session, statement.format(db))]


def test_a_device_that_is_read_alone_keeps_its_own_types(line, monkeypatch):
    session, db = line
    monkeypatch.setattr(whole_devices, "BATCH_CELLS", 3)
    for device, values in (("c", (0.25, 0.5)), ("e", (1_000, 2_000))):
        session.execute(f"INSERT INTO {db}.{device}(time, a) VALUES (1, {values[0]}), (2, {values[1]})")
    session.execute(f"ALTER TIMESERIES {db}.d000.a SET DATA TYPE DOUBLE")
    found = rows(session, f"SELECT sum(a * 2) FROM {db}.* WHERE a * 2 < 2 OR a * 2 > 999 GROUP BY TAGS(hall)")
    assert [("NULL", 6_001.5)] == found


@pytest.mark.parametrize("hall", ["a", "p"], ids=["the first group", "the last group"])
def test_a_group_in_which_no_device_has_all_series_of_a_call_does_not_affect_the_others(line, hall):
    session, db = line
    for series in ("d007.b", "d008.c"):
        session.execute(f"CREATE TIMESERIES {db}.{series} INT32 TAGS(hall={hall})")
    session.execute(f"ALTER TIMESERIES {db}.d007.a ADD TAGS hall=north")
    found = rows(session, f"SELECT count(a * 2), count(b * c) FROM {db}.* WHERE a > 5 GROUP BY TAGS(hall)")
    assert {("NULL", 193, None), ("north", 1, None), (hall, None, 0)} == set(found)


def test_a_refusal_for_the_tags_of_a_single_device_names_its_series(line):
    session, db = line
    names = [f"s{number}" for number in range(class_binder.MANY_MATCHES)]
    session.insert_rows([(f"{db}.wide", 1, names, [2**60 + 1] * len(names))])
    with pytest.raises(RequestError, match=r"wide\.s\d+\): the result is DOUBLE"):
        rows(session, f"SELECT sum(*) FROM {db}.wide WHERE s0 > 0 GROUP BY TAGS(hall)")


def test_the_newest_rows_are_found_behind_many_newer_ones_that_fail_the_condition(line):
    session, db = line
    found = rows(session, f"SELECT a FROM {db}.* WHERE a * 2 > 394 ORDER BY TIME DESC LIMIT 1 ALIGN BY DEVICE")
    assert [(1, f"{db}.d198", 198)] == found


@pytest.mark.parametrize(("value", "type_name"), [("'x'", "TEXT"), ("true", "BOOLEAN")])
def test_merged_series_of_unlike_types_have_a_count_but_no_first_value(line, value, type_name):
    session, db = line
    session.execute(f"INSERT INTO {db}.odd(time, a) VALUES (3, {value})")
    assert [(204,)] == rows(session, f"SELECT count(a) FROM {db}.* GROUP BY LEVEL = 1")
    with pytest.raises(RequestError, match=f"merges series of the types .*{type_name}"):
        rows(session, f"SELECT first_value(a) FROM {db}.* GROUP BY LEVEL = 1")
