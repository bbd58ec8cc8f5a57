"""Applies the log of a stopped replica to a copy of its store. The node's own directory is only read."""

import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from iotdb_cluster.cluster.controllers.startup.group_maker import store_directory
from iotdb_cluster.cluster.datagroup.entries import apply_change, decode_entry
from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import Corruption, RequestError
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_FILE, Manifest
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.storage.timeseries.store_history import StoreHistory
from iotdb_cluster.topology.moves import GroupSlots
from iotdb_cluster.types.damage import DATA_FILE_SUFFIX, read_stored
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import NodeId


@dataclass(frozen=True, slots=True)
class ReplayedGroup:
    """A copy of a stopped replica after the usable entries of its log were applied and flushed to files."""

    node: NodeId
    source: Path
    """The data directory of the stopped node."""
    directory: str
    """The directory of the replica's copy on the scratch disk."""
    slots: GroupSlots | None
    """The hash slots that the replica holds, or None if damage has made them uncertain."""
    manifest: Manifest
    history: StoreHistory


def link_files(disk: RealDisk, header: NodeId, scratch: RealDisk, directory: str) -> None:
    """Copy a replica's directory to the scratch disk, where a store may change it.

    Data files never change, so they are only linked. Temporary files and unreadable files are left out.
    """
    original = disk.root / store_directory(header)
    # A file that cannot be looked up is left out on purpose. The store reports it as missing if it needs that file.
    for path in filter(os.path.isfile, original.rglob("*")):
        target = scratch.root / directory / path.relative_to(original)
        target.parent.mkdir(parents=True, exist_ok=True)
        if path.suffix == DATA_FILE_SUFFIX:
            target.symlink_to(path.resolve())
        elif path.suffix not in (".part", ".tmp"):
            # If the store needs a file with a bad sector, it reports that file as missing.
            with suppress(Corruption):
                target.write_bytes(read_stored(disk, str(path.relative_to(disk.root))))


class ScratchStore:
    """A temporary copy of a stopped replica's store, to which log entries are applied.

    `link_files` must have made its directory.

    Opening it may raise `Corruption`.
    """

    def __init__(self, scratch: RealDisk, directory: str, header: NodeId, state: MetaState) -> None:
        settings = StoreSettings(precision=state.precision, format=state.format)
        self.store = GroupStore.open(scratch, directory, settings, lambda work: work())
        if self.store.awaited is not None:
            what = "it is incomplete, because a copy was replacing its files in steps"
            raise Corruption(f"{directory}/{MANIFEST_FILE}", 0, what)
        assert state.bootstrap is not None, "a bootstrapped cluster has a bootstrap"
        first = state.bootstrap.table
        bootstrapped = first.slots_of(header) if header in first.identifiers else ()
        self.slots = HeldSlots(bootstrapped, self.store.schema.has_database, self.store.schema.databases)
        if self.store.context:
            self.slots.restore(self.store.context)

    def apply(self, entry: Entry) -> None:
        """Apply a log entry as the node did. A refusal is ignored, because the node has refused the entry, too."""
        with suppress(RequestError):
            apply_change(self.store, self.slots, entry.id, decode_entry(entry))

    def replay(self, entries: Iterable[Entry], apply: Callable[[Entry], None]) -> Manifest:
        """Apply the entries, flush everything to files, and return the manifest, which includes the series."""
        for entry in entries:
            apply(entry)
            if self.store.memory_bytes > self.store.jobs.memtable_limit_bytes:
                self._flush()
        self._flush()
        return self.store.snapshots.take().manifest

    def _flush(self) -> None:
        job = self.store.jobs.begin_flush(self.store.applied, self.store.context)
        job.run()
        job.finish()
