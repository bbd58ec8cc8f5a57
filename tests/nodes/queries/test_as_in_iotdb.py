"""Answers to today's clients that people and programs know word for word from Apache IoTDB."""

from collections.abc import Iterator

import pytest

from tests.nodes.current_client import CurrentSession, current_session
from tests.nodes.recorded_sql import answer_of
from tests.nodes.rig import one_node

SCHEMA = (
    "CREATE ALIGNED TIMESERIES root.hall.a(s1 INT32, 11_text TEXT, `1e3` INT32)",
    "INSERT INTO root.hall.a(time, s1, 11_text, `1e3`) ALIGNED VALUES (1, 1, 'x', 5), (2, 2, 'y', 6)",
    "CREATE TIMESERIES root.hall.a.day DATE",
    "INSERT INTO root.hall.b(time, s1) VALUES (1, 3)",
    "INSERT INTO root.hall.c(time, s2) VALUES (1, 3)",
)


@pytest.fixture(scope="module")
def hall(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CurrentSession]:
    with one_node(tmp_path_factory.mktemp("hall")) as node, current_session(node, zoneId="UTC") as session:
        for statement in SCHEMA:
            assert ["ok"] == answer_of(session, statement)
        yield session


@pytest.mark.parametrize(
    ("statement", "refusal"),
    [
        ("SELECT count(s1) FROM root.hall.* GROUP BY CONDITION(s1 != 0, KEEP > 2)",
         "701: root.hall.*.s1 != 0 in group by clause shouldn't refer to more than one timeseries."),
        ("SELECT count(s1) FROM root.hall.a GROUP BY COUNT(s9, 2)",
         "701: root.hall.a.s9 in group by clause doesn't exist."),
        ("SELECT count(s1) FROM root.hall.a GROUP BY COUNT(count(s1), 2)",
         "701: Aggregation expression shouldn't exist in group by clause"),
        ("SELECT s1 FROM root.hall.* ORDER BY s1",
         "701: root.hall.*.s1 in order by clause shouldn't refer to more than one timeseries."),
        ("SELECT s1 FROM root.hall.* ORDER BY s9 + 1 ALIGN BY DEVICE",
         "701: s9 + 1 in order by clause doesn't exist."),
        ("SELECT count_time(*) FROM root.hall.a HAVING count_time(s1) > 1",
         "701: The parameter of count_time aggregation can only be '*'."),
        ("SELECT s1 FROM root.hall.a ORDER BY avg(s1)",
         "701: Raw data and aggregation hybrid query is not supported."),
        ("SELECT count(s1) FROM root.hall.a GROUP BY ([0, 9), 0ms)",
         "701: The second parameter time interval should be a positive integer."),
        ("SELECT count(s1) FROM root.hall.* GROUP BY LEVEL = 1 HAVING sum(a.s1) > 1",
         "701: When Having used with GroupByLevel: the suffix paths can only be measurement or one-level wildcard"),
        ("SELECT count(s1) AS a, count(s1) AS b FROM root.hall.a GROUP BY LEVEL = 1",
         "701: GROUP BY LEVEL: a result column has more than one alias"),
        ("SELECT count(s1) FROM root.hall.a HAVING count(s1) + 1",
         "701: The output type of the expression in HAVING clause should be BOOLEAN, actual data type: DOUBLE."),
        ("SELECT s1 AS Device FROM root.hall.* ALIGN BY DEVICE",
         "701: two columns are called Device: give one another name with AS"),
        ("SELECT s1 AS s2, s2 FROM root.hall.* ALIGN BY DEVICE",
         "701: two columns are called s2: give one another name with AS"),
        ("SELECT count(s1) AS floor FROM root.hall.* GROUP BY TAGS(floor)",
         "701: two columns are called floor: give one another name with AS"),
        ("SELECT day FROM root.hall.a WHERE day > 2024-01-01",
         ("701: Invalid input expression data type. expression: 2024-01-01, actual data type: INT64, "
          "expected data type(s): [DATE]. Write a date in quotes: '2024-01-31'")),
        ("SELECT s1 FROM root.hall.a WHERE s1 IN (1, 'x')", '301: "x" cannot be cast to [INT32]'),
        (f"CREATE DATABASE root.{'a' * 60}",
         f"509: root.{'a' * 60} is not a legal path, because the length of database name shall not exceed 64"),
        ("SELECT CASE WHEN s1 = 1 THEN change_points(s1) END FROM root.hall.a",
         "301: CASE expression cannot be used with non-mappable UDF"),
        ("SELECT 11_text INTO root.hall.b(s1) FROM root.hall.a",
         ("701: The data type of target path (root.hall.b.s1[DOUBLE]) is not compatible with the data type of source "
          "column (root.hall.a.11_text[TEXT]).")),
        ("SELECT round(11_text) FROM root.hall.a",
         "701: Input series of Scalar function [ROUND] only supports numeric data types [INT32, INT64, FLOAT, DOUBLE]"),
        ("CREATE TIMESERIES root.hall.a.s8 BOOLEAN ENCODING=TS_2DIFF",
         "507: encoding TS_2DIFF does not support BOOLEAN"),
        ("CREATE TIMESERIES root.hall.a.s8 DOUBLE ENCODING=REGULAR", "507: encoding REGULAR does not support DOUBLE"),
    ],
)  # fmt: skip
def test_a_refusal_has_the_known_words(hall: CurrentSession, statement: str, refusal: str) -> None:
    assert [f"refused {refusal}"] == answer_of(hall, statement)


