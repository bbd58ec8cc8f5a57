"""A batch holds the rows of many devices, one after the other. No result may reach across their borders.

The first tests rebuild public reports of other databases, with values of our own.
"""

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.scan import row_scan
from tests.nodes.asking import rows

POINTS = {"a": {1: 5.0, 2: 5.0}, "b": {}, "c": {3: 5.0, 4: 9.0}, "d": {6: 1.0}, "e": {}, "f": {}}
"""The series `v` of each device. Each device also has a series `w` at the times 1 to 6."""


@pytest.fixture(scope="module")
def ask(node, new_name):
    """Returns the rows of a query without the path of the database. Only batches can read points."""
    db = new_name()
    with Session([node.client_address], dialect="current") as session:
        for device, points in POINTS.items():
            written = {**points, 0: 7.0}
            session.insert_rows([(f"{db}.{device}", time, ["v"], [value]) for time, value in written.items()])
            session.insert_rows([(f"{db}.{device}", time, ["w"], [time]) for time in range(1, 7)])
        session.execute(f"DELETE FROM {db}.*.v WHERE time = 0")

        def rows_of(items, clauses=""):
            with pytest.MonkeyPatch.context() as patch:
                patch.delattr(row_scan, "RowPlan")
                found = rows(session, f"SELECT {items} FROM {db}.* {clauses} ALIGN BY DEVICE")
            return [
                tuple(cell.removeprefix(f"{db}.") if isinstance(cell, str) else cell for cell in row) for row in found
            ]

        yield rows_of


def values_by_device(found):
    return {device: [row[2] for row in found if row[1] == device] for device in dict.fromkeys(row[1] for row in found)}


def test_previous_fill_takes_no_value_of_the_device_before(ask):
    """TDengine issue 22472, and InfluxDB issue 15830."""
    filled = values_by_device(ask("max_value(v)", "GROUP BY ([1, 7), 2ms) FILL(PREVIOUS)"))
    assert ([5, 5, 5], [None] * 3, [None, 9, 9], [None, None, 1]) == tuple(filled[device] for device in "abcd")


def test_a_constant_fill_leaves_each_window_with_its_device(ask):
    """TDengine issue 19532."""
    filled = values_by_device(ask("sum(v)", "GROUP BY ([1, 7), 3ms) FILL(0)"))
    assert {"a": [10, 0], "b": [0, 0], "c": [5, 9], "d": [0, 1], "e": [0, 0], "f": [0, 0]} == filled


def test_a_condition_on_values_holds_in_windows(ask):
    """Apache IoTDB pull request 1853."""
    counts = values_by_device(ask("count(v)", "WHERE w * 2 > 3 GROUP BY ([1, 7), 3ms)"))
    assert ([1, 0], [1, 1], [0, 1]) == (counts["a"], counts["c"], counts["d"])


def test_a_count_of_a_deleted_series_can_be_ordered_by_time(ask):
    """Apache IoTDB pull request 12800."""
    assert [2, 0, 2, 1, 0, 0] == [row[-1] for row in ask("count(v)", "ORDER BY TIME")]


def test_linear_fill_draws_no_line_to_the_next_device(ask):
    filled = values_by_device(ask("v, w", "FILL(LINEAR)"))
    assert ([5, 5, *[None] * 4], [None, None, 5, 9, None, None]) == (filled["a"], filled["c"])


def test_functions_of_a_series_begin_anew_with_each_device(ask):
    assert {"a": [None, 0], "c": [None, 4], "d": [None]} == values_by_device(ask("diff(v)"))
    assert {"a": [5], "c": [5, 9], "d": [1]} == values_by_device(ask("change_points(v)"))


@pytest.mark.parametrize("groups", ["SESSION(9ms)", "VARIATION(v, 10)", "CONDITION(v > 0, KEEP >= 1)"])
def test_a_group_of_rows_ends_with_its_device(ask, groups):
    assert [(1, "a", 2), (3, "c", 2), (6, "d", 1)] == ask("count(v)", f"GROUP BY {groups}")


def test_a_run_ends_with_its_device(ask):
    assert [1, 0, 1, 0, 0, 0] == [count for _, count in ask("count_if(v > 0, keep = 2)")]
    assert [(1, "a", 10), (3, "c", 14)] == ask("sum(v)", "GROUP BY COUNT(v, 2)")


