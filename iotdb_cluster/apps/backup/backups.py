"""Makes and verifies the generations of a backup."""

from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from itertools import chain

from iotdb_cluster.apps.backup.archive import Archive, BackupGeneration
from iotdb_cluster.apps.backup.checking import CheckPlan
from iotdb_cluster.apps.backup.parts import BackupPart, OfferedPart, warn_of_disputes
from iotdb_cluster.apps.backup.reuse import part_to_save
from iotdb_cluster.apps.backup.rows import files_by_period
from iotdb_cluster.apps.backup.saved_checksums import SavedChecksums
from iotdb_cluster.apps.backup.saved_files import FILES, path_of
from iotdb_cluster.apps.backup.sources import Source
from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.cluster.transfer.pull import discard_if_damaged
from iotdb_cluster.errors import CommandRefused, Corruption
from iotdb_cluster.storage.timeseries.history.tested_files import record_key
from iotdb_cluster.storage.timeseries.jobs.check import without_files
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.usable import costs_rows

_READS_ALL = CheckPlan()


def back_up(
    source: Source,
    archive: Archive,
    before: BackupGeneration | None,
    now: datetime,
    progress: Progress,
    checks: CheckPlan = _READS_ALL,
) -> BackupGeneration:
    """Add a generation to a backup, and copy only the files that the backup lacks or has with damage.

    A miswritten file, which has invalid content despite a correct checksum, is saved like any other, because it may be
    the only trace of its points. `archive.files` records its damage.
    """
    if before is not None and before.state.cluster_id != source.state.cluster_id:
        raise CommandRefused(
            f"{archive.place.name} has backups of another cluster, which --keep would delete: choose a new directory"
        )
    tested = frozenset[bytes]() if before is None else before.tested
    copies: dict[str, _DatabaseCopy] = {}

    def copy_databases() -> dict[str, list[BackupPart]]:
        saved = {}
        for path in source.state.databases:
            if path not in copies:
                earlier = () if before is None else before.databases.get(path, ())
                copies[path] = _DatabaseCopy(archive, path, earlier, tested, checks, progress)
            if offered := source.use(path, copies[path].copy):
                saved[path] = [copies[path].saved.pop(part) for part in offered]
                warn_of_disputes(path, offered, source.state.precision, progress)
        return saved

    found = source.read_whole(copy_databases, progress)
    state = source.state
    for path in sorted(source.lost_to_drops()):
        progress.say(f"{path} was dropped meanwhile, so it is not in this generation")
        state = state.without_database(path)
        del found[path]
    for path, parts in found.items():
        # A bucket has no lock, so another run may have pruned them.
        if any(_lacking(archive, path, part.content.files) for part in parts):
            raise CommandRefused(f"files of {path} have vanished from {archive.place.name}: run one backup at a time")
    generation = BackupGeneration(archive.next_name(now), state, found)
    passed = [file for file in generation.files if archive.files.has_passed(file) or record_key(file) in tested]
    usable = [file for file in passed if not archive.files.known_damage([file])]
    generation = replace(generation, tested=frozenset(map(record_key, usable)))
    archive.save(generation)
    return generation


def _lacking(archive: Archive, database: str, files: Iterable[DataFile]) -> list[DataFile]:
    stored = archive.place.sizes(f"{FILES}/{database}")
    return [file for file in files if stored.get(file.name) != file.size]


