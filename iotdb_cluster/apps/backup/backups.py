"""Makes and verifies the generations of a backup."""

from collections.abc import Iterator
from datetime import datetime
from functools import partial

from iotdb_cluster.apps.backup.archive import FILES, Archive, BackupGeneration, archived, path_of
from iotdb_cluster.apps.backup.checking import CheckPlan
from iotdb_cluster.apps.backup.parts import OfferedPart, Part
from iotdb_cluster.apps.backup.progress import Progress
from iotdb_cluster.apps.backup.sources import Source
from iotdb_cluster.cluster.transfer.pull import discard_if_damaged
from iotdb_cluster.errors import CommandRefused, Corruption
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile

_READS_ALL = CheckPlan()


def back_up(
    source: Source,
    archive: Archive,
    before: BackupGeneration | None,
    now: datetime,
    progress: Progress,
    checks: CheckPlan = _READS_ALL,
) -> BackupGeneration:
    """Add a generation. Only the files that the archive lacks, or has with damage, are copied."""
    if before is not None and before.state.cluster_id != source.state.cluster_id:
        raise CommandRefused(
            f"{archive.place.name} has backups of another cluster, which --keep would delete: choose a new directory"
        )
    state, found = source.state, dict[str, list[Part]]()
    for path in state.databases:
        if offered := source.use(path, partial(_copy, archive, checks, progress, path)):
            found[path] = [Part(part.node, archived(part.content), part.buckets) for part in offered]
    for path in sorted(source.lost_to_drops()):
        progress.say(f"{path} was dropped meanwhile, so it is not in this generation")
        state = state.without_database(path)
        del found[path]
    for path, parts in found.items():
        # A bucket has no lock, so another run may have pruned them.
        if any(_lacking(archive, path, part.content.files) for part in parts):
            raise CommandRefused(f"files of {path} have vanished from {archive.place.name}: run one backup at a time")
    generation = BackupGeneration(archive.next_name(now), state, found)
    archive.save(generation)
    return generation


def _lacking(archive: Archive, database: str, files: tuple[DataFile, ...]) -> set[DataFile]:
    stored = archive.place.sizes(f"{FILES}/{database}")
    return {file for file in files if stored.get(file.name) != file.size}


def _copy(archive: Archive, checks: CheckPlan, progress: Progress, database: str, part: OfferedPart) -> None:
    place, copies = archive.place, archived(part.content).files
    lacking = _lacking(archive, database, copies)
    due = (
        [] if place.checks_itself else checks.due_files(database, Part(part.node, archived(part.content), part.buckets))
    )
    to_check = [file for file in due if file not in lacking]
    progress.begin(f"checking {database}", sum(file.size for file in to_check))
    for file in to_check:
        if discard_if_damaged(place.disk, file, path_of(file)):
            progress.say(f"{place.name}/{path_of(file)} was damaged, and is copied again")
            lacking.add(file)
        progress.advance(file.size)
    progress.begin(database, sum(file.size for file in lacking))
    for file, copy in zip(part.content.files, copies, strict=True):
        if copy in lacking:
            place.disk.remove(path_of(copy))  # it may have been cut short
            part.pull(file, place.disk, path_of(copy), progress.advance)
            place.store(path_of(copy))
            archive.copied_bytes += file.size


def damage_in(archive: Archive, progress: Progress) -> Iterator[tuple[Corruption, list[str]]]:
    """Read everything once. Yields each damaged file with the generations that need it."""
    users: dict[str, tuple[DataFile, list[str]]] = {}
    for name in archive.names():
        try:
            for file in archive.load(name).files:
                users.setdefault(path_of(file), (file, []))[1].append(name)
        except Corruption as damage:
            yield damage, [name]
    progress.begin("verifying", sum(file.size for file, _ in users.values()))
    for path, (file, names) in users.items():
        try:
            archive.fetch(file)
        except Corruption as damage:
            yield damage, names
        archive.place.release(path)
        progress.advance(file.size)
