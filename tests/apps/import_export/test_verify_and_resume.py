"""`import --verify` and `--resume` against a real node."""

import itertools
import time
from decimal import Decimal
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from typer.testing import CliRunner

from iotdb_cluster.apps.import_export.importer.loader import StateFile
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.cli import main
from iotdb_cluster.client.session import Session
from tests.nodes.rig import one_node

T = 1_704_067_200


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as running:
        yield running


@pytest.fixture
def run(node, monkeypatch, tmp_path):
    monkeypatch.setenv("TZ", "UTC")
    monkeypatch.setenv("IOTDB_NODE", "{}:{}".format(*node.client_address))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 200)
    return lambda *arguments: CliRunner().invoke(main.app, list(arguments))


@pytest.fixture
def sql(node):
    with Session("{}:{}".format(*node.client_address), dialect="current") as session:
        yield session.execute


def file_of(form, database, points):
    """Write the series m.x, and return the command that imports it."""
    if form == "lp":
        Path("in").write_text("".join(f"m x={value} {at}\n" for at, value in points))
        return "import", "in", "--prefix", database, "--keep-last"
    Path("in").write_text("time,x\n" + "".join(f"{at},{value}\n" for at, value in points))
    return "import", "in", "--prefix", f"{database}.m", "--keep-last"


def said(done):
    return done.exit_code, done.stdout.splitlines()


def interrupt(run, monkeypatch, command, parts):
    keep, numbers = StateFile.keep, itertools.count(1)

    def keep_and_stop(self, state):
        keep(self, state)
        if next(numbers) == parts:
            raise KeyboardInterrupt

    monkeypatch.setattr(StateFile, "keep", keep_and_stop)
    assert 130 == run(*command).exit_code


@pytest.mark.parametrize("form", ["lp", "csv"])
def test_verify_compares_the_last_value_of_each_point(run, sql, form):
    database = f"root.last_{form}"
    command = file_of(form, database, [*((T + n, n) for n in range(40)), (T + 3, 33)])
    for _ in range(2):
        status, lines = said(run(*command, "--verify"))
        assert (1, 6, "40 points: 0 equal, 40 missing, 0 different") == (status, len(lines), lines[-1])
    run(*command)
    sql(f"INSERT INTO {database}.m(time, x) VALUES ({T}500, 7)")
    assert (0, ["40 points: 40 equal, 0 missing, 0 different"]) == said(run(*command, "--verify"))
    sql(f"DELETE FROM {database}.m.x WHERE time = {T}000")
    sql(f"INSERT INTO {database}.m(time, x) VALUES ({T + 3}000, 3)")
    expected = [
        f"{database}.m.x at 2024-01-01T00:00:00.000Z: missing",
        f"{database}.m.x at 2024-01-01T00:00:03.000Z: 33.0 in the file, 3.0 in the cluster",
        "40 points: 38 equal, 1 missing, 1 different",
    ]
    assert (1, expected) == said(run(*command, "--verify"))
    assert [Path("in")] == list(Path().iterdir())


def test_verify_finds_each_type_at_the_path_that_the_gateway_chose(run):
    lines = ["m a=1", "m,line=a x=2", "m,site=b x=3", "m,line=b x=4", "m b=5", r"m,line=T\ 1.`* x.y=6"]
    lines.append(f'n i={2**62 + 1}i,s="ä\nb",e="",ok=t,f=0.1,z=-0.0,at=5000t')
    Path("in").write_text("".join(f"{line} {T}\n" for line in lines), encoding="utf-8")
    command = "import", "in", "--prefix", "root.kinds"
    assert (0, ["13 points"]) == said(run(*command, "--types", "f=FLOAT"))
    assert (0, ["13 points: 13 equal, 0 missing, 0 different"]) == said(run(*command, "--verify"))
    Path("in").write_text(f'm,site=b x=3 {T}\nm,line=a x=2 {T}\nn i={2**62}i,s="a" {T}\n')
    assert "4 points: 2 equal, 0 missing, 2 different" in run(*command, "--verify").stdout


def test_verify_accepts_a_series_that_was_widened(run, sql):
    Path("in").write_text(f"time,i(INT32),f(FLOAT),day(DATE),raw(BLOB),s\n{T},20,0.1,2024-02-29,0x0aff,open\n")
    command = "import", "in", "--prefix", "root.wider.d"
    run(*command)
    for name in "if":
        sql(f"ALTER TIMESERIES root.wider.d.{name} SET DATA TYPE DOUBLE")
    assert (0, ["5 points: 5 equal, 0 missing, 0 different"]) == said(run(*command, "--verify"))


@pytest.mark.parametrize(
    ("form", "kind", "kept", "rounded", "stored"),
    [
        ("csv", "FLOAT", "20.1", "1234567.01", "1.234567e+06"),
        ("csv", "DOUBLE", "0.10000000000000001", "0.12345678901234567891", "0.12345678901234568"),
        ("csv", "DOUBLE", "1" + "0" * 30, str(2**53 + 1), "9007199254740992.0"),
        ("csv", "TIMESTAMP", "2024-01-01T00:00:00.001Z", "2024-01-01T00:00:00.0015Z", f"{T}001"),
        ("lp", "FLOAT", "20.1", "16777217i", "1.6777216e+07"),
        ("lp", "DOUBLE", "7i", f"{2**53 + 1}i", "9007199254740992.0"),
        ("lp", "TIMESTAMP", f"{T}001000t", f"{T}001500t", f"{T}001"),
    ],
)
def test_verify_does_not_call_a_rounded_value_equal(run, sql, form, kind, kept, rounded, stored):
    command = *file_of(form, "root.digits", [(T, rounded), (T, kept), (T + 1, rounded)]), "--types", f"x={kind}"
    assert 0 == run(*command).exit_code
    done = run(*command, "--verify")
    sql("DROP DATABASE root.digits")
    example = f"root.digits.m.x at 2024-01-01T00:00:01.000Z: rounded to {stored} in the cluster"
    assert (1, [example, "2 points: 1 equal, 0 missing, 0 different, 1 rounded"]) == said(done)