class _DatabaseCopy:
    """Copies the files of one database into the backup.

    `copy` is called for each part, which is one data group's share of the database. If a replica fails, `copy` is
    called again with the files of another replica.
    """

    def __init__(
        self,
        archive: Archive,
        database: str,
        earlier: Sequence[BackupPart],
        tested: Container[bytes],
        checks: CheckPlan,
        progress: Progress,
    ) -> None:
        self.saved: dict[OfferedPart, BackupPart] = {}
        """For each set of files that a replica offered and that was copied, what the new generation records."""
        self._archive = archive
        self._tested = tested
        self._database = database
        self._earlier = earlier
        self._checks = checks
        self._progress = progress
        self._whole: set[str] = set()
        """The names of the files that this run has checked or copied, so that a retry need not reread them."""
        self._checksums = SavedChecksums(archive, database, progress)

    def copy(self, offered: OfferedPart) -> None:
        sources = {file.digest: file for file in offered.content.files}
        unusable: set[str] = set()
        while True:
            part = part_to_save(self._database, offered, self._earlier, unusable, self._checksums)
            self._discard_damaged(part)
            lacking = _lacking(self._archive, self._database, part.content.files)
            miswritten = [file for file in part.content.files if self._archive.files.known_damage([file])]
            lost = {file.directory_path for file in [*lacking, *miswritten] if file.digest not in sources}
            if not lost:
                break
            # The replica has these points in other files. The next plan takes them.
            unusable |= lost
        self._progress.begin(self._database, sum(file.size for file in lacking))
        for file in lacking:
            self._pull(offered, sources[file.digest], file)
        self.saved[offered] = part

    def _discard_damaged(self, part: BackupPart) -> None:
        place = self._archive.place
        if place.checks_itself:
            return
        due = [file for file in self._checks.due_files(self._database, part) if file.name not in self._whole]
        lacking = set(_lacking(self._archive, self._database, due))
        present = [file for file in due if file not in lacking]
        self._progress.begin(f"checking {self._database}", sum(file.size for file in present))
        for file in present:
            if discard_if_damaged(place.disk, file, path_of(file)):
                self._progress.say(f"{place.name}/{path_of(file)} was damaged, and is copied again")
            else:
                # The same decoder gets the same rows from the same bytes.
                if record_key(file) not in self._tested:
                    self._archive.files.check_copy(file)
                self._whole.add(file.name)
            self._progress.advance(file.size)

    def _pull(self, offered: OfferedPart, source: DataFile, file: DataFile) -> None:
        place = self._archive.place
        place.disk.remove(path_of(file))  # it may have been cut short
        offered.pull(source, place.disk, path_of(file), self._progress.advance)
        self._archive.files.check_copy(file)
        place.store(path_of(file))
        self._archive.copied_bytes += file.size
        self._whole.add(file.name)


def damage_in(archive: Archive, progress: Progress) -> Iterator[tuple[Corruption, list[str]]]:
    """Read the whole backup once, and yield the damage of each bad file with the generations that need it."""
    users: dict[str, tuple[DataFile, list[str]]] = {}
    for name in archive.names():
        try:
            for file in archive.load(name).files:
                users.setdefault(path_of(file), (file, []))[1].append(name)
        except Corruption as damage:
            yield damage, [name]
    progress.begin("verifying", sum(file.size for file, _ in users.values()))
    for file, names in users.values():
        if (file_damage := archive.files.damage_of(file)) is not None:
            yield file_damage, names
        progress.advance(file.size)


def check_sizes(archive: Archive, generation: BackupGeneration) -> None:
    """Raise `CommandRefused` if restoring the generation would exceed the memory limit.

    Call `damage_in` first, because it measures the decoded size of the files.
    """
    for part in chain.from_iterable(generation.databases.values()):
        for files in files_by_period(part.content.files):
            archive.files.check_size(files)


def without_unreadable(
    archive: Archive, generation: BackupGeneration, databases: Iterable[str], progress: Progress
) -> tuple[BackupGeneration, list[DataFile]]:
    """Return the generation without the unreadable files of the given databases, and a list of these files.

    The returned generation records these files as lost. So after a restore, continuous queries keep their results for
    the time ranges of the files, and pipes keep the points that they have already replicated.
    """
    files = [file for path in databases for part in generation.databases[path] for file in part.content.files]
    progress.begin("verifying", sum(file.size for file in files))
    lost: list[DataFile] = []
    for file in files:
        damage = archive.files.damage_of(file)
        if damage is not None and costs_rows(damage):
            lost.append(file)
        progress.advance(file.size)

    def rest_of(part: BackupPart) -> BackupPart:
        manifest = without_files(part.content.as_manifest(), set(lost))
        return replace(part, content=replace(part.content, databases=manifest.databases))

    rest = {path: list(map(rest_of, parts)) for path, parts in generation.databases.items()}
    return replace(generation, databases=rest), lost
