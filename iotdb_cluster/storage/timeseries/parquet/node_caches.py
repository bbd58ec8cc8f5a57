"""The caches that all stores of a node share (docs/internals/storage.md, "Read caches")."""

from iotdb_cluster.storage.timeseries.parquet.opened_files import IdleFiles
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.settings import StoreSettings


class NodeCaches:
    """The read caches of a node. All its stores share their memory, but each store has its own keys in them.

    Indexes, columns and statistics have separate caches, so that a long scan displaces no index.
    """

    def __init__(self, settings: StoreSettings) -> None:
        self.indexes = ReadCache(settings.index_cache_bytes)
        self.columns = ReadCache(settings.column_cache_bytes)
        self.statistics = ReadCache(settings.statistics_cache_bytes)
        self.summaries = ReadCache(settings.summary_cache_bytes)
        self.idle_files = IdleFiles(settings.opened_files_bytes)
