"""A name that can be written can be used in every statement, and has one series however it is spelled."""

import pandas as pd
import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.nodes.rig import IP, RunningNode

NAMES = [
    "value",
    "limit",
    "time",
    "motor-current",
    "temperature (°C)",
    "speed km/h",
    "oil level",
    "2nd",
    "Temp. 1",
    "it's",
    'pipe 5"',
    "50%",
    "a`b",
    "*",
]


@pytest.fixture
def session(node: RunningNode):
    """A session in the 2020 dialect, which has the most ways to quote a name."""
    with Session(f"{IP}:{node.settings.local_client_port}", dialect="2020") as session:
        yield session


def quoted(name: str) -> str:
    return f"`{name.replace('`', '``')}`"


def series_below(session: Session, prefix: str) -> list[str]:
    return [row[0] for row in session.query(f"SHOW TIMESERIES {prefix}")]


@pytest.mark.parametrize("name", NAMES)
def test_every_way_to_write_a_name_means_one_series(session, name):
    group, device = f"root.ways{NAMES.index(name)}", f"root.ways{NAMES.index(name)}.press-1"
    session.insert_row(device, 1, [name], [1])
    session.insert_row(f"{group}.`press-1`", 2, [quoted(name)], [2])
    session.insert_rows([(f'{group}."press-1"', 3, [name], [3])])
    session.insert_tablet(device, pd.DataFrame({"at": [4], name: [4]}), time="at")
    session.execute(f"INSERT INTO {group}.`press-1`(timestamp, {quoted(name)}) VALUES(5, 5)")
    if '"' not in name:
        session.execute(f'INSERT INTO {group}."press-1"(timestamp, "{name}") VALUES(6, 6)')
        session.execute(f"DELETE FROM {group}.'press-1'.\"{name}\" WHERE time >= 6")
    assert 1 == len(series_below(session, group))
    assert [(time, time) for time in range(1, 6)] == list(session.query(f"SELECT * FROM {group}"))


@pytest.mark.parametrize("name", NAMES)
def test_what_answers_print_can_be_put_into_the_next_statement(session, name):
    group = f"root.print{NAMES.index(name)}"
    session.insert_tablet(f"{group}.press-1", [name, "other"], ["INT32", "INT32"], [1, 2, 3], [[1, 2, 3], [1, 1, 1]])
    (series, _) = series_below(session, group)
    (device,) = [row[0] for row in session.query(f"SHOW DEVICES {group}")]
    assert [(device,)] == list(session.query(f"SHOW CHILD PATHS {group}"))
    assert series in [row[0] for row in session.query(f"SHOW CHILD PATHS {device}")]
    assert [series] == session.paths(series) == series_below(session, series)
    by_device = session.query(f"SELECT * FROM {group} GROUP BY DEVICE")
    assert {device} == {row[1] for row in by_device}
    label = next(label for label in by_device.columns if label not in ("Device", "other"))

    found = session.query(f"SELECT {label} FROM {device} WHERE {label} > 1 AND {series} < 3")
    assert ((series,), [(2, 2)]) == (found.columns, list(found))
    found = session.query(f"SELECT avg({label}), other FROM {device}".replace(", other", ", max_time(other)"))
    assert (f"avg({series})", [(2.0, 3)]) == (found.columns[0], list(found))
    session.execute(f"DELETE FROM {series} WHERE time = 2")
    session.execute(f"INSERT INTO {device}(timestamp, {label}) VALUES(4, 4)")
    assert [(1, 1), (3, 3), (4, 4)] == list(session.query(f"SELECT {label} FROM {device}"))
    session.execute(f"DELETE TIMESERIES {series}")
    session.execute(f"CREATE TIMESERIES {series} WITH DATATYPE=TEXT, ENCODING=PLAIN")
    assert [("TEXT",)] == [row[2:3] for row in session.query(f"SHOW TIMESERIES {series}")]
    session.delete_data(f"{group}.press-1", 10)
    assert [] == list(session.query(f"SELECT * FROM {group}"))


def test_a_database_of_any_name_that_a_directory_can_have(session):
    session.insert_row("root.plant-7.`10.0.0.1`", 1, ["a"], [1])
    assert ("root.`plant-7`",) in list(session.query("SHOW STORAGE GROUP"))
    session.execute("SET TTL TO root.`plant-7` 9000000d")
    session.execute("FLUSH root.`plant-7`")
    assert [(1, 1)] == list(session.query("SELECT a FROM root.`plant-7`.`10.0.0.1`"))
    session.execute("DELETE STORAGE GROUP root.`plant-7`")
    with pytest.raises(RequestError, match="names a directory"):
        session.insert_row("root.km/h.d", 1, ["a"], [1])


def test_data_files_have_the_names_as_they_are(session, node):
    session.insert_row("root.files.press-1", 1, ["Temp. 1", "km/h"], [1, 2])
    session.execute("FLUSH root.files")
    (file,) = node.directory.glob("data/*/root.files/*.parquet")
    frame = pd.read_parquet(file)
    assert ["device", "time", "Temp. 1", "km/h"] == list(frame.columns)
    assert ["root.files.press-1"] == list(frame["device"])
    assert [(1, 1, 2)] == list(session.query("SELECT `Temp. 1`, `km/h` FROM root.files.`press-1`"))


def test_a_refused_name_says_what_to_write(session):
    with pytest.raises(RequestError, match="backticks: `press-1`"):
        session.query("SELECT * FROM root.q.press-1.x")
    with pytest.raises(RequestError, match="matches no time series"):
        session.query("SELECT `no-such` FROM root.files")
