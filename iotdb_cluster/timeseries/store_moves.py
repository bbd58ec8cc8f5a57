"""The slot moves of one store: staged files, and installed files that no manifest names yet.

An installed move is only in memory, but its files are durable and its entry is in the log. After a crash, the replay of
the entry finds the files again. The first manifest that covers the entry names them. The other files of a move are
removed only after a manifest covers its end, because a replay may need them until then.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from threading import Lock

from iotdb_cluster.timeseries.jobs.migration import converted_move
from iotdb_cluster.timeseries.jobs.move_content import MoveContent, TranslatedMove, check_narrow, translated
from iotdb_cluster.timeseries.jobs.move_staging import MoveStaging, recorded_moves
from iotdb_cluster.timeseries.jobs.seal import StoreFolder
from iotdb_cluster.timeseries.jobs.snapshots import StoreSnapshot
from iotdb_cluster.timeseries.parquet.format import FileIndex
from iotdb_cluster.timeseries.parquet.manifest import MANIFEST_VERSION, Manifest
from iotdb_cluster.timeseries.parquet.reader import load_index, verify_file
from iotdb_cluster.timeseries.read.storage_group import Indexed
from iotdb_cluster.timeseries.state import Content
from iotdb_cluster.types.identity import LogIndex


@dataclass(frozen=True, slots=True)
class MoveOffer:
    """The content of a move, and its files, which stay in the source's folder until `release`."""

    content: MoveContent
    snapshot: StoreSnapshot


class StoreMoves:
    """The moves of one store. Only `staging` and `prepare` may run outside of the runtime's thread."""

    def __init__(self, place: StoreFolder) -> None:
        self._place = place
        self._disk = place.disk
        self._folder = place.folder
        self._converted: dict[MoveContent, MoveContent] = {}
        self._conversion_lock = Lock()
        self._indexes: dict[int, Mapping[str, FileIndex]] = {}
        """For each prepared move the indexes of its files, by their paths in the folder."""
        self._installed: dict[str, tuple[Indexed, LogIndex]] = {}
        """Files that no manifest names yet, by their paths in the folder, each with the index of its install entry."""
        self._ended: set[int] = set()

    @property
    def ended(self) -> tuple[int, ...]:
        """The moves that have ended and may still have files here."""
        return tuple(sorted(self._ended))

    def staging(self, move: int) -> MoveStaging:
        return MoveStaging(self._disk, self._folder, move)

    def staged(self) -> list[int]:
        """The moves with staged files here, including those from earlier starts."""
        return recorded_moves(self._disk, self._folder)

    def prepare(self, move: int, content: MoveContent) -> None:
        """Read the indexes of all files in advance, so that the install is fast. The files must be complete."""
        check_narrow(content)
        self._indexes[move] = self._indexes_of(move, self._current(move, content))

    def _current(self, move: int, content: MoveContent) -> MoveContent:
        """The content in the current format. A move of format 1 is converted once."""
        if content.version == MANIFEST_VERSION:
            return content
        with self._conversion_lock:
            if content not in self._converted:
                self._converted[content] = converted_move(self._place, move, content)
            return self._converted[content]

    def translated(
        self, move: int, content: MoveContent, here: Content
    ) -> tuple[TranslatedMove, Mapping[str, Indexed]]:
        """Translate a content for this store. Also return the indexes of its files by their paths here.

        Raise `Corruption` for a missing or damaged file, because the files had to be durable before the entry.
        """
        content = self._current(move, content)
        result = translated(content, move, here.next_deletion, here.schema.next_created)
        files = [file for group in result.storage_groups for file in group.files]
        known = self._indexes.get(move, {})
        if any(file.folder_path not in known for file in files):
            known = self._indexes_of(move, content)
        return result, {file.folder_path: (file, known[file.folder_path]) for file in files}

    def _indexes_of(self, move: int, content: MoveContent) -> Mapping[str, FileIndex]:
        found: dict[str, FileIndex] = {}
        for group in translated(content, move, 1, 1).storage_groups:
            for file in group.files:
                verify_file(self._disk, f"{self._folder}/{file.folder_path}", file)
                found[file.folder_path] = load_index(self._disk, self._folder, file)
        return found

    def installed(self, move: int, files: Mapping[str, Indexed], at: LogIndex) -> None:
        """The entry `at` has installed these files."""
        self._indexes.pop(move, None)
        self._installed.update({path: (entry, at) for path, entry in files.items()})

    def is_unnamed(self, path: str) -> bool:
        """True for an installed file that no manifest names yet."""
        return path in self._installed

    def take_covered(self, manifest: Manifest) -> dict[str, Indexed]:
        """Remove and return the files whose install entry a new manifest covers. It names those that are needed."""
        covered = {path: entry for path, (entry, at) in self._installed.items() if at <= manifest.covered.index}
        for path in covered:
            del self._installed[path]
        return covered

    def end(self, move: int) -> None:
        """The end of a move was applied. Its staged files are removed after the next manifest."""
        self._indexes.pop(move, None)
        self._ended.add(move)

    def remover(self, manifest: Manifest, kept: frozenset[str]) -> Callable[[], None] | None:
        """A function that removes the files of moves whose end a durable manifest covers; None if there are none."""
        over = sorted(self._ended.intersection(manifest.ended_moves))
        if not over:
            return None
        self._ended.difference_update(over)
        every = kept | self._installed.keys()

        def remove() -> None:
            for move in over:
                self.staging(move).remove(every)

        return remove
