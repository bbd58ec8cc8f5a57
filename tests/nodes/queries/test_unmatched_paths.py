"""Our own clients refuse a name that matches no series, and suggest the nearest one that the user may see."""

import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RowsRefused, StatusError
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


def refusal(session, db, statement):
    with pytest.raises(StatusError) as refused:
        rows(session, db, statement)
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
        "EXPLAIN SELECT {} FROM DB.line.press",
    ],
)
@pytest.mark.parametrize("typo", ["Temp", "tmep"])
def test_a_misspelt_name_is_refused_in_any_clause(ours, db, statement, typo):
    expected = f"DB.line.press.{typo} matches no series; try DB.line.press.temp"
    assert expected == refusal(ours, db, statement.format(typo))
    assert rows(ours, db, statement.format("temp"))


@pytest.mark.parametrize(
    ("statement", "advice", "corrected"),
    [
        ("SELECT * FROM DB", "lie below it; try DB.**,", "SELECT * FROM DB.**"),
        ("SELECT press FROM DB.line", "lie below it; try DB.line.press.**,", "SELECT press.** FROM DB.line"),
        ("SELECT load FROM DB", "; try DB.**.load,", "SELECT load FROM DB.**"),
        ("SELECT * FROM DB.line, DB.yard", "try DB.yard.**,", "SELECT * FROM DB.line, DB.yard.**"),
        ("SELECT * FROM DB.yard, DB.line.**", "try DB.yard.**,", "SELECT * FROM DB.yard, DB.yard.**, DB.line.**"),
        ("SELECT * FROM DB.line.presss", "; try DB.line.press.*", "SELECT * FROM DB.line.press"),
        ("SELECT tmep FROM DB.*.*", "; try DB.*.*.temp", "SELECT temp FROM DB.*.*"),
        ("SELECT tmep FROM DB.**", "; try DB.**.temp", "SELECT temp FROM DB.**"),
        ("SELECT oee FROM DBx.line", "; try DB.line.oee", "SELECT oee FROM DB.line"),
        ("SELECT temp FROM DB.line.press, DB.line.ovn", "; try DB.line.oven.temp", "SELECT temp FROM DB.line.oven"),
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


def test_a_name_counts_among_many_similar_devices(ours, db):
    ours.insert_rows([(f"{db}.fleet.d{number}", 1, ["v"], [1.5]) for number in range(100)])
    ours.insert_row(f"{db}.fleet.other", 1, ["w"], [1.5])
    for _ in range(2):
        assert 100 == len(rows(ours, db, "SELECT count(v) FROM DB.fleet.* WHERE w IS NULL ALIGN BY DEVICE"))
        assert "try DB.fleet.*.v" in refusal(ours, db, "SELECT count(v) FROM DB.fleet.* WHERE V > 0 ALIGN BY DEVICE")


def test_missing_results_of_a_continuous_query_are_not_taken_for_a_typo(ours, db):
    name = db.removeprefix("root.")
    rows(ours, db, f"CREATE CQ {name} BEGIN SELECT avg(**) INTO DB_avg.::(::) FROM DB_new GROUP BY(1h) END")
    assert refusal(ours, db, "SELECT oee FROM DB_avg.line").endswith("its continuous query has stored no result so far")
    rows(ours, db, f"DROP CQ {name}")


def test_a_delete_with_a_doubtful_path_deletes_nothing(ours, db):
    assert "try DB.line.press.**," in refusal(ours, db, "DELETE FROM DB.line.press")
    assert "try DB.yard.**," in refusal(ours, db, "DELETE FROM DB.line.oee, DB.yard.*")
    assert "try DB.line.oven.temp" in refusal(ours, db, "DELETE TIMESERIES DB.line.oee, DB.line.ovn.temp")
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
        statements = [f"SELECT {name} FROM DB.{device}" for name in ("*", "temp") for device in ("secret", "secrt")]
        with Session([node.client_address], "anna", "a long secret") as anna:
            before = [refusal(anna, "root.db", statement) for statement in statements]
            root.insert_row("root.db.secret", 1, ["temp"], [1.5])
            root.insert_row("root.db.secret.below", 1, ["temp"], [1.5])
            assert before == [refusal(anna, "root.db", statement) for statement in statements]
            assert refusal(anna, "root.db", "SELECT temp FROM DB.mien").endswith("try DB.mine.temp")
            assert [] == rows(anna, "root.db", "SELECT temp FROM DB.listed")
