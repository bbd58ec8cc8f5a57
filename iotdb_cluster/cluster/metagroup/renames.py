"""The renames that have begun and not ended, as the meta group stores them (docs/internals/renames.md).

While a rename is unfinished, some points exist under both paths, and the command copies whatever the new path lacks. So
a DELETE must name both paths, and no copy of a point that was read before the DELETE may arrive after it.

Each rename therefore has a *revision*. The command names it whenever it writes or deletes, and a node refuses an
outdated one. A DELETE *holds* the rename while it runs. That changes the revision, and the command gets no valid one
until the hold is released. It then reads all points again.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Annotated, assert_never

from iotdb_cluster.errors import ChangeRunning, MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader
from iotdb_cluster.protocol.payloads.records import encode_record, read_record
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.path_pairs import Counterpart, Counterparts, PathPair
from iotdb_cluster.types.paths import is_prefix

HOLD_MS = 300_000
"""The age from which a command ends a hold, whose node may have died. A DELETE that is still running then fails."""
_HOLDS_MAX = 64
ENDED_MAX = 16
"""How many ended renames are remembered, so that a DELETE can tell whether one has overtaken it."""


@dataclass(frozen=True)
class Hold:
    token: Annotated[str, 1]
    at_ms: Annotated[int, 2]


@dataclass(frozen=True)
class Rename:
    id: Annotated[int, 1]
    """Its first revision."""
    revision: Annotated[int, 2]
    old: Annotated[str, 3]
    new: Annotated[str, 4]
    """The two arguments of the command."""
    pairs: Annotated[tuple[PathPair, ...], 5] = ()
    """They cover each series before any of its points is copied."""
    holds: Annotated[tuple[Hold, ...], 6] = ()

    @cached_property
    def counterparts(self) -> Counterparts:
        return Counterparts(self.pairs)

    @property
    def paths(self) -> list[str]:
        """The patterns of both sides."""
        return [path for pair in self.pairs for path in (pair.old, pair.new)]

    @property
    def raw_pairs(self) -> list[PathPair]:
        return [pair for pair in self.pairs if not pair.query]

    def is_held_by(self, token: str) -> bool:
        return any(hold.token == token for hold in self.holds)


@dataclass(frozen=True)
class RenameBegun:
    """Begins a rename, or adds pairs to the one with these arguments. Also ends its holds that are too old."""

    old: Annotated[str, 1]
    new: Annotated[str, 2]
    at_ms: Annotated[int, 3]
    pairs: Annotated[tuple[PathPair, ...], 4] = ()
    id: Annotated[int, 5] = 0
    """The rename that a running command continues, or 0. The entry has no effect if that rename has ended."""


@dataclass(frozen=True)
class RenamesHeld:
    ids: Annotated[tuple[int, ...], 1]
    hold: Annotated[Hold, 2]


@dataclass(frozen=True)
class RenamesReleased:
    token: Annotated[str, 1]


@dataclass(frozen=True)
class OldSeriesCopied:
    """The new path has all points of some old series, which are deleted next."""

    revision: Annotated[int, 1]


@dataclass(frozen=True)
class RenameEnded:
    id: Annotated[int, 1]


RenameChange = RenameBegun | RenamesHeld | RenamesReleased | OldSeriesCopied | RenameEnded

_CHANGES: tuple[type[RenameChange], ...] = (RenameBegun, RenamesHeld, RenamesReleased, OldSeriesCopied, RenameEnded)
"""The body of an entry is a position in this list as one byte, and then the record."""


def rename_payload(change: RenameChange) -> Payload:
    return Payload(EntryKind.RENAME, bytes((_CHANGES.index(type(change)),)) + encode_record(change))


def read_rename_change(reader: PayloadReader) -> RenameChange:
    if (number := reader.u8()) >= len(_CHANGES):
        raise MalformedInput(f"{number} is not a step of a rename")
    change = read_record(_CHANGES[number], reader)
    for pair in change.pairs if isinstance(change, RenameBegun) else ():
        pair.check()
    return change


@dataclass(frozen=True)
class Renames:
    unfinished: Annotated[tuple[Rename, ...], 1] = ()
    ended: Annotated[tuple[Rename, ...], 2] = ()
    """The last renames that have ended, oldest first. Each has got a new revision by that."""
    last_revision: Annotated[int, 3] = 0
    """No two renames ever have the same revision."""
    deletions: Annotated[int, 4] = 0
    """How often a rename has been about to delete old series, or has moved tables without time and views.

    It is raised after their last point was copied, and before the first one is deleted. So snapshots of several data
    groups miss no renamed point if it is the same before the first and after the last.
    """

    def named(self, old: str, new: str) -> Rename | None:
        return next((rename for rename in self.unfinished if (rename.old, rename.new) == (old, new)), None)

    def counterparts_of(self, series: str) -> Iterator[Counterpart]:
        for rename in self.unfinished:
            yield from rename.counterparts.of(series)

    def is_current(self, revision: int) -> bool:
        """Tell whether a command that has this revision may change points."""
        return any(rename.revision == revision and not rename.holds for rename in self.unfinished)

    def check_current(self, revision: int) -> None:
        if not self.is_current(revision):
            raise ChangeRunning("points or series of the rename were deleted meanwhile")

    def pairs_deleted_after(self, change: RenameChange) -> tuple[PathPair, ...]:
        """Return the pairs of the rename whose old series may be deleted after this entry, if there is one."""
        revision = change.revision if isinstance(change, OldSeriesCopied) else None
        return next((rename.pairs for rename in self.unfinished if rename.revision == revision), ())

    def after(self, change: RenameChange) -> Renames:
        match change:
            case RenameBegun():
                return self._after_begin(change)
            case RenamesHeld(ids, hold):
                held = [one for one in self.unfinished if one.id in ids and not one.is_held_by(hold.token)]
                return self._revised(replace(one, holds=(*one.holds, hold)[-_HOLDS_MAX:]) for one in held)
            case RenamesReleased(token):
                held = [one for one in self.unfinished if one.is_held_by(token)]
                return self._revised(
                    replace(one, holds=tuple([hold for hold in one.holds if hold.token != token])) for one in held
                )
            case OldSeriesCopied(revision):
                self.check_current(revision)
                return replace(self, deletions=self.deletions + 1)
            case RenameEnded():
                return self._without(change.id)
            case _:
                assert_never(change)

    def without_database(self, database: str) -> Renames:
        """Forget the pairs with a side in a dropped database. A rename ends if it has no raw series elsewhere."""
        renames = self
        for rename in self.unfinished:
            pairs = [pair for pair in rename.pairs if not any(is_prefix(database, one) for one in (pair.old, pair.new))]
            rest = replace(rename, pairs=tuple(pairs))
            if rest != rename:
                renames = renames._revised([rest]) if rest.raw_pairs else renames._without(rename.id)
        return renames

    def _after_begin(self, begun: RenameBegun) -> Renames:
        known = self.named(begun.old, begun.new)
        if begun.id and (known is None or known.id != begun.id):
            return self
        if known is None:
            number = self.last_revision + 1
            rename = Rename(number, number, begun.old, begun.new, begun.pairs)
            return replace(self, unfinished=(*self.unfinished, rename), last_revision=number)
        pairs = tuple(dict.fromkeys((*known.pairs, *begun.pairs)))
        holds = tuple([hold for hold in known.holds if abs(begun.at_ms - hold.at_ms) < HOLD_MS])
        rename = replace(known, pairs=pairs, holds=holds)
        return self if rename == known else self._revised([rename])

    def _revised(self, changed: Iterable[Rename]) -> Renames:
        """Return the state with these changed renames, each under a new revision."""
        first = self.last_revision + 1
        by_id = {rename.id: replace(rename, revision=number) for number, rename in enumerate(changed, first)}
        unfinished = tuple([by_id.get(rename.id, rename) for rename in self.unfinished])
        return replace(self, unfinished=unfinished, last_revision=self.last_revision + len(by_id))

    def _without(self, rename_id: int) -> Renames:
        revised = self._revised(rename for rename in self.unfinished if rename.id == rename_id)
        ended = [rename for rename in revised.unfinished if rename.id == rename_id]
        unfinished = tuple([rename for rename in revised.unfinished if rename.id != rename_id])
        return replace(revised, unfinished=unfinished, ended=(*self.ended, *ended)[-ENDED_MAX:])
