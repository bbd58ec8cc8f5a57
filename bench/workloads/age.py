"""What the age of a store costs. `bench/plants` has the plants, and builds their history."""

import resource
import time
from contextlib import closing
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import cycle, product

import numpy as np
import psutil

from bench.plants import operations
from bench.plants.history import built, create_series, wait_until_settled
from bench.plants.layouts import by_series
from bench.plants.plant import DATABASE, DAY_MS, END_MS, LINE, A, B, C, D, Plant
from bench.plants.questions import Questions
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import wait_for
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from tests.storage.timeseries.manifests import load_manifest

YOUNG_DAYS = 36
YEAR_DAYS = 365
OLD_DAYS = 1_826
ORDERED_DAYS = {A: (3, 1), B: (3, 1), C: (40, 8), D: (40, 8)}
"""The days of a history, and how many of them lie before its newest span."""
REPEATS = 9
LOADED_POINTS = 2_000_000_000
REQUEST_POINTS = 600_000
MEMORY_CAP_BYTES = 4_000_000_000
DASHBOARD_EVERY_S = 5


@dataclass(frozen=True, slots=True)
class _Figures:
    """The figures of one store. Each is also shown as a multiple of that of the `base`, if there is one."""

    run: Run
    cluster: Cluster
    plant_name: str
    name: str
    base: _Figures | None = None
    values: dict[str, float | None] = field(default_factory=dict)

    def add(self, case: str, unit: str, value: float | None) -> None:
        self.values[case] = value
        store = f"plant {self.plant_name}, {self.name}"
        self.run.add(f"{store}, {case}, {unit}", self.cluster, value)
        if self.base is not None:
            base_value = self.base.values[case]
            ratio = value / base_value if value is not None and base_value else None
            self.run.add(f"{store} against {self.base.name}, {case}", self.cluster, ratio)


def fifth_year(run: Run) -> None:
    """Starts, queries and flushes of a plant with 36 days and with five years. It needs 25 GB of disk.

    The plant is A, whose history is built as described for `age`.
    """
    _compare_ages(run, A)


def age(run: Run) -> None:
    """The figures of `fifth_year` for each of three plants. Each needs up to 25 GB of disk.

    These are the plants of all workloads with years of history. Their fields are decimals, and `--only B` chooses one.

    - A has 500 devices with the same ten fields, and a row every second. That gives 32 files a day before ordering.
    - B has 25 controllers with 200 names of their own, and a row every second: 800 files a day, or 25 if joined.
    - C has 200 devices with the same ten fields, and a row every ten seconds: one file a day.
    - D is a controller with 400 tags, each of which reports at a random moment in every 30 seconds: one file a day.
    - E has the devices of A with a row every minute: a file every four days.

    `bench/plants` builds the history within minutes. The node's own code writes some hours or a day, and the tiles of
    one ordered partition. Each file and summary is then copied to other times by changing few bytes, and recorded as
    tested. All these files are valid, so the nodes run unchanged, and every answer is checked. With `--beside
    unconverted`, the history is not ordered by series. `python -m bench.plants A 365 DIR` leaves such a cluster for
    trials by hand. A built history differs from a real one in these ways:

    - Its values repeat each day or more often. Only D and the four asked fields of one device have noise. The others
      rise steadily, and are faster to decode. A hole gives each file its real size.
    - Its pages have no checksums of their own, its files never have the full layout, and D's timestamps are not
      compressed.
    - B's newest two days have joined files, as in format 9.
    - Its files are usually in the page cache.

    The first long query after a start loads the indexes of the summaries, unless the node has done that by then.
    """
    for plant in (A, B, C):
        if run.only in f"plant {plant.name}":
            _compare_ages(run, plant)


def _compare_ages(run: Run, plant: Plant) -> None:
    young_days, old_days = run.scaled(YOUNG_DAYS), run.scaled(OLD_DAYS, least=2)
    for cluster in run.clusters:
        young = _Figures(run, cluster, plant.name, f"{young_days} days")
        _measure_built(young, plant, young_days)
        _measure_built(_Figures(run, cluster, plant.name, f"{old_days} days", young), plant, old_days)


