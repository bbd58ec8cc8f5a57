"""Writes an export to a temporary file, and renames that file to the target's name when it is complete.

If the new export has no values and would replace a different file that may have rows, that earlier file is first
renamed, for example from `out.csv` to `out.kept-1.csv`. It may be the only copy of its points.
"""

import filecmp
import os
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path
from typing import BinaryIO

import pyarrow as pa
import pyarrow.parquet

from iotdb_cluster.apps.import_export.exporter.series_columns import DEVICE
from iotdb_cluster.client.result import TIME
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.sql.expressions import END_OF_GROUP
from iotdb_cluster.system.lookups import exists, is_file
from iotdb_cluster.system.new_files import sync_directory, sync_file
from iotdb_cluster.types.paths import ROOT

_EMPTY_MAX_BYTES = 1 << 20
"""An existing file above this size is assumed to have rows, without being read."""


class TargetFile:
    """Writes the file of one export, and protects the rows of an earlier file with the same name.

    Somebody who exports points and then deletes them may run the same export again.
    """

    def __init__(self, path: Path, *, may_replace: bool) -> None:
        self._path = path
        self._may_replace = may_replace
        self._has_values = False
        self.kept: Path | None = None
        """The new name of the earlier file, if an export without values would have replaced its rows."""

    def check_free(self) -> None:
        if not self._may_replace and exists(self._path):
            raise CommandRefused(f"{self._path} exists, and may be the only copy of its points: choose another name")

    def noted(self, table: pa.Table) -> pa.Table:
        """Record whether a table has any values, and return it. Every table of a query must pass through here.

        A query with windows has rows even if there are no points, but those rows have no values.
        """
        self._has_values |= any(map(_has_value, table.schema.names, table.columns, strict=True))
        return table

    def note_values(self) -> None:
        """Record that the export has values, for rows that do not pass through `noted`."""
        self._has_values = True

    @contextmanager
    def writing(self) -> Iterator[BinaryIO]:
        """Open a temporary file for the export, and give it the target's name only if the block succeeds."""
        unfinished = self._path.with_name(self._path.name + ".part")
        try:
            with unfinished.open("wb") as out:
                yield out
                sync_file(out)
            self.check_free()
            if not self._has_values and self._would_lose_rows(unfinished):
                self._keep_earlier_file()
        except BaseException:
            unfinished.unlink(missing_ok=True)
            raise
        os.replace(unfinished, self._path)
        # The user may drop the database next, which is durable at once.
        sync_directory(self._path.parent)

    def _would_lose_rows(self, new: Path) -> bool:
        return is_file(self._path) and not filecmp.cmp(self._path, new, shallow=False) and _may_have_rows(self._path)

    def _keep_earlier_file(self) -> None:
        """Rename the existing file. The new name keeps the ending, so that the format is still evident."""
        names = (self._path.with_stem(f"{self._path.stem}.kept-{number}") for number in count(1))
        self.kept = self._path.rename(next(name for name in names if not exists(name) and not name.is_symlink()))
        sync_directory(self._path.parent)


def _has_value(name: str, column: pa.ChunkedArray) -> bool:
    """True if a column has a value that comes from stored points.

    An empty window still has its timestamps, and a count of 0. A count may have any name, except the path of a series.
    So an INT64 column with only zeros counts as empty unless its name is such a path, even if the zeros are stored
    points, as they may be with ALIGN BY DEVICE.
    """
    if name in (TIME, DEVICE, END_OF_GROUP.path):
        return False
    if pa.types.is_int64(column.type) and not name.startswith(f"{ROOT}."):
        return bool(column.drop_null().to_numpy().any())
    return bool(column.null_count < len(column))


def _may_have_rows(path: Path) -> bool:
    """True unless a file looks like the output of an export without rows, in any of the formats."""
    if path.stat().st_size > _EMPTY_MAX_BYTES:
        return True
    content = path.read_bytes()
    if content.startswith(b"PAR1"):
        try:
            return bool(pyarrow.parquet.read_metadata(path).num_rows)
        except pa.ArrowException, OSError:
            return True  # Somebody may be able to repair it.
    is_heading = content.removeprefix(b'"').startswith(TIME.encode()) and len(content.splitlines()) == 1
    return not is_heading and b"".join(content.split()) not in (b"", b"[]")
