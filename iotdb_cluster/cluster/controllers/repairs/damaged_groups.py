"""The replicas of this node that need a repair, and the steps that all kinds of repair share."""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

import structlog

from iotdb_cluster.cluster.controllers.repairs.range_search import RangeSearch
from iotdb_cluster.cluster.controllers.startup.group_maker import (
    GroupMaker,
    committed_in,
)
from iotdb_cluster.cluster.datagroup.copies.copy_attempt import CheckFetched, CopyAttempt
from iotdb_cluster.cluster.datagroup.copies.installs import last_install
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.transfer.range_sources import Helper
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import Busy, Corruption, MalformedInput, UnknownGroup
from iotdb_cluster.pending import Pending
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.types.history import CommittedHistory
from iotdb_cluster.types.identity import GroupId, LogIndex, Node, NodeId
from iotdb_cluster.types.membership import Membership

log = structlog.get_logger()

PULLED_DIRECTORY = "repair"


@dataclass(slots=True)
class DamagedGroup:
    """The state of the repair of one replica. `recovered` is its log, or None while the replica is in use.

    `store` is set if the repair has closed a replica that was in use. If the replica could not be opened at all,
    `damaged_store` has what is left of its files.
    """

    damage: Corruption | None = None
    """What has kept the replica from opening."""
    recovered: RecoveredGroup | None = None
    store: GroupStore | None = None
    damaged_store: GroupStore | None = None
    attempts: int = 0
    retry_at_ms: int = 0
    search: RangeSearch = field(default_factory=RangeSearch)


class DamagedGroups:
    """The state of this node's repairs. Once the node has started, only the repair thread and its turns change it.

    `post_context` tells all data groups the position of the meta log and the removed nodes.
    """

    def __init__(
        self, context: Context, groups: DataGroups, maker: GroupMaker, post_context: Callable[[], None]
    ) -> None:
        self._context = context
        self._groups = groups
        self._maker = maker
        self._post_context = post_context
        self.by_group: dict[GroupId, DamagedGroup] = {}
        self.repair_counts: Counter[GroupId] = Counter()
        """How often each group was repaired since the start."""

    def other_voters(self, membership: Membership | None) -> list[NodeId]:
        return [] if membership is None else sorted(membership.all_voters - {self._context.me.identifier})

    def is_over(self, group: GroupId) -> bool:
        """True if the replica is in use without damage, or if this node has left the group."""
        member = self._groups.get(group)
        return self.by_group[group].recovered is None and (member is None or member.store.health.damage is None)

    def forget(self, group: GroupId) -> None:
        self.by_group.pop(group, None)
        self._maker.hooks.receiver.forget(group)
        self._context.disk.remove_directory(f"{PULLED_DIRECTORY}/{group}")

    def log(self, group: GroupId) -> RecoveredGroup:
        """Return the log of a damaged group. Raise `UnknownGroup` if its replica was dropped meanwhile."""
        recovered = self.by_group[group].recovered if group in self.by_group else None
        if recovered is None and self._groups.get(group) is None:
            raise UnknownGroup("this node has left the group")
        return recovered or self._context.runtime.journal.saved(group)

    async def offer_of(
        self, source: Node, group: GroupId, at_least: LogIndex, timeout_ms: int | None = None
    ) -> RemoteHistory:
        context = self._context
        recovered = await context.runtime.run_in_turn(lambda: self.log(group))
        data = await context.peers.offer_store(source, group, at_least, committed_in(recovered), timeout_ms=timeout_ms)
        offer = RemoteHistory.of(data, context.peers.list_periods)
        if offer.manifest.covered.index < at_least:
            raise MalformedInput(
                f"{source} offers the content of entry {offer.manifest.covered}, at least {at_least} is needed"
            )
        return offer

    async def check_source(self, source: Node, group: GroupId) -> None:
        """Raise a `RequestError` if the source does not respond, or has committed other entries than this replica.

        Its files would then replace the effects of entries that this replica has committed.
        """
        context = self._context
        answer: Pending[CommittedHistory | None] = Pending()
        context.peers.ask_history(source, group, answer.resolve)
        theirs = await answer
        if theirs is None:
            raise Busy(f"{source} has not said which entries it has committed")
        if committed_in(await context.runtime.run_in_turn(lambda: self.log(group))).contradicts(theirs):
            raise MalformedInput(
                f"{source} has committed other entries than this node: save this directory with 'backup --from-dir'"
            )

    def copy(
        self,
        group: GroupId,
        store: GroupStore,
        offer: RemoteHistory,
        helpers: Sequence[Helper],
        check: CheckFetched | None = None,
    ) -> CopyAttempt:
        report = partial(self._maker.hooks.receiver.note_copy, group)
        return CopyAttempt(
            self._context,
            group,
            store,
            offer,
            f"{PULLED_DIRECTORY}/{group}",
            report,
            helpers=helpers,
            check_fetched=check,
        )

    def reopen(self, group: GroupId, store: GroupStore) -> None:
        header = self._context.address_book.find(NodeId(group)) or Node("", 0, NodeId(group), 0)
        damaged = self.by_group[group]
        recovered = damaged.recovered
        assert recovered is not None, "the replica was closed"
        self._maker.hooks.receiver.forget(group)
        self._groups.add(self._maker.recovered_data_group(header, recovered, store))
        damaged.damage = None
        damaged.recovered = None
        damaged.store = None
        self._post_context()

    def note_repair(self, group: GroupId, source: Node, offer: RemoteHistory) -> None:
        self.repair_counts[group] += 1
        log.info("data_group_repaired", group=group, source=str(source), index=offer.manifest.covered.index)


def needed_index(recovered: RecoveredGroup) -> LogIndex:
    """Return the log index that the fetched files must cover.

    The damaged file may be a staged file of a move, which no repair fetches. So the files must cover every entry of the
    log that installs a move, which then need not be applied again.
    """
    return max(recovered.snapshot.index, last_install(recovered.entries))
