"""`import --table`: how a list is read and typed, and what the command does with a real node."""

from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path

import openpyxl
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from typer.testing import CliRunner

from iotdb_cluster.apps.import_export.importer.layout import ImportOptions
from iotdb_cluster.apps.import_export.importer.lists.list_import import read_list
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.cli import main
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.types import relations
from tests.nodes.rig import one_node


def read(path, **options):
    return read_list(path.name, path, ImportOptions(**{"table": "shop.list", **options}), "Europe/Berlin")


@pytest.fixture
def read_text(tmp_path):
    def run(text, **options):
        (tmp_path / "list.csv").write_text(text)
        return read(tmp_path / "list.csv", **options)

    return run


def columns(job):
    assert job.refusal is None, job.refusal
    return job.rows.to_pydict()


def utc(*parts):
    return datetime(*parts, tzinfo=UTC)


@pytest.mark.parametrize(
    ("cells", "type_text", "values"),
    [
        (["3", "n/a", "-9007199254740993"], "bigint", [3, None, -9007199254740993]),
        (["1,5", "1.234,25", ""], "double precision", [1.5, 1234.25, None]),
        (["1.10", "2.5", "0", "0.0", "0.00", "11.0"], "double precision", [1.1, 2.5, 0, 0, 0, 11]),
        (["1.200.000", "1.500"], "bigint", [1_200_000, 1_500]),
        (["true", "FALSE"], "boolean", [True, False]),
        (["0", "1"], "bigint", [0, 1]),
        (["31.12.2025", "31.12.9999", "-"], "date", [date(2025, 12, 31), date(9999, 12, 31), None]),
        (["13/02/2026", "01/03/2026"], "date", [date(2026, 2, 13), date(2026, 3, 1)]),
        (["6:00", "22:00:30.5", ""], "time", [time(6), time(22, 0, 30, 500_000), None]),
        (
            ["2026-07-01 06:00", "2026-01-01", "2026-01-01T06:00:00Z", ""],
            "timestamptz",
            [utc(2026, 7, 1, 4), utc(2025, 12, 31, 23), utc(2026, 1, 1, 6), None],
        ),
        (["2026-10-25 02:30", "2026-03-29 02:30"], "timestamptz", [utc(2026, 10, 25, 1, 30), utc(2026, 3, 29, 1, 30)]),
        (["", ""], "text", [None, None]),
        (["'=1+1", "none"], "text", ["=1+1", "none"]),
    ],
)
def test_a_column_gets_the_type_of_its_values(read_text, cells, type_text, values):
    job = read_text("id;x\n" + "".join(f"{row};{cell}\n" for row, cell in enumerate(cells)))
    assert (values, [type_text]) == (columns(job)["x"], job.layout.column_types["x"])


@pytest.mark.parametrize(
    "cells",
    [
        ["007", "12"],
        ["12345678901234567890", "1"],
        ["+4973112345", "112"],
        ["12E3", "400"],
        ["5 kW", "7 kW"],
        ["1.2.10", "1.3.11"],
        ["1.9", "1.10", "1.1"],
        ["1000-10-1", "1000-10-2"],
        ["1:20", "2:30"],
        ["2026-01-01 - 2026-02-01", "2026-02-01 - 2026-03-01"],
        ["2026-01-31", "2026-02-30", "2026-03-31"],
    ],
)
def test_a_column_stays_text_if_a_type_would_lose_something(read_text, cells):
    assert cells == columns(read_text("id;x\n" + "".join(f"{row};{cell}\n" for row, cell in enumerate(cells))))["x"]


