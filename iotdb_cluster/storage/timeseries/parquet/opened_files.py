"""Keeps data files open for the next reader, because opening one takes time for each of its columns."""

from collections import OrderedDict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property
from threading import Lock
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.parquet as pq

from iotdb_cluster.columns.parquet_leaves import leaf_batches
from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.storage.timeseries.parquet.format import STATISTICS_KEY
from iotdb_cluster.types.disk import Disk

FOOTER_FACTOR, TEXT_FACTOR = 12, 5
"""The memory of an open file per byte of its footer: for Parquet's own metadata, and for our texts in the footer."""

IDLE_MAX_COUNT = 2_048
"""The most files that stay open without a reader. Each takes a descriptor and a mapping, however small it is."""


def _memory_bytes(metadata: pq.FileMetaData) -> int:
    texts = sum(map(len, (metadata.metadata or {}).values()))
    return FOOTER_FACTOR * (int(metadata.serialized_size) - texts) + TEXT_FACTOR * texts


class _Footer(NamedTuple):
    """A verified footer that was parsed for the index of its file. It takes no descriptor until a reader comes."""

    metadata: pq.FileMetaData
    memory_bytes: int


class OpenedFile(pq.ParquetFile):  # type: ignore[misc]
    """A file whose columns are read by position. Preparing them to be read by name would slow down each opening."""

    def __init__(self, source: Any, dictionaries: Sequence[int] = (), metadata: pq.FileMetaData | None = None) -> None:
        """Open a Parquet file. The columns at the positions `dictionaries` are read as dictionary arrays."""
        # With `pre_buffer`, a thread of Arrow reads the source. If it still holds a Python object when the program
        # ends, the process aborts.
        super().__init__(
            source, metadata=metadata, read_dictionary=dictionaries, pre_buffer=False, page_checksum_verification=True
        )
        self.memory_bytes = _memory_bytes(self.metadata)
        self.is_mapped = isinstance(source, pa.BufferReader)
        self._source = source

    def batches(self, row_group: int, leaves: Sequence[int], rows: int) -> Iterator[Any]:
        """Read some leaf columns of a row group, as Arrow tables of `rows` rows. No column is a dictionary array."""
        plain = OpenedFile(self._source, metadata=self.metadata)
        for batch in leaf_batches(plain, row_group, leaves, rows):
            yield pa.Table.from_batches([batch])

    @cached_property
    def statistics_words(self) -> list[bytes]:
        """The encoded statistics in the footer, split at the spaces: a threshold, and the table of each column, if any.

        They are split only once, because a file may have thousands of columns.
        """
        words: list[bytes] = self.metadata.metadata.get(STATISTICS_KEY.encode(), b"").split()
        return words

    def _build_nested_paths(self) -> dict[str, list[int]]:
        return {}


_Key = tuple[object, str]
"""An object that stands for one `OpenedFiles`, and a path in its directory."""


class IdleFiles:
    """Open files that no thread is reading.

    Above the limit, the least recently used are closed, but one always stays.
    """

    def __init__(self, limit_bytes: int) -> None:
        self._limit = limit_bytes
        self._lock = Lock()
        self._files: OrderedDict[_Key, list[OpenedFile | _Footer]] = OrderedDict()
        """Least recently used first. A file that several threads read is opened for each."""
        self._bytes = 0

    def has(self, key: _Key) -> bool:
        with self._lock:
            return bool(self._files.get(key))

    def take(self, key: _Key) -> OpenedFile | _Footer | None:
        with self._lock:
            idle = self._files.get(key)
            if not idle:
                return None
            file = idle.pop()
            self._bytes -= file.memory_bytes
            return file

    def add(self, key: _Key, file: OpenedFile | _Footer) -> None:
        with self._lock:
            self._files.setdefault(key, []).append(file)
            self._files.move_to_end(key)
            self._bytes += file.memory_bytes
            while len(self._files) > (1 if self._bytes > self._limit else IDLE_MAX_COUNT):
                self._close(next(iter(self._files)))

    def forget(self, key: _Key) -> None:
        with self._lock:
            self._close(key)

    def forget_all(self, owner: object) -> None:
        with self._lock:
            for key in [key for key in self._files if key[0] is owner]:
                self._close(key)

    def _close(self, key: _Key) -> None:
        self._bytes -= sum(file.memory_bytes for file in self._files.pop(key, ()))


