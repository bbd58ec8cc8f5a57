"""Decides which of its existing files a backup rereads to find damage (`backup --check-every`)."""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import accumulate, chain, islice

from iotdb_cluster.apps.backup.archive import Archive, number_of
from iotdb_cluster.apps.backup.parts import BackupPart
from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.buckets import Buckets


@dataclass(frozen=True, slots=True)
class CheckPlan:
    """Chooses the existing files that one backup run checks for damage.

    Each file is checked in one of `every` consecutive runs. By default, every run checks all files. The plan does
    not apply to a backup in an S3 bucket, because that storage checks its files itself.

    A file is also checked if `--keep` is about to remove another file that overlaps it in time. That other file may be
    an older copy of the same points, and the only one left if the newer file is damaged.
    """

    every: int = 1
    generation: int = 0
    outgoing: dict[str, set[tuple[DataFile, Buckets]]] = field(default_factory=dict)
    """By database, the files that `--keep` will remove unless the new generation has them.

    Each file comes with the buckets (hash partitions of the database) for which it was saved.
    """

    @classmethod
    def of(cls, archive: Archive, every: int, keep: int | None) -> CheckPlan:
        """Choose the files that the next backup run checks for damage.

        Each file is chosen at least once in `every` runs. After the run, all but `keep` generations may be removed.
        """
        names = archive.names()
        if every == 1 or not names:
            return cls()
        try:
            outgoing = {} if keep is None else _outgoing_files(archive, keep)
        except Corruption:
            # A damaged generation may name any file.
            return cls()
        return cls(every, number_of(names[-1]) + 1, outgoing)

    def due_files(self, database: str, part: BackupPart) -> list[DataFile]:
        """Return the files that this backup run must check for damage, among one data group's share of a database.

        The part's files must already have their names in the backup.
        """
        staying = {file.name for file in part.content.files}
        removed = _Times(
            file
            for file, buckets in self.outgoing.get(database, ())
            if file.name not in staying and not buckets.isdisjoint(part.buckets)
        )
        return [file for file in part.content.files if self._has_turn(file) or removed.overlap(file)]

    def _has_turn(self, file: DataFile) -> bool:
        return int.from_bytes(file.digest) % self.every == self.generation % self.every


def kept_for_newer_damage(archive: Archive, old: Sequence[str]) -> Iterator[tuple[str, Corruption]]:
    """Yield the `old` generations that must be kept because a newer one is damaged, each with that damage.

    An old generation is kept if the next newer generation that stays has an unusable file which the old one lacks. So
    the last generation whose files are all usable is never removed. Files that both generations have need no test,
    because damage to a shared file is no reason to prefer the older generation.
    """
    if not old:
        return
    next_files: list[DataFile] = []
    for generation in archive.readable(lambda damage: None):
        if generation.name in old:
            own = {file.name for file in generation.files}
            damage = _first_damage(archive, [file for file in next_files if file.name not in own])
            if damage is None:
                continue
            yield generation.name, damage
        next_files = generation.files


def _first_damage(archive: Archive, files: Sequence[DataFile]) -> Corruption | None:
    untested = filter(None, map(archive.files.damage_of, files))
    return next(chain(archive.files.known_damage(files), untested), None)


def _outgoing_files(archive: Archive, keep: int) -> dict[str, set[tuple[DataFile, Buckets]]]:
    """Return, by database, the files of older generations that none of the newest `keep - 1` generations has.

    The generation that is about to be made is the last of the `keep` that stay. Each file comes with the buckets (hash
    partitions of the database) for which it was saved.
    """
    generations = map(archive.load, reversed(archive.names()))
    staying = {file.name for generation in islice(generations, keep - 1) for file in generation.files}
    outgoing: dict[str, set[tuple[DataFile, Buckets]]] = {}
    for generation in generations:
        for database, parts in generation.databases.items():
            for part in parts:
                files = [(file, part.buckets) for file in part.content.files if file.name not in staying]
                outgoing.setdefault(database, set()).update(files)
    return outgoing


class _Times:
    """The time ranges of some files, which can be tested quickly for an overlap with another file."""

    def __init__(self, files: Iterable[DataFile]) -> None:
        spans = sorted((file.min_time, file.max_time) for file in files)
        self._firsts = [first for first, _ in spans]
        self._greatest_lasts: Sequence[int] = list(accumulate((last for _, last in spans), max))

    def overlap(self, file: DataFile) -> bool:
        begun = bisect_right(self._firsts, file.max_time)
        return begun > 0 and self._greatest_lasts[begun - 1] >= file.min_time
