"""A node exits if its disk fails to sync, and reads all its data files after a start (docs/guarantees.md)."""

import errno
import os
from pathlib import Path

import numpy as np
import pyarrow as pa
import pytest
from structlog.testing import capture_logs

from iotdb_cluster import Session
from iotdb_cluster.errors import RequestError
from tests.damage.faults import flip
from tests.nodes.rig import one_node, running, wait_for

pytestmark = pytest.mark.slow


def fail_syncs(monkeypatch, directory):
    """Let each sync of a file in this directory fail. That includes a write which syncs by itself."""

    def failing(original):
        def call(descriptor, *arguments):
            if Path(f"/proc/self/fd/{descriptor}").resolve().is_relative_to(directory.resolve()):
                raise OSError(errno.EIO, "Input/output error")
            return original(descriptor, *arguments)

        return call

    for name in ("fsync", "fdatasync", "pwritev"):
        monkeypatch.setattr(os, name, failing(getattr(os, name)))


@pytest.mark.parametrize(
    ("directory", "statement"), [("raft", "INSERT INTO root.plant.d(time, s) VALUES (2, 8)"), ("data", "FLUSH")]
)
def test_after_a_failed_sync_the_node_exits_and_keeps_what_it_has_acknowledged(
    tmp_path, monkeypatch, directory, statement
):
    with one_node(tmp_path) as node, Session([node.client_address], timeout_ms=5_000) as session:
        session.insert_row("root.plant.d", 1, ["s"], [7])
        with monkeypatch.context() as bad_disk, capture_logs() as logs:
            fail_syncs(bad_disk, node.directory / directory)
            with pytest.raises(RequestError):
                session.execute(statement)
            wait_for(lambda: node.exit_status is not None, "the node exits")
        assert 1 == node.stop()
        assert [line for line in map(str, logs) if f"{directory}/" in line and "Input/output error" in line]

        with running([node]), Session([node.client_address]) as later:
            assert [(1, 7)] == list(later.query("SELECT s FROM root.plant.d WHERE time = 1"))


def test_after_a_start_the_node_finds_damage_that_no_query_has_met(tmp_path, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.cluster.controllers.repairs.repair.CHECK_AGAIN_MS", 10**12)
    with one_node(tmp_path) as node, Session([node.client_address]) as session:
        times = np.arange(200_000)
        session.insert_tablet("root.plant.d", pa.table({"time": times, "s": np.sqrt(times)}))
        session.execute("FLUSH")
    (file,) = node.directory.rglob("*.parquet")
    flip(file, 0.1)  # The start itself reads only the last megabyte of a file.

    with running([node]):
        wait_for(lambda: node.report().damaged_groups, "the node reports the damage")
