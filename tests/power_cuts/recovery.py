"""Starts the nodes on what a power cut has left, and checks that they recover without a loss or a repair."""

import shutil
from collections.abc import Callable
from dataclasses import replace
from random import Random

import numpy as np
import pyarrow as pa

from iotdb_cluster.cli.local.cluster import LocalCluster, LocalNode, last_output, why_not_ready
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.power_cuts.cuts import Cut
from tests.power_cuts.disk import Disk, write_tree
from tests.power_cuts.history import ABSENT, BEGIN_MS, DATABASES, MINUTE_MS, MINUTES, no_points, wrong_points
from tests.power_cuts.nodes import DATA_DIRECTORY, DISK, is_at_rest, output_of
from tests.power_cuts.work import Recording
from tests.process.clusters import orphans, report_of
from tests.process.conftest import wait_for

TIMEOUT_S = 120
LATER = "later"
"""The measurement that shows that a cluster takes writes after its recovery. The history does not have it."""


class DataHarmed(AssertionError):
    """A point is lost or wrong, or a node has found damage. Other failures, such as a hang, are plain assertions."""


def check_recovery(cluster: LocalCluster, recording: Recording, cut: Cut) -> None:
    """Raises `AssertionError`. Afterwards no node runs, and their directories stay for a look at a failure."""
    restore(cluster, recording, cut)
    cluster.start()
    try:
        _wait_for(cluster, lambda: not why_not_ready([report_of(node) for node in cluster.nodes]), "the nodes serve")
        _check_points(cluster, recording, cut)
        _wait_for(cluster, lambda: is_at_rest(cluster), "the moves end")
        _wait_for(cluster, lambda: not _leftovers(cluster), "the files of moves and dropped databases are deleted")
        with _session(cluster.nodes[0]) as session:
            for database in DATABASES:
                session.insert_row(f"{database}.d0", BEGIN_MS, [LATER], [1.0])
        # The moves have gone on, and must not have lost anything either.
        _check_points(cluster, recording, cut)
        _check_no_repair(cluster)
    except RequestError as error:
        _check_no_repair(cluster)
        raise AssertionError(f"a request fails: {error}") from error
    finally:
        for node in cluster.nodes:
            cluster.kill(node)


def restore(cluster: LocalCluster, recording: Recording, cut: Cut) -> None:
    """Give each node the disk that the cut has left."""
    random = Random(cut.seed)
    for node in cluster.nodes:
        shutil.rmtree(node.directory / DISK)
        write_tree(node.directory / DISK, Disk(recording.calls[node.name], cut.at_ns).after_cut(cut.loss, random))
        output_of(node).write_text("")


def _wait_for(cluster: LocalCluster, condition: Callable[[], object], what: str) -> None:
    def holds():
        _check_no_repair(cluster)
        return condition()

    wait_for(holds, what, TIMEOUT_S)


def _check_no_repair(cluster: LocalCluster) -> None:
    """A node with other replicas replaces a damaged file by itself. After a power cut it must not have to."""
    for node in cluster.nodes:
        if not node.is_running:
            raise DataHarmed(f"{node.name} has exited: {last_output(node)}")
        if errors := [line for line in output_of(node).read_text().splitlines() if '"level": "error"' in line]:
            raise DataHarmed(f"{node.name} has logged {errors[0]}")
        if (node.directory / DATA_DIRECTORY / "damaged").exists():
            raise DataHarmed(f"{node.name} has set damaged files aside")


def _leftovers(cluster: LocalCluster) -> list:
    nodes = [replace(node, directory=node.directory / DATA_DIRECTORY) for node in cluster.nodes]
    return orphans(replace(cluster, nodes=[node for node in nodes if (node.directory / "data").exists()]))


def _check_points(cluster: LocalCluster, recording: Recording, cut: Cut) -> None:
    """Each node answers from its own replica if it has one."""
    for node in cluster.nodes:
        if fault := wrong_points(_points_at(node), recording.history, cut.at_ns):
            raise DataHarmed(f"at {node.name}, {fault}")
        report = report_of(node)
        if report and (groups := [group for group in report.groups if group.regressed or group.diverged]):
            raise DataHarmed(f"{node.name} reports members that have lost entries: {groups}")


def _points_at(node: LocalNode) -> np.ndarray:
    found = no_points()
    for number, database in enumerate(DATABASES):
        with _session(node) as session:
            table = session.query(f"SELECT ** FROM {database}").to_arrow()
        minutes, rests = np.divmod(table["Time"].cast(pa.int64()).to_numpy() - BEGIN_MS, MINUTE_MS)
        if rests.any() or not ((minutes >= 0) & (minutes < MINUTES)).all():
            raise DataHarmed(f"at {node.name}, {database} has points at times that nobody has written")
        for series in set(table.column_names[1:]) - {f"{database}.d0.{LATER}"}:
            device = int(series.removeprefix(f"{database}.d").removesuffix(".v"))
            found[number, device, minutes] = table[series].fill_null(ABSENT).to_numpy()
    return found


def _session(node: LocalNode) -> Session:
    return Session([(node.ip, node.client_port)], dialect="current", repeatable=True, timeout_ms=TIMEOUT_S * 1_000)
