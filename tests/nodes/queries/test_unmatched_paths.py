"""A missing series gives nulls or no rows, but a name that no device has, or a path above series, is refused."""

import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RowsRefused, StatusCode, StatusError
from tests.nodes.rig import one_node

SERIES = ("line.oee", "line.press.temp", "line.press.force", "line.oven.temp", "yard.crane.load")


@pytest.fixture
def db(node, new_name):
    database = new_name()
    with Session([node.client_address]) as session:
        paths = [f"{database}.{path}".rsplit(".", 1) for path in SERIES]
        session.insert_rows([(device, 1, [name], [1.5]) for device, name in paths])
    return database


@pytest.fixture
def ours(node):
    with Session([node.client_address]) as session:
        yield session


def rows(session, db, statement):
    return list(session.execute(statement.replace("DB", db)) or ())


def refusal(session, db, statement, code=None):
    with pytest.raises(StatusError) as refused:
        rows(session, db, statement)
    assert code in (None, refused.value.code)
    return refused.value.message.replace(db, "DB")


def point_count(session, db):
    return sum(rows(session, db, "SELECT count(**) FROM DB")[0])


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT {} FROM DB.line.press",
        "SELECT force, {} FROM DB.line.press",
        "SELECT LAST {} FROM DB.line.press",
        "SELECT count(force) FROM DB.line.press WHERE {} > 0",
        "SELECT count(force) FROM DB.line.press WHERE DB.line.press.{} > 0",
        "SELECT count(force) FROM DB.line.press HAVING count({}) > 0",
        "SELECT count(force) FROM DB.line.press WHERE {} > 0 ALIGN BY DEVICE",
        "SELECT {} INTO DB.copy(v) FROM DB.line.press",
        "SELECT force FROM DB.line.press ORDER BY {}",
        "EXPLAIN SELECT {} FROM DB.line.press",
    ],
)
@pytest.mark.parametrize("typo", ["Temp", "tmep"])
def test_a_misspelt_name_is_refused_in_any_clause(ours, db, statement, typo):
    problem = f"DB.line.press.{typo} matches no series, and no device of the database has the name {typo}"
    message = refusal(ours, db, statement.format(typo), StatusCode.PATH_NOT_EXIST_ERROR)
    assert f"{problem}; try DB.line.press.temp" == message
    assert rows(ours, db, statement.format("temp"))


