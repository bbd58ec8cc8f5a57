"""Counts what each kind of work decodes, writes and sends. Checks of answers cannot see wasted work."""

import sys
from collections import Counter
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from unittest.mock import patch

from iotdb_cluster.storage.timeseries.parquet.catalog import PAGE_PREFIX
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_FILE
from iotdb_cluster.storage.timeseries.parquet.reader import FileReader
from tests.sim.cluster.network import Network
from tests.sim.disk import SimDisk

KINDS = {
    "timeseries/jobs/flush.py": "flushes",
    "timeseries/jobs/compaction.py": "compaction",
    "timeseries/jobs/survey.py": "compaction",
    "timeseries/ordering/jobs.py": "ordering",
    "node/ordering_keeper.py": "ordering",
    "node/summary_keeper.py": "summaries",
    "repairs/file_checks.py": "checks",
    "repairs/history_checks.py": "checksums",
    "datagroup/copies/comparison.py": "comparisons",
    "requests/continuous/": "continuous queries",
}
"""The code by which a stack shows its kind of work. If it has several, the last of this table counts."""


@dataclass
class Work:
    """Each counter has the kinds of work as its keys."""

    decoded: Counter = field(default_factory=Counter)
    """The values that were decoded from data files. Timestamps count, too."""
    written: Counter = field(default_factory=Counter)
    """The bytes that were written into the directories of stores. The log is left out, and the catalog is a kind."""
    sent: Counter = field(default_factory=Counter)
    """The bytes of all messages."""


class WorkMeter:
    def __init__(self, scene):
        self._scene = scene
        self._command = "others"

    @contextmanager
    def running(self, command):
        """Charge a command with the traffic of clients, and with all work that is of none of the `KINDS`."""
        with patch.object(self, "_command", command):
            yield

    @contextmanager
    def counting(self):
        work = Work()
        read, write_into, send = FileReader._read, SimDisk.write_into, Network.send
        disks = [node.disk for node in self._scene.nodes]
        places = {node.place for node in self._scene.nodes}

        def counted_read(reader, *arguments, **options):
            table = read(reader, *arguments, **options)
            disk = reader._access.opened.disk
            if disk in disks or not isinstance(disk, SimDisk):
                work.decoded[self._kind()] += table.num_rows * table.num_columns
            return table

        def counted_write(disk, path, file, data):
            if disk in disks and path.startswith("data/"):
                work.written["catalog" if _is_of_catalog(path) else self._kind()] += len(data)
            write_into(disk, path, file, data)

        def counted_send(network, source, target, *arguments, **options):
            if network is self._scene.network:
                kind = "replication" if {source, target} <= places else self._command
                work.sent[kind] += options.get("size_bytes", 0)
            send(network, source, target, *arguments, **options)

        with (
            patch.object(FileReader, "_read", counted_read),
            patch.object(SimDisk, "write_into", counted_write),
            patch.object(Network, "send", counted_send),
        ):
            yield work

    def _kind(self):
        kinds = set()
        frame = sys._getframe()
        while frame is not None:
            kinds.add(_kind_of(frame.f_code.co_filename))
            frame = frame.f_back
        return next((kind for kind in reversed(KINDS.values()) if kind in kinds), self._command)


def _is_of_catalog(path):
    return path.rpartition("/")[2].startswith((MANIFEST_FILE, PAGE_PREFIX))


@cache
def _kind_of(source_file):
    return next((kind for part, kind in KINDS.items() if part in source_file), None)