def test_a_note_names_the_cell_that_makes_a_column_text_and_options_settle_it(read_text, monkeypatch):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 16)
    text = "id,power,built\n1,5 kW,20260131\n2,7 kW,20260201\n3,8 kW,20260202\nnew,9 kW,20260203\n"
    note, of_unit = read_text(text).layout.notes
    assert of_unit.endswith("have a unit. To store only the numbers, pass --types 'power=DOUBLE'")
    assert note.startswith("the column 'id' is text because of 'new' in line 5")
    job = read_text(text, no_value=["new"], types={"power": "DOUBLE", "3": "DATE"})
    assert [1, 5.0, date(2026, 1, 31)] == [values[0] for values in columns(job).values()]
    assert (
        "line 5, column 'id': 'new' does not fit the type INT64"
        in read_text(text, types={"id": "INT64"}).refusal.message
    )


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        ("name\npress\nlathe\n", {}, {"name": ["press", "lathe"]}),
        ("a,b\nx,y\nz,w\n1,2\n3,4\n", {}, {"a": ["x", "z", "1", "3"], "b": ["y", "w", "2", "4"]}),
        ("Machines\n\nid;a;b\n1;x;y\n1;x;y\n", {}, {"id": [1, 1], "a": ["x", "x"], "b": ["y", "y"]}),
        ("sep=;\nid;a\n1;x\n", {}, {"id": [1], "a": ["x"]}),
        ("id,a,\n1,x,\n,,\n\n  \n2,,\n", {}, {"id": [1, 2], "a": ["x", None]}),
        ("a,b\nx,y\n", {"names": ["c", "d"]}, {"c": ["a", "x"], "d": ["b", "y"]}),
        ("a,b\nx,1\n", {"names": ["c", "d"]}, {"c": ["x"], "d": [1]}),
        ("a,2026\nx,1\n", {"header_line": 1}, {"a": ["x"], "2026": [1]}),
        (",a\n0,x\n", {"skip_columns": ["1"]}, {"a": ["x"]}),
        ("name,tags,time\na,b,1\n", {}, {"name": ["a"], "tags": ["b"], "time": [1]}),
        ('a,b,c\n1,"",x\n"",,y\n', {}, {"a": [1, None], "b": ["", None], "c": ["x", "y"]}),
        ("id,a\n", {}, {"id": [], "a": []}),
        ('[{"id": 1, "code": "2"}, {"id": 2}]', {}, {"id": [1, 2], "code": ["2", None]}),
        ("id,d\n1,01/02/2026\n", {"time_format": "mdy"}, {"id": [1], "d": [date(2026, 1, 2)]}),
        ("d,v\n01/02/2026,1.2.10\n", {"time_format": "dmy"}, {"d": [date(2026, 2, 1)], "v": ["1.2.10"]}),
        ("id,d\n1,1.2.10\n", {"time_format": "dmy"}, {"id": [1], "d": [date(2010, 2, 1)]}),
        ("id,d (MM.DD.YYYY)\n1,01.05.2024\n", {}, {"id": [1], "d (MM.DD.YYYY)": [date(2024, 1, 5)]}),
        ("id,at_utc\n1,2024-07-05 10:00\n", {}, {"id": [1], "at_utc": [utc(2024, 7, 5, 10)]}),
        ("id,at_utc\n1,2024-07-05 10:00\n", {"time_zone": "+01:00"}, {"id": [1], "at_utc": [utc(2024, 7, 5, 9)]}),
        ('[{"id": 1, "s": [{"n": 5}]}, {"id": 2, "s": []}]', {}, {"id": [1, 2], "n": [5, None]}),
        ("id,d\n1,2026/032\n", {"time_format": "%Y/%j"}, {"id": [1], "d": [date(2026, 2, 1)]}),
    ],
)
def test_every_line_below_the_headings_is_a_row(read_text, text, options, expected):
    assert expected == columns(read_text(text, **options))


@pytest.mark.parametrize(
    ("text", "options", "message"),
    [
        ("1,press\n2,lathe\n", {}, "line 1: looks like a row (1, press). Pass the --names"),
        (",a\n0,x\n", {}, "column 1 has values, but no heading. Pass --skip-column 1"),
        ("id,a\n1,x\n2,y,z\n3,w\n", {}, "line 3: 3 cells, but 2 columns. Nothing was written"),
        ("id,d\n1,01/02/2026\n", {}, "pass --time-format dmy or --time-format mdy, or --types 'd=TEXT'"),
        ("id;n\n1;1.234\n", {}, "may be a decimal mark or separate thousands"),
        ("", {}, "the file is empty"),
        ("id,a\n", {"replace": True}, "has no rows, so --replace would empty shop.list"),
        ("id\n1\n", {"table": "machines"}, "such as shop.machines"),
        ("id\n1\n", {"table": "shop.all_devices"}, "every database has the table all_devices"),
        ("id\n1\n", {"prefix": "root.shop"}, "--prefix is for points"),
        ("id\n1\n", {"types": {"di": "TEXT"}}, "has no column 'di'"),
    ],
)
def test_what_is_in_doubt_is_refused_with_a_remedy(read_text, text, options, message):
    assert message in read_text(text, **options).refusal.message


def test_a_note_names_two_spellings_that_would_become_one_number(read_text):
    text = "version,name\n1.1,a\n1.2,b\n1.10,c\n"
    (note,) = read_text(text).layout.notes
    assert note.endswith(
        "because '1.1' and '1.10' would be the same number. If they are, pass --types 'version=DOUBLE'"
    )
    assert [1.1, 1.2, 1.1] == columns(read_text(text, types={"version": "DOUBLE"}))["version"]


def test_a_number_that_a_double_would_round_keeps_its_column_text(read_text):
    job = read_text("serial,mass\n9007199254740993,6.0e24\n0.5,0.5\n")
    assert {"serial": ["9007199254740993", "0.5"], "mass": [6e24, 0.5]} == job.rows.to_pydict()


def test_one_message_names_all_options(read_text):
    message = read_text("name;since;price\nx;3/4/2024;1.002\ny;5/6/2024;1.003\n").refusal.message
    assert "--time-format" in message and "--decimal" in message


def test_long_columns_get_the_same_types(read_text):
    rows = [f"{row},part {row:x},14.03.2026,06:00,{'none' if row < 1_100 else 5}\n" for row in range(1_200)]
    job = read_text("id,name,day,begins,late\n" + "".join(rows))
    assert [["bigint"], ["text"], ["date"], ["time"], ["bigint"]] == list(job.layout.column_types.values())


