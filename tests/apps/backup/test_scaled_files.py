"""Files with scaled decimals and hourly statistics, through backup, restore, `publish` and `import`."""

import numpy as np
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.types.formats import FORMAT_4
from tests.apps.backup.conftest import Server
from tests.nodes.rig import one_node

MINUTE = 60_000
TIMES = list(range(0, 600 * MINUTE, MINUTE))
VALUES = [
    np.nan,
    -0.0,
    1 / 3,
    *(50 + np.random.default_rng(1).normal(0, 0.5, len(TIMES) - 3).cumsum()).round(2).tolist(),
]


@pytest.fixture
def backup(server, tmp_path):
    with server.session() as session:
        session.insert_tablet("root.plant.d", ["v"], ["DOUBLE"], TIMES, [VALUES])
    server.run("backup", tmp_path / "backup")
    (file,) = (tmp_path / "backup").rglob("*.parquet")
    assert {b"iotdb_cluster.digits", b"iotdb_cluster.hours"} <= pq.read_metadata(file).metadata.keys()
    return file


def test_a_cluster_of_format_4_gets_the_values_and_writes_its_own_files(backup, tmp_path, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.cluster.metagroup.peers.introductions.NEWEST_FORMAT", FORMAT_4)
    with one_node(tmp_path / "old") as node:
        old = Server(node.client_address, node)
        old.run("restore", tmp_path / "backup")
        assert repr(VALUES) == repr([value for _, value in old.sql("FLUSH", "SELECT v FROM root.plant.d")])
    (file,) = (tmp_path / "old").rglob("*.parquet")
    footer = pq.read_metadata(file).metadata
    assert footer[b"iotdb_cluster.format"].endswith(b" 2") and b"iotdb_cluster.hours" not in footer


def test_other_tools_get_the_values_or_an_error(server, backup, tmp_path):
    server.run("publish", tmp_path / "copy")
    (file,) = (tmp_path / "copy").glob("root.plant/*/*.parquet")
    assert repr(VALUES) == repr(pq.read_table(file)["v"].to_pylist())
    assert TIMES == pq.read_table(file)["time"].cast("int64").to_pylist()
    assert "struct<scaled" in server.refusal("import", backup)


def test_import_takes_no_ticks_for_timestamps(server, tmp_path):
    with server.session() as session:
        session.insert_tablet("root.plant.d", ["n"], ["INT64"], TIMES, [TIMES])
    server.run("backup", tmp_path / "backup")
    (file,) = (tmp_path / "backup").rglob("*.parquet")
    assert "it has no time. Nothing was written" in server.refusal("import", file)