@pytest.mark.parametrize(
    ("statement", "rows"),
    [
        ("SELECT count(s1) FROM root.hall.* HAVING count(s1) > 1 ALIGN BY DEVICE", ['["root.hall.a", 2]']),
        ("SELECT count(s1) FROM root.hall.a**GROUP BY ([0, 9), 9ms)", ["[0, 2]"]),
        ("SELECT LAST 11_text, `1e3` FROM root.hall.a ORDER BY TIMESERIES",
         ['[2, "root.hall.a.11_text", "y", "TEXT"]', '[2, "root.hall.a.`1e3`", "6", "INT32"]']),
        ("SELECT count(s1), __endTime FROM root.hall.b GROUP BY ([0, 4), 2ms) ORDER BY __endTime DESC ALIGN BY DEVICE",
         ['[2, "root.hall.b", 0, 3]', '[0, "root.hall.b", 1, 1]']),
        ("SELECT round(s1), ROUND(s1) FROM root.hall.b ALIGN BY DEVICE", ['[1, "root.hall.b", 3.0, 3.0]']),
        ("SELECT count(s1), COUNT(s1) FROM root.hall.b GROUP BY TAGS(floor)", ['["NULL", 1, 1]']),
        ("SHOW DEVICE TEMPLATES", []),
        ("SHOW TRIGGERS", []),
        ("SHOW CQS", []),
    ],
)  # fmt: skip
def test_an_answer_has_the_known_form(hall: CurrentSession, statement: str, rows: list[str]) -> None:
    _, *found = answer_of(hall, statement)
    assert rows == found


def test_an_expression_that_no_device_has_series_for_is_no_column(hall: CurrentSession) -> None:
    assert ['["Time"]'] == answer_of(hall, "SELECT s1 + s2 FROM root.hall.* ALIGN BY DEVICE")