def ordered(run: Run) -> None:
    """ORDER HISTORY on the oldest days of each plant, with real values. Its tiles should be those of a built store."""
    for (plant, (days, ordered_days)), cluster in product(ORDERED_DAYS.items(), run.clusters):
        name = f"plant {plant.name}"
        if run.only not in name:
            continue
        noisy = replace(plant, is_noisy=True)
        begin_ms = END_MS - days * DAY_MS
        with built(cluster, noisy, days, is_migrated=False):
            cluster.start()
            before = _files_between(cluster, begin_ms, ordered_days)
            cluster.session.execute("ORDER HISTORY")
            tiles = wait_for(partial(_tiles_between, cluster, begin_ms, ordered_days), "they are ordered", 4 * 3_600)
            points = ordered_days * plant.points_per_day
            run.add(f"{name}, all work since the start, CPU ns a point", cluster, 1e9 * cluster.cpu_s() / points)
            run.add(f"{name}, bytes a point before", cluster, sum(file.size for file in before) / points)
            run.add(f"{name}, bytes a point afterwards", cluster, sum(file.size for file in tiles) / points)
            run.add(f"{name}, tiles", cluster, len(tiles))
            run.add(f"{name}, tiles of a built store", cluster, len(by_series(noisy, ordered_days * DAY_MS)))
            operations.daily_means(noisy, days).cpu_ms(cluster)


