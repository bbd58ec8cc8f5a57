"""A world whose devices take turns with their measurements."""

import io
from collections import Counter
from dataclasses import replace
from typing import Any

import pyarrow.parquet as pq

from iotdb_cluster.apps.backup.rows import final_rows
from iotdb_cluster.columns.blocks import block_of
from iotdb_cluster.storage.timeseries.jobs.check import damage_in
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.plans import BlockPlan, CreateSeriesPlan, InsertPlan
from iotdb_cluster.types.schema import DataType, Measurement
from tests.storage.timeseries.conftest import DIRECTORY
from tests.storage.timeseries.timeseries_model import as_text, block, comparable, rows_in
from tests.storage.timeseries.world import SETTINGS, World

WIDE = "root.a.e"
NAMES = [f"w{number}" for number in range(12)]


def layouts(disk: Any) -> Counter[str]:
    files = [pq.read_metadata(io.BytesIO(disk.read(name))) for name in disk.files if name.endswith(".parquet")]
    versions = [footer.metadata[b"iotdb_cluster.format"].split()[-1] for footer in files]
    return Counter("sparse" if version in (b"3", b"6") else "dense" for version in versions)


class TurningWorld(World):
    """One device has many series. For a while it writes all of them in each row, then only one or two."""

    is_dense = False

    def opened(self) -> GroupStore:
        return GroupStore.open(self.disk, DIRECTORY, replace(SETTINGS, compacted_max_cells=10**6), lambda work: work())

    def tablet(self) -> None:
        self.is_dense ^= self.random.random() < 0.3
        for _ in range(self.random.randint(0, 2)):
            self.write_wide()
            self.flush()
        self.begin_compaction()
        self.write_wide()

    def write_wide(self) -> None:
        self.write(CreateSeriesPlan("root.a", (WIDE,), tuple(Measurement(name, self.any_type()) for name in NAMES)))
        if self.is_dense:
            super().tablet()
            return
        rows = [(WIDE, self.random.randrange(80), self.few_cells()) for _ in range(self.random.randint(2, 40))]
        if self.known(WIDE) and self.random.random() < 0.5:
            self.write(block("root.a", rows))
            return
        for _, time, cells in rows if self.known(WIDE) else ():
            texts = tuple(as_text(value, data_type) for (_, data_type), value in cells.items())
            self.write(InsertPlan(time, WIDE, tuple(name for name, _ in cells), texts))

    def any_type(self) -> DataType:
        return self.random.choice(list(DataType))

    def few_cells(self) -> dict[tuple[str, DataType], Any]:
        paths = self.random.choices(self.known(WIDE), k=self.random.randint(1, 2)) if self.known(WIDE) else []
        keys = [(path.rpartition(".")[2], self.model.types[path]) for path in paths]
        return {key: self.values(key[1], 1)[0] for key in keys}

    def go_on(self) -> None:
        super().go_on()
        self.happened += layouts(self.disk)

    def flush(self) -> None:
        while self.job is not None:
            self.go_on()
        self.begin_flush()
        while self.job is not None:
            self.go_on()

    def check_files_alone(self) -> None:
        """What `check`, a restore and `publish` find in the files."""
        self.flush()
        assert [] == list(damage_in(self.disk, DIRECTORY))
        manifest = self.store.snapshots.take().manifest
        found: dict[str, list[tuple[int, Any]]] = {path: [] for path in self.model.points}
        for database in manifest.databases:
            for rows in final_rows(self.disk, DIRECTORY, database.files, manifest.deletions, database.widened):
                for device, time, cells in rows_in(BlockPlan(database.path, block_of(rows))):
                    for (name, _), value in cells.items():
                        found[f"{device}.{name}"].append((time, value))
        for path, points in self.model.points.items():
            assert comparable(sorted(points.items())) == comparable(found[path]), path