@pytest.mark.parametrize(
    ("fill", "row"),
    [
        ("2", [2, None, 2, b"2", None]),
        ("'2024-02-29'", [2, 20240229, None, b"2024-02-29", None]),
        ("previous", [2, 20240229, 1, b"x", b"b"]),
        ("linear", [2, 20240301, 3, None, None]),
    ],
)
def test_gaps_are_filled_by_what_a_type_can_be(hall: CurrentSession, fill: str, row: list[object]) -> None:
    columns = "(time, d, t, s, b, x)"
    rows = "(1, '2024-02-29', 1, 'x', 'b', 1), (2, null, null, null, null, 1), (3, '2024-03-02', 5, 'y', 'c', 1)"
    answer_of(hall, "CREATE ALIGNED TIMESERIES root.hall.h(d DATE, t TIMESTAMP, s STRING, b BLOB, x INT32)")
    assert ["ok"] == answer_of(hall, f"INSERT INTO root.hall.h{columns} ALIGNED VALUES {rows}")
    assert row == hall.rows(f"SELECT d, t, s, b, x FROM root.hall.h FILL({fill})")[1][:5]


def test_a_linear_fill_takes_no_value_of_another_device(hall: CurrentSession) -> None:
    """Rows of several devices can have the same time."""
    for device, rows in (("a", "(1, 1), (2, null)"), ("b", "(1, 3), (2, 22)"), ("c", "(1, 4), (2, 33)")):
        insert = f"INSERT INTO root.hall.many.{device}(time, s, x) VALUES {rows.replace(')', ', 0)')}"
        assert ["ok"] == answer_of(hall, insert)
    rows = hall.rows("SELECT s, x FROM root.hall.many.* ORDER BY TIME FILL(linear) ALIGN BY DEVICE")
    assert [1, 3, 4, None, 22, 33] == [row[-2] for row in rows]


def test_a_fill_ends_with_its_device(hall: CurrentSession) -> None:
    for device, rows in (("a", "(1, 1, 0)"), ("b", "(1, null, 0), (2, 2, 0), (3, null, 0)")):
        assert ["ok"] == answer_of(hall, f"INSERT INTO root.hall.two.{device}(time, s, x) VALUES {rows}")
    rows = hall.rows("SELECT s, x FROM root.hall.two.* FILL(previous) ALIGN BY DEVICE")
    assert [1, None, 2, 2] == [row[-2] for row in rows]


def test_a_number_beyond_64_bits_is_a_decimal(hall: CurrentSession) -> None:
    assert ["ok"] == answer_of(hall, "INSERT INTO root.hall.g(time, s1) VALUES (1, 271840880000000000000000)")
    assert [[1, 2.7184088e23]] == hall.rows("SELECT s1 FROM root.hall.g")


def test_the_time_may_stand_in_back_quotes(hall: CurrentSession) -> None:
    assert ["ok"] == answer_of(hall, "INSERT INTO root.hall.d(`time`, s1) VALUES (7, 1)")
    assert [[7, 1.0]] == hall.rows("SELECT s1 FROM root.hall.d")


def test_an_alias_is_shown_as_statements_need_it(hall: CurrentSession) -> None:
    assert ["ok"] == answer_of(hall, "CREATE TIMESERIES root.hall.e.s1(`a.b``c`) INT32")
    assert b"`a.b``c`" == hall.rows("SHOW TIMESERIES root.hall.e.s1")[0][1]


def test_columns_tags_and_attributes_have_the_order_of_hash_tables(hall: CurrentSession) -> None:
    assert ["ok"] == answer_of(
        hall, "INSERT INTO root.hall.f(time, status, temperature, type, grade) VALUES (1,1,1,1,1)"
    )
    columns = hall.run("SELECT * FROM root.hall.f").columns
    assert ["grade", "temperature", "type", "status"] == [column.rpartition(".")[2] for column in columns]
    assert ["ok"] == answer_of(hall, "CREATE TIMESERIES root.hall.g.s INT32 ATTRIBUTES(attr1=a, attr2=b)")
    assert b'{"attr2":"b","attr1":"a"}' == hall.rows("SHOW TIMESERIES root.hall.g.s")[0][7]


