"""A query that comes again with other times is not parsed again, and has the tree that parsing would give."""

import pytest

from iotdb_cluster.apps.standard_sql.engine import parsing
from iotdb_cluster.apps.standard_sql.engine.shapes import shape_of
from iotdb_cluster.apps.standard_sql.errors import PgError

INSTANTS = ("2024-03-05T08:00:00.317Z", "2024-03-05 09:30:00+05:30", "2024-13-45 00:00:00")
PANELS = [
    "SELECT avg(v) FROM m WHERE time BETWEEN '{0}' AND '2024-03-05T08:00:00.317Z'",
    "EXPLAIN SELECT '{0}'::timestamptz, max(v) FROM m WHERE time >= timestamp '{0}' - interval '1 hour' AND v > $1",
    "SELECT * FROM m WHERE time <@ tstzrange('{0}', NULL) AND time AT TIME ZONE 'Asia/Tokyo' < '{0}'",
]
OTHERS = [
    "SELECT 1 AS \"'{0}'\" WHERE now() > '{0}'",
    "SELECT s = 'at ''{0}''', s = $$'{0}'$$, s = E'{0}' FROM m -- '{0}'",
    "SELECT interval '{0}'",
    "SELECT '{0}'::interval, '{0}'::json, json '{0}'",
    "SELECT j -> '{0}', strftime(time, '{0}') FROM m",
    "SELECT '{0}'::tstzrange",
    "SELECT 1 FROM m WHERE 1 '{0}'",
    "SELECT 'a'{0}'b'",
]


def outcome(parse, text):
    try:
        query = parse(text)
    except PgError as error:
        return error.message
    return shape_of(query.tree), query.parameter_count, query.is_explain, query.zones


@pytest.mark.parametrize("form", PANELS + OTHERS)
def test_the_tree_or_the_error_is_that_of_the_whole_text(form):
    for text in map(form.format, INSTANTS):
        assert outcome(parsing._parse, text) == outcome(parsing.parse, text)


@pytest.mark.parametrize("form", PANELS)
def test_a_panel_is_parsed_once(form):
    parsing._cached.cache_clear()
    for instant in INSTANTS:
        parsing.parse(form.format(instant))
    assert 1 == parsing._cached.cache_info().misses