@pytest.mark.parametrize(
    ("statement", "advice", "corrected"),
    [
        ("SELECT * FROM DB", "lie below it; try DB.**,", "SELECT * FROM DB.**"),
        ("SELECT press FROM DB.line", "lie below it; try DB.line.press.**,", "SELECT press.** FROM DB.line"),
        ("SELECT load FROM DB", "; try DB.**.load,", "SELECT load FROM DB.**"),
        ("SELECT * FROM DB.line, DB.yard", "try DB.yard.**,", "SELECT * FROM DB.line, DB.yard.**"),
        ("SELECT * FROM DB.yard, DB.line.**", "try DB.yard.**,", "SELECT * FROM DB.yard, DB.yard.**, DB.line.**"),
        ("SELECT tmep FROM DB.*.*", "; try DB.*.*.temp", "SELECT temp FROM DB.*.*"),
        ("SELECT tmep FROM DB.**", "; try DB.**.temp", "SELECT temp FROM DB.**"),
        ("SELECT oee AS o FROM DB.line WHERE o > 1", "repeat its expression", "SELECT oee FROM DB.line WHERE oee > 1"),
        ("SELECT zzz FROM DB.line", "; SHOW TIMESERIES lists", "SHOW TIMESERIES DB.**"),
    ],
)
def test_the_advice_leads_to_rows(ours, db, statement, advice, corrected):
    assert advice in refusal(ours, db, statement)
    assert rows(ours, db, corrected)


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT temp, force FROM DB.line.press, DB.line.oven",
        "SELECT temp FROM DB.line.* WHERE force > 1 ALIGN BY DEVICE",
        "SELECT device, temp FROM DB.line.* ALIGN BY DEVICE",
        "SELECT temp AS t, force FROM DB.line.press, DB.line.oven ORDER BY t ALIGN BY DEVICE",
        "SELECT LAST * FROM DB.line.press ORDER BY value",
        "SELECT * FROM DB, DB.** ALIGN BY DEVICE",
        "SELECT * FROM DB.line.press.**, DB.line.press",
        "SHOW TIMESERIES DB",
        "COUNT DEVICES DB.none",
    ],
)
def test_ordinary_statements_pass_without_a_warning(ours, db, statement):
    rows(ours, db, statement)
    assert ours.warning is None


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT ** FROM DB_new",
        "SELECT * FROM DB_empty",
        "SELECT z* FROM DB.line.press",
        "SELECT force FROM DB.line.press, DB.line.oven",
        "DELETE FROM DB_new.**",
    ],
)
def test_a_pattern_that_may_still_be_empty_only_gets_a_warning(ours, db, statement):
    rows(ours, db, "CREATE DATABASE DB_empty")
    rows(ours, db, statement)
    assert "matches no series" in ours.warning


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("SELECT avg(force), avg(temp) FROM DB.line.oven", [(None, 1.5)]),
        ("SELECT force, temp + force AS sum, temp FROM DB.line.oven", [(1, None, None, 1.5)]),
        ("SELECT avg(force), avg(temp) FROM DB.line.oven ALIGN BY DEVICE", [("DB.line.oven", None, 1.5)]),
        ("SELECT avg(load), avg(temp) FROM DB.line.* GROUP BY LEVEL=2", [(None, 1.5)]),
        ("SELECT avg(force), avg(temp) FROM DB.line.oven GROUP BY ([0, 2), 2ms) FILL(0)", [(0, 0, 1.5)]),
        ("SELECT temp FROM DB.line.oven ORDER BY force", [(1, 1.5)]),
        ("SELECT temp FROM DB.line.oven ORDER BY force ALIGN BY DEVICE", [(1, "DB.line.oven", 1.5)]),
        ("SELECT count(temp) FROM DB.line.oven WHERE force > 0", [(0,)]),
        ("SELECT oee, temp FROM DB.line", [(1, 1.5, None)]),
        ("SELECT temp FROM DB.line.press, DB.line.new", [(1, 1.5)]),
        ("SELECT LAST temp FROM DB.line.new", []),
        ("SELECT count(temp), __endTime FROM DB.line.new GROUP BY ([0, 2), 2ms)", []),
        ("SELECT * FROM DB.line.new", []),
        ("SELECT anything FROM DB_new.d", []),
        ("DELETE FROM DB.line.new.* WHERE time < 2020-01-01", []),
        ("DELETE FROM DB.line.new.temp WHERE temp < 0", []),
        ("DELETE FROM DB.line.oven.force", []),
    ],
)
def test_a_missing_series_gives_nulls_or_no_rows(ours, db, statement, expected):
    expected = [tuple(cell.replace("DB", db) if isinstance(cell, str) else cell for cell in row) for row in expected]
    assert expected == rows(ours, db, statement)
    assert "matches no series" in ours.warning
    assert 5 == point_count(ours, db)


def test_a_column_of_nulls_has_the_name_that_its_series_would_give_it(ours, db):
    ours.execute(f"ALTER TIMESERIES {db}.line.oven.temp ADD TAGS hall=north")
    clauses = ("", "ALIGN BY DEVICE", "GROUP BY LEVEL=2", "GROUP BY TAGS(hall)")
    queries = [f"SELECT avg(force), avg(temp) FROM {db}.line.oven {clause}" for clause in clauses]
    before = [ours.query(query).columns for query in queries]
    ours.execute(f"CREATE TIMESERIES {db}.line.oven.force DOUBLE TAGS(hall=north)")
    assert before == [ours.query(query).columns for query in queries]


def test_a_name_that_another_device_has_as_an_alias_is_no_typing_error(ours, db):
    rows(ours, db, "ALTER TIMESERIES DB.line.press.force UPSERT ALIAS=kn")
    assert [] == rows(ours, db, "SELECT kn FROM DB.line.oven")


def test_a_misspelt_device_is_suggested_only_to_a_query(ours, db):
    rows(ours, db, "SELECT temp FROM DB.line.ovn")
    assert f"try {db}.line.oven.temp" in ours.warning
    for path in ("line.ovn.temp", "line.ovn.*", "line.temp", "line.oven.load"):
        rows(ours, db, f"DELETE FROM DB.{path}")
        assert "try" not in ours.warning
    assert "try" not in refusal(ours, db, "DELETE FROM DB.line.ovn.tmep")
    assert "try DB.line.oven.temp" in refusal(ours, db, "DELETE FROM DB.line.oven.tmep")
    assert "none of the devices has" in refusal(ours, db, "DELETE FROM DB.line.oven.* WHERE force IS NULL")
    assert 5 == point_count(ours, db)
    rows(ours, db, "DELETE FROM DB.line.oven.temp")
    assert 4 == point_count(ours, db)