def test_a_file_beyond_the_limit_is_not_read_to_its_end(read_text, monkeypatch):
    monkeypatch.setattr(relations, "ROWS_MAX_COUNT", 10)
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 64)
    assert 10 == read_text("id\n" + "1\n" * 10).rows.num_rows
    assert "at most 10 rows" in read_text("id\n" + "1\n" * 100 + "a,broken,row\n").refusal.message


def test_a_workbook_keeps_its_types(tmp_path):
    book = openpyxl.Workbook()
    book.active.append(["Machines of hall 1"])
    book.active.append(["code", "ratio", "built", "begins", "is_used"])
    book.active.append(["007", 1.125, date(2020, 2, 1), time(6), True])
    book.create_sheet("halls").append(["hall"])
    book.save(tmp_path / "list.xlsx")
    assert "--sheet, one of Sheet, halls" in read(tmp_path / "list.xlsx").refusal.message
    assert {"hall": []} == columns(read(tmp_path / "list.xlsx", member="halls"))
    job = read(tmp_path / "list.xlsx", member="Sheet")
    assert [["007"], [1.125], [date(2020, 2, 1)], [time(6)], [True]] == list(columns(job).values())


def test_the_text_cells_of_a_workbook_lose_no_digit_or_comma(tmp_path):
    book, rows = openpyxl.Workbook(), [("1.10", "101,102", 100.5), ("2.20", "103,104", 20.0)]
    for row in [("version", "rooms", "power"), *rows]:
        book.active.append(row)
    book.save(tmp_path / "list.xlsx")
    assert rows == list(zip(*columns(read(tmp_path / "list.xlsx")).values(), strict=True))
    assert [1.1, 2.2] == columns(read(tmp_path / "list.xlsx", types={"version": "DOUBLE"}))["version"]


@pytest.mark.parametrize("row_count", [2, 0])
def test_parquet_keeps_its_types(tmp_path, row_count):
    same = {
        "code": pa.array(["12", None]),
        "price": pa.array([Decimal("1.10"), None], pa.decimal128(9, 2)),
        "real": pa.array([0.1, None], pa.float32()),
        "day": pa.array([date(9999, 12, 31), None]),
        "blob": pa.array([b"\xff", None]),
        "flag": pa.array([True, None]),
    }
    given = {
        "small": pa.array([1, None], pa.uint8()),
        "begins": pa.array([time(6), None], pa.time32("ms")),
        "local": pa.array([utc(2026, 7, 1, 6).replace(tzinfo=None), None], pa.timestamp("ns")),
        "zoned": pa.array([utc(2026, 7, 1, 6), None], pa.timestamp("ms", "Asia/Tokyo")),
        "model": pa.array(["a", None]).dictionary_encode(),
    }
    converted = {
        "small": pa.array([1, None]),
        "begins": pa.array([time(6), None]),
        "local": pa.array([utc(2026, 7, 1, 4), None]),
        "zoned": pa.array([utc(2026, 7, 1, 6), None]),
        "model": pa.array(["a", None]),
    }
    pq.write_table(pa.table({**same, **given, "parts": [[1], []]}).slice(0, row_count), tmp_path / "list.parquet")
    assert "cannot store the type list" in read(tmp_path / "list.parquet").refusal.message
    job = read(tmp_path / "list.parquet", skip_columns=["parts"])
    assert pa.table({**same, **converted}).slice(0, row_count) == job.rows, job.refusal


def test_the_command_stores_and_replaces_a_table(tmp_path, monkeypatch):
    def run(*options):
        done = CliRunner().invoke(main.app, ["import", "machines.csv", *options])
        return done.exit_code, done.output + str(done.exception or "")

    monkeypatch.chdir(tmp_path)
    with one_node(tmp_path / "node") as node, InternalSession([node.client_address], dialect="current") as session:
        monkeypatch.setenv("IOTDB_NODE", "{}:{}".format(*node.client_address))
        Path("machines.csv").write_text("id,model\n2,press\n1,lathe\n")
        assert "To store a list without time, pass --table" in run("--prefix", "root.shop.machines")[1]
        status, output = run("--table", "shop.machines", "--dry-run")
        assert (0, True, []) == (status, "bigint: id" in output, list(session.query("SHOW DATABASES")))
        status, output = run("--table", "shop.machines")
        assert (0, True) == (status, "2 rows" in output.splitlines())

        Path("machines.csv").write_text("id\nA1\n")
        for options, message in [
            (["--dry-run"], "the table shop.machines exists already: to exchange it, pass --replace"),
            (["--overwrite"], "--overwrite is for points"),
            (["machines.csv"], "--table takes one file"),
        ]:
            status, output = run("--table", "root.shop.machines", *options)
            assert (1, True) == (status, message in output), output
        assert [2, 1] == session.relations.read_table("root.shop", "machines")[1]["id"].to_pylist()
        status, output = run("--table", "shop.machines", "--replace")
        assert "'id' (bigint) becomes text, and 'model' (text) is gone" in output
        assert {"id": ["A1"]} == session.relations.read_table("root.shop", "machines")[1].to_pydict()
