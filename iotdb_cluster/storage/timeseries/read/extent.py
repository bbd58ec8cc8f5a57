"""Tells how much must be read for a series, without reading it."""

from dataclasses import dataclass
from functools import partial

import numpy as np

from iotdb_cluster.storage.timeseries.read.chunks import BEGIN, END, FileSource
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits, PageReader
from iotdb_cluster.storage.timeseries.read.timeline import FileBatch

_PAGE = PageLimits(cells=1 << 20, text_bytes=16 << 20)
_EXACT_FILES = 512


@dataclass(frozen=True, slots=True)
class Extent:
    """The amount of data that a read of a series must process.

    `rows_in_files` counts all the device's rows in each row group that must be read, even those outside the time range.
    """

    files: frozenset[str] = frozenset()
    rows_in_files: int = 0
    rows_in_memory: int = 0

    def with_more(self, other: Extent) -> Extent:
        """Return the sum of this extent and another one. A file that is in both counts once."""
        return Extent(
            self.files | other.files,
            self.rows_in_files + other.rows_in_files,
            self.rows_in_memory + other.rows_in_memory,
        )


def extent_of(pages: PageReader) -> Extent:
    """Estimate how much the scan of a single series must read.

    Loading the indexes of years would take minutes. So after the first `_EXACT_FILES` files, only samples are examined,
    and each stands for the following files with similar measurements (the same `facts.kind`).
    """
    files: set[str] = set()
    rows = 0
    share_of_kinds: dict[int | None, float] = {}
    reader, first, last = pages.reader, pages.scan.first, pages.scan.last
    batches = reader.walk(first, last, partial(pages.wanted_series, 1))
    overlapping = {file.name: file for batch in batches for file in batch.files}
    for number, file in enumerate(overlapping.values()):
        if number < _EXACT_FILES or number % _EXACT_FILES == 0:
            share_of_kinds.clear()
        kind = None if file.facts is None else file.facts.kind
        if kind not in share_of_kinds:
            stored = reader.stored_parts(FileBatch(first, last, [file]), np.arange(1))
            own = [parts for source, parts in stored if isinstance(source, FileSource)]
            share_of_kinds[kind] = sum([int((parts[:, END] - parts[:, BEGIN]).sum()) for parts in own]) / file.rows
        if share_of_kinds[kind]:
            files.add(file.directory_path)
            rows += round(share_of_kinds[kind] * file.rows)
    in_memory = sum(len(page.times) for page in pages.pages(reader.parts(first, last, files=()), _PAGE))
    return Extent(frozenset(files), rows, in_memory)
