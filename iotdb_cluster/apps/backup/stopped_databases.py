"""Decides which databases stopped nodes had. Their meta log may be ahead of their data groups, or behind them."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

from iotdb_cluster.cluster.datagroup.entries import RoutedPlan, decode_entry
from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent
from iotdb_cluster.types.entries import PLAN_FORMATS
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.incarnations import OLD_INCARNATION
from iotdb_cluster.types.plans import DeleteStorageGroupPlan


def with_databases_of_groups(
    state: MetaState, held: Iterable[DatabaseContent], logs: Iterable[RaftLog], say: Callable[[str], None]
) -> MetaState:
    """Return the meta state, updated with the creations and DROPs of databases that only the data groups show.

    `held` has the databases in the stores of these groups.
    """
    found = {Dropped(each.path, each.incarnation) for each in held}
    purged = {dropped for log in logs for dropped in _purges_in(log)}
    # A late step of an old DROP looks like a purge, although its database may have lived on.
    purged -= {each for each in found if each.incarnation == OLD_INCARNATION}
    left_out = {each for each in purged if state.incarnation_of(each.database) == each.incarnation}
    for path, _ in left_out:
        state = state.without_database(path)
    for each in sorted(found, key=lambda one: (one.incarnation, one.database)):
        path, incarnation = each
        if state.incarnation_of(path) == incarnation:
            continue
        if each in purged or _has_seen_creation(state, each):
            left_out.add(each)
        elif incarnation != OLD_INCARNATION:
            state = _with_newer(state, each)
        elif state.database_error(path) is None:
            state = replace(state, databases=tuple(sorted({*state.databases, path})))
    for path in sorted({path for path, _ in left_out}.difference(state.databases)):
        say(f"{path} had been dropped, so what is left of it is not saved")
    return state


def with_all_databases(state: MetaState, held: Iterable[DatabaseContent]) -> MetaState:
    """Add the databases in `held`, from the data groups' stores, to a meta state whose log has lost entries.

    If such a state lacks a database, that does not prove that the database was dropped.
    """
    for incarnation, path in sorted({(each.incarnation, each.path) for each in held}):
        if path not in state.databases or incarnation > (state.incarnation_of(path) or OLD_INCARNATION):
            state = _with_newer(state, Dropped(path, incarnation))
    return state


def _purges_in(log: RaftLog) -> Iterator[Dropped]:
    """Yield the dropped databases whose purge, the deletion of their data, is in a data group's log.

    A leader appends a purge only after the DROP is committed, so even an entry that was never applied proves the
    DROP. Only an entry with `OLD_INCARNATION` may instead be a late step of an old DROP. Entries in a format from
    before database incarnations are ignored.
    """
    for entry in log.entries(log.snapshot.index + 1, log.last_index):
        names_incarnations = supports(PLAN_FORMATS.get(entry.kind, 0), Feature.DATABASE_INCARNATIONS)
        change = decode_entry(entry) if names_incarnations else None
        _, incarnations, plan = change if isinstance(change, RoutedPlan) else ((), (), change)
        if isinstance(plan, DeleteStorageGroupPlan):
            yield Dropped(plan.path, max(incarnations, default=OLD_INCARNATION))


def _has_seen_creation(state: MetaState, database: Dropped) -> bool:
    """Tell whether the meta state is known to be from after the creation of this database.

    If such a state lacks the database, the database has been dropped. The result is always False if the state's format
    has no database incarnations.
    """
    return supports(state.format, Feature.DATABASE_INCARNATIONS) and database.incarnation <= state.applied


def _with_newer(state: MetaState, database: Dropped) -> MetaState:
    """Add a database that was created after the meta state was saved.

    The databases at, above or below its path are removed, because they must have been dropped before.
    """
    path, incarnation = database
    for older in filter(None, (state.claimed_database_of(path), *state.databases_below(path))):
        state = state.without_database(older)
    paths = tuple(sorted({*state.databases, path}))
    if incarnation == OLD_INCARNATION:
        return replace(state, databases=paths)
    return replace(state, databases=paths, incarnations=state.incarnations.after_creation(path, incarnation))