@pytest.mark.parametrize(
    ("statement", "rows"),
    [
        ("SELECT count_if(s1 > 0 & s2 > 0, 1), sum(s1 + 1) FROM root.wing.* GROUP BY LEVEL = 1", [[4, 22.0]]),
        ("SELECT max_by(s1, s2) FROM root.wing.* GROUP BY LEVEL = 1", [[2.0]]),
        ("SELECT diff(s1, 'ignoreNull'='false'), s3 FROM root.wing.a",
         [[1, None, None], [2, 1.0, None], [3, None, 1.0], [4, None, None]]),
        ("SELECT count(s1), count(s3) FROM root.wing.* HAVING count(s3) IS NULL OR count(s3) > 0 ALIGN BY DEVICE",
         [[b"root.wing.a", 3, 1], [b"root.wing.b", 2, None]]),
    ],
)  # fmt: skip
def test_series_of_several_devices_and_rows_with_gaps(hall: CurrentSession, statement: str, rows: list[object]) -> None:
    for row in ("a(time, s1, s2) VALUES (1, 2, 1), (2, 3, 1)", "a(time, s3) VALUES (3, 1)", "a(time, s1) VALUES (4, 3)",
                "b(time, s1, s2) VALUES (1, 4, 1), (2, 5, 1)"):  # fmt: skip
        assert ["ok"] == answer_of(hall, f"INSERT INTO root.wing.{row}")
    assert rows == hall.rows(statement)


def test_the_latest_series_come_first(hall: CurrentSession) -> None:
    for row in ("(time, a) VALUES (1, 1)", "(time, b) VALUES (5, 1)", "(time, c) VALUES (3, 1)"):
        assert ["ok"] == answer_of(hall, f"INSERT INTO root.late.d{row}")
    assert ["ok"] == answer_of(hall, "CREATE TIMESERIES root.late.d.e INT32")
    found = [row[0].decode() for row in hall.rows("SHOW LATEST TIMESERIES root.late.**")]
    assert ["root.late.d.b", "root.late.d.c", "root.late.d.a", "root.late.d.e"] == found


def test_names_may_look_like_durations(hall: CurrentSession) -> None:
    assert ["ok"] == answer_of(hall, "INSERT INTO root.hall.h(time, 123w) VALUES (1, 1)")
    assert [[1, 1.0]] == hall.rows("SELECT 123w FROM root.hall.h")


def test_labels_and_aliases_are_unique(hall: CurrentSession) -> None:
    twice = "CREATE TIMESERIES root.hall.i.s INT32 TAGS(a=1) ATTRIBUTES(a=2)"
    assert ["refused 701: Tag and attribute shouldn't have the same property key"] == answer_of(hall, twice)
    assert ["ok"] == answer_of(hall, "CREATE TIMESERIES root.hall.i.s(pace) INT32")
    assert ["ok"] == answer_of(hall, "CREATE TIMESERIES root.hall.i.t INT32")
    taken = answer_of(hall, "ALTER TIMESERIES root.hall.i.t UPSERT ALIAS=pace")
    assert ["refused 505: The alias is duplicated with the name or alias of other measurement"] == taken


def test_the_variance_of_several_series_has_the_known_digits(hall: CurrentSession) -> None:
    for device, values in (("a", (1, 2, 2, 1, 1)), ("b", (2, 2, 2, 2, 2))):
        rows = ", ".join(f"({time}, {value})" for time, value in enumerate(values))
        assert ["ok"] == answer_of(hall, f"INSERT INTO root.dice.{device}(time, s) VALUES {rows}")
    found = hall.rows("SELECT var_pop(s), stddev(s) FROM root.dice.* GROUP BY LEVEL = 1")
    assert [[0.21000000000000002, 0.48304589153964794]] == found
    by_window = hall.rows("SELECT variance(s) FROM root.dice.* GROUP BY ([4, 6), 1ms), LEVEL = 1")
    assert [[4, 0.5], [5, None]] == by_window


