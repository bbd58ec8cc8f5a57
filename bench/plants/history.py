"""The data files of a plant's last days or years, and how a cluster gets them."""

import os
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import cache, partial
from itertools import groupby, product
from pathlib import Path

from bench.plants.layouts import FileShape, by_series, by_time
from bench.plants.migration import migrate, record_as_tested
from bench.plants.model_file import ModelFile, write_model
from bench.plants.plant import DATABASE, DAY_MS, END_MS, LINE, Plant
from bench.systems.cluster import Cluster
from bench.systems.system import wait_for
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.jobs.check import file_number
from iotdb_cluster.storage.timeseries.jobs.job import file_name
from iotdb_cluster.storage.timeseries.ordering.planning import OrderingLimits, due_spans
from iotdb_cluster.storage.timeseries.parquet.file_form import rows_suit_sparse_form
from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, Manifest, save_manifest
from iotdb_cluster.storage.timeseries.parquet.writer import FilePlan
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from iotdb_cluster.types.precision import Precision
from tests.storage.timeseries.manifests import load_manifest

POINT_BYTES = 1.16
"""What a point of a random walk with two decimals takes in a node's files."""

SILENT_SERIES = f"{DATABASE}.retired.s000"
SILENT_VALUE = 1.5
"""This series has one point, a day before the history begins."""

_FIRST_NUMBER = 1_000
"""The names and versions of the built files begin here, after those of a cluster's first flushes."""

_STORE_DIRECTORIES = ("data/*/", "data/*/*/", "data/*/summaries/*/")
_QUIET_SHARE = 0.08
"""A node that uses less of a core, and writes no file, only compares the CRCs of its files."""
_QUIET_S = 5
_LONG_QUIET_S = 60
_LONG_WORK_S = 300
"""Background work that has lasted so long may pause between its jobs, so the nodes must be quiet for longer."""
_SETTLE_TIMEOUT_S = 4 * 3_600


