"""Faults of the writer and the merge, which all replicas repeat, cost no point on real nodes."""

import os
from pathlib import Path

import pytest

from iotdb_cluster import Session
from iotdb_cluster.client.admin.status import examine_cluster
from iotdb_cluster.errors import RequestError
from tests.process.conftest import PROJECT, wait_for
from tests.storage.timeseries.faulty_jobs import FAULTS

pytestmark = pytest.mark.process

ROWS = 600


class Plant:
    def __init__(self, cluster):
        self.cluster = cluster
        self.rows = {}
        self._turn = 0

    def session(self, node=None):
        node = node or self.cluster.nodes[0]
        return Session(f"127.0.0.1:{node.client_port}", dialect="current", timeout_ms=60_000, repeatable=True)

    def write(self, device):
        """Each turn overwrites a third of the rows of the last one."""
        self._turn += 1
        first = self._turn * ROWS * 2 // 3
        times = list(range(first, first + ROWS))
        values = [(time + self._turn) / 4 for time in times]
        with self.session() as session:
            session.insert_tablet(device, ["flow", "heat"], ["DOUBLE"] * 2, times, [values, values])
        self.rows.setdefault(device, {}).update(zip(times, values, strict=True))

    def flush(self):
        with self.session() as session:
            session.execute("FLUSH")

    def wait_for_problems(self, kind, count):
        def found():
            problems = examine_cluster(("127.0.0.1", self.cluster.nodes[0].meta_port)).problems
            return [problem.kind for problem in problems].count(kind)

        wait_for(lambda: found() == count, f"{count} nodes have the problem {kind}", 90)

    def check_points(self):
        for node in self.cluster.nodes:
            with self.session(node) as session:
                for device, rows in self.rows.items():
                    expected = [(time, value, value) for time, value in sorted(rows.items())]
                    assert expected == list(session.query(f"SELECT flow, heat FROM {device}"))

    def kill_and_start(self):
        for node in self.cluster.nodes:
            self.cluster.kill(node)
        self.cluster.start()
        self.cluster.wait_until_ready()


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, 3])
def test_planted_faults_cost_no_point(cluster_of, monkeypatch, tmp_path, nodes):
    switch = tmp_path / "fault"
    switch.write_text("")
    monkeypatch.setenv("FAULTY_JOBS_FILE", str(switch))
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join([str(Path(__file__).with_name("faulty_jobs")), str(PROJECT)]))
    plant = Plant(cluster_of(nodes))
    for fault in FAULTS:
        device = f"root.{fault.__name__}.pump"
        switch.write_text(f"{fault.__name__} FlushJob")
        plant.write(device)
        plant.write(device)
        with pytest.raises(RequestError, match="has given up a flush"):
            plant.flush()
        plant.wait_for_problems("flush_failing", nodes)
        if fault is FAULTS[0]:
            plant.kill_and_start()
        plant.check_points()

        switch.write_text(f"{fault.__name__} CompactionJob")
        plant.wait_for_problems("flush_failing", 0)
        for _ in range(3):
            plant.write(device)
            plant.flush()
        plant.wait_for_problems("compaction_failing", nodes)
        plant.check_points()

        switch.write_text("")
        plant.wait_for_problems("compaction_failing", 0)
    plant.kill_and_start()
    plant.check_points()