@pytest.mark.parametrize("node_name", ["7", "7.5", "10.0.0.1", "7e1", "2026.12.31"])
def test_a_number_in_a_path_is_a_name(ours, db, node_name):
    device = f"{db}.m.{node_name}"
    ours.insert_rows([(device, 1, ["e1"], [1.5]), (f"{device}.spindle", 1, ["e1"], [2.5])])
    assert [(1, 1.5)] == rows(ours, db, f"SELECT e1 FROM {device} WHERE {device}.e1 > 1.e0")
    assert [(2,)] == rows(ours, db, f"COUNT TIMESERIES {device}.**")
    rows(ours, db, f"DELETE FROM {device}.*")
    assert [(1, 2.5)] == rows(ours, db, f"SELECT e1 FROM {device}.**")


@pytest.mark.parametrize(
    ("statement", "is_proposed"),
    [
        ("SELECT temp FROM DB.line.* GROUP BY DEVICE", True),
        ("SELECT * FROM DB.line GROUP BY DEVICE", False),
        ("SELECT temp FROM DB.line.* WHERE time > now() - 1mo GROUP BY DEVICE", False),
        ('SELECT "temp" FROM DB.line.* GROUP BY DEVICE', False),
        ("SELECT temp INTO DB.copy(v) FROM DB.line.oven GROUP BY DEVICE", False),
        ('DELETE FROM DB."line".*', False),
    ],
)
def test_the_other_dialect_is_proposed_only_if_it_gives_the_same_meaning(node, ours, db, statement, is_proposed):
    assert is_proposed == ("--dialect 2020" in refusal(ours, db, statement))
    if is_proposed:
        with Session([node.client_address], dialect="2020") as old:
            assert sorted(rows(ours, db, statement.replace("GROUP", "ALIGN"))) == sorted(rows(old, db, statement))


def test_a_name_counts_among_many_similar_devices(ours, db):
    ours.insert_rows([(f"{db}.fleet.d{number}", 1, ["v"], [1.5]) for number in range(100)])
    ours.insert_row(f"{db}.fleet.other", 1, ["w"], [1.5])
    for _ in range(2):
        assert 100 == len(rows(ours, db, "SELECT count(v) FROM DB.fleet.* WHERE w IS NULL ALIGN BY DEVICE"))
        assert "try DB.fleet.*.v" in refusal(ours, db, "SELECT count(v) FROM DB.fleet.* WHERE V > 0 ALIGN BY DEVICE")


def test_missing_results_of_a_continuous_query_are_not_taken_for_a_typo(ours, db):
    name = db.removeprefix("root.")
    rows(ours, db, f"CREATE CQ {name} BEGIN SELECT avg(**) INTO DB_avg.line(::) FROM DB_new GROUP BY(1h) END")
    rows(ours, db, "INSERT INTO DB_avg.other(time, v) VALUES (1, 1)")
    assert [] == rows(ours, db, "SELECT oee FROM DB_avg.line")
    assert ours.warning.endswith("its continuous query has stored no result so far")
    rows(ours, db, f"DROP CQ {name}")


def test_a_delete_with_a_doubtful_path_deletes_nothing(ours, db):
    assert "try DB.line.press.**," in refusal(ours, db, "DELETE FROM DB.line.press")
    assert "try DB.yard.**," in refusal(ours, db, "DELETE FROM DB.line.oee, DB.yard.*")
    assert "try DB.line.oven.temp" in refusal(ours, db, "DELETE TIMESERIES DB.line.oee, DB.line.oven.tmep")
    assert "DB_none matches no database" in refusal(ours, db, "DROP DATABASE DB, DB_none")
    with pytest.raises(RowsRefused, match="lie below it"):
        ours.execute_batch([f"DELETE FROM {db}.line.press"])
    assert 5 == point_count(ours, db)
    rows(ours, db, "DELETE FROM DB.line.press.**")
    assert 3 == point_count(ours, db)


