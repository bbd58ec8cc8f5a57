"""What it costs to read a whole device whose tags each have their own timestamps, against dense rows."""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from bench.answers import check
from bench.run import Run
from bench.systems.cluster import Cluster, EarlierRelease
from bench.systems.system import wait_for
from bench.workloads.commands import PROGRAM, children_cpu_s
from bench.writers import BEGIN_MS
from iotdb_cluster.types.schema import DataType

POINTS, TAGS, FEW_SERIES = 1_000_000, 5_000, 10
SPAN_MS = 6 * 3_600_000
WIDE_FILE_SHARE = 20
"""A wide file gets only this fraction of the points, because it must hold a cell for each row and tag."""
FLUSHES = 4
ROUNDS = 15
_REQUESTS_A_FLUSH = 10


class Device(NamedTuple):
    """The points of one device, sorted by time and then by tag. It has a database of its own."""

    name: str
    width: int
    times: np.ndarray
    tags: np.ndarray
    values: np.ndarray

    @classmethod
    def of(cls, name: str, points: int, width: int, *, is_sparse: bool) -> Device:
        random = np.random.default_rng(150)
        rows = np.arange(points) if is_sparse else np.arange(points) // width
        tags = random.permutation(points) % width if is_sparse else np.arange(points) % width
        times = BEGIN_MS + rows * (SPAN_MS // (rows[-1] + 1))
        return cls(name, width, times, tags, (tags % 100 + random.normal(0, 2, points)).round(2))

    @property
    def database(self) -> str:
        return f"root.{self.name}"

    @property
    def path(self) -> str:
        return f"{self.database}.plc"

    def check(self, times: np.ndarray, tags: np.ndarray, values: np.ndarray, what: str) -> None:
        """Raise unless these are exactly the device's points, in any order."""
        order = np.lexsort((tags, times))
        for found, expected in zip((times, tags, values), (self.times, self.tags, self.values), strict=True):
            if not np.array_equal(found[order], expected):
                raise AssertionError(f"{what} has other points than {self.path}")


def sparse_reads(run: Run) -> None:
    """Each reader of a whole device, for a million points: of 5,000 tags with their own times, and in dense rows."""
    points = TAGS * run.scaled(POINTS // TAGS)
    devices = [
        Device.of("sparse", points, TAGS, is_sparse=True),
        Device.of("dense", points, FEW_SERIES, is_sparse=False),
    ]
    for cluster in run.clusters:
        sparse_s, _ = (_load(cluster, device) for device in devices)
        run.add("sparse flushes and their merges, CPU s", cluster, sparse_s)
    _one_series(run, devices[0])
    # An earlier release would take hours.
    for cluster in [each for each in run.clusters if not isinstance(each, EarlierRelease)]:
        # All threads must count again. The query loads the libraries that a node needs for its first one.
        cluster.restart()
        cluster.timed("SELECT tag0001 FROM root.dense.plc LIMIT 1")
        cluster.wait_until_idle()
        for name, read in READERS.items():
            if run.only in name:
                _compare(run, cluster, name, read, devices)
        _wide_files(run, cluster, points // WIDE_FILE_SHARE)


class _Reading:
    """One reader's work on one device. It adds up the CPU time of the nodes, of commands and of this process."""

    def __init__(self, cluster: Cluster, device: Device, directory: Path) -> None:
        self.cluster = cluster
        self.device = device
        self.directory = directory
        self.cpu_s = 0.0

    @contextmanager
    def timed(self, *others: Cluster) -> Iterator[None]:
        def so_far() -> float:
            return sum(each.cpu_s() for each in (self.cluster, *others)) + children_cpu_s() + time.process_time()

        before_s = so_far()
        yield
        self.cpu_s += so_far() - before_s

    def command(self, *words: object) -> str:
        node = self.cluster.local.nodes[0]
        variables = {"IOTDB_NODE": f"{node.ip}:{node.client_port}", "PYTHONPATH": str(self.cluster.source_directory)}
        command = [sys.executable, *PROGRAM, *map(str, words)]
        ended = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)
        if ended.returncode:
            raise AssertionError(f"{words} has printed {ended.stdout!r} and {ended.stderr!r}")
        return ended.stdout

    def query(self, sql: str) -> pa.Table:
        with self.cluster.session.query(sql) as result:
            return result.to_arrow()


def _compare(run: Run, cluster: Cluster, name: str, read: Callable[[_Reading], None], devices: list[Device]) -> None:
    costs = []
    for device in devices:
        with tempfile.TemporaryDirectory(dir=cluster.directory) as directory:
            reading = _Reading(cluster, device, Path(directory))
            read(reading)
        costs.append(reading.cpu_s)
    for column, value in zip(("sparse, CPU s", "dense, CPU s", "ratio"), (*costs, costs[0] / costs[1]), strict=True):
        run.keep(name, column if cluster is run.systems[0] else f"{cluster.name}: {column}", value)
    print(f"{cluster.name}: {name}: {run.figures[name]}", file=sys.stderr, flush=True)


def _load(cluster: Cluster, device: Device) -> float:
    """Write a device in flushes that overlap in time, and so are merged. Return the CPU seconds of all these jobs."""
    names = np.array([f"tag{tag:04}" for tag in range(device.width)], object)
    tens = np.arange(len(device.times)).reshape(-1, FEW_SERIES)
    requests = np.array_split(tens, min(len(tens), FLUSHES * _REQUESTS_A_FLUSH))
    jobs_ms = 0.0
    for flush in range(FLUSHES):
        for own in requests[flush::FLUSHES]:
            times, tags, values = device.times[own], device.tags[own], device.values[own]
            if device.width == FEW_SERIES:
                types = ["DOUBLE"] * device.width
                cluster.session.insert_tablet(device.path, list(names), types, times[:, 0], list(values.T))
            else:
                cells = zip(times.ravel().tolist(), names[tags.ravel()], values.ravel().tolist(), strict=True)
                cluster.session.insert_rows([(device.path, at, [name], [value]) for at, name, value in cells])
        jobs_ms += cluster.cpu_ms(partial(cluster.session.execute, "FLUSH"))
    return (jobs_ms + cluster.cpu_ms(cluster.wait_until_idle)) / 1000


def _one_series(run: Run, device: Device) -> None:
    """All points of one tag: as the first query after a start, and again for other tags. Releases take turns."""
    if run.only not in "one sparse series":
        return
    first_ms: dict[Cluster, list[float]] = {cluster: [] for cluster in run.clusters}
    later_ms: dict[Cluster, list[float]] = {cluster: [] for cluster in run.clusters}
    for number in range(run.scaled(ROUNDS, least=2)):
        for cluster in run.clusters:
            is_first = number % 5 == 0
            if is_first:
                cluster.restart()
                # A node loads some libraries for its first query, whatever that is.
                cluster.timed("SELECT tag0001 FROM root.dense.plc LIMIT 1")
                cluster.leave_out_background()
            sql = f"SELECT tag{number:04} FROM {device.path}"
            took_ms = cluster.required_query_ms(sql, device.values[device.tags == number])
            (first_ms if is_first else later_ms)[cluster].append(took_ms)
    for cluster in run.clusters:
        run.add("one sparse series, after a start, CPU ms", cluster, float(np.median(first_ms[cluster])))
        run.add("one sparse series, after another, CPU ms", cluster, float(np.median(later_ms[cluster])))


def _scanned(cluster: Cluster, path: str) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """Return the time, the tag and the value of each point of a device."""
    times, tags, values = [], [], []
    names, numbers = None, np.empty(0, np.int64)
    for block in cluster.session.scan([path]):
        points = block.points()[DataType.DOUBLE]
        if points.names is not names:
            names, numbers = points.names, np.array([int(name.removeprefix("tag")) for name in points.names])
        times.append(block.times[points.rows])
        tags.append(numbers[points.columns])
        values.append(points.values)
    return np.concatenate(times), np.concatenate(tags), np.concatenate(values)


def _scan(reading: _Reading) -> None:
    with reading.timed():
        found = _scanned(reading.cluster, reading.device.path)
    reading.device.check(*found, "the scan")


def _lines(reading: _Reading) -> None:
    file = reading.directory / "out.lp"
    with reading.timed():
        reading.command("export", reading.device.database, file)
    lines = [line.split() for line in file.read_text().splitlines() if not line.startswith("#")]
    cells = [(int(at) // 10**6, *field.split("=")) for _, fields, at in lines for field in fields.split(",")]
    times, names, values = zip(*cells, strict=True)
    tags = [int(name.removeprefix("tag")) for name in names]
    reading.device.check(np.array(times), np.array(tags), np.array(values, float), "the export")


def _verify(reading: _Reading) -> None:
    file, points = reading.directory / "out.lp", len(reading.device.times)
    reading.command("export", reading.device.database, file)
    with reading.timed():
        printed = reading.command("import", file, "--verify")
    if f"{points:,} points: {points:,} equal" not in printed:
        raise AssertionError(f"import --verify has printed {printed!r}")


def _copy_of(device: Device) -> str:
    return f"SELECT * INTO {device.database}_copy.plc(::) FROM {device.path}"


def _select_into(reading: _Reading) -> None:
    """The flush counts, because the points of a copy are not stored before it."""
    cluster, device = reading.cluster, reading.device
    with reading.timed():
        reading.query(_copy_of(device))
        cluster.session.execute("FLUSH")
    device.check(*_scanned(cluster, f"{device.database}_copy.plc"), "the copy")
    cluster.session.execute(f"DROP DATABASE {device.database}_copy")


def _explain_changes(reading: _Reading) -> None:
    cluster, device = reading.cluster, reading.device
    reading.query(_copy_of(device))
    cluster.session.execute("FLUSH")
    with reading.timed():
        counts = reading.query(f"EXPLAIN CHANGES {_copy_of(device)}")
    if [sum(counts[name].to_pylist()) for name in ("Points", "Missing", "Different")] != [len(device.times), 0, 0]:
        raise AssertionError(f"EXPLAIN CHANGES has counted {counts}")
    cluster.session.execute(f"DROP DATABASE {device.database}_copy")


def _max_value(reading: _Reading) -> None:
    device = reading.device
    greatest = np.full(device.width, -np.inf)
    np.maximum.at(greatest, device.tags, device.values)
    sql = f"SELECT max_value(*) FROM {device.path}"
    with reading.timed():
        found = reading.query(sql)
    check(found.select(sorted(found.column_names)), greatest, sql)


def _continuous_query(reading: _Reading) -> None:
    """Hourly counts of the whole history, from the creation of the query until its last window is stored."""
    cluster, device = reading.cluster, reading.device
    target = f"{device.database}_hourly"
    select = f"SELECT count(*) INTO {target}.plc(::) FROM {device.path} GROUP BY(1h)"
    last = f"SELECT * FROM {target}.plc"

    def has_caught_up() -> bool:
        time.sleep(0.2)
        until = reading.query("SHOW CQS")["ComputedUntil"][0].as_py()
        return until is not None and 1000 * datetime.fromisoformat(until).timestamp() > device.times[-1]

    with reading.timed():
        cluster.session.execute(f"CREATE CQ hourly BEGIN {select} END")
        wait_for(has_caught_up, "the continuous query has caught up")
    if sum(column.drop_null().to_numpy().sum() for column in reading.query(last).columns[1:]) != len(device.times):
        raise AssertionError(f"the hourly counts of {device.path} do not add up to its points")
    cluster.session.execute("DROP CQ hourly")
    cluster.session.execute(f"DROP DATABASE {target}")


def _pipe(reading: _Reading) -> None:
    centre = Cluster(reading.directory / "centre", 1)
    try:
        centre.start()
        node, device = centre.local.nodes[0], reading.device
        with reading.timed(centre):
            reading.command(
                "pipe", device.name, "--database", device.database, "--to", f"{node.ip}:{node.client_port}", "--once"
            )
            centre.session.execute("FLUSH")
        device.check(*_scanned(centre, device.path), "the centre")
    finally:
        centre.stop()
    reading.cluster.session.execute(f"DROP PIPE {device.name}")


def _rename(reading: _Reading) -> None:
    """This comes last, because the device is gone afterwards."""
    device = reading.device
    with reading.timed():
        reading.command("rename", device.path, f"{device.path}_new", "--yes")
        reading.cluster.session.execute("FLUSH")
    device.check(*_scanned(reading.cluster, f"{device.path}_new"), "the renamed device")


READERS: dict[str, Callable[[_Reading], None]] = {
    "`Session.scan`": _scan,
    "`max_value(*)`": _max_value,
    "`export` as line protocol": _lines,
    "`import --verify`": _verify,
    "SELECT INTO": _select_into,
    "EXPLAIN CHANGES": _explain_changes,
    "a continuous query": _continuous_query,
    "a pipe": _pipe,
    "`rename`": _rename,
}


def _wide_files(run: Run, cluster: Cluster, points: int) -> None:
    devices = [
        Device.of("short_sparse", points, min(TAGS, points), is_sparse=True),
        Device.of("short_dense", points, FEW_SERIES, is_sparse=False),
    ]
    writers = {"`export` as wide CSV": _csv, "`export` as wide Parquet": _parquet, "`publish`": _publish}
    chosen = [name for name in writers if run.only in name]
    for device in devices if chosen else ():
        _load(cluster, device)
    for name in chosen:
        _compare(run, cluster, f"{name}, {points:,} points", writers[name], devices)


def _check_tables(device: Device, tables: Iterator[pa.Table | pa.RecordBatch], time_name: str) -> None:
    """Check the points in the columns of a wide file. Each table has the times, and may have only some of the tags."""
    times, tags, values = [], [], []
    for table in tables:
        all_times = table[time_name].cast(pa.timestamp("ms", "UTC")).cast(pa.int64()).to_numpy()
        for name, column in zip(table.column_names, table.columns, strict=True):
            if "tag" in name and column.null_count < len(column):
                times.append(all_times[column.is_valid().to_numpy(zero_copy_only=False)])
                tags.append(np.full(len(times[-1]), int(name.rpartition("tag")[2])))
                values.append(column.drop_null().to_numpy().astype(float))
    device.check(np.concatenate(times), np.concatenate(tags), np.concatenate(values), "the file")


def _bands_of(file: Path, time_name: str) -> Iterator[pa.Table]:
    """Read a Parquet file some columns at a time, because all its cells would not fit into memory."""
    with pq.ParquetFile(file) as parquet:
        names = [name for name in parquet.schema_arrow.names if "tag" in name]
        for low in range(0, len(names), 200):
            yield parquet.read([time_name, *names[low : low + 200]], use_threads=False)


def _csv(reading: _Reading) -> None:
    file = reading.directory / "out.csv"
    with reading.timed():
        reading.command("export", reading.device.database, file)
    times, tags, values = [], [], []
    with file.open("rb") as lines:
        numbers = [int(name.strip(b'"\n').rpartition(b"tag")[2]) for name in next(lines).split(b",")[1:]]
        for line in lines:
            stamp, _, cells = line.rstrip().partition(b",")
            skipped = len(cells) - len(cells.lstrip(b","))
            for place, cell in enumerate(cells.strip(b",").split(b","), skipped):
                times.append(stamp.strip(b'"').decode())
                tags.append(numbers[place])
                values.append(float(cell))
    stamps = pa.array(times).cast(pa.timestamp("ms", "UTC")).cast(pa.int64()).to_numpy()
    reading.device.check(stamps, np.array(tags), np.array(values), "the file")


def _parquet(reading: _Reading) -> None:
    file = reading.directory / "out.parquet"
    with reading.timed():
        reading.command("export", reading.device.database, file)
    _check_tables(reading.device, _bands_of(file, "Time"), "Time")


def _publish(reading: _Reading) -> None:
    with reading.timed():
        reading.command("publish", reading.directory / "copy", "--database", reading.device.database)
    files = (reading.directory / "copy").glob("root.*/date=*/*.parquet")
    _check_tables(reading.device, (band for file in files for band in _bands_of(file, "time")), "time")
