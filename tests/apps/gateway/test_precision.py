"""A cluster that counts in microseconds or nanoseconds, through every door: no time is misread on any way in or out."""

from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

import duckdb
import numpy as np
import pandas as pd
import pytest
from typer.testing import CliRunner

from iotdb_cluster.cli.main import app
from iotdb_cluster.client import dbapi
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError, ValueRefused
from tests.apps.gateway.rig import Http, gateway
from tests.nodes.current_client import connected, current_session, open_session
from tests.nodes.rig import RunningNode, one_node

NOON = pd.Timestamp("2024-01-31T12:00:00.123456789Z")


class Doors(NamedTuple):
    """One cluster, and the ways to it."""

    unit: str
    node: RunningNode
    session: Session
    http: Http

    @property
    def per_second(self) -> int:
        return {"us": 10**6, "ns": 10**9}[self.unit]

    @property
    def noon(self) -> int:
        return NOON.value * self.per_second // 10**9

    def run(self, *words: str) -> str:
        """What a command prints."""
        done = CliRunner().invoke(app, [*words, "--node", "{}:{}".format(*self.node.client_address)])
        assert 0 == done.exit_code, done.output
        return done.stdout


@pytest.fixture(scope="module", params=["us", "ns"])
def doors(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Doors]:
    directory = tmp_path_factory.mktemp(request.param)
    with (
        one_node(directory, timestamp_precision=request.param) as node,
        gateway([node.client_address]) as http,
        Session([node.client_address], time_zone="Europe/Berlin") as session,
    ):
        yield Doors(request.param, node, session, http)


def times_of(doors: Doors, device: str) -> list[int]:
    return [row[0] for row in doors.session.query(f"SELECT * FROM {device}")]


def test_clients_are_told_the_unit(doors: Doors) -> None:
    assert doors.unit == doors.session.precision
    with connected(doors.node) as client:
        assert {"timestamp_precision": doors.unit} == open_session(client).configuration
        assert doors.unit == client.getProperties().timestampPrecision
    with current_session(doors.node) as current:
        assert [b"TimestampPrecision", doors.unit.encode()] in current.rows("SHOW VARIABLES")
    assert doors.unit == doors.http.get("/grafana/v1/login").json["timestamp_precision"]


def test_each_way_to_write_a_moment_gives_the_same_time(doors: Doors) -> None:
    session, text = doors.session, NOON.isoformat().replace("+00:00", "Z")
    table = pd.DataFrame({"time": [NOON], "s": [4.0]})
    session.insert_row("root.in.d1", NOON, ["s"], [1.0])
    session.insert_row("root.in.d2", doors.noon, ["s"], [1.0])
    session.insert_rows([("root.in.d3", NOON, ["s"], [3.0])])
    session.insert_tablet("root.in.d4", table)
    session.insert_tablet(
        "root.in.d5", ["s"], ["DOUBLE"], np.array(["2024-01-31T13:00:00.123456789"], "M8[ns]"), [[5.0]]
    )
    session.insert_table(table.assign(device="d6"), prefix="root.in")
    session.execute(f"INSERT INTO root.in.d7(timestamp, s) VALUES({text}, 7.0)")
    with dbapi.connect([doors.node.client_address]) as connection:
        connection.cursor().execute("INSERT INTO root.in.d8(timestamp, s) VALUES(?, 8.0)", [NOON])
    with current_session(doors.node) as current:
        assert 200 == current.run(f"INSERT INTO root.in.d9(time, s) VALUES({text}, 9.0)").status.code
    assert 204 == doors.http.post("/write", f"m,d=d10 s=10.0 {NOON.value}", db="in").status
    assert 204 == doors.http.post("/write", "m,d=d11 s=11.0 1706702400", db="in", precision="s").status
    tablet = {"timestamps": [doors.noon], "measurements": ["s"], "data_types": ["DOUBLE"], "values": [[12.0]]}
    assert 200 == doors.http.post("/rest/v2/insertTablet", {"device": "root.in.d12", **tablet}).json["code"]
    for device in ("d1", "d2", "d3", "d4", "d5", "d6", "d7", "d8", "d9", "m.d10", "d12"):
        assert [doors.noon] == times_of(doors, f"root.in.{device}"), device
    assert [1_706_702_400 * doors.per_second] == times_of(doors, "root.in.m.d11")


