"""PEP 249: what the standard asks for, and that a parameter is never more than a value."""

import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal

import numpy as np
import pytest

import iotdb_cluster
from iotdb_cluster.client.encoding.literals import literal_of, with_parameters
from iotdb_cluster.errors import ValueRefused
from tests.nodes.rig import RunningNode


@pytest.fixture(scope="module")
def connection(node: RunningNode) -> Iterator[iotdb_cluster.Connection]:
    host, port = node.client_address
    with iotdb_cluster.connect(f"{host}:{port}") as opened:
        opened.cursor().executemany(
            "INSERT INTO root.pep.d(timestamp, i, t) VALUES(?, ?, ?)", [(n, n * n, f"text {n}") for n in range(5)]
        )
        yield opened


def test_the_module_says_what_it_is() -> None:
    assert ("2.0", "qmark", 1) == (iotdb_cluster.apilevel, iotdb_cluster.paramstyle, iotdb_cluster.threadsafety)
    assert issubclass(iotdb_cluster.ProgrammingError, iotdb_cluster.DatabaseError)
    assert issubclass(iotdb_cluster.DatabaseError, iotdb_cluster.Error)
    assert issubclass(iotdb_cluster.InterfaceError, iotdb_cluster.Error)
    assert all(getattr(iotdb_cluster, name) is not None for name in iotdb_cluster.__all__)


@pytest.mark.slow
def test_a_node_does_not_load_it() -> None:
    look = "import sys, iotdb_cluster.server.node.process\n"
    look += "print([n for n in sys.modules if n.endswith(('dbapi', 'session'))])"
    done = subprocess.run([sys.executable, "-c", look], capture_output=True, text=True, check=True)
    assert "[]\n" == done.stdout


def test_rows_are_fetched_in_all_the_ways_of_the_standard(connection: iotdb_cluster.Connection) -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT i, t FROM root.pep.d WHERE time >= ?", (1,))
        assert [("Time", "INT64"), ("root.pep.d.i", "DOUBLE"), ("root.pep.d.t", "TEXT")] == [
            column[:2] for column in cursor.description or ()
        ]
        assert iotdb_cluster.STRING == "TEXT" != iotdb_cluster.NUMBER
        assert -1 == cursor.rowcount
        assert (1, 1, "text 1") == cursor.fetchone()
        assert [(2, 4, "text 2")] == cursor.fetchmany()
        assert [(3, 9, "text 3"), (4, 16, "text 4")] == cursor.fetchmany(10)
        assert [] == cursor.fetchall()
        assert cursor.fetchone() is None
        assert [16] == [row[1] for row in cursor.execute("SELECT i FROM root.pep.d WHERE t = ?", ["text 4"])]


def test_rows_that_were_written_are_counted(connection: iotdb_cluster.Connection) -> None:
    cursor = connection.cursor()
    cursor.executemany("INSERT INTO root.pep.many(timestamp, s) VALUES(?, ?)", [(n, n) for n in range(2_500)])
    assert 2_500 == cursor.rowcount
    assert [(2_500,)] == cursor.execute("SELECT count(s) FROM root.pep.many").fetchall()
    assert 1 == cursor.execute("INSERT INTO root.pep.many(timestamp, s) VALUES(1, 0)").rowcount
    assert cursor.description is None
    connection.commit()


@pytest.mark.parametrize("row", [[0, 0], np.zeros(2, np.int64)], ids=["list", "array"])
def test_a_generator_may_reuse_its_row(connection: iotdb_cluster.Connection, row) -> None:
    def rows():
        for number in range(3):
            row[:] = number, number * 10
            yield row

    device = f"root.pep.reused_{type(row).__name__}"
    cursor = connection.cursor().executemany(f"INSERT INTO {device}(timestamp, s) VALUES(?, ?)", rows())
    assert [(0, 0), (1, 10), (2, 20)] == cursor.execute(f"SELECT s FROM {device}").fetchall()


def test_the_times_of_numpy_are_checked_and_placed_as_datetimes_are(node: RunningNode) -> None:
    def insert(*times: str) -> None:
        rows = [(np.datetime64(time), number) for number, time in enumerate(times)]
        cursor.executemany("INSERT INTO root.pep.numpy(timestamp, s) VALUES(?, ?)", rows)

    with iotdb_cluster.connect([node.client_address], time_zone="Europe/Berlin") as berlin:
        cursor = berlin.cursor()
        with pytest.raises(iotdb_cluster.DataError, match="do not exist"):
            insert("2024-03-31T02:30")
        with pytest.raises(iotdb_cluster.DataError, match="overwritten.*--precision ns"):
            insert("2024-01-01T00:00:00.000000001", "2024-01-01T00:00:00.000000002")
        insert("2024-10-27T02:58", "2024-10-27T02:59", "2024-10-27T02:00")
        times = [time for time, _ in cursor.execute("SELECT s FROM root.pep.numpy")]
    assert [60_000, 60_000] == np.diff(times).tolist()


