"""Measures the directories that only a person deletes, so that `status` can name them when the disk is low."""

from iotdb_cluster.clock import Clock
from iotdb_cluster.storage.logstore.earlier_node import earlier_nodes
from iotdb_cluster.storage.timeseries.parquet.aside import ASIDE_DIRECTORY
from iotdb_cluster.types.damage import is_known_to_exist
from iotdb_cluster.types.disk import DirectorySize, Disk

MEASURE_EVERY_MS = 60_000
"""How long the measured sizes are reused.

Measuring is slow, because an earlier node may have left years of files, and reports are frequent.
"""


class KeptDirectories:
    """Measures the directories that only a person deletes. Any thread may call it.

    `left-*` has the files of earlier nodes on this machine, and `damaged` has the damaged files that were set aside.
    """

    def __init__(self, disk: Disk, clock: Clock, low_bytes: int) -> None:
        self._disk = disk
        self._clock = clock
        self._low_bytes = low_bytes
        self._sizes: dict[str, DirectorySize] = {}
        self._measure_at_ms = 0

    def sizes(self) -> dict[str, DirectorySize]:
        """Return the size of each directory that only a person deletes, by name. It is empty unless the disk is low.

        Sizes are cached, but a directory that was deleted is left out at once.
        """
        if self._disk.free_bytes() >= self._low_bytes:
            return {}
        names = [name for name in (*earlier_nodes(self._disk), ASIDE_DIRECTORY) if is_known_to_exist(self._disk, name)]
        now_ms = self._clock.now_ms()
        if names != list(self._sizes) or now_ms >= self._measure_at_ms:
            self._measure_at_ms = now_ms + MEASURE_EVERY_MS
            self._sizes = {name: self._disk.directory_size(name) for name in names}
        return self._sizes
