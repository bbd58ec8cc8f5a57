"""The snapshots that a store offers to others, and the directories for those that it receives."""

from collections.abc import Iterable, Mapping
from dataclasses import replace

from iotdb_cluster.errors import Busy, Corruption, FileDamaged
from iotdb_cluster.storage.timeseries.jobs.leftovers import STAGED_DIRECTORY
from iotdb_cluster.storage.timeseries.jobs.snapshots import StoreSnapshot, restricted, snapshot_of
from iotdb_cluster.storage.timeseries.schema.file import load_schema, runs_in
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.storage.timeseries.state import StoreState
from iotdb_cluster.storage.timeseries.store_files import StoreFiles
from iotdb_cluster.storage.timeseries.store_health import StoreHealth
from iotdb_cluster.storage.timeseries.store_moves import MoveOffer
from iotdb_cluster.types.buckets import Buckets


class StoreSnapshots:
    """Keeps the files of a snapshot on disk while they are copied. `StoreJobs` installs a received one."""

    def __init__(self, state: StoreState, files: StoreFiles, health: StoreHealth) -> None:
        self._state = state
        self._files = files
        self._health = health

    def take(self, databases: Iterable[str] | None = None, *, with_series: bool = True) -> StoreSnapshot:
        """Return a snapshot of all or some databases, without the points in memory. The files stay until `release`.

        With `with_series`, raise `FileDamaged` while the schema file is damaged.
        """
        with self._state.lock:
            catalog = self._files.catalog
            root = catalog.root if databases is None else restricted(catalog.root, set(databases))
            root = root if with_series else replace(root, schema=None)
            pins = tuple(catalog.file_sets[database.path] for database in root.databases)
            self._state.pins.add([*pins, *root.paths])
        manifest = replace(catalog, root=root).plain()
        if manifest.schema is not None:
            try:
                schema = load_schema(self._files.place.disk, self._files.place.directory, manifest.schema)
            except Corruption as damage:
                self._health.note_catalog_damage(damage)
                self._files.unpin([*pins, *root.paths])
                raise FileDamaged(f"{damage.path} is damaged. The node writes it again; then retry") from damage
            with_runs = tuple(replace(each, runs=runs_in(schema, each.path)) for each in manifest.databases)
            self._files.unpin(root.paths)
            manifest = replace(manifest, databases=with_runs, schema=None)
        return snapshot_of(manifest, self._files.place.directory, self._files.access, pins)

    def offer_move(self, parts: Mapping[str, Buckets | None], *, is_final: bool = True) -> MoveOffer:
        """Return what this store offers to the target of a move: the flushed state of some databases or buckets.

        The files stay until `release(offer.snapshot)`.

        The *fence* is the log entry that stops writes to the moving data. An offer before it has no series, and may be
        outdated when it arrives. But unchanged files keep their digest, so they are not pulled again. A final offer has
        the present series, which the fence keeps from changing.
        """
        snapshot = self.take(parts, with_series=False)
        try:
            return MoveOffer.of(snapshot, parts, self._state.schema if is_final else SchemaTree())
        except Busy:
            self.release(snapshot)
            raise

    def release(self, snapshot: StoreSnapshot) -> None:
        self._files.unpin(snapshot.pins)

    # -- received snapshots

    def stage_directory(self, name: str) -> str:
        """Return the directory for the files of a received snapshot. They may arrive over several restarts."""
        return f"{self._files.place.directory}/{STAGED_DIRECTORY}/{name}"

    def staged(self) -> list[str]:
        """Return the names of the directories with files of received snapshots, also from before the last restart."""
        return self._files.place.disk.list_directory(f"{self._files.place.directory}/{STAGED_DIRECTORY}")

    def discard_staged(self, name: str) -> None:
        self._files.place.disk.remove_directory(self.stage_directory(name))
