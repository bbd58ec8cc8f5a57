"""Files with scaled decimals and hourly statistics, through backup, restore, `publish` and `import`."""

import numpy as np
import pyarrow.parquet as pq
import pytest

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
