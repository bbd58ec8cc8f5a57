"""The data groups that this node is in."""

from collections.abc import Iterator

from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.replication.runtime import Runtime
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.identity import GroupId

SHARE_EVERY_MS = 50
"""The interval at which the memory limit is divided among the groups. Doing it in each turn would slow down small
writes.
"""


def is_outvoted_follower(member: DataGroupMember) -> bool:
    """Tell whether a replica must serve no query, because it is a follower whose data differs from that of a majority.

    An outvoted leader serves until it has handed its group over. So the group stays readable even if each replica is
    outvoted in some time range.
    """
    return member.store.history.disputes.is_outvoted and not member.raft.is_leader


class DataGroups:
    """The replicas of data groups on this node, by group. Only a turn changes them, and any thread may read them."""

    def __init__(self, runtime: Runtime, memtable_limit_bytes: int) -> None:
        """Create an empty collection. The groups will share `memtable_limit_bytes` according to their use."""
        self._runtime = runtime
        self._memtable_limit_bytes = memtable_limit_bytes
        self._members: dict[GroupId, DataGroupMember] = {}
        """The replicas by group. The dictionary is replaced with each change, so that readers need no lock."""
        self._share_at_ms = 0
        runtime.after_turns(self._after_turn)

    def __iter__(self) -> Iterator[DataGroupMember]:
        """Iterate over this node's replicas, in ascending order of their group ids."""
        return iter(self._members.values())

    def __len__(self) -> int:
        return len(self._members)

    def get(self, group: GroupId) -> DataGroupMember | None:
        """The member of a group for Raft calls, even if its replica is still empty."""
        return self._members.get(group)

    def serving(self, group: GroupId) -> DataGroupMember | None:
        """The member of a group, or None while its replica is empty or incomplete: then other nodes have the data."""
        member = self._members.get(group)
        if member is None or member.raft.membership is None or member.store.awaited is not None:
            return None
        return member

    def reading(self, group: GroupId) -> DataGroupMember | None:
        """Return the replica that may answer queries of a group here, or None if other nodes must.

        That excludes a replica that is empty or incomplete. It also excludes one that is damaged, or an outvoted
        follower, unless the group has only one voter.
        """
        member = self.serving(group)
        if member is None or member.raft.membership is None:
            return member
        is_sound = member.store.health.damage is None and not is_outvoted_follower(member)
        return member if is_sound or len(member.raft.membership.all_voters) == 1 else None

    def note_damage(self, path: str, why: str) -> None:
        """Record that the data file at `data/GROUP/...` is damaged, so that its group gets repaired."""
        member, name = self._owner_of(path)
        if member is not None:
            member.store.health.note_damage(name, why)

    def data_file_at(self, path: str) -> DataFile | None:
        """Return the manifest's record of the data file at `data/GROUP/...`, or None if no manifest here lists that
        file.
        """
        member, name = self._owner_of(path)
        return None if member is None else member.store.files.data_file(name)

    def _owner_of(self, path: str) -> tuple[DataGroupMember | None, str]:
        """The member with the directory of a file, and the path inside that directory."""
        _, group, name = path.split("/", 2)
        return self._members.get(GroupId(int(group))), name

    def add(self, member: DataGroupMember) -> None:
        self._members = dict(sorted({**self._members, member.group: member}.items()))
        self._share_memory()
        self._runtime.add(member)

    def remove(self, group: GroupId) -> None:
        self._runtime.remove(group)
        self._members = {each: member for each, member in self._members.items() if each != group}
        self._share_memory()

    def _after_turn(self, now_ms: int) -> None:
        if now_ms >= self._share_at_ms:
            self._share_at_ms = now_ms + SHARE_EVERY_MS
            self._share_memory()

    def _share_memory(self) -> None:
        """Divide the memory limit: each group may fill what the others leave free, and at least an equal share.

        So once the node's memory is full, the groups that have more than an equal share flush. Often one group gets all
        writes. With all the memory, it writes fewer and larger files, which need fewer compactions.
        """
        used = [(member.store, member.store.memory_bytes) for member in self]
        free_bytes = self._memtable_limit_bytes - sum([own_bytes for _, own_bytes in used])
        for store, own_bytes in used:
            store.jobs.memtable_limit_bytes = max(self._memtable_limit_bytes // len(used), own_bytes + free_bytes)
