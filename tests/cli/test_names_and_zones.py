"""Names that need quotes, and times in the zone of the user, through all commands that bring data in and out."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from typer.testing import CliRunner, Result

from iotdb_cluster.cli import main
from iotdb_cluster.cli.shell.completion import SqlCompleter
from iotdb_cluster.client.encoding.time_texts import format_timestamp
from tests.nodes.rig import RunningNode, one_node

Run = Callable[..., Result]

NAMES = ["Temperatur (°C)", "motor-current", "value", "p.max", "time"]
NOON_MS = 1_719_828_000_000
"""Noon of 1 July 2024 in Berlin."""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningNode]:
    with one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as running:
        yield running


@pytest.fixture
def run(node: RunningNode, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Run:
    """Runs a command in an empty directory in Berlin."""
    monkeypatch.setenv("TZ", "Europe/Berlin")
    monkeypatch.setenv("IOTDB_NODE", f"{node.client_address[0]}:{node.client_address[1]}")
    monkeypatch.chdir(tmp_path)
    return lambda *arguments: CliRunner(env={"COLUMNS": "200"}).invoke(main.app, list(arguments))


def done(result: Result) -> str:
    assert 0 == result.exit_code, result.exception
    return result.stdout


def rows(run: Run, query: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(done(run("sql", "--format", "json", "-e", query)))
    return found


# -- names -------------------------------------------------------------------------------------------------------------


def test_a_file_with_the_names_of_a_factory_goes_in_and_out_and_in_again(run: Run) -> None:
    Path("in.csv").write_text("at;machine;" + ";".join(NAMES) + "\n1;press-1;1;2;3;4;5\n1;press 2;6;7;8;9;10\n")
    names = ("--device-column", "machine", "--prefix", "root.`hall-1`", "--time-column", "at", "--time-format", "ms")
    assert "10 points\n" == done(run("import", "in.csv", *names))
    # The types of series that exist are found by the same names.
    assert "10 points\n" == done(run("import", "in.csv", *names, "--types", "p.max=DOUBLE"))
    assert "is DOUBLE in the cluster, not TEXT" in str(
        run("import", "in.csv", *names, "--types", "value=TEXT").exception
    )
    exported = "root.hall-1.press-1"
    for form in ("csv", "parquet"):
        done(run("export", exported, f"out.{form}"))
        done(run("sql", "-e", "DELETE FROM root.`hall-1`.`press-1`.* WHERE time > 0"))
        assert "5 points\n" == done(run("import", f"out.{form}"))
    assert 10 == len(rows(run, "SHOW TIMESERIES root.`hall-1`.**"))
    (found,) = rows(run, "SELECT * FROM root.`hall-1`.`press-1`")
    assert [1, 2, 3, 4, 5] == sorted(value for name, value in found.items() if name != "Time")


@pytest.mark.parametrize(
    "series", ["root.read.press-1.value", "root.read.`press-1`.value", 'root.read."press-1"."value"']
)
def test_a_series_is_read_by_its_name_with_and_without_quotes(run: Run, series: str) -> None:
    done(run("sql", "-e", "INSERT INTO root.read.`press-1`(timestamp, value) VALUES(1, 5)"))
    assert "time,root.read.`press-1`.value\n1970-01-01T01:00:00.001+01:00,5\n" == done(run("read", series))


def test_what_an_import_prints_can_be_put_into_a_statement(run: Run) -> None:
    Path("in.csv").write_text("time,speed km/h\n2024-03-14,20\n")
    words = "import", "in.csv", "--prefix", "root.print.press-1", "--types"
    said = run(*words, "speed km/h=INT32").stderr
    assert "  INT32: root.print.`press-1`.`speed km/h`" in said.splitlines()
    widening = "ALTER TIMESERIES root.print.`press-1`.`speed km/h` SET DATA TYPE DOUBLE"
    assert f"'{widening}'" in str(run(*words, "speed km/h=DOUBLE").exception)
    done(run("sql", "-e", widening))
    done(run(*words, "speed km/h=DOUBLE"))


def test_tab_finds_a_name_that_needs_quotes_without_typing_them() -> None:
    completer = SqlCompleter(lambda: ["root.plant.`press-1`.`p.max`", "root.plant.`press-2`.`p.max`"])
    assert ["root.plant.`press-1`", "root.plant.`press-2`"] == completer.candidates("root.plant.pre")
    assert ["root.plant.`press-1`.`p.max`"] == completer.candidates("root.plant.`press-1`.")
    assert ["`p.max`"] == completer.candidates("p.m")


# -- time zones --------------------------------------------------------------------------------------------------------


@pytest.fixture
def noon(run: Run) -> None:
    done(run("sql", "-e", "INSERT INTO root.noon.d(timestamp, s) VALUES(2024-07-01 12:00, 1)"))


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ((), "2024-07-01T12:00:00.000+02:00"),
        (("--time-zone", "UTC"), "2024-07-01T10:00:00.000Z"),
        (("--time-zone", "+08:00"), "2024-07-01T18:00:00.000+08:00"),
        (("--time-zone", "America/New_York"), "2024-07-01T06:00:00.000-04:00"),
    ],
)
def test_every_output_has_its_times_in_the_zone_of_the_session(
    run: Run, noon: None, options: tuple[str, ...], expected: str
) -> None:
    query = "SELECT s FROM root.noon.d"
    for form in ("table", "csv", "json"):
        assert expected in done(run("sql", "-e", query, "--format", form, *options))
    assert f"{expected},1" in done(run("read", "root.noon.d.s", *options))
    for form, name in (("plain", "x.csv"), ("plain", "x.json"), ("tool", "y.csv")):
        done(run("export", "root.noon.d", name, "--form", form, *options))
        assert expected in Path(name).read_text()
    assert expected in done(run("sql", "-e", "SELECT max_time(s) FROM root.noon.d", *options))


def test_a_time_without_an_offset_is_in_the_zone_of_the_session_in_every_command(run: Run, noon: None) -> None:
    noon_here, noon_there = ("--start", "2024-07-01 12:00"), ("--start", "2024-07-01 12:00", "--time-zone", "UTC")
    assert 2 == len(done(run("read", "root.noon.d.s", *noon_here)).splitlines())
    assert 1 == len(done(run("read", "root.noon.d.s", *noon_there)).splitlines())
    pq.write_table(pa.table({"time": pa.array([NOON_MS + 7_200_000], pa.timestamp("ms")), "s": [1]}), "naive.parquet")
    imported = run("import", "naive.parquet", "--prefix", "root.naive.d")
    assert "times in Europe/Berlin" in imported.stderr
    assert ["2024-07-01T12:00:00.000+02:00"] == [row["Time"] for row in rows(run, "SELECT s FROM root.naive.d")]


def test_a_chart_shows_the_clock_of_the_session(run: Run) -> None:
    for minute in (0, 4):
        done(run("sql", "-e", f"INSERT INTO root.chart.d(timestamp, s) VALUES(2024-07-01 12:0{minute}, {minute})"))
    assert "07-01 12:00:00" in done(run("sql", "-e", "\\plot SELECT s FROM root.chart.d"))
    assert "07-01 10:00:00" in done(run("sql", "-e", "\\plot SELECT s FROM root.chart.d", "--time-zone", "UTC"))


def test_a_time_that_no_calendar_reaches_is_a_number() -> None:
    assert [str(2**63 - 1), str(-(2**63))] == [format_timestamp(2**63 - 1), format_timestamp(-(2**63))]
    assert "9999-12-30T23:59:59.999Z" == format_timestamp(253_402_214_399_999)