@pytest.mark.parametrize(
    ("statement", "devices"),
    [
        ("SELECT max_value(s) AS t FROM root.rank.* ORDER BY t DESC LIMIT 1 ALIGN BY DEVICE", [b"root.rank.b"]),
        ("SELECT s AS `the top` FROM root.rank.* ORDER BY `the top` DESC ALIGN BY DEVICE",
         [b"root.rank.b", b"root.rank.c", b"root.rank.a"]),
        # A series goes before an alias, as in Apache IoTDB.
        ("SELECT s AS x FROM root.rank.* ORDER BY x ALIGN BY DEVICE", [b"root.rank.c", b"root.rank.b", b"root.rank.a"]),
    ],
)  # fmt: skip
def test_devices_are_sorted_by_an_alias(hall: CurrentSession, statement: str, devices: list[bytes]) -> None:
    for row in ("a(time, s, x) VALUES (1, 1, 3)", "b(time, s, x) VALUES (1, 9, 2)", "c(time, s, x) VALUES (1, 5, 1)"):
        assert ["ok"] == answer_of(hall, f"INSERT INTO root.rank.{row}")
    assert devices == [row[-2] for row in hall.rows(statement)]


@pytest.mark.parametrize("data_type", ["FLOAT", "DOUBLE"])
@pytest.mark.parametrize(
    ("condition", "count"), [("> 80", 1), (">= 80", 1), ("BETWEEN 80 AND 95", 1), ("= NaN", 0), ("<= NaN", 0)]
)
def test_nan_fulfils_no_comparison(hall: CurrentSession, data_type: str, condition: str, count: int) -> None:
    answer_of(hall, f"CREATE TIMESERIES root.nan.{data_type}.x {data_type}")
    assert ["ok"] == answer_of(hall, f"INSERT INTO root.nan.{data_type}(time, x) VALUES (1, NaN), (2, 90), (3, 20)")
    assert [[count]] == hall.rows(f"SELECT count(x) FROM root.nan.{data_type} WHERE x {condition}")


def test_concat_of_no_series_has_its_constants(hall: CurrentSession) -> None:
    assert ["ok"] == answer_of(hall, "INSERT INTO root.words.d(time, s, n) VALUES (1, 'a', 1), (2, null, 2)")
    _, *rows = answer_of(hall, "SELECT concat(s, 'target1'='!'), n FROM root.words.d")
    assert ['[1, "a!", 1.0]', '[2, "!", 2.0]'] == rows
    assert ['[1, "a!"]'] == answer_of(hall, "SELECT concat(s, 'target1'='!') FROM root.words.d")[1:]


@pytest.mark.parametrize(("sign", "result"), [("-", "1"), ("!", "true")])
def test_the_column_of_a_negated_case_keeps_its_parentheses(hall: CurrentSession, sign: str, result: str) -> None:
    heading, *_ = answer_of(hall, f"SELECT {sign}(CASE WHEN s1 > 1 THEN {result} END) FROM root.hall.a")
    assert f'"{sign}(CASE WHEN root.hall.a.s1 > 1 THEN {result} END) ' in heading


@pytest.mark.parametrize(
    ("condition", "times"),
    [
        ("time <= 100 / 4", [1, 2]),
        ("time <= 4 / 4", [1]),
        ("time <= 7 / 4", [1]),
        ("time < 5 / 4", [1]),
        ("time < 4 / 4", []),
        ("time > 7 / 4", [2]),
        ("time >= 9 / 4", []),
        ("3 / 2 > time", [1]),
        ("NOT(time > 3 / 2)", [1]),
        ("time = 3 / 2", []),
        ("time = 2 / 2", [1]),
        ("time != 3 / 2", [1, 2]),
        ("time BETWEEN -1 / 2 AND 3 / 2", [1]),
    ],
)
def test_a_time_is_compared_with_a_quotient(hall: CurrentSession, condition: str, times: list[int]) -> None:
    def times_of(selected: str) -> list[int]:
        return [row[0] for row in hall.rows(f"SELECT {selected} FROM root.hall.a WHERE {condition}")]

    assert (times, times[-1:]) == (times_of("s1"), times_of("LAST s1"))
