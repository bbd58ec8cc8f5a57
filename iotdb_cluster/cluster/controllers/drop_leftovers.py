"""Finds *leftovers*: databases that an interrupted DROP of cluster format 4 has left in a data group.

Most of them are simply deleted. But databases from before format 5 have no incarnation number of their own (they have
the *old incarnation*), and a write to one finds its series by the path alone. So a leftover may hold rows of such a
database above or below it. It is then kept while that database exists.

See docs/internals/incarnations.md, "Leftovers".
"""

from dataclasses import dataclass

from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import Busy
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.topology.moves import Move
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.incarnations import OLD_INCARNATION
from iotdb_cluster.types.paths import is_prefix


@dataclass(frozen=True, slots=True)
class Leftover:
    path: str
    living: tuple[str, ...]
    """The paths of the existing databases whose rows the leftover may hold."""

    @property
    def is_kept(self) -> bool:
        return bool(self.living)


def leftovers_in(store: GroupStore, state: MetaState) -> list[Leftover]:
    """Return the dropped databases that a store still has, and for which the meta log records no purge.

    Only databases from before format 5 count, which have the old incarnation. A later cluster creates no such database,
    so one that its meta log lacks is gone for good. While the cluster has an earlier format, the list is empty. Any
    thread may call this function.
    """
    if not supports(state.format, Feature.DATABASE_INCARNATIONS):
        return []
    old = [path for path in store.schema.databases() if store.schema.incarnation_of(path) == OLD_INCARNATION]
    gone = [path for path in old if state.incarnation_of(path) != OLD_INCARNATION]
    unrecorded = [path for path in gone if Dropped(path, OLD_INCARNATION) not in state.incarnations.purges]
    return [Leftover(path, _old_databases_near(state, path)) for path in unrecorded]


def kept_leftovers_in(store: GroupStore, state: MetaState) -> list[Leftover]:
    return [leftover for leftover in leftovers_in(store, state) if leftover.is_kept]


def _old_databases_near(state: MetaState, path: str) -> tuple[str, ...]:
    overlapping = filter(None, (state.claimed_database_of(path), *state.databases_below(path)))
    return tuple(each for each in overlapping if state.incarnation_of(each) == OLD_INCARNATION)


def check_offer(store: GroupStore, state: MetaState, move: Move) -> None:
    """Raise `Busy` if a move concerns the remains of a dropped database that may hold rows of a live one, or that live
    database.

    The move could separate the rows from the live database.
    """
    for leftover in kept_leftovers_in(store, state):
        slots = {slot for path in (leftover.path, *leftover.living) for slot in state.slot_map.slots_of(path)}
        if not slots.isdisjoint(move.slots):
            raise _move_waits(leftover)


def check_install(store: GroupStore, state: MetaState, content: MoveContent) -> None:
    """Raise `Busy` if installing a move's files would delete the remains of a dropped database that may hold rows of a
    live one.

    An install deletes the older incarnations that overlap its databases, and cannot ask the meta log first.
    """
    for leftover in kept_leftovers_in(store, state):
        for moved in content.databases:
            if is_prefix(leftover.path, moved.path) or is_prefix(moved.path, leftover.path):
                raise _move_waits(leftover)


def _move_waits(leftover: Leftover) -> Busy:
    return Busy(
        f"the move would lose the rows of {', '.join(leftover.living)} that are stored in the dropped database "
        f"{leftover.path}: see 'Dropping a database' in docs/upgrade.md"
    )