def loaded(run: Run) -> None:
    """A store that got two billion points through its port, against a built one of the same age."""
    for plant in (plant for plant in (A, B, C) if (run.only or "plant A") in f"plant {plant.name}"):
        days = -(-run.scaled(LOADED_POINTS) // plant.points_per_day)
        noisy = replace(plant, is_noisy=True)
        for cluster in run.clusters:
            of_built = _Figures(run, cluster, plant.name, "built")
            _measure_built(of_built, plant, days)
            _load(cluster, noisy, days)
            run.add(f"plant {plant.name}, million points", cluster, days * plant.points_per_day / 1e6)
            _measure(_Figures(run, cluster, plant.name, "loaded", of_built), noisy, days)
            cluster.restart(empty=True)


def steady(run: Run) -> None:
    """Nodes with five years of plant B and 4 GB each take rows and dashboards for `--seconds`.

    It counts the elections. `RLIMIT_DATA` caps each node, which leaves out the page cache. See `age` for the plants.
    """
    days = run.scaled(OLD_DAYS)
    for cluster in run.clusters:
        with built(cluster, B, days):
            cluster.start()
            for node in cluster.local.nodes:
                psutil.Process(node.pid).rlimit(resource.RLIMIT_DATA, (MEMORY_CAP_BYTES, MEMORY_CAP_BYTES))
            _wait_until_headers_lead(cluster)
            terms, cpu_s = _terms(cluster), cluster.cpu_s()
            waits_s = _write_and_watch(cluster, B, days, max(1, round(run.seconds)))
            run.add("elections", cluster, _terms(cluster) - terms)
            run.add("longest write, ms", cluster, 1000 * max(waits_s))
            run.add("median write, ms", cluster, 1000 * float(np.median(waits_s)))
            run.add("all nodes, CPU s", cluster, cluster.cpu_s() - cpu_s)
            run.add("peak memory of a node, MB", cluster, cluster.peak_mb())


def _measure_built(figures: _Figures, plant: Plant, days: int) -> None:
    with built(figures.cluster, plant, days):
        _measure(figures, plant, days)


def _measure(figures: _Figures, plant: Plant, days: int) -> None:
    """The costs of a settled cluster, from a start on."""
    cluster = figures.cluster
    cluster.restart()
    figures.add("start", "CPU ms", 1000 * cluster.cpu_s())
    wait_until_settled(cluster)
    figures.add("memory after the start", "MB", cluster.peak_mb())
    figures.add("data files", "count", _file_count(cluster))
    repeated = {
        "last hour": operations.last_hour(plant),
        "SELECT LAST": operations.last_value(plant),
        "SELECT LAST of a silent series": operations.last_value_of_silent_series(),
    }
    for name, query in repeated.items():
        costs = [cluster.required_query_ms(query.sql, query.answer) for _ in range(REPEATS)]
        figures.add(f"{name}, first run", "CPU ms", costs[0])
        figures.add(name, "CPU ms", min(costs))
    chart = operations.daily_means(plant, min(days, YEAR_DAYS))
    figures.add("daily means of up to a year, first run", "CPU ms", chart.cpu_ms(cluster))
    memory_mb = cluster.peak_mb()
    count = operations.count_of_all(plant, days)
    figures.add("count(*), first run", "CPU ms", count.cpu_ms_unless_refused(cluster))
    figures.add("count(*), rise of the peak memory", "MB", cluster.peak_mb() - memory_mb)
    if cluster.has_ordered_history:  # Without tiles, a year takes minutes.
        figures.add("`increase` of up to 13 months, first run", "CPU ms", _increase_ms(cluster, plant, days))
    figures.add("flush of a row with its planning", "CPU ms", operations.flush_ms(cluster, plant))


def _increase_ms(cluster: Cluster, plant: Plant, days: int) -> float:
    """No summary answers this question."""
    (statement,) = Questions(plant, days).increase_by_month()
    answer, took_ms = cluster.timed(statement.sql)
    statement.check(answer)
    return took_ms


def _file_count(cluster: Cluster) -> int:
    """The data files of one node, without that of the silent series."""
    return len(list(cluster.local.nodes[0].directory.glob(f"data/*/{DATABASE}/*.parquet"))) - 1


def _tiles_between(cluster: Cluster, begin_ms: int, days: int) -> list[DataFile] | None:
    """None while some of these days are not ordered."""
    files = _files_between(cluster, begin_ms, days)
    return files if all(file.is_tile for file in files) else None


def _files_between(cluster: Cluster, begin_ms: int, days: int) -> list[DataFile]:
    directory = cluster.local.nodes[0].directory
    (database,) = directory.glob(f"data/*/{DATABASE}")
    with closing(RealDisk(directory, read_only=True)) as disk:
        manifest = load_manifest(disk, f"data/{database.parent.name}")
    assert manifest is not None, "the group has flushed"
    return [file for file in manifest.files if begin_ms <= file.max_time < begin_ms + days * DAY_MS]


def _load(cluster: Cluster, plant: Plant, days: int) -> None:
    """Write a plant's last days in the order of time, and wait for the merges."""
    create_series(cluster, plant, END_MS - days * DAY_MS)
    values = np.stack([plant.values(device) for device in range(plant.devices)])
    rows = REQUEST_POINTS // (plant.devices * plant.fields)
    for period_ms in range(END_MS - days * DAY_MS, END_MS, plant.period_ms):
        for row in range(0, values.shape[2], rows):
            for devices in plant.kinds():
                own = values[devices.start : devices.stop, :, row : row + rows]
                cluster.session.insert_table(plant.table(devices, period_ms + row * plant.step_ms, own), prefix=LINE)
    cluster.session.execute("FLUSH")
    wait_until_settled(cluster)


def _write_and_watch(cluster: Cluster, plant: Plant, days: int, seconds: int) -> list[float]:
    """Write each device's row every second, and refresh one panel of a dashboard in turn. Returns each write's wait."""
    end_ms = END_MS + seconds * plant.step_ms
    values = np.stack([plant.values_between(device, END_MS, end_ms) for device in range(plant.devices)])
    panels = cycle(
        [
            lambda now_ms: operations.last_hour(plant, now_ms),
            lambda now_ms: operations.last_value(plant, now_ms),
            lambda now_ms: operations.last_value_of_silent_series(),
            lambda now_ms: operations.daily_means(plant, min(days, YEAR_DAYS)),
        ]
    )
    began_at_s = time.monotonic()
    waits_s = []
    for row in range(seconds):
        time.sleep(max(0, began_at_s + row - time.monotonic()))
        time_ms = END_MS + row * plant.step_ms
        for devices in plant.kinds():
            table = plant.table(devices, time_ms, values[devices.start : devices.stop, :, row : row + 1])
            sent_at_s = time.monotonic()
            cluster.session.insert_table(table, prefix=LINE)
            waits_s.append(time.monotonic() - sent_at_s)
        if row % DASHBOARD_EVERY_S == 0:
            query = next(panels)(time_ms + plant.step_ms)
            cluster.required_query_ms(query.sql, query.answer)
    return waits_s


def _wait_until_headers_lead(cluster: Cluster) -> None:
    """After a start, each data group hands its leadership to its header. That is no election for a silent leader."""

    def headers_lead() -> bool:
        groups = [group for node in cluster.local.nodes for group in node.report().groups]
        return all(group.header in (None, group.leader) for group in groups)

    wait_for(headers_lead, "each header leads its group")


def _terms(cluster: Cluster) -> int:
    """The sum of the latest terms of all groups."""
    groups = sorted(
        (group for node in cluster.local.nodes for group in node.report().groups), key=lambda each: each.term
    )
    return sum({group.header: group.term for group in groups}.values())