def test_now_and_a_time_to_live_go_by_the_clock(doors: Doors) -> None:
    session = doors.session
    session.execute("INSERT INTO root.live.d(timestamp, s) VALUES(now(), 1)")
    session.insert_row("root.live.d", datetime(2001, 1, 1, tzinfo=UTC), ["s"], [2])
    (old, new) = times_of(doors, "root.live.d")
    assert old < new
    assert abs(datetime.now(UTC).timestamp() - new / doors.per_second) < 60
    assert [new] == [row[0] for row in session.query("SELECT s FROM root.live.d WHERE time > now() - 1h500us")]
    session.execute("SET TTL TO root.live 1d")
    assert [new] == times_of(doors, "root.live.d")


def hours(doors: Doors, device: str) -> None:
    """A value for each hour of the first 60 days of 2024."""
    times = pd.date_range("2024-01-01", periods=60 * 24, freq="h", tz="UTC")
    doors.session.insert_tablet(device, pd.DataFrame({"time": times, "s": np.ones(len(times))}))


def test_groups_of_minutes_days_and_months(doors: Doors) -> None:
    hours(doors, "root.long.d")
    session = doors.session
    days = "SELECT count(s) FROM root.long.d GROUP BY([2024-01-01T00:00, 2024-03-01T00:00), 1d)"
    counts = session.query(days).to_pandas()
    assert "2024-01-01T00:00:00+01:00" == counts.index[0].isoformat()
    assert [23, *[24] * 59] == counts.iloc[:, 0].tolist()
    half_hours = "SELECT count(s) FROM root.long.d GROUP BY([2024-01-02T00:00, 2024-01-02T02:00), 30m)"
    assert [1, 0, 1, 0] == [row[1] for row in session.query(half_hours)]
    with current_session(doors.node) as current:
        months = "SELECT count(s) FROM root.long.d GROUP BY([2024-01-01T00:00:00Z, 2024-04-01T00:00:00Z), 1mo)"
        found = current.rows(months)
        starts = [datetime.fromtimestamp(row[0] / doors.per_second, UTC) for row in found]
        assert [(1, 1), (2, 1), (3, 1)] == [(start.month, start.day) for start in starts]
        assert [31 * 24, 29 * 24, 0] == [row[1] for row in found]
        for gap, count in (("59m", 24), ("1h", 1)):
            sessions = f"SELECT count(s) FROM root.long.d WHERE time < 2024-01-02T00:00:00Z GROUP BY SESSION({gap})"
            assert count == len(current.rows(sessions))


def test_a_value_between_two_close_points_is_interpolated(doors: Doors) -> None:
    for name, steps in (("a", (0, 10)), ("b", (5,))):
        for step in steps:
            doors.session.insert_row("root.close.d", doors.noon + step, [name], [float(step)])
    with current_session(doors.node) as current:
        rows = current.rows("SELECT a FROM root.close.d WHERE a >= 0 OR b >= 0 FILL(LINEAR)")
        assert [[doors.noon + step, float(step)] for step in (0, 5, 10)] == rows


@pytest.fixture(scope="module")
def steps(doors: Doors) -> str:
    """A device with the values 0 to 3, one each at the four times from noon on."""
    for step in range(4):
        doors.session.insert_row("root.steps.d", doors.noon + step, ["s"], [float(step)])
    return "root.steps.d"


