"""What `export` does for spreadsheets and for types, against a real node."""

import csv
import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from iotdb_cluster.apps.import_export.exporter.exporter import export_query
from iotdb_cluster.cli import main
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import CommandRefused
from tests.client.internal import internal
from tests.nodes.rig import one_node

FORMULAS = ["=1+1", "+49 30", "-5+1", "@home", "'=1", "it's"]


@pytest.fixture(scope="module")
def session(tmp_path_factory):
    with (
        one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as node,
        Session([node.client_address], dialect="current") as opened,
    ):
        yield opened


@pytest.fixture
def run(session, monkeypatch, tmp_path):
    monkeypatch.setenv("IOTDB_NODE", "{}:{}".format(*session.open().node))
    monkeypatch.chdir(tmp_path)

    def invoke(*arguments):
        done = CliRunner().invoke(main.app, list(arguments))
        assert 0 == done.exit_code, done.exception
        return done.stdout

    return invoke


@pytest.fixture
def database(tmp_path):
    return f"root.{tmp_path.name}"


def content(session, database):
    """The type and the points of each series."""
    types = {row[0]: row[3] for row in session.query(f"SHOW TIMESERIES {database}.**")}
    return {
        path: (kind, list(session.query("SELECT {2} FROM {0}".format(*path.rpartition(".")))))
        for path, kind in types.items()
    }


def comes_back(run, session, database, *arguments):
    before = content(session, database)
    run("export", *arguments)
    session.execute(f"DROP DATABASE {database}")
    run("import", arguments[1])
    return len(before) > 0 and before == content(session, database)


def second_column(text):
    return [row[1] for row in csv.reader(text.splitlines())][1:]


def test_formulas_stay_text_in_a_file_and_come_back(run, session):
    session.insert_tablet("root.sheet.d", ["note", "x"], ["TEXT", "DOUBLE"], range(6), [FORMULAS, [-1.5] * 6])
    assert comes_back(run, session, "root.sheet", "SELECT note, x FROM root.sheet.d", "out.csv")
    guarded = [f"'{each}" for each in FORMULAS[:-1]] + ["it's"]
    assert guarded == second_column(Path("out.csv").read_text())
    assert ",-1.5\n" in Path("out.csv").read_text()
    run("export", "root.sheet.d.note", "raw.csv", "--no-guard")
    assert FORMULAS == second_column(Path("raw.csv").read_text())
    for command in ("read", "root.sheet.d.note"), ("sql", "--format", "csv", "-e", "SELECT note FROM root.sheet.d"):
        assert (FORMULAS, guarded) == (second_column(run(*command)), second_column(run(*command, "--guard")))


@pytest.mark.parametrize("file", ["out.csv", "out.json"])
@pytest.mark.parametrize("ending", ["", " ALIGN BY DEVICE"])
def test_a_typed_header_keeps_all_types(run, session, file, ending):
    database = f"root.typed_{file[4:]}{len(ending)}"
    values = {"BOOLEAN": "true", "INT32": 1, "INT64": 2, "FLOAT": 4.4, "DOUBLE": 5, "TEXT": "'1,5'", "STRING": "'true'",
              "BLOB": "X'00ff'", "DATE": "'2024-02-29'", "TIMESTAMP": 7}  # fmt: skip
    for kind, value in values.items():
        session.execute(f"CREATE TIMESERIES {database}.d.a_{kind} {kind}")
        session.execute(f"INSERT INTO {database}.d(time, a_{kind}) VALUES (1, {value})")
    assert comes_back(run, session, database, f"SELECT * FROM {database}.d{ending}", file, "--typed-header")


@pytest.mark.parametrize("file", ["out.csv", "out.json"])
def test_an_empty_string_and_nan_come_back_and_are_verified(run, session, file):
    database = f"root.empty_{file[4:]}"
    session.execute(f"INSERT INTO {database}.d(time, note, x) VALUES (1, '', NaN), (2, 'a', null), (3, null, 1.5)")
    before = repr(sorted(content(session, database).items()))
    run("export", database, file)
    session.execute(f"DROP DATABASE {database}")
    run("import", file)
    assert before == repr(sorted(content(session, database).items()))
    run("import", file, "--verify")


@pytest.mark.parametrize(
    ("file", "query"),
    [
        ("out.csv", "SELECT * FROM {} GROUP BY DEVICE"),
        ("out.parquet", "SELECT * FROM {} WHERE time > 0 GROUP BY DEVICE"),
        ("out.json", "SELECT * FROM {}.** ALIGN BY DEVICE"),
    ],
)
def test_a_name_may_have_different_types_on_different_devices(run, session, file, query):
    database = f"root.mixed_{file[4:]}"
    for device, kind, value in ("a", "INT32", 1), ("a.inner", "TEXT", "007"), ("b", "INT32", 3), ("c", "FLOAT", 4.5):
        session.insert_tablet(f"{database}.{device}", ["x", "t-1"], [kind, "DOUBLE"], [1], [[value], [0.5]])
    dialect = [] if "ALIGN" in query else ["--dialect", "2020"]
    assert comes_back(run, session, database, query.format(database), file, *dialect)


