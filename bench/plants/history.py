"""The data files of a plant's last days or years, and how a cluster gets them."""

import os
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

import numpy as np

from bench.plants.migration import migrate
from bench.plants.model_file import ModelFile, write_model
from bench.plants.plant import DATABASE, DAY_MS, END_MS, LINE, Plant
from bench.systems.cluster import Cluster, EarlierRelease
from bench.systems.system import wait_for
from iotdb_cluster.storage.columns.blocks import ENDS, DeviceRows
from iotdb_cluster.storage.columns.frames import Column
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.jobs.check import file_number
from iotdb_cluster.storage.timeseries.jobs.job import file_name
from iotdb_cluster.storage.timeseries.parquet.catalog import load_manifest
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest, save_manifest
from iotdb_cluster.storage.timeseries.parquet.writer import FilePlan, row_groups
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.formats import FORMAT_8
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

POINT_BYTES = 1.16
"""What a point of a random walk with two decimals takes in a node's files."""

SILENT_SERIES = f"{DATABASE}.retired.s000"
SILENT_VALUE = 1.5
"""This series has one point, a day before the history begins."""

_FIRST_NUMBER = 1_000
"""The names and versions of the built files begin here, after those of a cluster's first flushes."""

_STORE_DIRECTORIES = ("data/*/", "data/*/*/", "data/*/summaries/*/")
_QUIET_SHARE = 0.08
"""A node that uses less of a core, and writes no file, only compares checksums."""
_QUIET_S = 5
_LONG_QUIET_S = 60
_LONG_WORK_S = 300
"""Background work that has lasted so long may pause between its jobs, so the nodes must be quiet for longer."""
_SETTLE_TIMEOUT_S = 4 * 3_600


class History:
    """The files of a plant in a directory, as a node would have them after merging. They end at `END_MS`.

    The node's own code writes one period of the plant. All files are copies of these, at other times.
    """

    def __init__(self, plant: Plant, days: int, directory: Path) -> None:
        self.plant = plant
        self.directory = directory
        self.files: list[DataFile] = []
        """Oldest first."""
        directory.mkdir(parents=True)
        models = list(self._write_models())
        for shift in range(-days * DAY_MS, 0, plant.period_ms):
            for model in models:
                version = _FIRST_NUMBER + len(self.files) // len(plant.kinds())
                path = directory / file_name(_FIRST_NUMBER + len(self.files))
                self.files.append(model.copy(path, shift, version))

    def _write_models(self) -> Iterator[ModelFile]:
        """The files of the period that begins at `END_MS`, oldest first."""
        plant = self.plant
        with closing(RealDisk(self.directory)) as disk:
            for begin_ms, end_ms in plant.file_spans:
                for devices in plant.kinds():
                    plan = FilePlan(
                        directory="models",
                        database=DATABASE,
                        name=f"{begin_ms}-{devices[0]}.parquet",
                        version=0,
                        clean=0,
                        signature=tuple((name, DataType.DOUBLE) for name in plant.field_names(devices[0])),
                        precision=Precision.MS,
                        origin={"group": "built", "covered_term": 0, "covered_index": 0},
                        format=FORMAT_8,
                    )
                    file = write_model(
                        disk, plan, partial(_row_groups, plant, devices, END_MS + begin_ms, END_MS + end_ms)
                    )
                    least_size = 0 if plant.is_noisy else round(POINT_BYTES * file.rows * plant.fields)
                    yield ModelFile(self.directory / plan.path, file, least_size)

    def install(self, cluster: Cluster, days: int, *, is_migrated: bool = True) -> None:
        """Give each node of an empty cluster the last days, as hard links. The cluster is stopped afterwards.

        Without `is_migrated`, and for an earlier release, the nodes get a manifest of format 8. Those of this release
        then meet the history as they would after an upgrade.
        """
        is_migrated = is_migrated and not isinstance(cluster, EarlierRelease)
        begin_ms = END_MS - days * DAY_MS
        create_series(cluster, self.plant, begin_ms)
        cluster.stop()
        files = [file for file in self.files if file.min_time >= begin_ms]
        for node in cluster.local.nodes:
            for database in node.directory.glob(f"data/*/{DATABASE}"):
                for file in files:
                    os.link(self.directory / file.name, database / file.name)
                with closing(RealDisk(node.directory)) as disk:
                    store_directory = f"data/{database.parent.name}"
                    manifest = _manifest_with(disk, store_directory, files)
                    if is_migrated:
                        migrate(disk, store_directory, manifest, self.plant)
                    else:
                        save_manifest(disk, store_directory, manifest)