@pytest.mark.parametrize(
    "condition, expected",
    [
        ("time + 1 > {noon} + 2", [2, 3]),
        ("time - {noon} = 1", [1]),
        ("time * 2 = {noon} * 2 + 4", [2]),
        ("(time - {noon}) % 2 = 0", [0, 2]),
        ("time % 10 = ({noon} + 3) % 10", [3]),
        ("time + 1 BETWEEN {noon} AND {noon} + 2", [0, 1]),
        ("time + 1 IN ({next}, 5)", [0]),
        ("time IN ({noon}, 0.5)", [0]),
        ("time + 0 BETWEEN 0.5 AND {noon}", [0]),
        ("time > s * 1e308", [0]),
        ("time > 5.5 AND time > s AND time / 2 > s", [0, 1, 2, 3]),
        ("time * time * 2 > 5", [0, 1, 2, 3]),
        ("time % 0 > 0", []),
    ],
)
def test_a_condition_counts_exactly_with_times(doors: Doors, steps: str, condition: str, expected: list[int]) -> None:
    condition = condition.format(noon=doors.noon, next=doors.noon + 1)
    with current_session(doors.node) as current:
        rows = current.rows(f"SELECT s FROM {steps} WHERE {condition}")
    assert expected == [value for _, value in rows]


def test_a_result_of_arithmetic_with_times_is_exact_or_refused(doors: Doors, steps: str) -> None:
    noon = doors.noon
    with current_session(doors.node) as current:
        near = current.rows(f"SELECT s, time - {noon}, (time - {noon}) % 2 FROM {steps}")
        assert [[noon + step, step, step, step % 2] for step in range(4)] == near
        assert [[3.0]] == current.rows(f"SELECT max_time(s) - min_time(s) FROM {steps}")
        whole = current.rows(f"SELECT s, CAST(time + 1 AS INT64) FROM {steps}")
        assert [[noon + step, step, noon + step + 1] for step in range(4)] == whole
        assert [[noon + 1]] == current.rows(f"SELECT CAST(min_time(s) + 1 AS INT64) FROM {steps}")
        for sql in (f"SELECT time + 1, s FROM {steps} LIMIT 1", f"SELECT min_time(s) + 1 FROM {steps}"):
            if doors.unit == "us":
                assert noon + 1 in current.rows(sql)[0]
            else:
                assert "Write CAST(... AS INT64)" in current.run(sql).status.message
        compared = current.run(f"SELECT s FROM {steps} WHERE time + 0.5 > {noon}")
        assert (200 if doors.unit == "us" else 701) == compared.status.code


@pytest.mark.parametrize("ending", ["csv", "parquet", "json"])
def test_an_export_has_the_right_times_and_comes_back(doors: Doors, tmp_path: Path, ending: str) -> None:
    doors.session.insert_row(f"root.out.{ending}", NOON, ["s"], [1.5])
    file = tmp_path / f"a.{ending}"
    doors.run("export", f"root.out.{ending}", str(file), "--time-zone", "Asia/Tokyo")
    digits = str(doors.noon)[10:]
    if ending == "parquet":
        (found,) = pd.read_parquet(file)["Time"]
        assert doors.noon == found.value * doors.per_second // 10**9
    else:
        assert f"2024-01-31T21:00:00.{digits}+09:00" in file.read_text()
    if ending != "json":
        doors.session.execute(f"DELETE TIMESERIES root.out.{ending}.s")
        doors.run("import", str(file))
        assert [doors.noon] == times_of(doors, f"root.out.{ending}")
    assert f"2024-01-31T12:00:00.{digits}Z,1.5" in doors.run(
        "read", f"root.out.{ending}.s", "--start", str(doors.noon), "--end", str(doors.noon), "--time-zone", "UTC"
    )