class History:
    """The files of a plant in a directory, as a node would have them after merging. They end at `END_MS`.

    The node's own code writes one period of the plant, and one span of tiles. All files are copies of these.
    Only the newest span is not ordered by series. With `is_past`, that one is ordered, too. Without `is_ordered`, none
    is. The files are then listed without their ranges of series, as before format 10, so that a node leaves them as
    they are until it gets ORDER HISTORY.
    """

    def __init__(self, plant: Plant, days: int, directory: Path, *, is_ordered: bool, is_past: bool = False) -> None:
        self.plant = plant
        self.directory = directory
        self.files: list[DataFile] = []
        """Oldest first."""
        self._is_ordered = is_ordered
        self._begin_ms = END_MS - days * DAY_MS
        directory.mkdir(parents=True)
        period = [self._model_of(shape) for shape in by_time(plant)]
        tiles_of = cache(lambda length_ms: [self._model_of(shape) for shape in by_series(plant, length_ms)])
        span_ends = self._ordered_spans(period, END_MS + is_past * plant.period_ms)
        begin_ms = self._begin_ms
        while begin_ms < END_MS:
            end_ms = span_ends.get(begin_ms, begin_ms + plant.period_ms)
            self._add_copies(tiles_of(end_ms - begin_ms) if begin_ms in span_ends else period, begin_ms)
            begin_ms = end_ms

    def _ordered_spans(self, period: Sequence[ModelFile], now_ms: int) -> dict[int, int]:
        """The end of each span that a node would have ordered, by its beginning."""
        if not self._is_ordered:
            return {}
        shifts = range(self._begin_ms - END_MS, now_ms - END_MS, self.plant.period_ms)
        copies = enumerate(product(shifts, period))
        files = [model.entry(file_name(number), shift, number) for number, (shift, model) in copies]
        limits = OrderingLimits(ended_before=now_ms - 1)
        spans = [due.span for due in due_spans(FileSet.of(files, StoreSettings()), limits)]
        return {max(first, self._begin_ms): last + 1 for first, last in spans}

    def _add_copies(self, models: Sequence[ModelFile], begin_ms: int) -> None:
        """Files that begin in the same step have one version, as those of one job."""
        for _, together in groupby(models, lambda model: model.file.min_time // self.plant.step_ms):
            version = self.files[-1].version + 1 if self.files else _FIRST_NUMBER
            for model in together:
                path = self.directory / file_name(_FIRST_NUMBER + len(self.files))
                self.files.append(model.copy(path, begin_ms - END_MS, version))

    def _model_of(self, shape: FileShape) -> ModelFile:
        plan = FilePlan(
            directory="models",
            database=DATABASE,
            name="model.parquet",
            version=0,
            clean=0,
            signature=shape.signature,
            precision=Precision.MS,
            origin={"group": "built", "covered_term": 0, "covered_index": 0},
            is_tile=shape.tile_group_rows is not None,
            is_sparse=rows_suit_sparse_form(shape.row_groups(), len(shape.signature), shape.points),
        )
        with closing(RealDisk(self.directory)) as disk:
            file = write_model(disk, plan, shape.row_groups, has_random_times=self.plant.reports_by_exception)
        if not self._is_ordered:
            file = replace(file, series=None)
        least_size = 0 if self.plant.is_noisy else round(POINT_BYTES * shape.points)
        return ModelFile(self.directory / plan.path, file, least_size)

    def install(self, cluster: Cluster, *, is_migrated: bool = True) -> None:
        """Give each node of an empty cluster the files, as hard links. The cluster is stopped afterwards.

        Without `is_migrated`, the nodes get a plain list of the files, and no summaries. They then meet the history as
        they would after an upgrade from before format 9.
        """
        if cluster.storage_format < MINIMUM_FORMAT:
            raise SystemExit(f"{cluster.name} cannot read a built history: choose format {MINIMUM_FORMAT} or later")
        create_series(cluster, self.plant, self._begin_ms)
        cluster.stop()
        for node in cluster.local.nodes:
            for database in node.directory.glob(f"data/*/{DATABASE}"):
                for file in self.files:
                    os.link(self.directory / file.name, database / file.name)
                with closing(RealDisk(node.directory)) as disk:
                    store_directory = f"data/{database.parent.name}"
                    manifest = _manifest_with(disk, store_directory, self.files)
                    if is_migrated:
                        migrate(disk, store_directory, manifest, self.plant)
                        record_as_tested(disk, store_directory, manifest)
                    else:
                        save_manifest(disk, store_directory, manifest)


def build(cluster: Cluster, plant: Plant, days: int, *, is_migrated: bool = True, is_past: bool = False) -> None:
    """Give an empty cluster a history. The cluster is stopped afterwards."""
    directory = cluster.directory.parent / "history"
    history = History(plant, days, directory, is_ordered=is_migrated and cluster.has_ordered_history, is_past=is_past)
    history.install(cluster, is_migrated=is_migrated)
    shutil.rmtree(directory)


@contextmanager
def built(
    cluster: Cluster, plant: Plant, days: int, *, is_migrated: bool = True, is_past: bool = False
) -> Iterator[None]:
    """As `build`. At the end, the cluster is empty again, so that the next history has room."""
    build(cluster, plant, days, is_migrated=is_migrated, is_past=is_past)
    yield
    cluster.restart(empty=True)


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
    """Wait until the nodes have migrated and merged their files. The check of all files goes on for hours."""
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


def _manifest_with(disk: RealDisk, directory: str, files: list[DataFile]) -> Manifest:
    manifest = load_manifest(disk, directory)
    assert manifest is not None, "the group has flushed"
    (database,) = manifest.databases
    return replace(
        manifest,
        databases=(replace(database, files=(*database.files, *files)),),
        next_file=file_number(files[-1].name) + 1,
        next_version=files[-1].version + 1,
    )