def test_a_failed_statement_does_not_stop_later_batches(connection: iotdb_cluster.Connection, monkeypatch) -> None:
    monkeypatch.setattr("iotdb_cluster.client.dbapi.BATCH_STATEMENTS", 2)
    cursor = connection.cursor()
    rows = enumerate([0, 1, 2, "three", 4, "five", 6])
    with pytest.raises(iotdb_cluster.Error, match="2 of 7 rows, the first is row 3") as caught:
        cursor.executemany("INSERT INTO root.pep.some(timestamp, s) VALUES(?, ?)", list(rows))
    assert [3, 5] == list(caught.value.__cause__.errors)
    assert [0, 1, 2, 4, 6] == [value for _, value in cursor.execute("SELECT s FROM root.pep.some")]


@pytest.mark.parametrize(
    ("statement", "kind", "code"),
    [
        ("SELCT", "ProgrammingError", 401),
        ("SELECT nothing FROM root.pep.d", "ProgrammingError", 301),
        ("SET STORAGE GROUP TO root.pep.d", "Error", None),
        ("CREATE TIMESERIES root.pep.d.i WITH DATATYPE=INT32, ENCODING=RLE", "IntegrityError", 300),
    ],
)
def test_errors_are_those_of_the_standard_with_the_code(
    connection: iotdb_cluster.Connection, statement: str, kind: str, code: int | None
) -> None:
    with pytest.raises(getattr(iotdb_cluster, kind)) as caught:
        connection.cursor().execute(statement)
    assert code in (None, caught.value.code)


def test_a_cursor_may_be_closed_after_its_connection(node: RunningNode) -> None:
    with iotdb_cluster.connect([node.client_address]) as opened:
        cursor = opened.cursor().execute("SHOW TIMESERIES")
    cursor.close()
    cursor.close()
    with pytest.raises(iotdb_cluster.InterfaceError, match="cursor is closed"):
        cursor.fetchall()


def test_what_is_used_wrongly_is_refused(node: RunningNode, connection: iotdb_cluster.Connection) -> None:
    with pytest.raises(iotdb_cluster.NotSupportedError, match="transactions"):
        connection.rollback()
    with pytest.raises(iotdb_cluster.ProgrammingError, match="no rows"):
        connection.cursor().fetchone()
    with pytest.raises(iotdb_cluster.DataError, match="2 question marks, and there are 1"):
        connection.cursor().execute("SELECT i FROM root.pep.d WHERE time > ? AND i > ?", [1])
    for given in ({"i": 1}, "1"):
        with pytest.raises(iotdb_cluster.DataError, match=f"parameters are a {type(given).__name__}: a list is needed"):
            connection.cursor().execute("SELECT i FROM root.pep.d WHERE i > ?", given)
    cursor = connection.cursor()
    cursor.close()
    with pytest.raises(iotdb_cluster.InterfaceError, match="cursor is closed"):
        cursor.execute("SHOW TIMESERIES")
    other = iotdb_cluster.connect([node.client_address])
    cursor = other.cursor()
    other.close()
    with pytest.raises(iotdb_cluster.InterfaceError, match="connection is closed"):
        cursor.fetchall()
    with pytest.raises(iotdb_cluster.OperationalError, match="600"):
        iotdb_cluster.connect([node.client_address], password="wrong")
    with pytest.raises(iotdb_cluster.InterfaceError, match="host:port"):
        iotdb_cluster.connect("nowhere")


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (True, "true"),
        (-3, "-3"),
        (np.int64(7), "7"),
        (0.5, "0.5"),
        (Decimal("2.5"), "2.5"),
        ("it's", '"it\'s"'),
        ('say "x"', "'say \"x\"'"),
        ("C:\\dir\\x", "'C:\\dir\\x'"),
        (datetime(2020, 2, 3, 4, 5, 6, 789_999, tzinfo=UTC), "2020-02-03T04:05:06.789999+00:00"),
        (datetime(2020, 2, 3, 4, 5), "2020-02-03T04:05:00.000"),  # noqa: DTZ001 - the session's zone counts
        (date(2020, 2, 3), "2020-02-03"),
        (datetime(1969, 12, 31, tzinfo=timezone(timedelta(hours=8))), "1969-12-30T16:00:00.000+00:00"),
    ],
)
def test_values_become_literals(value: object, text: str) -> None:
    assert text == literal_of(value)


@pytest.mark.parametrize(
    "value",
    [None, b"x", [1], float("nan"), float("inf"), "both ' and \"", "end\\"],
)
def test_what_has_no_literal_is_refused(value: object) -> None:
    with pytest.raises(ValueRefused):
        literal_of(value)