@pytest.mark.parametrize(
    "values",
    [
        pa.array([2**64 - 1, 2**63, 7], pa.uint64()),
        pa.array(map(Decimal, ["0.12345678901234567891", "0.1", "7"])),
    ],
    ids=["unsigned", "decimal"],
)
def test_verify_does_not_call_a_rounded_number_of_parquet_equal(run, sql, values):
    pq.write_table(pa.table({"time": pa.array([T, T + 1, T + 2], pa.timestamp("s", "UTC")), "x": values}), "in.parquet")
    command = "import", "in.parquet", "--prefix", "root.typed.d", "--types", "x=DOUBLE"
    assert 0 == run(*command).exit_code
    exit_code, lines = said(run(*command, "--verify"))
    sql("DROP DATABASE root.typed")
    assert (1, "3 points: 2 equal, 0 missing, 0 different, 1 rounded") == (exit_code, lines[-1])


def test_verify_exits_with_2_if_it_cannot_compare(run):
    command = file_of("lp", "root.unread", [(T, 1), (T + 1, 2), (T + 2, "")])
    run(*command, "--bad-rows", "bad.csv")
    for more in (), ("--resume",), ("--types", "x"), ("absent.csv",):
        assert 2 == run(*command, "--verify", *more).exit_code
    done = run(*command, "--verify", "--bad-rows", "other.csv")
    assert (1, True) == (done.exit_code, "not compared: 1 refused row, such as line 3" in done.stderr)
    assert not Path("other.csv").exists()


@pytest.mark.parametrize("form", ["lp", "csv"])
def test_a_resumed_import_keeps_its_refusals_and_verify_calls_them_expired(run, sql, monkeypatch, form):
    database, now = f"root.expired_{form}", int(time.time())
    sql(f"CREATE DATABASE {database}")
    sql(f"SET TTL TO {database} 30d")
    points = [(T, 1), (T, 2), (T + 1, 3), *((now - n, n) for n in range(60)), (now, 5)]
    command = *file_of(form, database, points), "--bad-rows", "bad.csv"
    interrupt(run, monkeypatch, command, parts=3)
    done = run(*command, "--resume")
    assert (1, ["60 points"]) == said(done)
    assert "61 stored, 3 refused" in done.stderr
    assert "could not be read" not in done.stderr
    assert (3 if form == "lp" else 0) == Path("bad.csv").read_text().count("keeps points for 30 days")
    expected = "62 points: 60 equal, 0 missing, 0 different, 2 expired (older than their TTL)"
    assert (0, [expected]) == said(run(*command, "--verify"))


@pytest.mark.parametrize("form", ["lp", "csv"])
def test_a_resumed_import_reports_only_points_that_are_there(run, sql, monkeypatch, form):
    database = f"root.deleted_{form}"
    command = file_of(form, database, [(T + (1 if n == 30 else n), n) for n in range(80)])
    interrupt(run, monkeypatch, command, parts=4)
    sql(f"DELETE FROM {database}.m.x WHERE time = {T}000")
    assert (0, ["79 points"]) == said(run(*command, "--resume"))
    assert (0, ["79 points: 79 equal, 0 missing, 0 different"]) == said(run(*command, "--verify"))
    interrupt(run, monkeypatch, command, parts=2)
    sql(f"DROP DATABASE {database}")
    assert "has none of the series" in str(run(*command, "--resume").exception)


def test_an_account_that_may_only_write_some_paths_can_resume(run, sql, monkeypatch):
    sql("CREATE DATABASE root.rights")
    sql("CREATE USER logger 'a long secret'")
    sql("GRANT WRITE_DATA ON root.rights.m.** TO USER logger")
    command = file_of("lp", "root.rights", [(T + n, n) for n in range(40)])
    Path("in").write_text(f"other x=1 {T}\n" + Path("in").read_text())
    login = "--user", "logger", "--password", "a long secret"
    interrupt(run, monkeypatch, (*command, *login), parts=2)
    assert (1, ["40 points"]) == said(run(*command, *login, "--resume"))
    assert "41 points: 40 equal, 1 missing" in run(*command, "--verify").stdout


@pytest.mark.parametrize("form", ["lp", "csv"])
def test_verify_finds_the_points_of_a_column_that_names_an_alias(run, sql, form):
    database = f"root.alias_{form}"
    sql(f"CREATE TIMESERIES {database}.m.real(x) WITH DATATYPE=FLOAT")
    command = file_of(form, database, [(T, 0.1), (T + 1, 2.5)])
    assert 0 == run(*command).exit_code
    assert (0, ["2 points: 2 equal, 0 missing, 0 different"]) == said(run(*command, "--verify"))
    sql(f"INSERT INTO {database}.m(time, real) VALUES ({T}000, 3)")
    assert "2 points: 1 equal, 0 missing, 1 different" == said(run(*command, "--verify"))[1][-1]


def test_verify_resolves_an_alias_with_special_characters_only_for_its_own_device(run, sql):
    sql("CREATE TIMESERIES root.odd_alias.a.`r 1`(`t °C.x`) WITH DATATYPE=INT32")
    Path("in").write_text(f"time,root.odd_alias.a.`t °C.x`,root.odd_alias.b.`t °C.x`\n{T},1,2.5\n")
    assert 0 == run("import", "in").exit_code
    assert (0, ["2 points: 2 equal, 0 missing, 0 different"]) == said(run("import", "in", "--verify"))
