"""`export` writes line protocol, and the CSV of IoTDB 2's tool. It refuses what these cannot hold."""

import math
import re
from pathlib import Path

import pytest
from typer.testing import CliRunner

from iotdb_cluster.apps.import_export.exporter import formats, lines
from iotdb_cluster.apps.import_export.exporter.exporter import export_query
from iotdb_cluster.apps.line_protocol.writer import LineWriter
from iotdb_cluster.cli import main
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import CommandRefused
from tests.client.internal import internal
from tests.nodes.rig import one_node

MS = 1_710_410_400_000
NS = MS * 10**6
BY_DEVICE = "SELECT * FROM root.p.** ALIGN BY DEVICE"
COLLECTED = rf"""
press,line=a force=1.5,strokes=9223372036854775807i {NS}
press,line=a force=1e+300 {NS + 10**6}
press,site=a force=-0.1 {NS}
press,line=7,site=T\ 1\,n\=2 ok=true {NS}
press a=3 {NS}
river\ gauge\,old,path=C:\data level\ note="say \"low\", C:\\",°C="" -1000000
valve force="open" {NS}
""".strip().splitlines()


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as node:
        yield node


@pytest.fixture
def session(node, monkeypatch, tmp_path):
    monkeypatch.setenv("IOTDB_NODE", "{}:{}".format(*node.client_address))
    monkeypatch.chdir(tmp_path)
    with Session([node.client_address], dialect="current", time_zone="UTC") as session:
        yield session
        session.execute("DROP DATABASE root.**")


def run(*arguments):
    done = CliRunner().invoke(main.app, [*arguments, "--time-zone", "UTC"])
    assert 0 == done.exit_code, (done.exception, done.output)
    return done


def exported(source, name, *options):
    run("export", source, name, "--dialect", "current", *options)
    return Path(name).read_text().splitlines()


def collect(session, texts):
    writer = LineWriter()
    for text in texts:
        assert {} == writer.write(internal(session), "p", text.encode()).refused


def fill_all_types(session):
    session.execute(
        "CREATE ALIGNED TIMESERIES root.p.d(a BOOLEAN, b INT32, c FLOAT, d DATE, e TIMESTAMP, f STRING, g BLOB)"
    )
    session.execute(f"INSERT INTO root.p.d(time, a, b, c, d, e, f) VALUES ({MS}, true, -1, 0.1, '2024-02-29', 5, 'x')")


@pytest.mark.parametrize("source", ["root.p", BY_DEVICE])
def test_the_lines_of_a_collector_come_out_as_they_went_in(session, source, monkeypatch):
    monkeypatch.setattr(lines, "_PIECE_CELLS", 3)
    collect(session, COLLECTED)

    written = exported(source, "p.lp")

    assert ["# DML", "# CONTEXT-DATABASE:p"] == written[1:3]
    assert sorted(COLLECTED) == sorted(written[3:])


def test_lines_have_the_nearest_types(session):
    fill_all_types(session)
    assert [f'd a=true,b=-1i,c=0.1,d="2024-02-29",e=5i,f="x" {NS}'] == exported("root.p", "p.lp")[3:]


def test_lines_of_1970_come_back_at_their_times(session):
    session.insert_tablet(*point(time=1_700))
    exported("root.p", "p.lp")
    assert "1 equal" in run("import", "p.lp", "--verify").stdout


def test_aggregates_by_device_are_fields(session):
    collect(session, COLLECTED[:1])
    query = f"SELECT avg(force) AS mean FROM root.p.** GROUP BY ([{MS}, {MS + 2000}), 1s) ALIGN BY DEVICE"
    assert [f"press,line=a mean=1.5 {NS}"] == exported(query, "p.txt", "--format", "lp")[3:]


def test_a_policy_a_joined_path_and_a_line_break_are_named(session):
    session.insert_tablet("root.`p@raw`.hall.oven", ["note"], ["TEXT"], [MS], [["a\nb"]])

    notes = run("export", "root.`p@raw`", "p.lp").stderr

    preamble = "# INFLUXDB EXPORT: in nanoseconds\n# DML\n# CONTEXT-DATABASE:p\n# CONTEXT-RETENTION-POLICY:raw\n"
    assert f'{preamble}hall.oven note="a\nb" {NS}\n' == Path("p.lp").read_text()
    assert "is 'hall.oven'" in notes and "line breaks" in notes


def point(device="root.p.d", name="v", kind="DOUBLE", value=1.0, time=MS):
    return device, [name], [kind], [time], [[value]]


def assert_refused(session, source, name, reason, **options):
    with pytest.raises(CommandRefused, match=re.escape(reason)):
        export_query(internal(session), source, Path(name), None, lambda _: None, **options)
    assert [] == list(Path().iterdir())


