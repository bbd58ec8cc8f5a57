"""Executes DROP DATABASE in a cluster before format 5, whose databases have no generation numbers yet.

A generation number tells a database from earlier ones with the same path. Without one, a plan names a database only by
its path, and a DROP takes several steps. So a call that is under way can still hit the next database of that name, and
an interrupted DROP leaves some data behind. The functions here make both less likely, but cannot rule them out.
"""

from collections.abc import Mapping
from contextlib import suppress

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.backups import RestoreBegun, encode_step
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import MetadataRefused, NoLeader, StorageGroupUnknown
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.regions import RegionPlan, in_part, to_regions
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import META_GROUP, LogIndex
from iotdb_cluster.types.plans import DeleteStorageGroupPlan, TakeChangesPlan


async def drop_in_steps(cluster: ClusterView, group_client: GroupClient, path: str, deadline: Deadline) -> None:
    """Drop a database in three steps: its series and points, its entry in the meta log, and what was written since.

    The last step stops if a new database of the same name appears, because it would delete that database's data, too.
    """

    async def check_gone() -> None:
        await cluster.catch_up(deadline)
        if cluster.ready_state().claimed_database_of(path) == path:
            raise MetadataRefused(f"{path} was created again")

    has_begun = False
    try:
        restore = cluster.ready_state().backups.restore_of(path)
        if restore is not None and not restore.is_done:
            # A restore that still runs must not finish without the points that are deleted next.
            stop = Payload(EntryKind.BACKUP, encode_step(RestoreBegun(path, restore.origin)))
            await group_client.one(META_GROUP, plan_of(stop), deadline)
        if cluster.ready_state().claimed_database_of(path) == path:
            await _delete_content(cluster, group_client, path, deadline)
            has_begun = True
        await group_client.one(META_GROUP, encode_plan(DeleteStorageGroupPlan(path)), deadline)
        has_begun = True
        with suppress(MetadataRefused):
            await _delete_content(cluster, group_client.guarded(check_gone), path, deadline)
    except NoLeader as refusal:
        if has_begun:
            raise in_part(refusal) from refusal
        raise


async def _delete_content(cluster: ClusterView, group_client: GroupClient, path: str, deadline: Deadline) -> None:
    # A data group hears of a database with its first series only, so it may refuse.
    delete = RegionPlan(path, None, encode_plan(DeleteStorageGroupPlan(path)))
    await to_regions(cluster, group_client, [delete], deadline, MetadataRefused)


async def has_leftover(cluster: ClusterView, group_client: GroupClient, path: str, deadline: Deadline) -> bool:
    """Return True if the data group for a database name still has data that an unfinished DROP has left behind."""
    # Round -1 has no effect. The plan only tests whether the group still has the database.
    question = RegionPlan(path, None, encode_plan(TakeChangesPlan(path, -1)))
    return None in await to_regions(cluster, group_client, [question], deadline, StorageGroupUnknown)


class CreationIndexes:
    """Remembers which meta log entry created each database, so that a backup notices one that was created again.

    It records only databases that are created while the cluster's format has no generation numbers, which otherwise
    serve this purpose. It is kept in memory only, and lacks the databases that came in a snapshot. Use it only in a
    turn of the node's runtime, which is one iteration of its event loop.
    """

    def __init__(self) -> None:
        self.by_path: Mapping[str, LogIndex] = {}

    def follow(self, before: MetaState, after: MetaState) -> None:
        """Update the indexes after the meta state has changed, by an entry or a snapshot."""
        if after.databases is before.databases:
            return
        kept = {path: self.by_path[path] for path in after.databases if path in self.by_path}
        if after.applied == before.applied + 1 and not supports(after.format, Feature.DATABASE_GENERATIONS):
            kept |= dict.fromkeys(set(after.databases).difference(before.databases), after.applied)
        self.by_path = kept


def created_since(state: MetaState, indexes: Mapping[str, LogIndex]) -> set[str]:
    """Return the databases that were created after the meta log entry that `state` has applied last.

    `indexes` has the log index that created each database, from the `CreationIndexes` of any node.
    """
    return {path for path, index in indexes.items() if index > state.applied}


def may_be_emptied(state: MetaState) -> bool:
    """True if a DROP that runs during a backup of this state may empty a data group before the meta log shows it."""
    return not supports(state.format, Feature.DATABASE_GENERATIONS)
