"""Removes old backup generations, except those that a restore needs, and the last ones with the rows of a lost file.

A restore cannot lock the backup: a bucket has no locks, and an interrupted restore has no process. So it adds a marker,
and then reads its generation. Pruning removes a generation, and then reads the markers again. Therefore either the
restore fails before it has begun, or pruning sees the marker before it removes any data file.
"""

import hashlib
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice

from iotdb_cluster.apps.backup.archive import GENERATIONS, Archive, number_of
from iotdb_cluster.apps.backup.checking import kept_for_newer_damage
from iotdb_cluster.apps.backup.last_copies import last_copies
from iotdb_cluster.apps.backup.parts import losses_in
from iotdb_cluster.cluster.metagroup.backups import Origin
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import CommandRefused, Corruption


@dataclass(slots=True)
class Hold:
    """A restore's claim on a backup generation, which keeps that generation from being pruned."""

    is_unfinished: bool
    """True if a cluster may hold a partial restore. The marker file then stays when the command ends."""

    @contextmanager
    def until_finished(self) -> Iterator[None]:
        """Mark the restore as unfinished while the block changes a cluster.

        If the block fails, the marker stays for the next attempt.
        """
        self.is_unfinished = True
        yield
        self.is_unfinished = False


@contextmanager
def held(archive: Archive, name: str, task: Sequence[str], say: Callable[[str], None]) -> Iterator[Hold]:
    """Keep a generation from being pruned while the block runs, by means of a marker file.

    Runs with the same `task` share a marker, so a repeated restore removes the marker of an interrupted one. If the
    marker cannot be written, the user is warned through `say`, and the block runs without this protection.
    """
    token = hashlib.sha256(repr(list(task)).encode()).hexdigest()[:16]
    try:
        hold = Hold(is_unfinished=not archive.add_marker(name, token))
    except (OSError, CommandRefused) as error:
        say(f"the backup cannot be marked as in use, so run no 'backup --keep' there until this restore ends ({error})")
        hold = None
    if hold is None:
        yield Hold(is_unfinished=False)
        return
    try:
        yield hold
    finally:
        if not hold.is_unfinished:
            archive.remove_marker(name, token)


def prune(archive: Archive, keep: int, state: MetaState, on_damage: Callable[[Corruption], None]) -> list[str]:
    """Remove the generations that are older than the newest `keep` readable ones, unless they are still needed.

    Return a line for the user about each older generation, which says that it was removed, or why it is kept.

    `state` is the cluster's metadata, which lists unfinished restores even if they could not write a marker file. A
    damaged generation may name any data file, and that file may be the only copy of some points. So no data file is
    removed while a damaged generation is left.
    """
    oldest = min((number_of(each.name) for each in islice(archive.readable(on_damage), keep)), default=0)
    old = [name for name in archive.names() if number_of(name) < oldest]
    reasons = _reasons_of_damage(archive, old) | _reasons_of_losses(archive) | _reasons_of_restores(archive, state)
    for name in [name for name in old if name not in reasons]:
        path = f"{GENERATIONS}/{name}"
        content = archive.place.read(path)
        archive.place.remove(path)
        if name in archive.markers():
            reasons = _reasons_of_restores(archive, state) | reasons
            archive.place.write(path, content)
    left = set(archive.names())
    lines = [
        f"generation {number_of(name)} is kept: {reasons.get(name, 'a restore needs it')}"
        if name in left
        else f"removed generation {number_of(name)}"
        for name in old
    ]
    try:
        archive.remove_files_except(map(archive.load, archive.names()))
    except Corruption as damage:
        lines.append(
            f"no data file was removed, because {damage.path} is damaged, and may name the only copy of some points. "
            "Their space is freed once that generation is removed"
        )
    return lines


def _reasons_of_damage(archive: Archive, old: Sequence[str]) -> dict[str, str]:
    return {
        name: f"{damage.path} of a newer generation is damaged, and this one may have the only other copy of its points"
        for name, damage in kept_for_newer_damage(archive, old)
    }


def _reasons_of_losses(archive: Archive) -> dict[str, str]:
    place = archive.place.name
    advice: dict[str, list[str]] = {}
    for copy in last_copies(archive.readable(lambda damage: None)):
        advice.setdefault(copy.name, []).append(copy.advice(place))
    for name in _damaged_before_a_loss(archive):
        advice[name] = ["it is damaged, but its files may have the points that the cluster has lost with a data file"]
    return {
        name: f"{'. '.join(sentences)}. Once a newer backup has them, delete {place}/{GENERATIONS}/{name}"
        for name, sentences in advice.items()
    }


def _damaged_before_a_loss(archive: Archive) -> Iterator[str]:
    """Yield the names of the unreadable generations that are older than a generation which records a lost data file.

    They may be the last ones that have the points of that file.
    """
    has_later_loss = False
    for name in reversed(archive.names()):
        try:
            has_later_loss = any(map(losses_in, archive.load(name).databases.values())) or has_later_loss
        except Corruption:
            if has_later_loss:
                yield name


def _reasons_of_restores(archive: Archive, state: MetaState) -> dict[str, str]:
    reasons = {
        name: f"a restore of it runs, or was interrupted. If that was given up, delete {archive.place.name}/{marker}"
        for name, marker in archive.markers().items()
    }
    for restore in state.backups.restores:
        origin = Origin.parse(restore.origin)
        if not restore.is_done and origin.cluster == state.cluster_id.hex():
            reasons[origin.generation] = (
                f"{restore.path} is half restored from it. Finish that restore, or give it up with "
                f"DROP DATABASE {restore.path}"
            )
    return reasons