class OpenedFiles:
    """The open files of one directory. Any thread may borrow one.

    pyarrow's readers crash if threads share them, so each thread gets a file for itself.
    """

    def __init__(self, disk: Disk, directory: str, idle: IdleFiles | int, health: FileHealth) -> None:
        """Serve the files of a directory.

        `idle` is the cache that keeps them open between readers, or the limit in bytes for a cache of their own.
        """
        self.disk = disk
        self.directory = directory
        self._health = health
        self._idle = idle if isinstance(idle, IdleFiles) else IdleFiles(idle)
        self._owner = object()
        """The token that identifies this object's files in the shared cache of open files.

        The directory would not do, because a later store may have other files at the same paths.
        """
        self._is_closed = False

    @contextmanager
    def borrow(
        self, path: str, verify_footer: Callable[[], None], text_leaves: Callable[[], Sequence[int]]
    ) -> Iterator[OpenedFile]:
        """Lend an open file to this thread alone. `verify_footer` is called before its footer is parsed.

        The columns at the positions that `text_leaves` returns are read as dictionary arrays.
        """
        file = self._idle.take((self._owner, path))
        if path in self._health.damaged and isinstance(file, OpenedFile) and file.is_mapped:
            # The damage was recorded after the file had been mapped, for example while another thread was reading it.
            file = None
        if file is None:
            verify_footer()
            file = self._open(path, text_leaves())
        elif isinstance(file, _Footer):
            file = self._open(path, text_leaves(), file.metadata)
        try:
            yield file
        finally:
            self._keep(path, file)

    def keep_footer(self, path: str, metadata: pq.FileMetaData) -> None:
        """Keep the parsed and verified footer of a file for its next reader. The caller must not use it any more."""
        if not self._idle.has((self._owner, path)):
            self._keep(path, _Footer(metadata, _memory_bytes(metadata)))

    def _keep(self, path: str, file: OpenedFile | _Footer) -> None:
        self._idle.add((self._owner, path), file)
        if self._is_closed:
            self.forget(path)

    @property
    def damaged_paths(self) -> frozenset[str]:
        return frozenset(self._health.damaged)

    def note_checked(self, path: str) -> None:
        """Record that all bytes of a file were read and match their checksums.

        From now on, the file is mapped to memory, unless it is recorded as damaged.
        """
        self._health.unchecked.discard(path)
        self.forget(path)

    def note_damage(self, path: str, damage: Corruption) -> None:
        """Record that a file is damaged. Whenever it is opened again for a borrower, it is not mapped to memory."""
        self._health.damaged[path] = damage
        self.forget(path)

    def forget(self, path: str) -> None:
        """Close a file wherever no thread has borrowed it, for example because it will be removed.

        The disk keeps the content of a removed file while it is open.
        """
        self._idle.forget((self._owner, path))

    def close(self) -> None:
        """Keep no file open from now on, because the directory may be removed."""
        self._is_closed = True
        self._idle.forget_all(self._owner)

    def _open(self, path: str, text_leaves: Sequence[int], metadata: pq.FileMetaData | None = None) -> OpenedFile:
        """Open a file by mapping it to memory, or with ordinary reads if it is damaged or not checked yet.

        A bad sector under a mapping would kill the process.
        """
        full = f"{self.directory}/{path}"
        if path in self._health.unchecked or path in self._health.damaged:
            return OpenedFile(pa.PythonFile(self.disk.reader(full), mode="r"), text_leaves, metadata=metadata)
        return OpenedFile(pa.BufferReader(pa.py_buffer(self.disk.view(full))), text_leaves, metadata=metadata)
