"""`iotdb-cluster rename` keeps the order of the columns that a wildcard selects."""

import pytest

from iotdb_cluster import Session
from iotdb_cluster.apps.copying import write_calls
from iotdb_cluster.storage.timeseries.schema.listing import HASH_ORDER_MAX
from tests.sim.cluster.clients import CLIENT_PORT
from tests.sim.cluster.query_scene import FINE
from tests.sim.cluster.real_clients import real_clients_in
from tests.sim.cluster.rename_scene import KILLED, RenameScene, at_call, kill, run_rename

OLD, NEW = "root.raw.pmup", "root.raw.pump"
SERIES = ["temp", "motor.rpm", "bar", "`a.b`", "valve.open", "motor.amps", "`7`", "flow"]
"""In the order of their creation, in which the devices alternate."""


def create(scene, path):
    scene.run(*(f"CREATE TIMESERIES {path}.{series} DOUBLE" for series in SERIES))


def first_cells_and_columns(scene, statement, dialect):
    nodes = [(node.host, CLIENT_PORT) for node in scene.nodes if node.is_alive]
    with real_clients_in(scene), Session(nodes, dialect=dialect, time_zone="UTC") as session:
        result = session.query(statement)
        return [row[0] for row in result], result.columns


def columns(scene, path, dialect="2020"):
    """Return the labels of all columns below a path, without that path."""
    _, labels = first_cells_and_columns(scene, f"SELECT {'*' if dialect == '2020' else '**'} FROM {path}", dialect)
    return [label.removeprefix(path) for label in labels]


@pytest.mark.parametrize("dialect", ["current", "2020"])
@pytest.mark.parametrize(("old", "new"), [(OLD, NEW), (OLD, "root.other.`a b`"), ("root.raw", "root.works")])
def test_the_columns_keep_their_order(old, new, dialect):
    scene = RenameScene()
    create(scene, OLD)
    before = columns(scene, old, dialect)
    scene.rename(old, new)
    assert before == columns(scene, new, dialect)


def test_the_columns_of_a_sharded_database_keep_their_order():
    scene = RenameScene(3)
    scene.sql("CREATE DATABASE root.raw WITH DATA_REGION_GROUP_NUM=3")
    create(scene, OLD)
    before = columns(scene, "root.raw")
    scene.rename("root.raw", "root.works")
    assert before == columns(scene, "root.works")


def test_a_wide_device_keeps_the_order_of_its_listing_in_the_current_dialect():
    scene = RenameScene()
    names = [f"s{number}" for number in reversed(range(HASH_ORDER_MAX + 1))]
    scene.sql(f"CREATE ALIGNED TIMESERIES {OLD}({', '.join(f'{name} DOUBLE' for name in names)})")
    before, _ = first_cells_and_columns(scene, f"SHOW TIMESERIES {OLD}.*", "current")
    labels = columns(scene, OLD, "current")
    scene.rename(OLD, NEW)
    after, _ = first_cells_and_columns(scene, f"SHOW TIMESERIES {NEW}.*", "current")
    assert labels == columns(scene, NEW, "current")
    assert before == [path.replace(NEW, OLD) for path in after]


def test_a_repeated_command_continues_in_the_same_order(monkeypatch):
    monkeypatch.setattr(write_calls, "SERIES_PER_CALL", 3)
    scene = RenameScene()
    create(scene, OLD)
    before = columns(scene, OLD)
    assert KILLED == run_rename(scene, OLD, NEW, before_call=at_call("mergeSchema", kill, 2)).status
    assert before[:3] == columns(scene, NEW)
    scene.rename(OLD, NEW)
    assert before == columns(scene, NEW)


@pytest.mark.parametrize("name", ["limit", "`time`", "`1`", "`a*`", "`a b`", "`Tür`"])
def test_a_device_with_an_unusual_name_keeps_its_order(name):
    scene = RenameScene()
    create(scene, OLD)
    before = columns(scene, OLD)
    scene.rename(OLD, f"root.raw.{name}")
    scene.rename(f"root.raw.{name}", NEW)
    assert before == columns(scene, NEW)


def test_a_merge_appends_the_missing_columns_in_their_order():
    scene = RenameScene()
    create(scene, OLD)
    scene.sql(f"CREATE TIMESERIES {NEW}.flow DOUBLE")
    before = columns(scene, OLD)
    scene.rename(OLD, NEW)
    assert [".flow", *before[:-1]] == columns(scene, NEW)


def test_the_results_of_a_continuous_query_keep_their_order():
    scene = RenameScene()
    scene.run(*(f"CREATE TIMESERIES root.fine.pmup.{name} DOUBLE" for name in ("temp", "bar", "flow")))
    scene.sql(f"INSERT INTO {OLD}(time, bar, flow, temp) VALUES ({scene.start}, 1, 2, 3)")
    scene.sql(FINE)
    scene.come_to_rest()
    scene.rename(OLD, NEW)
    assert [".temp", ".bar", ".flow"] == columns(scene, "root.fine.pump")