def test_a_single_sliding_window_has_the_points_beyond_its_step(node, new_name):
    db = new_name()
    with Session([node.client_address], dialect="current") as session:
        session.execute(f"INSERT INTO {db}.d(time, v) VALUES (-3, 1), (2, 4)")
        assert [(-5, 5)] == rows(session, f"SELECT sum(v) FROM {db}.d GROUP BY ([-5, 9), 8ms, 2ms) LIMIT 1")


def test_a_constant_has_the_type_of_the_series_of_each_device(node, new_name):
    db = new_name()
    with Session([node.client_address], dialect="2020") as session:
        session.execute(f"SET STORAGE GROUP TO {db}")
        for number, state in enumerate(["true", "1", "false", "0"]):
            session.execute(f"INSERT INTO {db}.d{number}(timestamp, v, state) VALUES (1, {number}, {state})")
        found = rows(session, f"SELECT v FROM {db}.* WHERE state = 1 GROUP BY DEVICE")
        assert [0, 1] == [row[-1] for row in found]


def test_a_large_integer_of_one_device_does_not_change_the_linear_fill_of_another(node, new_name):
    db = new_name()
    with Session([node.client_address], dialect="current") as session:
        for device, last in (("a", 49), ("b", 49), ("c", 2**53 + 2)):
            session.insert_rows([(f"{db}.{device}", 0, ["v"], [0]), (f"{db}.{device}", 49, ["v"], [last])])
            session.insert_rows([(f"{db}.{device}", time, ["w"], [0]) for time in range(49)])
        together = rows(session, f"SELECT v, w FROM {db}.* FILL(LINEAR) ALIGN BY DEVICE")
        for number, device in enumerate("abc"):
            alone = rows(session, f"SELECT v, w FROM {db}.{device} FILL(LINEAR) ALIGN BY DEVICE")
            assert alone == together[50 * number : 50 * (number + 1)]


def test_a_series_that_is_selected_only_in_another_device_ends_no_run(node, new_name):
    db = new_name()
    with Session([node.client_address], dialect="current") as session:
        session.execute(f"INSERT INTO {db}.press(time, running) VALUES (1, true), (3, true)")
        for device in ("press", *[f"oven{number}" for number in range(5)]):
            session.execute(f"INSERT INTO {db}.{device}(time, heat) VALUES (2, 1.5)")
        runs = "count_if(press.running, keep >= 2, 'ignoreNull'='false')"
        assert [(1,)] == rows(session, f"SELECT {runs} FROM {db}")
        assert 1 == rows(session, f"SELECT {runs}, stddev(oven*.heat) FROM {db}")[0][0]


def test_a_remainder_by_zero_in_one_device_rounds_no_integer_of_another(node, new_name):
    db = new_name()
    with Session([node.client_address], dialect="current") as session:
        for device, divisor in (("a", 5), ("b", 0), ("c", 5)):
            session.insert_tablet(f"{db}.{device}", ["v", "n"], ["INT64", "INT64"], [1], [[2**60 + 7], [divisor]])
        with pytest.raises(RequestError, match=r"\.a\.v.*: the result is DOUBLE"):
            rows(session, f"SELECT v - v % n FROM {db}.* ALIGN BY DEVICE")


@pytest.mark.parametrize("count", [1, 20])
def test_each_selected_series_of_its_device_ends_a_run(node, new_name, count):
    db = new_name()
    with Session([node.client_address], dialect="current") as session:
        names = [f"heat{number}" for number in range(count)]
        session.insert_rows([(f"{db}.press", 1, names, [1.5] * count), (f"{db}.oven", 1, ["heat"], [1.5])])
        session.execute(
            f"INSERT INTO {db}.press(time, running, bar) VALUES (1, true, null), (2, null, 1), (3, true, null)"
        )
        runs = "count_if(press.running, keep = 1, 'ignoreNull'='false')"
        for between in ("press.heat*", "oven.heat"):
            assert 2 == rows(session, f"SELECT {runs}, stddev({between}), stddev(press.bar) FROM {db}")[0][0]


@pytest.mark.parametrize(
    "function", ["diff(w)", "difference(w)", "time_difference(w)", "diff(w, 'ignoreNull'='false')"]
)
def test_a_function_of_earlier_rows_in_where_begins_anew_with_each_device(ask, function):
    """The first row of a device has no difference. Across a border, that of `w` would be -5."""
    found = values_by_device(ask("w", f"WHERE {function} != 0"))
    assert {device: [2, 3, 4, 5, 6] for device in POINTS} == found