def create_series(cluster: Cluster, plant: Plant, begin_ms: int) -> None:
    """Create and flush the series of a plant whose history begins at `begin_ms`, and the point of the silent series."""
    session = cluster.session
    cluster.leader_of(DATABASE.removeprefix("root."))
    for devices in plant.kinds():
        fields = ", ".join(f"{name} DOUBLE" for name in plant.field_names(devices[0]))
        for device in devices:
            session.execute(f"CREATE ALIGNED TIMESERIES {LINE}.{plant.device_name(device)}({fields})")
    device, _, name = SILENT_SERIES.rpartition(".")
    session.execute(f"INSERT INTO {device}(time, {name}) VALUES ({begin_ms - DAY_MS}, {SILENT_VALUE})")
    session.execute("FLUSH")


def wait_until_settled(cluster: Cluster) -> None:
    """Wait until the nodes have migrated and merged their files. The check of all checksums goes on for hours."""
    nodes = cluster.local.nodes
    began_at_s = time.monotonic()

    def directories() -> dict[Path, int]:
        found = [path for node in nodes for pattern in _STORE_DIRECTORIES for path in node.directory.glob(pattern)]
        return {path: path.stat().st_mtime_ns for path in found}

    def is_settled() -> bool:
        before = directories()
        quiet_s = _QUIET_S if time.monotonic() - began_at_s < _LONG_WORK_S else _LONG_QUIET_S
        used_s = cluster.cpu_ms(partial(time.sleep, quiet_s)) / 1000
        is_quiet = used_s < _QUIET_SHARE * quiet_s * len(nodes)
        # On a busy machine, a merge may get hardly any CPU time.
        is_writing = any(any(node.directory.glob("data/*/*/*.parquet.tmp")) for node in nodes)
        return is_quiet and not is_writing and directories() == before

    wait_for(is_settled, "the nodes have migrated and merged their files", _SETTLE_TIMEOUT_S)


def _row_groups(plant: Plant, devices: range, begin_ms: int, end_ms: int) -> Iterator[DeviceRows]:
    """The rows of one file, divided as a merge does it."""
    times = np.arange(begin_ms, end_ms, plant.step_ms)
    values = np.concatenate([plant.values_between(device, begin_ms, end_ms) for device in devices], axis=1)
    rows = DeviceRows(
        devices=tuple(f"{LINE}.{plant.device_name(device)}" for device in devices),
        ends=len(times) * np.arange(1, len(devices) + 1, dtype=ENDS),
        times=np.tile(times, len(devices)),
        columns={
            (name, DataType.DOUBLE): Column(column)
            for name, column in zip(plant.field_names(devices[0]), values, strict=True)
        },
    )
    row_target = plant.row_group_rows or StoreSettings().rows_per_row_group_with(plant.fields)
    for low, high in row_groups(rows.ends, row_target):
        yield rows.slice(low, high)


def _manifest_with(disk: RealDisk, directory: str, files: list[DataFile]) -> Manifest:
    manifest = load_manifest(disk, directory)
    assert manifest is not None, "the group has flushed"
    (database,) = manifest.databases
    return replace(
        manifest,
        databases=(replace(database, files=(*database.files, *files)),),
        next_file=file_number(files[-1].name) + 1,
        next_version=files[-1].version + 1,
        format=FORMAT_8,
    )