def test_delete_data_follows_the_dialect(node, ours, db):
    with pytest.raises(StatusError, match="lie below it"):
        ours.delete_data(f"{db}.line", 1)
    ours.delete_data(f"{db}.line.*", 1)
    assert 4 == point_count(ours, db)
    ours.delete_data(f"{db}.yard.**", 1)
    assert 3 == point_count(ours, db)
    with Session([node.client_address], dialect="2020") as old:
        old.delete_data(f"{db}.line", 1)
    assert 0 == point_count(ours, db)


def test_other_clients_get_the_results_of_iotdb(node, db):
    with InternalSession([node.client_address]) as other:
        assert [(0,)] == rows(other, db, "SELECT count(oee) FROM DB.line WHERE OEE > 0")
        assert [] == rows(other, db, "DELETE FROM DB.line.press")
        assert "matches no series, so nothing was deleted" in other.warning


def test_the_2020_dialect_has_the_suggestions_too(node, db):
    with Session([node.client_address], dialect="2020") as old:
        assert "DB.line.OEE matches no time series; try DB.line.oee" == refusal(old, db, "SELECT OEE FROM DB.line")


def test_no_message_tells_of_series_that_the_user_may_not_see(tmp_path):
    with one_node(tmp_path) as node, Session([node.client_address]) as root:
        root.insert_row("root.db.mine", 1, ["temp"], [1.5])
        root.insert_row("root.db.listed", 1, ["temp"], [1.5])
        root.execute("CREATE USER anna 'a long secret'")
        root.execute("GRANT READ_DATA ON root.db.mine.** TO USER anna")
        root.execute("GRANT READ_SCHEMA ON root.db.listed.** TO USER anna")
        paths = [(name, device) for name in ("*", "temp", "key") for device in ("secret", "secrt", "mine")]
        statements = [f"SELECT temp, {name} FROM DB.{device} WHERE {name} IS NULL" for name, device in paths]

        def outcome(statement):
            try:
                return rows(anna, "root.db", statement), anna.warning
            except StatusError as error:
                return error.code, error.message

        with Session([node.client_address], "anna", "a long secret") as anna:
            before = list(map(outcome, statements))
            root.insert_row("root.db.secret", 1, ["temp", "key"], [1.5, 1.5])
            root.insert_row("root.db.secret.below", 1, ["temp"], [1.5])
            assert before == list(map(outcome, statements))
            assert outcome("SELECT temp FROM DB.mien")[1].endswith("try root.db.mine.temp")
            assert [] == rows(anna, "root.db", "SELECT temp FROM DB.listed")
            assert "you may not read it" in anna.warning


@pytest.mark.parametrize("device_count", [2, 70])
def test_a_condition_on_a_series_that_the_user_may_list_but_not_read_is_refused(node, ours, db, device_count):
    user = db.removeprefix("root.") + "_user"
    ours.insert_rows([(f"{db}.fleet.d{number}", 1, ["v", "w"], [1.5, 1.5]) for number in range(device_count)])
    ours.execute(f"CREATE USER {user} 'a long secret'")
    ours.execute(f"GRANT READ_SCHEMA ON {db}.** TO USER {user}")
    ours.execute(f"GRANT READ_DATA ON {db}.fleet.d0.**, {db}.fleet.d1.v TO USER {user}")
    refused = [
        "SELECT count(v) FROM DB.fleet.d1 WHERE w > 0",
        "SELECT count(v) FROM DB.fleet.d1 HAVING count(w) > 0",
        "SELECT count(v) FROM DB.fleet.d0 WHERE DB.fleet.d1.w > 0",
        "SELECT count(v) FROM DB.fleet.* WHERE w > 0 ALIGN BY DEVICE",
    ]
    with Session([node.client_address], user, "a long secret") as limited:
        for statement in refused:
            message = refusal(limited, db, statement, StatusCode.NO_PERMISSION_ERROR)
            assert "READ_DATA on [DB.fleet.d1.w]" in message
        assert [(1,)] == rows(limited, db, "SELECT count(v) FROM DB.fleet.d1 WHERE * > 0")
        assert 2 == len(rows(limited, db, "SELECT count(v) FROM DB.fleet.* WHERE v > 0 ALIGN BY DEVICE"))
        ours.execute(f"GRANT READ_DATA ON {db}.fleet.d1.w TO USER {user}")
        assert all(row[-1] == 1 for statement in refused for row in rows(limited, db, statement))
    ours.execute(f"DROP USER {user}")
