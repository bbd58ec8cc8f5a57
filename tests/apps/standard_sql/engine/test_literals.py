"""A query that comes again with other literals is not parsed again, and has the tree that parsing would give."""

import pytest

from iotdb_cluster.apps.standard_sql.engine import parsing
from iotdb_cluster.apps.standard_sql.engine.arguments import Arguments
from iotdb_cluster.apps.standard_sql.engine.shapes import shape_of
from iotdb_cluster.apps.standard_sql.errors import PgError

INSTANTS = ("2024-03-05T08:00:00.317Z", "2024-03-05 09:30:00+05:30", "2024-13-45 00:00:00")
NUMBERS = ("5", "12.50", "123456789012345678901234567890")
PANELS = [
    "SELECT avg(v) FROM m WHERE time BETWEEN '{0}' AND '2024-03-05T08:00:00.317Z'",
    "EXPLAIN SELECT '{0}'::timestamptz, max(v) FROM m WHERE time >= timestamp '{0}' - interval '1 hour' AND v > $1",
    "SELECT * FROM m WHERE time <@ tstzrange('{0}', NULL) AND time AT TIME ZONE 'Asia/Tokyo' < '{0}'",
    "SELECT v>{1} FROM m WHERE id='a{1}' AND v BETWEEN -{1} and {1}::real AND v <> {1} * 2 AND v NOT IN (-1, {1}, 'a')",
    "SELECT sum(v) OVER (ROWS BETWEEN 2 PRECEDING AND 3 FOLLOWING), f(a => 5), v >> 2 FROM m WHERE v != {1} ORDER BY 1",
    "SELECT {1}, (SELECT 'a{1}' AS b), 'v = 5', \"v = 5\" FROM m -- v = 5\nLIMIT {1} OFFSET {1} ROWS",
]
OTHERS = [
    "SELECT {1} x, {1} || 'a' FROM m UNION SELECT {1} 'a', (SELECT {1}::text) LIMIT {1} % 2",
    "SELECT 1 AS limit, v AS offset FROM m LIMIT {1}, {1}",
    "SELECT '{1}' 'b' FROM m OFFSET {1} FETCH FIRST {1} ROWS ONLY",
    "SELECT 1 AS \"'{0}'\" WHERE now() > '{0}'",
    "SELECT s = 'at ''{0}''', s = $$'{0}'$$, s = E'{0}' FROM m -- '{0}'",
    "SELECT interval '{0}'",
    "SELECT '{0}'::interval, '{0}'::json, json '{0}'",
    "SELECT j -> '{0}', strftime(time, '{0}') FROM m",
    "SELECT '{0}'::tstzrange",
    "SELECT 1 FROM m WHERE 1 '{0}'",
    "SELECT 'a'{0}'b'",
    "SELECT 'v=' || v || ' m', 'v = {1}', \"v = {1}\", s = 'it''s', s = 'a'\n'b' /* = {1} */ FROM m",
    "SELECT v = {1}e3, v = 0x1F, v = {1}., v = 1_000, v = .5, v = 007, v = {1} ^ 2, v = {1}x, true AND {1} FROM m",
    "SELECT v = {1} 'a', v = {1}::interval, t = '{0}' AT TIME ZONE 'UTC', t > '{0} Asia/Tokyo' FROM m",
    "SELECT position('a' IN ('{1}')), j = '{1}'::json, a = '{{1}}', s = 'a\\', s = '' FROM m",
]


def outcome(parse, text):
    try:
        query = parse(text)
    except PgError as error:
        return error.message
    tree = query.tree.copy()
    Arguments(query.literals, ()).fill_literals(tree)
    return shape_of(tree), query.parameter_count, query.is_explain, query.zones


@pytest.mark.parametrize("form", PANELS + OTHERS)
def test_the_tree_or_the_error_is_that_of_the_whole_text(form):
    for text in map(form.format, INSTANTS, NUMBERS, strict=True):
        assert outcome(parsing._parse, text) == outcome(parsing.parse, text)


@pytest.mark.parametrize("form", PANELS)
def test_a_panel_is_parsed_once(form):
    first, *others = [parsing.parse(text) for text in map(form.format, INSTANTS, NUMBERS, strict=True)]
    assert all(query.tree is first.tree for query in others)
