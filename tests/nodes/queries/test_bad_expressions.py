"""Statements of today's clients that ask for too much, or for nonsense: refused in words, and the session goes on."""

import pytest

from tests.nodes.current_client import current_session


@pytest.fixture(scope="module")
def current(node, new_name):
    with current_session(node) as session:
        session.group = new_name()
        rows = "(1, 1, 0.5, 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa!'), (2, 2, 1.5, 'b')"
        assert 200 == session.run(f"INSERT INTO {session.group}.d(time, i, x, t) VALUES {rows}").status.code
        yield session


@pytest.mark.parametrize(
    "statement",
    [
        f"SELECT {'(' * 1000}i{')' * 1000} FROM root.d",
        f"SELECT {'-' * 1000}i FROM root.d",
        f"SELECT {'sin(' * 1000}i{')' * 1000} FROM root.d",
        f"SELECT i{' + i' * 1000} FROM root.d",
        f"SELECT {'CASE WHEN i > 1 THEN ' * 500}1{' END' * 500} FROM root.d",
        f"SELECT {'NOT ' * 1000}i FROM root.d",
        "SELECT i FROM root.d WHERE t > 1",
        "SELECT i + t FROM root.d",
        "SELECT t REGEXP '(a' FROM root.d",
        "SELECT t REGEXP '(?=a)a' FROM root.d",
        "SELECT i + 99999999999999999999 FROM root.d",
        "SELECT cast(x AS NOTHING) FROM root.d",
        "SELECT cast(t AS INT32) FROM root.d",
        "SELECT top_k(i, 'k'='-1') FROM root.d",
        "SELECT in_range(i) FROM root.d",
        "SELECT zero_count(t) FROM root.d",
        "SELECT substring(t) FROM root.d",
        "SELECT substring(t, i) FROM root.d",
        "SELECT replace(t, t, t) FROM root.d",
        "SELECT round(x, i) FROM root.d",
        "SELECT sum(i) + i FROM root.d",
        "SELECT i FROM root.d LIMIT -1",
        "SELECT i FROM root.d WHERE time = 'x'",
        "SELECT i FROM root.d GROUP BY LEVEL = -1",
        "SELECT '",
        "SELECT `",
        "SELECT \x00",
        "",
    ],
)
def test_what_makes_no_sense_is_refused_in_words(current, statement):
    answer = current.run(statement.replace("root.d", f"{current.group}.d"))
    assert answer.status.code in (700, 701, 300), answer.status
    assert answer.status.message
    assert [[2]] == current.rows(f"SELECT count(i) FROM {current.group}.d")


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("x / 0", float("inf")),
        ("i * 9223372036854775807 * 9223372036854775807", 2.0**126),
        ("-i - 1", -2.0),
        ("t REGEXP '^(a+)+$'", False),
        ("t LIKE '%a%a%a%a%a%a%a%a%a%a%a%a%a%a%a%a%a%a%a%b'", False),
        ("x % 0 = x % 0", False),
    ],
)
def test_odd_numbers_and_patterns_have_an_answer(current, expression, expected):
    """A search that backtracks would need years for these patterns."""
    assert [[1, expected]] == current.rows(f"SELECT {expression} FROM {current.group}.d WHERE time = 1")


def test_a_billion_windows_come_page_by_page(current):
    statement = f"SELECT count(i) FROM {current.group}.d GROUP BY ([0, 1000000000), 1ms)"
    answer = current.run(statement, fetch_size=10)
    assert (200, True) == (answer.status.code, answer.moreData)
    assert 200 == current.fetch(answer.queryId, fetch_size=10).status.code
