"""SELECTs that once had a wrong answer or an internal error."""

import struct

import pytest

from iotdb_cluster.server.query.functions.partial_aggregates import PartialAggregates
from iotdb_cluster.server.query.functions.windows import BLOCK_CELLS
from iotdb_cluster.types.schema import DataType
from tests.nodes.asking import ask, do
from tests.nodes.rig import code, logged_in, spread_names


def write(session, device, data_type, points, *, name="s"):
    """Points of one series; texts as str."""
    times = struct.pack(f">{len(points)}q", *points)
    if data_type is DataType.TEXT:
        texts = [text.encode() for text in points.values()]
        values = b"".join(struct.pack(">i", len(text)) + text for text in texts)
    else:
        form = {DataType.BOOLEAN: "?", DataType.INT32: "i", DataType.INT64: "q", DataType.DOUBLE: "d"}[data_type]
        values = struct.pack(f">{len(points)}{form}", *points.values())
    answer = session.insert_batch(device, [name], [int(data_type)], len(points), times, values)
    assert 200 == code(answer.status), answer.status


def write_many(session, device, count):
    """Series `s0`, `s1`, ... with the value 7 at the time 5."""
    names, types = [f"s{number}" for number in range(count)], [int(DataType.INT64)] * count
    answer = session.insert_batch(device, names, types, 1, struct.pack(">q", 5), struct.pack(">q", 7) * count)
    assert 200 == code(answer.status)


@pytest.mark.parametrize("function", ["min_value", "max_value", "first_value", "last_value"])
def test_a_text_series_without_a_value_in_a_window(session, database, function):
    write(session, f"{database}.d", DataType.TEXT, {1: "a", 5: "b"}, name="t")
    write(session, f"{database}.d", DataType.INT64, {1: 1, 9: 9}, name="n")
    assert [[None, 1]] == ask(session, f"SELECT {function}(t), count(n) FROM {database}.d WHERE time > 5").values
    windows = ask(session, f"SELECT {function}(t) FROM {database}.d GROUP BY([0, 11], 4ms)")
    assert [[0, "a"], [4, "b"], [8, None]] == windows.rows


@pytest.mark.parametrize(
    ("functions", "expected"), [("last_value(a), first_value(b)", [None, 7]), ("min_time(b), max_time(a)", [5, None])]
)
def test_one_end_of_a_series_beside_the_other_end_of_a_silent_one(session, database, functions, expected):
    write(session, f"{database}.d", DataType.INT64, {1: 1}, name="a")
    do(session, "FLUSH")
    write(session, f"{database}.e", DataType.INT64, {5: 7, 6: 8}, name="b")
    assert [expected] == ask(session, f"SELECT {functions} FROM {database}.* WHERE time > 2").values


def test_a_text_series_of_another_node_without_a_value_in_a_window(trio, new_name):
    with logged_in(trio[0]) as session:
        for group in spread_names(trio[0], new_name, 3):
            assert 200 == code(session.set_storage_group(group))
            write(session, f"{group}.d", DataType.TEXT, {1: "a"})
            result = ask(session, f"SELECT last_value(s), max_time(s) FROM {group}.d GROUP BY([0, 3], 2ms)")
            assert [[0, "a", 1], [2, None, None]] == result.rows


def test_a_column_of_group_by_device_has_one_type_whichever_path_selects_it(session, database):
    write(session, f"{database}.pa.x", DataType.INT64, {1: 5})
    write(session, f"{database}.pb.y", DataType.BOOLEAN, {1: True})
    refused = ask(session, f"SELECT pa, pb FROM {database} GROUP BY DEVICE")
    assert 401 == refused.code
    assert "INT64" in refused.message and "BOOLEAN" in refused.message
    counted = ask(session, f"SELECT count(pa), count(pb) FROM {database} GROUP BY DEVICE")
    assert [[f"{database}.pa.x", 1], [f"{database}.pb.y", 1]] == counted.values


@pytest.mark.parametrize("data_type", [DataType.INT32, DataType.INT64])
def test_integers_are_filled_with_their_share_of_the_difference(session, database, data_type):
    write(session, f"{database}.d", data_type, {0: 0, 5_000: -2, 7_000: 77, 7_014: -45})
    kind = data_type.name.lower()
    for time, value in ((6_000, 37), (6_999, 76), (5_001, -2), (7_007, 16), (2_500, -1), (1, 0)):
        filled = ask(session, f"SELECT s FROM {database}.d WHERE time = {time} FILL({kind}[linear])")
        assert [[time, value]] == filled.rows


@pytest.fixture
def made(monkeypatch):
    """For each array of windows that is made, how many windows it has."""
    counts = []
    original = PartialAggregates.__init__

    def counted(self, data_type, grid, functions, series=1, count_strings=None):
        counts.append(grid.count * series)
        original(self, data_type, grid, functions, series, count_strings)

    monkeypatch.setattr(PartialAggregates, "__init__", counted)
    return counts


