"""COPY, and other statements that tools send by themselves."""

import psycopg
import pytest

from tests.apps.standard_sql.port.rig import PRESS_ROWS

ODD = "(SELECT 1 AS n, E'a\\tb\"\\\\' AS s, '' AS empty, NULL::int AS gap, true AS ok)"


def copied(connection, sql):
    with connection.cursor().copy(sql) as copy:
        return [bytes(message) for message in copy]


@pytest.mark.parametrize(
    ("options", "messages"),
    [
        ("", [b'1\ta\\tb"\\\\\t\t\\N\tt\n']),
        ("WITH CSV HEADER", [b"n,s,empty,gap,ok\n", b'1,"a\tb""\\","",,t\n']),
        (r"(FORMAT csv, DELIMITER E'\t')", [b'1\t"a\tb""\\"\t""\t\tt\n']),
        (
            r"(FORMAT csv, DELIMITER E'\073', NULL E'\x41\u00e4\303\xa4\ud83d\ude42\U0001F642\q\\\'''\b')",
            ['1;"a\tb""\\";;Aää🙂🙂q\\\'\'\b;t\n'.encode()],
        ),
        ("(FORMAT csv, DELIMITER ';', NULL 'null', HEADER false)", [b'1;"a\tb""\\";;null;t\n']),
    ],
)
def test_copy_as_text(connection, options, messages):
    assert messages == copied(connection, f"COPY {ODD} TO STDOUT {options}")


def test_copy_in_binary_format(connection):
    with connection.cursor().copy("COPY works.press (site, strokes) TO STDOUT (FORMAT binary)") as copy:
        copy.set_types(["text", "int8"])
        rows = sorted(copy.rows())
    assert (PRESS_ROWS, ("bonn", 0)) == (len(rows), rows[0])
    assert [b"PGCOPY\n\xff\r\n" + bytes(9) + b"\xff\xff"] == copied(
        connection, "COPY (SELECT 1 LIMIT 0) TO STDOUT BINARY"
    )


@pytest.mark.parametrize(
    ("sql", "state"),
    [
        ("COPY (SELECT 1 / (90000 - n) FROM generate_series(1, 90000) n) TO STDOUT", "22012"),
        ("COPY press TO STDOUT (FORCE_QUOTE *)", "0A000"),
        ("COPY (DELETE FROM press) TO STDOUT", "25006"),
        ("COPY press TO 'rows.csv'", "25006"),
        ("COPY press FROM STDIN", "25006"),
        *((f"COPY press TO STDOUT (NULL E'{escape}')", "22021") for escape in (r"\xff", r"\u12", r"\0", r"\ud83d")),
    ],
)
def test_errors_of_copy(connection, sql, state):
    with pytest.raises(psycopg.Error) as raised:
        copied(connection, sql)
    assert state == raised.value.sqlstate
    assert (1,) == connection.execute("SELECT 1").fetchone()


def test_the_function_of_a_type_is_shown_by_name_and_compared_by_oid(connection):
    by_name = "SELECT typreceive FROM pg_type WHERE (typreceive != 0 OR typsend != 0) AND oid IN (705, 1184) ORDER BY 1"
    assert [("timestamptz_recv",), ("unknownrecv",)] == connection.execute(by_name).fetchall()
    by_oid = "SELECT proname FROM pg_type t LEFT JOIN pg_proc p ON p.oid = t.typreceive WHERE typname = '_int4'"
    assert [("array_recv",)] == connection.execute(by_oid).fetchall()


def test_a_zone_without_a_name_counts_to_the_west(connection):
    connection.execute("SET TIME ZONE 'GMT-05:30'")
    result = connection.execute("SELECT date_trunc('day', time), count(*) FROM press GROUP BY 1").pgresult
    assert b"2024-03-31 00:00:00+05:30" == result.get_value(0, 0)
