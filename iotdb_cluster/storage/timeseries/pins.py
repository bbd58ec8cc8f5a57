"""Keeps files on the disk while a reader may still open them.

A reader *pins* the files of its snapshot while it is open. A file is *retired* once the catalog no longer lists it, and
may be removed when no pin holds it.
"""

from collections import Counter
from collections.abc import Iterable

from iotdb_cluster.storage.timeseries.parquet.file_set import FileSet
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile

Pin = FileSet | str
"""What a reader can keep on disk: all data files of a database at one moment, or the schema file with this name."""

Retired = DataFile | str
"""A file that the catalog no longer lists: a data file, or the name of a schema file or catalog page."""


class Pins:
    """Keeps replaced files on disk until their last reader has ended.

    It counts the readers of each *pin*, which is a database's whole set of files at one moment, or a schema file. So a
    reader costs the same however many files there are.

    A replaced file waits for one pin that holds it. When that pin ends, the file looks for the next one. No new pin can
    hold the file, because readers pin only the present state. The lock of the store's state guards all methods.
    """

    def __init__(self) -> None:
        self._counts: Counter[Pin] = Counter()
        self._waiting: dict[Pin, list[Retired]] = {}
        self._free: list[str] = []

    def add(self, pins: Iterable[Pin]) -> None:
        for pin in pins:
            self._counts[pin] += 1

    def release(self, pins: Iterable[Pin]) -> None:
        for pin in pins:
            self._counts[pin] -= 1
            if self._counts[pin] <= 0:
                del self._counts[pin]
                self.retire(self._waiting.pop(pin, ()))

    def retire(self, files: Iterable[Retired]) -> None:
        """Mark these files as replaced, so that `take_free` returns them as soon as no reader holds them."""
        for file in files:
            holder = self.holder_of(file)
            if holder is None:
                self._free.append(_path_of(file))
            else:
                self._waiting.setdefault(holder, []).append(file)

    def holder_of(self, file: Retired) -> Pin | None:
        if isinstance(file, str):
            return file if file in self._counts else None
        return next((pin for pin in self._counts if isinstance(pin, FileSet) and file in pin), None)

    @property
    def file_sets(self) -> list[FileSet]:
        return [pin for pin in self._counts if isinstance(pin, FileSet)]

    def take_free(self) -> list[str]:
        """Return the paths of the replaced files that no reader holds, for removal, and stop tracking them."""
        free, self._free = self._free, []
        return sorted(free)

    @property
    def waiting_paths(self) -> set[str]:
        return {_path_of(file) for files in self._waiting.values() for file in files}

    @property
    def waiting_bytes(self) -> int:
        return sum([file.size for files in self._waiting.values() for file in files if isinstance(file, DataFile)])


def _path_of(file: Retired) -> str:
    return file if isinstance(file, str) else file.directory_path