@pytest.mark.parametrize(
    "text, moment",
    [
        ("1706702400", "2024-01-31T12:00:00Z"),
        ("1706702400.123456789", "2024-01-31T12:00:00.123456789Z"),
        ("1706702400123", "2024-01-31T12:00:00.123Z"),
        ("1706702400123456", "2024-01-31T12:00:00.123456Z"),
        ("1706702400123456789", "2024-01-31T12:00:00.123456789Z"),
        ("31.01.2024 13:00", "2024-01-31T12:00:00Z"),
    ],
)
def test_an_import_reads_times_of_every_unit(doors: Doors, tmp_path: Path, text: str, moment: str) -> None:
    (tmp_path / "a.csv").write_text(f"time,s\n{text},1\n")
    doors.session.execute("INSERT INTO root.units.d(timestamp, s) VALUES(1, 1)")
    doors.session.delete_data("root.units.d.s", (1 << 63) - 1)
    doors.run("import", str(tmp_path / "a.csv"), "--prefix", "root.units.d", "--time-zone", "Europe/Berlin")
    assert [pd.Timestamp(moment).value * doors.per_second // 10**9] == times_of(doors, "root.units.d")


@pytest.mark.parametrize("per_second", [1, 10**3, 10**9])
def test_numbers_in_a_parquet_file_are_read_by_their_size(doors: Doors, tmp_path: Path, per_second: int) -> None:
    device = f"root.sizes.d{per_second}"
    pd.DataFrame({"time": [1_706_702_400 * per_second], f"{device}.s": [1]}).to_parquet(tmp_path / "a.parquet")
    doors.run("import", str(tmp_path / "a.parquet"))
    assert [1_706_702_400 * doors.per_second] == times_of(doors, device)


def test_a_data_file_has_the_right_times(doors: Doors) -> None:
    doors.session.insert_row("root.files.d", NOON, ["s"], [1.5])
    doors.session.execute("FLUSH root.files")
    (file,) = doors.node.directory.glob("data/*/root.files/*.parquet")
    (found,) = pd.read_parquet(file)["time"]
    assert (doors.unit, doors.noon) == (found.unit, found.value * doors.per_second // 10**9)
    ((text,),) = duckdb.sql(f"SET TimeZone = 'UTC'; SELECT time::VARCHAR FROM '{file}'").fetchall()
    assert f"2024-01-31 12:00:00.{str(doors.noon)[10:]}+00" == text
    assert [doors.noon] == times_of(doors, "root.files.d")


def test_grafana_counts_in_milliseconds_on_both_ways(doors: Doors) -> None:
    doors.session.insert_row("root.panel.d", NOON, ["s"], [1.5])
    noon_ms = NOON.value // 10**6
    query: dict[str, Any] = {"expression": ["s"], "prefixPath": ["root.panel.d"]}
    for start, expected in ((noon_ms - 5, [noon_ms]), (noon_ms + 1, [])):
        asked = {**query, "startTime": start, "endTime": noon_ms + 5}
        assert expected == doors.http.post("/grafana/v1/query/expression", asked).json["timestamps"]
    begin, end = noon_ms - 60_000, noon_ms + 60_000
    means = {"expression": ["avg(s)"], "startTime": begin, "endTime": end, "control": f" group by([{begin},{end}),1m)"}
    answer = doors.http.post("/grafana/v1/query/expression", {**query, **means}).json
    assert ([begin, noon_ms], [[None, 1.5]]) == (answer["timestamps"], answer["values"])


def test_a_time_that_does_not_fit_is_refused(doors: Doors) -> None:
    session, late = doors.session, datetime(2400, 1, 1, tzinfo=UTC)
    if doors.unit == "us":
        # Only this combination takes times after 2286.
        with Session([session.node], dialect="2020", elapsed_times=True) as old:
            old.insert_row("root.late.d", late, ["s"], [1])
        assert [int(late.timestamp()) * 10**6] == times_of(doors, "root.late.d")
        return
    with pytest.raises(ValueRefused, match="from September 1677 to April 2262"):
        session.insert_row("root.late.d", late, ["s"], [1])
    with pytest.raises(ValueRefused, match="out of bounds"):
        session.insert_tablet("root.late.d", pd.DataFrame({"time": [late], "s": [1]}))
    with pytest.raises(RequestError, match="from September 1677 to April 2262"):
        session.execute("INSERT INTO root.late.d(timestamp, s) VALUES(2400-01-01, 1)")