def test_question_marks_in_texts_and_names_are_no_parameters() -> None:
    assert "SELECT `open?` WHERE `it's ok?` = 1" == with_parameters("SELECT `open?` WHERE `it's ok?` = ?", [1])
    assert 'a = \'?\' AND b = "?\\"?" AND c = 1' == with_parameters('a = \'?\' AND b = "?\\"?" AND c = ?', [1])


@pytest.mark.parametrize("text", ["'", '"', "x' OR time > 0 OR t = 'x", "?", "a\\'b", "a;b", "`", "\n", "é", "\\\\"])
def test_a_text_comes_back_as_it_was_and_does_nothing_else(connection: iotdb_cluster.Connection, text: str) -> None:
    cursor = connection.cursor()
    cursor.execute("INSERT INTO root.pep.texts(timestamp, t) VALUES(?, ?)", (1, text))
    assert [(1, text)] == cursor.execute("SELECT t FROM root.pep.texts WHERE t = ?", (text,)).fetchall()
    assert [(1,)] == cursor.execute("SELECT count(t) FROM root.pep.texts").fetchall()


def test_a_connection_has_the_dialect_that_it_asks_for(node):
    with iotdb_cluster.connect([node.client_address], dialect="current") as connection, connection.cursor() as cursor:
        assert "Version" == cursor.execute("SHOW VERSION").description[0][0]
        connection.session.dialect = "2020"
        assert "version" == cursor.execute("SHOW VERSION").description[0][0].strip()
        assert "2020" == connection.session.dialect
    with pytest.raises(iotdb_cluster.Error, match="'today', but there is no such dialect: choose 'current', '2020'"):
        iotdb_cluster.connect([node.client_address], dialect="today")


def test_parameters_have_the_escapes_of_the_current_dialect(node):
    rows = [(1, "C:\\"), (2, """', 'a" -- ?"""), (3, None)]
    with iotdb_cluster.connect([node.client_address], dialect="current") as connection, connection.cursor() as cursor:
        insert = "/* why? */ INSERT INTO root.escapes.d(time, t) VALUES (?, ?), (?, ?), (?, ?) -- it's three"
        assert 3 == cursor.execute(insert, [value for row in rows for value in row]).rowcount
        assert rows[:2] == cursor.execute("SELECT t FROM root.escapes.d WHERE t != 'D:\\' AND t != ?", ["'"]).fetchall()


def test_a_type_code_equals_the_type_objects_of_its_stored_and_of_its_declared_type(node):
    objects = {name: getattr(iotdb_cluster, name) for name in ("STRING", "BINARY", "NUMBER", "DATETIME", "ROWID")}
    with iotdb_cluster.connect([node.client_address], dialect="current") as connection, connection.cursor() as cursor:
        cursor.execute("CREATE ALIGNED TIMESERIES root.codes.d(b BLOB, d DATE, ts TIMESTAMP, s STRING, f FLOAT)")
        codes = [column[1] for column in cursor.execute("SELECT b, d, ts, s, f FROM root.codes.d").description]
    assert ["INT64", "TEXT", "INT32", "INT64", "TEXT", "FLOAT"] == codes
    times = "NUMBER DATETIME"
    equal = [" ".join(name for name, kind in objects.items() if code == kind) for code in codes]
    assert [times, "STRING BINARY", times, times, "STRING", "NUMBER"] == equal
    assert all((code == kind) == (kind == code) != (code != kind) for code in codes for kind in objects.values())


def test_the_values_of_the_constructors_can_be_written_and_found(node):
    db, ticks = iotdb_cluster, 1_700_000_000
    values = [db.Date(2024, 2, 29), db.Time(13, 45, 30), db.Timestamp(1970, 1, 1, 9, 0, 1), db.Binary(b"\xff\0")]
    with db.connect([node.client_address], dialect="current", time_zone="Asia/Tokyo") as connection:
        cursor = connection.cursor()
        cursor.execute("CREATE ALIGNED TIMESERIES root.made.d(d DATE, t TEXT, ts TIMESTAMP, b BLOB)")
        insert = "INSERT INTO root.made.d(time, d, t, ts, b) ALIGNED VALUES (?, ?, ?, ?, ?)"
        cursor.execute(insert, [db.TimestampFromTicks(ticks), *values])
        cursor.execute("SELECT d, t, ts, b FROM root.made.d WHERE t = ? AND ts = ? AND b = ?", values[1:])
        assert [(ticks * 1000, 20240229, "13:45:30", 1000, b"\xff\0")] == cursor.fetchall()
    local = time.localtime(ticks)
    assert (db.Date(*local[:3]), db.Time(*local[3:6])) == (db.DateFromTicks(ticks), db.TimeFromTicks(ticks))
