"""What readers of all devices by time pay on slow series, before and after the history is ordered."""

import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import replace

import pyarrow.parquet as pq

from bench.plants.history import History
from bench.plants.plant import DATABASE, DAY_MS, END_MS, LINE, MINUTE_MS, E, Plant
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import wait_for

_DAYS = 32
_BEGIN_MS = END_MS - _DAYS * DAY_MS
_LEAST_DEVICES = 20
"""A node would not order the history of fewer."""
_COMPUTED_DAYS = 8
_WINDOW_MINUTES = 30
_TIMEOUT_S = 600
_POLL_S = 0.5


def slow_plant(run: Run) -> None:
    """A pipe, a continuous query and an export on 32 days of plant E, on tiles against the files before ordering.

    See `age` for the plant. The read cache of a machine with 2 GB does not hold one time range of all devices, so a
    pipe there decodes that range again for each piece.
    """
    plant = replace(E, devices=run.scaled(E.devices, _LEAST_DEVICES), is_noisy=True)
    names = [name for name in READERS if run.only in name]
    for cluster in run.clusters:
        before = _costs_ns(cluster, plant, names, is_ordered=False)
        after = _costs_ns(cluster, plant, names, is_ordered=True)
        for name in names:
            run.add(f"{name}, CPU ns a point", cluster, after[name])
            run.add(f"{name}, against unordered files", cluster, after[name] / before[name])


def _costs_ns(cluster: Cluster, plant: Plant, names: list[str], *, is_ordered: bool) -> dict[str, float]:
    directory = cluster.directory.with_name("history")
    History(plant, _DAYS, directory, is_ordered=is_ordered, is_past=True).install(cluster)
    shutil.rmtree(directory)
    costs = {}
    for name in names:
        cluster.restart()
        cluster.leave_out_background()
        before_s = cluster.cpu_s()
        points = READERS[name](cluster, plant)
        costs[name] = 1e9 * (cluster.cpu_s() - before_s) / points
    cluster.restart(empty=True)
    return costs


def _export(cluster: Cluster, plant: Plant) -> int:
    path = cluster.directory / "day.parquet"
    select = f"SELECT * FROM {LINE}.* WHERE time >= {_BEGIN_MS} AND time < {_BEGIN_MS + DAY_MS} ALIGN BY DEVICE"
    command = _command(cluster, "export", select, str(path), "--dialect=current")
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
    assert plant.points_per_day == pq.read_metadata(path).num_rows * plant.fields
    return plant.points_per_day


def _pipe(cluster: Cluster, plant: Plant) -> int:
    """The sender is stopped once the centre has two days of one device."""
    centre = Cluster(cluster.directory.with_name("centre"), 1)
    try:
        centre.start()
        command = _command(cluster, "pipe", "slow", f"--database={DATABASE}", f"--to={_address(centre)}", "--once")
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as sender:
            try:
                _wait_for_points(centre, plant.asked_path, 2 * plant.points_per_day // plant.devices)
            finally:
                sender.kill()
        return _count(centre, f"{LINE}.*")
    finally:
        centre.stop()
        shutil.rmtree(centre.directory)


def _continuous_query(cluster: Cluster, plant: Plant) -> int:
    """Its windows are shorter than an hour, so no statistics answer it."""
    select = f"SELECT max_value(s003) INTO root.top.${{3}}(::) FROM {LINE}.* GROUP BY({_WINDOW_MINUTES}m)"
    cluster.session.execute(f"CREATE CQ top RESAMPLE BOUNDARY {END_MS - _COMPUTED_DAYS * DAY_MS} BEGIN {select} END")
    windows = _COMPUTED_DAYS * DAY_MS // (_WINDOW_MINUTES * MINUTE_MS)
    _wait_for_points(cluster, f"root.top.{plant.device_name(plant.devices - 1)}", windows)
    return _COMPUTED_DAYS * plant.points_per_day // plant.fields


READERS: dict[str, Callable[[Cluster, Plant], int]] = {
    "export of a day": _export,
    "pipe": _pipe,
    "continuous query": _continuous_query,
}
"""Each returns the number of points that it has read."""


def _wait_for_points(cluster: Cluster, device: str, points: int) -> None:
    def has_points() -> bool:
        time.sleep(_POLL_S)
        return _count(cluster, device) >= points

    wait_for(has_points, f"{device} has {points} points", _TIMEOUT_S)


def _count(cluster: Cluster, devices: str) -> int:
    return sum(sum(row) for row in cluster.session.query(f"SELECT count(**) FROM {devices}"))


def _command(cluster: Cluster, *words: str) -> list[str]:
    return [sys.executable, "-m", "iotdb_cluster.cli.main", *words, f"--node={_address(cluster)}"]


def _address(cluster: Cluster) -> str:
    node = cluster.local.nodes[0]
    return f"{node.ip}:{node.client_port}"
