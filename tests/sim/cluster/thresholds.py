"""The thresholds by which the product chooses how to read. A simulated cluster is too small to reach most of them."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from random import Random
from unittest.mock import patch

from iotdb_cluster.columns import runs
from iotdb_cluster.server.query import result_bytes
from iotdb_cluster.server.query.functions import windows
from iotdb_cluster.server.query.plan import class_binder
from iotdb_cluster.server.query.scan import devices, part_aggregator, series_runs, store_pages
from iotdb_cluster.server.requests.into import copied_points
from iotdb_cluster.storage.timeseries.parquet import reader
from iotdb_cluster.storage.timeseries.read import chunks, sparse_pages

THRESHOLDS = (
    (class_binder, "MANY_MATCHES"),
    (store_pages, "MANY_DEVICES"),
    (part_aggregator, "MANY_SPARSE_COLUMNS"),
    (sparse_pages, "MANY_COLUMNS"),
    (copied_points, "MANY_COPIES"),
    (reader, "LONG_TEXT_BYTES"),
    (chunks, "FEW_RANGES"),
    (series_runs, "FEW_SERIES"),
    (series_runs, "BATCH_SERIES"),
    (windows, "FEW_PARTS"),
    (windows, "POINTS_PER_WINDOW"),
    (runs, "SKIPPED_POINTS"),
    (result_bytes, "_MANY_COLUMNS"),
)
"""Each with the module that looks it up."""

PAGE_CELLS = (1, 4, 12, 100)
"""From one row to some devices in the page of a scan."""


def has_low_thresholds(seed: int) -> bool:
    """True for one of three seeds. Its place among them changes, so that it has sparse rows only sometimes."""
    return seed % 3 == seed // 3 % 3


@contextmanager
def thresholds_of(seed: int) -> Iterator[None]:
    """Scans have small pages. In a third of the seeds, a few series are also read as if they were very many."""
    with ExitStack() as stack:
        stack.enter_context(patch.object(devices, "PAGE_CELLS", Random(f"{seed}/pages").choice(PAGE_CELLS)))
        for module, name in THRESHOLDS if has_low_thresholds(seed) else ():
            stack.enter_context(patch.object(module, name, 1))
        yield