def test_windows_before_the_offset_and_behind_the_limit_are_not_made(session, database, made):
    for number in range(3):
        write(session, f"{database}.d{number}", DataType.INT64, {0: 1, 4_000_000_000_000: number})
    last = "GROUP BY([0, 4000000000000], 1s)"
    found = ask(session, f"SELECT count(s), last_value(s) FROM {database}.d2 {last} LIMIT 5 OFFSET 2000000000")
    assert [[2_000_000_000_000 + 1_000 * number, 0, None] for number in range(5)] == found.rows
    found = ask(session, f"SELECT count(s), last_value(s) FROM {database}.d2 {last} LIMIT 5 OFFSET 2147483647")
    assert [2_147_483_647_000 + 1_000 * number for number in range(5)] == [row[0] for row in found.rows]
    # Four windows for each of three devices: the third to the eleventh of all twelve.
    some = ask(session, f"SELECT count(s) FROM {database}.* GROUP BY([0, 7], 2ms) LIMIT 9 OFFSET 2 GROUP BY DEVICE")
    assert [(0, 4), (0, 6), (1, 0), (1, 2), (1, 4), (1, 6), (2, 0), (2, 2), (2, 4)] == [
        (int(device[-1]), time) for time, device, _ in some.rows
    ]
    assert 5 + 5 + 12 == sum(made), "a batch of devices has all their windows"
    none = ask(session, f"SELECT count(s) FROM {database}.* GROUP BY([0, 7], 2ms) LIMIT 9 OFFSET 12 GROUP BY DEVICE")
    assert (200, []) == (none.code, none.rows)


def test_many_series_have_few_windows_in_memory_at_a_time(session, database, made):
    """A billion windows of all series of a device took gigabytes before the first row."""
    write_many(session, f"{database}.d", 40)
    found = ask(session, f"SELECT last_value(*) FROM {database}.d GROUP BY([0, 1000000000], 1ms)", fetch_size=10)
    assert [[time, *([7 if time == 5 else None] * 40)] for time in range(10)] == found.rows
    assert sum(made) <= BLOCK_CELLS


@pytest.mark.parametrize("layout", ["", "GROUP BY DEVICE", "DISABLE ALIGN"])
def test_a_short_statement_that_means_millions_of_columns_is_refused_at_once(session, database, layout):
    """6 kB of text kept the node busy for minutes."""
    write(session, f"{database}.d", DataType.INT64, {1: 1})
    items, prefixes = ",".join(["s"] * 1_400), ",".join([f"{database}.d"] * 1_400)
    refused = ask(session, f"SELECT {items} FROM {prefixes} {layout}")
    assert 401 == refused.code
    assert "1960000 times" in refused.message


def test_with_disable_align_a_condition_on_all_series_is_for_few_columns(session, database):
    write_many(session, f"{database}.d", 150)
    assert 200 == ask(session, f"SELECT s0, s1 FROM {database}.d WHERE * > 0 DISABLE ALIGN").code
    refused = ask(session, f"SELECT * FROM {database}.d WHERE * > 0 DISABLE ALIGN")
    assert 401 == refused.code
    assert "leave out DISABLE ALIGN" in refused.message
    assert [[5, *[7] * 150]] == ask(session, f"SELECT * FROM {database}.d WHERE * > 0").rows


MISTAKES = [
    "SELECT avg(t) FROM {database}.d",
    "SELECT sum(t) FROM {database}.d GROUP BY([0, 10], 5ms)",
    "SELECT avg(b) FROM {database}.d GROUP BY DEVICE",
    "SELECT b FROM {database}.d WHERE time = 2 FILL(boolean[linear])",
    "SELECT count(t) FROM {database}.d DISABLE ALIGN",
    "SELECT count(t) FROM {database}.d GROUP BY([0, 10], 5ms) DISABLE ALIGN",
    "SELECT t FROM {database}.d WHERE time = 2 FILL(text[previous]) DISABLE ALIGN",
    "SHOW CHILD PATHS {database}.d.t",
    "SHOW CHILD PATHS {database}.none",
    "COUNT NODES {database}.none LEVEL=2",
    "LIST ROLE PRIVILEGES none",
    "LIST ALL USER OF ROLE none",
    "LIST ALL ROLE OF USER none",
]
"""Statements that parse, or nearly do, and that their author got wrong."""


def test_a_mistake_in_a_statement_is_no_error_of_the_server(session, database):
    do(session, f"INSERT INTO {database}.d(timestamp,t,b) VALUES(1,'x',true)")
    for statement in MISTAKES:
        refused = ask(session, statement.format(database=database))
        assert 400 <= refused.code < 500, (statement, refused)
    assert f"{database}.d.t" in ask(session, MISTAKES[0].format(database=database)).message


def test_empty_windows_are_filled_and_extremes_found(session, database):
    """Both stand in the menu of the Grafana plugin."""
    for time, value in ((1, "1.5"), (2, "-4.5"), (20, "3.5")):
        assert 200 == code(session.insert(f"{database}.d", time, s=value))
    windows = f"SELECT extreme(s) FROM {database}.d GROUP BY([0, 30), 5ms) "
    assert [-4.5, -4.5, -4.5, -4.5, 3.5, 3.5] == [row[1] for row in ask(session, windows + "FILL(previous)").rows]
    assert [0.0, 3.5] == [row[1] for row in ask(session, windows + "FILL(0) LIMIT 2 OFFSET 3").rows]


def test_the_level_of_root_has_no_quotes(session, database):
    write(session, f"{database}.d", DataType.INT64, {1: 1})
    assert [["root", "1"]] == ask(session, f"COUNT TIMESERIES {database} GROUP BY LEVEL=0").values


def test_a_measurement_that_lies_above_other_series_is_refused_with_the_reason(session, database):
    do(session, f"INSERT INTO {database}.a.b(time, s) VALUES(1, 1.5)")
    refused = ask(session, f"INSERT INTO {database}(time, a) VALUES(1, 1.5)")
    assert 300 == refused.code
    assert f"{database}.a" in refused.message and "series below it" in refused.message
    refused = ask(session, f"INSERT INTO {database}.a.b.s(time, x) VALUES(1, 1.5)")
    assert 300 == refused.code and "below the series" in refused.message
