"""Saves the values and labels (tags, attributes, aliases) that `pipe --overwrite` replaces at the target cluster."""

from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.schema_differences import labels_of, series_text
from iotdb_cluster.client.encoding.literals import literal_of
from iotdb_cluster.columns.arrow_arrays import column_to_arrow, devices_to_arrow, times_to_arrow
from iotdb_cluster.columns.blocks import DeviceRows, joined
from iotdb_cluster.sql.names import name_text, path_text, quoted
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.system.lookups import exists
from iotdb_cluster.system.new_files import make_directories, sync_directory, synced
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.parquet_pages import DATA_PAGE_VERSION
from iotdb_cluster.types.pipes import PipeRefused
from iotdb_cluster.types.schema import ALIAS, ATTRIBUTE, TAG, Measurement

LABELS_FILE = "_labels"
"""The name of the file with the saved tags, attributes and aliases, as SQL statements. `import` skips this file."""

_BUFFER_MAX_BYTES = 16 * MIB
_CELL_BYTES = 9


class SavedValues:
    """Saves the centre's values before they are overwritten, in a directory of Parquet files that `import` can read.

    The files use the paths of the centre.

    Parquet keeps each bit of a value, but a file is readable only when it is complete. So each `flush` that has rows
    adds a file. The files of earlier runs stay.
    """

    def __init__(self, directory: Path, centre: PipeClient) -> None:
        self.directory = directory
        self._centre = centre
        self._numbers = count(1)
        self._rows: list[DeviceRows] = []
        self._size_bytes = 0
        self._statements: dict[str, None] = {}
        self.point_count = 0
        self.series_count = 0
        """The number of series whose tags, attributes and alias were saved."""

    def check_directory(self) -> None:
        """Create the directory for the saved values, or raise `PipeRefused` if that fails.

        It is also refused if it has unrelated files, because `import` of the directory would read them, too.
        """
        with self._refusing():
            make_directories(self.directory)
            for path in self.directory.iterdir():
                if not path.name.startswith(("values-", LABELS_FILE, ".")):
                    raise PipeRefused(f"{self.directory} has other files, such as {path.name}: name a new directory")

    def add_rows(self, rows: DeviceRows) -> None:
        # A file has a cell for each row and column, even if the rows are sparse.
        step = max(1, _BUFFER_MAX_BYTES // (_CELL_BYTES * max(1, len(rows.columns))))
        for low in range(0, len(rows), step):
            part = rows.slice(low, min(low + step, len(rows)))
            self._rows.append(part)
            self._size_bytes += max(part.size_bytes, _CELL_BYTES * len(part) * len(rows.columns))
            if self._size_bytes >= _BUFFER_MAX_BYTES:
                self.flush()

    def add_labels(self, device: str, series: Measurement) -> None:
        path = series_text(self._centre.database.path, device, series.name)
        self._statements[f"ALTER TIMESERIES {path} UPSERT {' '.join(_clauses_of(series))};\n"] = None

    def flush(self) -> None:
        """Write everything that was added durably to disk.

        If that fails, raise `PipeRefused`, so that no value is replaced.
        """
        with self._refusing():
            if self._rows:
                self._write_rows()
            if self._statements:
                self._write_labels()

    def _write_rows(self) -> None:
        rows = joined(self._rows)
        table = self._table_of(rows)
        paths = (self.directory / f"values-{number:06}.parquet" for number in self._numbers)
        path = next(path for path in paths if not exists(path) and not exists(_hidden(path)))
        with synced(_hidden(path).open("xb")) as file:
            pa.parquet.write_table(table, file, data_page_version=DATA_PAGE_VERSION)
        _hidden(path).rename(path)
        sync_directory(self.directory)
        self.point_count += rows.points
        self._rows = []
        self._size_bytes = 0

    def _write_labels(self) -> None:
        with synced((self.directory / LABELS_FILE).open("a", encoding="utf-8")) as file:
            file.writelines(self._statements)
        self.series_count += len(self._statements)
        self._statements = {}

    def _table_of(self, rows: DeviceRows) -> pa.Table:
        """Convert rows to an Arrow table with the layout of an export with ALIGN BY DEVICE."""
        devices = [path_text(self._centre.database.path + device) for device in rows.devices]
        columns = {
            "Time": times_to_arrow(rows.times, self._centre.precision),
            "Device": devices_to_arrow(devices, np.arange(len(devices)).repeat(rows.counts)),
        }
        for (name, data_type), column in rows.columns.items():
            columns[f"{name_text(name)}({data_type.name})"] = column_to_arrow(column, data_type, binary=True)
        return pa.table(columns)

    @contextmanager
    def _refusing(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            reason = error.strerror or error
            raise PipeRefused(
                f"the centre's values cannot be saved in {self.directory}: {reason}. No value is replaced without "
                "its copy, so pass --overwrite a directory that can take them"
            ) from error


def _hidden(path: Path) -> Path:
    """Return the temporary, hidden name that a file has until it is complete."""
    return path.with_name(f".{path.name}")


def _clauses_of(series: Measurement) -> Iterator[str]:
    labels = labels_of(series)
    if ALIAS in labels:
        yield f"ALIAS={quoted(labels[ALIAS])}"
    for word, prefix in (("TAGS", TAG), ("ATTRIBUTES", ATTRIBUTE)):
        pairs = [(key.removeprefix(prefix), value) for key, value in labels.items() if key.startswith(prefix)]
        if pairs:
            texts = [f"{literal_of(key, CURRENT)}={literal_of(value, CURRENT)}" for key, value in pairs]
            yield f"{word}({', '.join(texts)})"
