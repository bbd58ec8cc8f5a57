"""`iotdb-cluster import` with the files that people have, against a real node: what it says, and what is written."""

import gzip
import json
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from typer.testing import CliRunner, Result

from iotdb_cluster.apps.import_export.importer.layout import ImportOptions
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.cli import main
from iotdb_cluster.examples import EXAMPLES
from tests.apps.import_export.rig import SAMPLES
from tests.nodes.rig import RunningNode, one_node

Run = Callable[..., Result]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningNode]:
    with one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as running:
        yield running


@pytest.fixture
def run(node: RunningNode, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Run:
    """Runs a command in an empty directory in Berlin. What it refuses is in `exception`."""
    monkeypatch.setenv("TZ", "Europe/Berlin")
    monkeypatch.setenv("IOTDB_NODE", f"{node.client_address[0]}:{node.client_address[1]}")
    monkeypatch.chdir(tmp_path)
    return lambda *arguments: CliRunner().invoke(main.app, list(arguments))


def rows(run: Run, query: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(run("sql", "--format", "json", "-e", query).stdout)
    return found


def types(run: Run, prefix: str) -> dict[str, str]:
    return {row["Timeseries"]: row["DataType"] for row in rows(run, f"SHOW TIMESERIES {prefix}.**")}


def test_the_table_of_a_factory_as_excel_writes_it(run: Run) -> None:
    lines = ["Zeit;Maschine;Temperatur;Strom;Zustand"]
    for minute in range(3):
        lines += [f"01.07.2024 10:{minute:02};p_{n};2{n},{minute};{'n/a' if minute else n};läuft" for n in (1, 2)]
    Path("werk.csv").write_text("\n".join(lines))
    done = run("import", "werk.csv", "--device-column", "Maschine", "--prefix", "root.werk")
    assert (0, "14 points\n") == (done.exit_code, done.stdout), done.exception
    span = "from 2024-07-01T10:00:00.000+02:00 to 2024-07-01T10:02:00.000+02:00"
    assert [
        f"werk.csv: 6 rows {span}, 2 devices below root.werk",
        "  CSV, utf-8, separated by ';', decimal mark ',', names in line 1, data from line 2",
        "  time: 'Zeit', format dmy, times in Europe/Berlin",
        "  device: 'Maschine'",
        "  DOUBLE: Temperatur, Strom",
        "  TEXT: Zustand",
        "    Time                           Device         Temperatur  Strom  Zustand",
        "    2024-07-01T10:00:00.000+02:00  root.werk.p_1  21          1      läuft",
    ] == done.stderr.splitlines()[:8]
    (first, *_) = rows(run, "SELECT Temperatur, Zustand FROM root.werk.p_2")
    assert {"Time": "2024-07-01T10:00:00.000+02:00", "root.werk.p_2.Temperatur": 22.0} == {
        name: first[name] for name in ("Time", "root.werk.p_2.Temperatur")
    }
    assert {"DOUBLE", "TEXT"} == set(types(run, "root.werk").values())


def test_an_export_of_iotdb_arrives_whole_and_so_does_our_export_of_it(run: Run) -> None:
    Path("dump0_0.csv").write_text(
        "Time,root.moved.d.day,root.moved.d.raw,root.moved.d.n,root.moved.d.note\n"
        '1700000000000,,0x0aff,NaN,""\n'
        '1700000001000,2024-02-29,,1.5,"{"a":"b\\nc"\\,"n":1}"\n'
    )
    assert "form iotdb" in run("import", "dump0_0.csv").output
    (counts,) = rows(run, "SELECT count(day), count(raw), count(n), count(note) FROM root.moved.d")
    assert [1, 1, 2, 2] == list(counts.values())
    notes = [row["root.moved.d.note"] for row in rows(run, "SELECT note FROM root.moved.d")]
    assert ["", '{"a":"b\nc","n":1}'] == notes
    assert 0 == run("export", "root.moved", "ours.csv", "--typed-header", "--dialect", "current").exit_code
    written = Path("ours.csv").read_text()
    assert ("(DATE)" in written, "(BLOB)" in written, "0x0aff" in written) == (True, True, True)
    assert 0 == run("import", "ours.csv").exit_code


def test_the_station_of_the_readme_gets_good_types_by_itself(run: Run) -> None:
    done = run("import", str(EXAMPLES / "sand_point.csv"))
    assert "94122 points\n" == done.stdout
    found = types(run, "root.weather.sand_point")
    assert {"DOUBLE"} == set(found.values())


def test_whole_numbers_can_be_followed_by_decimals_in_the_next_file(run: Run) -> None:
    Path("may.csv").write_text(f"time;root.months.d.power;root.months.d.ticks\n1;70;{2**53 + 1}\n")
    Path("june.csv").write_text(f"time;root.months.d.power;root.months.d.ticks\n2;70,5;{2**53 + 3}\n")
    for file in ("may.csv", "june.csv"):
        assert "2 points\n" == run("import", file).stdout
    assert {"root.months.d.power": "DOUBLE", "root.months.d.ticks": "INT64"} == types(run, "root.months")
    found = rows(run, "SELECT power, ticks FROM root.months.d")
    assert [70, 70.5] == [row["root.months.d.power"] for row in found]
    assert [2**53 + 1, 2**53 + 3] == [row["root.months.d.ticks"] for row in found]


def test_large_integers_go_into_a_double_series_only_on_request(run: Run) -> None:
    Path("small.csv").write_text("time,root.grown.d.ticks\n1,70\n")
    Path("large.csv").write_text(f"time,root.grown.d.ticks\n1,{2**53 + 1}\n")
    assert 0 == run("import", "small.csv").exit_code
    assert "would round its integers beyond 2^53" in str(run("import", "large.csv").exception)
    assert [70] == [row["root.grown.d.ticks"] for row in rows(run, "SELECT ticks FROM root.grown.d")]
    assert 0 == run("import", "large.csv", "--types", "ticks=DOUBLE", "--overwrite").exit_code
    assert [2**53] == [row["root.grown.d.ticks"] for row in rows(run, "SELECT ticks FROM root.grown.d")]


def test_a_column_that_begins_with_whole_numbers_becomes_double(run: Run) -> None:
    Path("x.csv").write_text(
        "time,root.late.d.x\n" + "".join(f"{n},{20 if n < 1_500 else 20.5}\n" for n in range(2_000))
    )
    assert "2000 points\n" == run("import", "x.csv").stdout
    assert {"root.late.d.x": "DOUBLE"} == types(run, "root.late")


def test_a_series_that_is_there_with_another_type_is_named_with_the_way_out(run: Run) -> None:
    Path("old.csv").write_text("time,root.there.d.x\n1,20\n")
    Path("new.csv").write_text("time,root.there.d.x\n1,20\n2,21\n3,20.5\n")
    assert 0 == run("import", "old.csv", "--types", "x=INT64").exit_code
    refused = run("import", "new.csv")
    assert (
        "new.csv, line 4, column 'root.there.d.x': '20.5' is not of type INT64, "
        "the type of root.there.d.x in the cluster. "
        "'ALTER TIMESERIES root.there.d.x SET DATA TYPE DOUBLE' widens the series, and keeps its points. "
        "Nothing was written; --bad-rows FILE sets such rows aside"
    ) in str(refused.exception)
    refused = run("import", "new.csv", "--types", "x=DOUBLE")
    assert "root.there.d.x is INT64 in the cluster, not DOUBLE. 'ALTER TIMESERIES" in str(refused.exception)
    assert 1 == len(rows(run, "SELECT x FROM root.there.d"))
    assert 0 == run("sql", "-e", "ALTER TIMESERIES root.there.d.x SET DATA TYPE DOUBLE").exit_code
    assert "3 points\n" == run("import", "new.csv").stdout


def test_each_device_keeps_the_type_of_its_series(run: Run) -> None:
    run("sql", "-e", "CREATE TIMESERIES root.mixed.a.x WITH DATATYPE=INT64, ENCODING=RLE")
    Path("x.csv").write_text("time,m,x\n2024-03-14,a,1\n2024-03-14,b,2\n2024-03-14,c,on\n")
    assert "3 points\n" == run("import", "x.csv", "--device-column", "m", "--prefix", "root.mixed").stdout
    assert {"root.mixed.a.x": "INT64", "root.mixed.b.x": "DOUBLE", "root.mixed.c.x": "TEXT"} == types(run, "root.mixed")


def test_a_type_that_is_too_narrow_is_answered_with_the_one_that_fits(run: Run) -> None:
    Path("x.csv").write_text("time,root.narrow.d.x\n1,1\n2,2.5\n")
    refused = run("import", "x.csv", "--types", "x=INT32")
    assert (
        "line 3, column 'root.narrow.d.x': '2.5' is not of type INT32; --types 'root.narrow.d.x=DOUBLE' would"
        in str(refused.exception)
    )


def test_what_looks_odd_is_said(run: Run) -> None:
    Path("x.csv").write_text("time,x\n1,1\n2,007\n3,3\n")
    assert "implausible time 1970" in str(run("import", "x.csv", "--prefix", "root.odd.d").exception)
    said = run("import", "x.csv", "--prefix", "root.odd.d", "--time-format", "ms").stderr
    assert "note: 'x' is TEXT because of leading zeros or very long numbers; --types 'x=DOUBLE'" in said


def test_a_dry_run_and_a_refusal_show_the_layout_and_write_nothing(run: Run) -> None:
    Path("x.csv").write_text("time,x\n2024-03-14,1\n2024-03-14,2\n")
    refused = run("import", "x.csv", "--prefix", "root.dry.d")
    assert (1, True) == (refused.exit_code, "x.csv: 2 rows from 2024-03-14" in refused.stderr)
    done = run("import", "x.csv", "--prefix", "root.dry.d", "--keep-last", "--dry-run")
    assert (0, True) == (done.exit_code, "  DOUBLE: root.dry.d.x" in done.stdout)
    assert {} == types(run, "root.dry")
    assert "1 point\n" == run("import", "x.csv", "--prefix", "root.dry.d", "--keep-last").stdout
    assert [2] == [row["root.dry.d.x"] for row in rows(run, "SELECT x FROM root.dry.d")]


def test_a_dry_run_notices_missing_privileges_expired_rows_and_replaced_points(run: Run) -> None:
    today = datetime.now(UTC).date()
    Path("x.csv").write_text(f"time,x\n2024-03-14,1\n{today},2\n")
    dry_run = ("import", "x.csv", "--prefix", "root.forecast.d", "--dry-run")
    for statement in (
        "CREATE USER visitor 'long secret'",
        f"INSERT INTO root.forecast.d(time, x) VALUES ({today}, 5)",
        "SET TTL TO root.forecast 30d",
    ):
        assert 0 == run("sql", "-e", statement).exit_code
    refused = run(*dry_run, "--user", "visitor", "--password", "long secret")
    assert "lacks the privilege to write root.forecast.d.x" in str(refused.exception)
    assert "x.csv: 2 rows" in refused.stderr
    done = run(*dry_run, "--overwrite")
    assert (0, True) == (done.exit_code, "the TTL keeps 1 point of the file from being stored" in done.stdout)
    assert "would replace 1 stored point" in done.stdout
    assert [5] == [row["root.forecast.d.x"] for row in rows(run, "SELECT x FROM root.forecast.d")]


def test_standard_input_and_several_files_are_one_import(run: Run) -> None:
    Path("x.csv").write_text("time,x\n2024-03-14,1\n")
    packed = gzip.compress(b"time,x\n2024-03-14,1\n2024-03-15,2\n")
    done = CliRunner().invoke(main.app, ["import", "x.csv", "-", "--prefix", "root.piped.d"], input=packed)
    assert ("2 points\n", True) == (done.stdout, "standard input: 2 rows" in done.stderr)
    assert [Path("x.csv")] == list(Path().iterdir())


def test_line_protocol_gets_the_paths_of_the_gateway(run: Run) -> None:
    export = str(SAMPLES / "influx_export.lp")
    for database, options in ("root.house", ()), ("root.samples.lines", ("--prefix", "root.samples.lines")):
        done = run("import", export, *options)
        assert ("2 points\n", True) == (done.stdout, f"2 devices below {database}\n" in done.stderr), done.exception
        values = {f"{database}.air.hall.temp": 20.5, f"{database}.air.lab.temp": 18.25}
        assert [{"Time": "2024-03-14T11:00:00.000+01:00", **values}] == rows(run, f"SELECT ** FROM {database}")


def test_a_unit_is_stored_for_a_device_whose_names_are_numbers(run: Run) -> None:
    """Units and aliases are looked up in the current dialect, where such names need backticks."""
    Path("x").write_text("time,t\n2024-03-14T10:00:00Z,20.5 °C\n", encoding="utf-8")
    done = run("import", "x", "--prefix", "root.numbered.`1`.`2`")
    assert (None, "1 point\n") == (done.exception, done.stdout)
    assert "°C" in str(rows(run, "SHOW TIMESERIES root.numbered.**"))


def test_line_protocol_is_checked_before_it_is_written(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 30)
    good = 'm,a=1,b=2 x=1i,s="two\nlines" 1710410400\nm,b=2,a=1 x=2i 1710410400\n'
    arguments = ("import", "x", "--prefix", "root.lp", "--keep-last")
    for last, message in ("m x=1\n", "x, line 4: has no time"), ("m x= 5\n", "x, line 4: 'm x= 5'"):
        Path("x").write_text(good + last)
        assert message in str(run(*arguments).exception)
    assert {} == types(run, "root.lp")
    done = run(*arguments, "--bad-rows", "bad.csv")
    assert (1, "2 points\n", True) == (done.exit_code, done.stdout, "\n4," in Path("bad.csv").read_text())
    assert [[2, "two\nlines"]] == [list(row.values())[1:] for row in rows(run, "SELECT x, s FROM root.lp.m.`1`.`2`")]
    Path("x").write_text('m,a=1,b=2 x="high" 1710410401\n')
    assert "1 row could not be written, such as line 1: " in run(*arguments).stderr


def test_another_run_with_resume_wants_the_same_options(run: Run) -> None:
    Path("x.csv").write_text("time,root.opt.d.x\n1,1\n")
    Path("x.csv.import-state").write_text("{}")
    assert "is not the state of an import" in str(run("import", "x.csv", "--resume").exception)
    about = Path("x.csv").stat()
    state = {"size": about.st_size, "modified_ns": about.st_mtime_ns, "options": "others"}
    Path("x.csv.import-state").write_text(json.dumps(state))
    assert "began with other options" in str(run("import", "x.csv", "--resume").exception)


def test_resume_knows_the_options_of_the_previous_release_and_notices_keep_all() -> None:
    saved = (
        "ImportOptions(prefix='', member='', encoding='', form='', separator='', decimal='', skip_lines='', "
        "header_line=0, names=(), skip_columns=(), time_columns=(), time_format='', time_zone='', start_time='', "
        "year=0, device_columns=None, series_column='', types={}, no_value=(), keep_last=False, same_units=False, "
        "guard=True)"
    )
    assert saved == ImportOptions().as_text() != ImportOptions(keep_all=True).as_text()


def test_a_wrong_option_says_nothing_of_an_earlier_import(run: Run) -> None:
    Path("x.csv").write_text("time,root.opt.d.x\n1,1\n")
    Path("x.csv.import-state").write_text("{}")
    refused = run("import", "x.csv", "--types", "x=NUMBER")
    assert (1, "") == (refused.exit_code, refused.stderr)


@pytest.mark.parametrize("file", ["before.csv", "before.parquet"])
def test_an_export_from_before_a_widening_is_taken(run: Run, file: str) -> None:
    database = f"root.widened_{file[7:]}"
    Path("first.csv").write_text(f"time,{database}.d.i(INT32),{database}.d.f(FLOAT)\n1,20,-999.9\n")
    run("import", "first.csv")
    run("export", f"{database}.d", file, "--typed-header")
    run("sql", "-e", ";".join(f"ALTER TIMESERIES {database}.d.{name} SET DATA TYPE DOUBLE" for name in "if"))
    widened = rows(run, f"SELECT i, f FROM {database}.d")
    assert "2 points\n" == run("import", file).stdout
    assert {"DOUBLE"} == set(types(run, database).values())
    assert widened == rows(run, f"SELECT i, f FROM {database}.d")


def test_files_with_different_types_of_numbers_make_one_series_that_rounds_no_integer(run: Run) -> None:
    Path("a.csv").write_text("time,root.both.d.x(INT32)\n1,16777217\n")
    Path("b.csv").write_text("time,root.both.d.x(FLOAT)\n2,0.5\n")
    Path("c.csv").write_text(f"time,root.both.d.x(INT64)\n3,{2**53 + 1}\n")
    pq.write_table(pa.table({"time": [4], "root.both.d.x": [2**53 + 1]}), "d.parquet")
    Path("e.csv").write_text("time,root.both.d.x\n2,0.5\n")
    assert "would round its integers" in str(run("import", "b.csv", "c.csv").exception)
    assert str(2**53 + 1) in str(run("import", "e.csv", "d.parquet").exception)
    assert 0 == run("import", "a.csv", "b.csv").exit_code
    for large in ("c.csv", "d.parquet"):
        assert 0 != run("import", large).exit_code
    assert [16777217, 0.5] == [row["root.both.d.x"] for row in rows(run, "SELECT x FROM root.both.d")]