def test_numbers_of_different_types_keep_their_types(run, session):
    for device, kind, value in ("a", "INT64", 7), ("b", "FLOAT", 0.1):
        session.insert_tablet(f"root.numbers.{device}", ["x"], [kind], [1], [[value]])
    query = "SELECT * FROM root.numbers.** ALIGN BY DEVICE"
    assert comes_back(run, session, "root.numbers", query, "out.parquet", "--dialect", "current")


def test_a_path_means_the_same_in_both_dialects(run, session):
    session.insert_tablet("root.both.d", ["x"], ["INT32"], [1], [[5]])
    run("export", "root.both", "path.json", "--dialect=current")
    run("export", "SELECT x + 1 AS y FROM root.both.**", "query.json", "--dialect=current")
    assert [[5], [6]] == [
        list(json.loads(Path(file).read_text())[0].values())[1:] for file in ("path.json", "query.json")
    ]


@pytest.mark.parametrize("name", ["old.csv", "old.json", "old.parquet"])
@pytest.mark.parametrize("select", ["SELECT * FROM {}", "SELECT avg(v) FROM {} GROUP BY ([0, 4), 2ms)"])
def test_an_export_without_values_keeps_each_earlier_file_that_has_rows(session, database, tmp_path, name, select):
    file = tmp_path / name

    def export():
        return export_query(internal(session), select.format(f"{database}.d"), file, None, lambda _: None).kept

    for number in (1, 2):
        session.execute(f"INSERT INTO {database}.d(time, v) VALUES (1, {number})")
        file.unlink(missing_ok=True)
        assert export() is None
        only_copy = file.read_bytes()
        session.execute(f"DELETE FROM {database}.d.v")
        kept = export()
        assert (f"old.kept-{number}{file.suffix}", only_copy) == (kept.name, kept.read_bytes())
        assert export() is None
    assert 3 == len(list(tmp_path.iterdir()))


@pytest.mark.parametrize("columns", ["avg(v), count(v)", "count(v) AS n", "__endTime, avg(v)"])
def test_the_counts_and_ends_of_empty_windows_are_no_values(session, database, tmp_path, columns):
    file = tmp_path / "old.csv"
    select = f"SELECT {columns} FROM {database}.d GROUP BY ([0, 4), 2ms)"
    session.execute(f"INSERT INTO {database}.d(time, v) VALUES (1, 7)")
    export_query(internal(session), select, file, None, lambda _: None)
    only_copy = file.read_bytes()
    session.execute(f"DELETE FROM {database}.d.v")
    kept = export_query(internal(session), select, file, None, lambda _: None).kept
    assert kept is not None
    assert only_copy == kept.read_bytes()


def test_a_stored_zero_is_a_value(session, database, tmp_path):
    session.execute(f"CREATE TIMESERIES {database}.d.v INT64")
    for value in (7, 0):
        session.execute(f"INSERT INTO {database}.d(time, v) VALUES (1, {value})")
        assert (
            export_query(internal(session), f"{database}.d.v", tmp_path / "old.csv", None, lambda _: None).kept is None
        )


@pytest.mark.parametrize("name", ["none.csv", "none.json", "none.parquet"])
def test_a_file_without_rows_is_replaced_but_a_damaged_one_is_kept(run, session, database, name):
    session.execute(f"INSERT INTO {database}.d(time, v, w) VALUES (1, 1, 1)")
    for column in "vw":
        run("export", f"SELECT {column} FROM {database}.d WHERE time > 1", name)
    assert [Path(name)] == list(Path().iterdir())
    Path(name).write_bytes(b"PAR1 cut off")
    run("export", f"SELECT v FROM {database}.d WHERE time > 1", name)
    assert b"PAR1 cut off" == Path(name.replace(".", ".kept-1.")).read_bytes()


def test_no_replace_keeps_a_file_that_appears_during_the_export(session, tmp_path):
    session.execute("INSERT INTO root.race.d(time, v) VALUES (1, 1)")
    file = tmp_path / "race.csv"
    with pytest.raises(CommandRefused, match="exists"):
        export_query(
            internal(session), "SELECT v FROM root.race.d", file, None, lambda _: file.touch(), may_replace=False
        )
    assert {file: b""} == {path: path.read_bytes() for path in tmp_path.iterdir()}


def test_a_negative_last_value_stays_a_number(run, session):
    session.insert_tablet("root.frost.d", ["t"], ["DOUBLE"], [1], [[-4.25]])
    run("export", "SELECT LAST t FROM root.frost.d", "last.csv")
    assert "-4.25" in list(csv.reader(Path("last.csv").read_text().splitlines()))[1]
