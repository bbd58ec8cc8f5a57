"""What a node leaves on its disk, and what it does when there is little room."""

from pathlib import Path

import numpy as np
import pandas
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.client.admin.series import SeriesReader
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import DiskNearlyFull
from iotdb_cluster.types.schema import DataType
from tests.process.conftest import wait_for

pytestmark = pytest.mark.process

TIMES = 1_600_000_000_000 + 60_000 * np.arange(5_000, dtype=np.int64)
VALUES = np.sin(np.arange(5_000) / 100)


def frame_of(path):
    """Read a data file with one row group, and convert its times to milliseconds as docs/internals/formats.md says."""
    frame = pandas.read_parquet(path)
    if units := pq.read_metadata(path).metadata.get(b"iotdb_cluster.time_units"):
        _, unit = units.split()
        return frame.assign(time=[cell["ticks"] * int(unit) for cell in frame["time"]])
    return frame.assign(time=frame["time"].astype("datetime64[ms, UTC]").astype("int64"))


def test_pandas_reads_the_files_that_a_node_flushes_by_itself(cluster_of):
    # A short log makes the node flush its memory soon.
    cluster = cluster_of(3, log_keep_entries=20)
    node = cluster.nodes[0]
    with Session([(node.ip, node.client_port)]) as session:
        for part in np.array_split(np.arange(len(TIMES)), 50):
            session.insert_tablet(
                "root.weather.station", ["temperature"], [DataType.DOUBLE], TIMES[part], [VALUES[part]]
            )
    wait_for(lambda: list(node.directory.glob("data/*/root.weather/*.parquet")), "a data file")
    frame = pandas.concat(map(frame_of, sorted(Path(node.directory).glob("data/*/root.weather/*.parquet"))))
    assert {"device", "time", "temperature"} == set(frame.columns)
    expected = dict(zip(TIMES.tolist(), VALUES.tolist(), strict=True))
    # In a large file the column is a struct. These values have too many digits to be scaled, so all are in `plain`.
    values = [cell["plain"] if isinstance(cell, dict) else cell for cell in frame["temperature"]]
    found = dict(zip(frame["time"], values, strict=True))
    assert found
    assert found.items() <= expected.items()


@pytest.mark.long
def test_a_nearly_full_disk_refuses_writes_and_serves_reads(cluster_of):
    cluster = cluster_of(1)
    node = cluster.nodes[0]
    with Session([(node.ip, node.client_port)]) as session:
        session.insert_row("root.s.d", 1, ["v"], [7])
    cluster.stop()
    # More than any disk has.
    full = cluster_of(1, disk_reserve_mb=1_048_576)
    with Session([(node.ip, node.client_port)]) as session:
        with pytest.raises(DiskNearlyFull):
            session.insert_row("root.s.d", 2, ["v"], [8])
        session.delete_data("root.s.d.v", 0)
    with SeriesReader((node.ip, node.meta_port)) as reader:
        assert [7] == reader.read("root.s.d.v").values.tolist()
    full.stop()
    cluster_of(1)
    with Session([(node.ip, node.client_port)]) as session:
        session.insert_row("root.s.d", 3, ["v"], [9])