@pytest.mark.parametrize(
    ("points", "reason"),
    [
        ([point(value=math.nan)], "root.p.d.v: it is nan at 2024-03-14T10:00:00.000Z"),
        ([point(kind="FLOAT", value=-math.inf)], "it is -inf"),
        ([point(kind="TEXT", value=b"\xff")], "not UTF-8"),
        ([point(time=-(10**13))], "timestamp -10000000000000"),
        ([point(name="time")], "reserved"),
        ([point(name="C:\\")], "a name cannot have"),
        ([point(name="in \\ out")], "a name cannot have"),
        ([point("root.p.`#1`")], "comment"),
        ([point("root.p.a.b"), point("root.p.`a.b`")], "begin with a.b, too"),
        ([point(), point("root.q.d")], "one database"),
    ],
)
def test_points_that_lines_cannot_hold_are_refused(session, points, reason):
    for tablet in points:
        session.insert_tablet(*tablet)
    assert_refused(session, "SELECT ** FROM root", "p.lp", reason)


def test_a_measurement_called_time_does_not_replace_the_timestamps(session, monkeypatch):
    monkeypatch.setattr(formats, "PART_ROWS", 1)
    session.insert_tablet(*point(name="Time", value=1.5))
    for name in ("p.json", "p.parquet", "p.csv"):
        assert_refused(session, BY_DEVICE, name, "several columns called Time")
    assert_refused(session, "SELECT *, * FROM root.p.d", "p.json", "several columns called root.p.d.")
    assert '"Time": "2024-03-14T10:00:00.000Z"' in exported(BY_DEVICE, "p.json", "--typed-header")[1]
    assert [f"d Time=1.5 {NS}"] == exported(BY_DEVICE, "p.lp")[3:]


def test_results_that_lines_cannot_hold_are_refused(session):
    fill_all_types(session)
    session.execute("INSERT INTO root.p.d(time, g) VALUES (1, X'41')")
    collect(session, ["m,host=a v=1i", "m,host=b v=1.5"])

    assert_refused(session, "SELECT g FROM root.p.d", "p.lp", "it is a BLOB")
    assert_refused(session, "SELECT v FROM root.p.m.*", "p.lp", "root.p.m.a.v has integers in the same field")
    assert_refused(session, "SELECT b + 1 FROM root.p.d", "p.lp", "name it with AS")
    assert_refused(session, "SELECT count(b) FROM root.p.d", "p.lp", "has a time in each row")


@pytest.mark.parametrize("source", ["root.p", "SELECT a, b, c, d, e, f, g, h, öl FROM root.p.d ALIGN BY DEVICE"])
def test_the_csv_for_iotdb_has_all_types_and_comes_back(session, source):
    fill_all_types(session)
    session.execute(f"INSERT INTO root.p.d(time, g) VALUES ({MS}, X'00ff')")
    columns = [['=a,"b"\\\r\n', ""], [math.nan, -math.inf]]
    session.insert_tablet("root.p.d", ["h", "öl"], ["TEXT", "DOUBLE"], [MS, MS + 1], columns)

    heading, *rows = written = exported(source, "p.csv", "--form", "iotdb")

    assert heading.endswith(",root.p.d.`öl`(DOUBLE)" if source == "root.p" else ",h(TEXT), `öl`(DOUBLE)")
    assert [
        r'2024-03-14T10:00:00.000Z,true,-1,0.1,2024-02-29,5,"x",0x00ff,"=a\,"b"\\\r\n",NaN',
        '2024-03-14T10:00:00.001Z,,,,,,,,"",-Infinity',
    ] == [row.replace("root.p.d,", "") for row in rows]
    session.execute("DROP DATABASE root.p")
    run("import", "p.csv")
    assert written == exported(source, "again.csv", "--form", "iotdb")


def test_names_have_backticks_exactly_where_iotdb_has_them(session):
    names = ["1a", "0d", "温度", "`7`", "`1d`", "`1e5`", "`a:b`"]
    session.insert_tablet("root.p.d", names, ["INT32"] * len(names), [MS], [[1]] * len(names))

    heading, _ = exported("root.p", "p.csv", "--form", "iotdb")

    assert {"Time", *(f"root.p.d.{name}(INT32)" for name in names)} == set(heading.split(","))


@pytest.mark.parametrize(
    ("points", "source", "reason"),
    [
        ([point(name="Timestamp")], BY_DEVICE, "does not allow the name Timestamp"),
        ([point(name="temp (°C)")], BY_DEVICE, "Rename it"),
        ([point("root.p.`T 1`")], "SELECT ** FROM root", "Export a query with ALIGN BY DEVICE"),
        ([point(), point("root.p.e", kind="TEXT", value="x")], BY_DEVICE, "several columns"),
        ([point(kind="TEXT", value=b"\xff")], BY_DEVICE, "not UTF-8"),
    ],
)
def test_series_that_the_tool_of_iotdb_would_drop_or_rename_are_refused(session, points, source, reason):
    for tablet in points:
        session.insert_tablet(*tablet)
    assert_refused(session, source, "p.csv", reason, form="iotdb")
