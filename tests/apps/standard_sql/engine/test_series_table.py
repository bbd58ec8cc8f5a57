"""The table `all_series` holds the facts about devices, and ALTER TIMESERIES sets them for a pattern."""

import pytest

from iotdb_cluster.apps.standard_sql.engine import series_table
from iotdb_cluster.apps.standard_sql.errors import SqlState
from iotdb_cluster.errors import RequestError
from tests.apps.standard_sql.engine.rig import opened


@pytest.fixture
def solar(database):
    database.session.tag_keys(f"root.{database.name}.pv", ["inverter"])
    database.execute(
        "INSERT INTO $.pv.e1(time, p, u) VALUES (1, 2, 230), (2, 4, 231)",
        "INSERT INTO $.pv.e2(time, p) VALUES (1, 10)",
        "INSERT INTO $.pv.w1(time, p) VALUES (1, 30)",
    )
    return database


def test_a_sum_by_roof_and_the_yield_per_rated_power_are_one_query(solar):
    solar.execute(
        "ALTER TIMESERIES $.pv.e*.p ADD TAGS roof=east",
        "ALTER TIMESERIES $.pv.w1.p ADD TAGS roof=west",
        "ALTER TIMESERIES $.**.p UPSERT ALIAS=power ATTRIBUTES(kwp=2)",
    )
    joined = "FROM pv JOIN all_series s USING (device) WHERE s.name = 'p' GROUP BY 1 ORDER BY 1"
    assert [("east", 16), ("west", 30)] == solar.rows(f"SELECT roof, sum(p) {joined}")
    assert [("e1", 3), ("e2", 5), ("w1", 15)] == solar.rows(f"SELECT s.inverter, sum(p / kwp::float) {joined}")
    assert ["device", "name", "type", "alias", "inverter", "kwp", "roof"] == list(solar.columns("all_series"))
    device = f"root.{solar.name}.pv.e1"
    expected = [(device, "p", "DOUBLE", "power", "e1", "2", "east"), (device, "u", "DOUBLE", None, "e1", None, None)]
    assert expected == solar.rows("SELECT * FROM all_series WHERE inverter = 'e1' ORDER BY name")

    solar.execute("ALTER TIMESERIES $.pv.*.p SET roof=flat")
    assert [("flat", 46)] == solar.rows(f"SELECT roof, sum(p) {joined}")


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("$.pv.*.p ADD TAGS roof=east", r"pv\.w1\.p\] already has the tag \[roof\]"),
        ("$.pv.*.p SET roof=east", r"pv\.e.\.p\] does not have tag/attribute \[roof\]"),
        ("$.pv.** UPSERT ALIAS=power", "alias is duplicated"),
        ("$.pv.*.p UPSERT ALIAS=u", "alias is duplicated"),
        ("$.pv.*.q ADD TAGS roof=east", "does not exist"),
    ],
)
def test_a_change_that_one_series_refuses_changes_none(solar, change, message):
    solar.execute("ALTER TIMESERIES $.pv.w1.p ADD TAGS roof=west")
    before = solar.rows("SELECT * FROM all_series ORDER BY 1, 2")
    with pytest.raises(RequestError, match=message):
        solar.execute(f"ALTER TIMESERIES {change}")
    assert before == solar.rows("SELECT * FROM all_series ORDER BY 1, 2")


def test_names_with_quotes_join_and_colliding_keys_are_refused(database):
    database.execute(
        'CREATE TIMESERIES $.`hall 1.a`.`7`.`air.temp`(`a.b`) DATE TAGS(name=x, Unit="°C") ATTRIBUTES(unit=K)',
        "INSERT INTO $.`hall 1.a`.`7`(time, `air.temp`) VALUES (1, '2024-01-01')",
    )
    query = 'SELECT name, type, alias, name__tag, "Unit", "unit" FROM all_devices JOIN all_series USING (device)'
    assert [("air.temp", "DATE", "a.b", "x", "°C", "K")] == database.rows(query)
    assert SqlState.AMBIGUOUS_COLUMN is database.error("SELECT unit FROM all_series").state
    assert [("DATE",)] == database.rows(f"SELECT {database.name}.all_series.type FROM {database.name}.all_series")


def test_an_empty_database_has_no_rows(database):
    assert [] == database.rows("SELECT device, name, type, alias FROM all_series")


def test_users_see_only_the_series_that_they_may_read(node, solar):
    user = f"of_{solar.name}"
    solar.execute(
        "ALTER TIMESERIES $.pv.w1.p ADD ATTRIBUTES price=7",
        f"CREATE USER {user} 'password'",
        f"GRANT READ_DATA ON $.pv.e1.p TO USER {user}",
        f"GRANT INSERT_TIMESERIES ON $.pv.w1.** TO USER {user}",
    )
    with opened(node, solar.name, user, "password") as own:
        assert [(f"root.{solar.name}.pv.e1", "p", "DOUBLE", None, "e1")] == own.rows("SELECT * FROM all_series")
        with pytest.raises(RequestError, match="No permissions"):
            own.execute("ALTER TIMESERIES $.pv.*.p ADD TAGS roof=east")


def test_too_many_cells_are_refused(solar, monkeypatch):
    monkeypatch.setattr(series_table, "CELLS_MAX_COUNT", 3)
    error = solar.error("SELECT count(*) FROM all_series")
    assert SqlState.PROGRAM_LIMIT_EXCEEDED is error.state
    assert "4 rows with 1 keys" in str(error)
