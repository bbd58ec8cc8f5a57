"""A name keeps its meaning: a new series, table or database can make a query fail, but not read something else."""

from itertools import combinations

import pyarrow as pa
import pytest

from iotdb_cluster.apps.standard_sql.engine import parse
from iotdb_cluster.apps.standard_sql.engine.names import Named, Names, Written
from iotdb_cluster.apps.standard_sql.errors import SqlState

COLUMNS = [
    *(Named("t", "tag"), Named("T", "number"), Named("T", "text"), Named("T_2", "number"), Named("t", "number")),
    *(Named("t", "text"), Named("t_2", "number"), Named("t__text", "number")),
]
WRITTEN = [
    Written(text, is_quoted)
    for text in ("t", "T", "t_2", "T_2", "t_3", "t_4", "t_2_2", "t_2_3", "t__tag", "t__text", "t__number")
    for is_quoted in (False, True)
]


def meanings(columns):
    names = Names(columns, str.lower)
    assert len(columns) == len({name.lower() for name in names.listed})
    assert [[at] for at in range(len(columns))] == [names.meanings(Written(name, True)) for name in names.listed]
    found = {written: names.meanings(written) for written in WRITTEN}
    return {written: columns[each[0]] for written, each in found.items() if len(each) == 1}


def test_no_newcomer_takes_a_name_unless_it_is_quoted_and_spelled_like_it():
    tables = {some: meanings(some) for count in range(1, len(COLUMNS) + 1) for some in combinations(COLUMNS, count)}
    for before, old in tables.items():
        for after in (each for each in tables if set(before) < set(each)):
            for written, column in tables[after].items():
                is_exact = written.is_quoted and written.text == column.spelling
                assert is_exact or old.get(written, column) == column, (written, before, after)


@pytest.fixture
def room(database):
    database.execute("INSERT INTO $.room.b(time, temp) VALUES (100, 20.5), (200, 22.5)")
    assert [(21.5,)] == database.rows("SELECT avg(temp) FROM room")
    database.execute("INSERT INTO $.room.a(time, Temp) VALUES (300, 70)")
    return database


def test_a_name_of_two_series_is_refused_with_the_choices(room):
    for sql in (
        "SELECT avg(temp) FROM room",
        "SELECT time FROM room r WHERE r.temp > 0",
        "SELECT temp FROM (SELECT * FROM room) s",
        "WITH w AS (SELECT * FROM room UNION ALL SELECT * FROM room) SELECT temp FROM w",
        "SELECT (SELECT max(temp + n) FROM generate_series(1, 2) n) FROM room",
        "SELECT 1 FROM room a JOIN room b USING (temp)",
        'SELECT "Temp" FROM room ORDER BY temp',
    ):
        error = room.error(sql)
        assert (SqlState.AMBIGUOUS_COLUMN, True) == (error.state, error.message.endswith('write "Temp" or "temp"')), sql


def test_each_series_stays_reachable(room):
    assert [(21.5, 70, 21.5)] == room.rows('SELECT avg("temp"), avg("Temp"), avg(temp_2) FROM room')
    assert [(21.5,)] == room.rows('SELECT avg("temp") FROM (SELECT * FROM room) s')
    assert [(22.5,)] == room.rows('SELECT temp FROM (SELECT "temp" FROM room WHERE "temp" > 21) s')
    assert [(None,), (20.5,), (22.5,)] == room.rows('SELECT "temp" FROM room ORDER BY "Temp", "temp"')
    assert [(70,)] == room.rows('SELECT "Temp" AS temp FROM room ORDER BY temp LIMIT 1')
    assert ["temp"] == room.engine.describe(parse('SELECT "temp" FROM room')).schema.names
    assert ["time", "device", "Temp", "temp_2"] == room.engine.describe(parse("SELECT * FROM room")).schema.names


def test_a_parameter_has_the_type_of_the_series_that_is_meant(database):
    database.execute("INSERT INTO $.d(time, State, state) VALUES (1, 1.5, 'on')")
    assert (pa.string(),) == database.engine.describe(parse('SELECT 1 FROM d WHERE "state" = $1')).parameters


def test_a_tag_or_another_type_does_not_take_the_name_of_a_field(database):
    database.session.tag_keys(f"root.{database.name}.m", ["site"])
    database.execute(
        "INSERT INTO $.m.a(time, state) VALUES (1, 'on')", "INSERT INTO $.m.b(time, state, site) VALUES (2, 1, 5)"
    )
    assert database.error('SELECT "state" FROM m').message.endswith("write state__number or state__text")
    assert database.error("SELECT site FROM m").message.endswith("write site__tag or site__number")
    sql = "SELECT state__text, state_2, site__tag, site_2 FROM m ORDER BY time"
    assert [("on", "on", "a", None), (None, None, "b", 5)] == database.rows(sql)


def test_a_table_in_another_case_does_not_take_a_name(database):
    database.execute("INSERT INTO $.Press(time, v) VALUES (1, 1)", "INSERT INTO $.press(time, v) VALUES (1, 2)")
    assert database.error("SELECT v FROM press").message.endswith(f'{database.name}."Press" or {database.name}."press"')
    assert [(1, 2)] == database.rows('SELECT a.v, b.v FROM "Press" a, "press" b')


def test_a_table_of_another_schema_is_not_taken_for_its_namesake_in_a_subquery(database):
    north, south = database.name, f"{database.name}_south"
    database.execute("INSERT INTO $.m(time, v) VALUES (1, 1), (2, 2)", "INSERT INTO $_south.m(time, v) VALUES (1, 2)")
    sql = f"SELECT v FROM {north}.m {{}} WHERE EXISTS (SELECT 1 FROM {south}.m WHERE {south}.m.v = {{}})"
    assert [(2,)] == database.rows(sql.format("", f"{north}.m.v"))
    assert "missing FROM-clause entry" in database.error(f"SELECT {south}.m.v FROM {north}.m").message
    assert [(2,)] == database.rows(sql.format("AS n", "n.v"))
    assert [(1,), (2,)] == sorted(database.rows(sql.format("", "2")))
