"""The status of a node for people and tools: the JSON of the extension call `report`.

A node reports only facts that it knows itself. Tools combine the reports of several nodes, and the package `health`
judges them. Readers ignore unknown fields, and earlier releases send fewer, so a new field needs a default.
"""

import dataclasses
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, cast, get_args, get_origin

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.buckets import bucket_of
from iotdb_cluster.types.disk import DirectorySize, WaitingSpace
from iotdb_cluster.types.formats import FORMAT_2
from iotdb_cluster.types.identity import GroupId, LogIndex, Node, NodeId, Term
from iotdb_cluster.types.replacements import AutomaticReplacement, Replacements, Succession
from iotdb_cluster.types.status.moved_values import NO_MOVES, MovedValues

CERTIFICATE_DAYS = "certificate_expiry_days"
RENEWAL_DAYS = "certificate_renewal_days"
"""The names of the metric samples for the days until a certificate expires, and until it should be renewed."""


@dataclass(frozen=True, slots=True)
class GroupReport:
    """One group as the reporting node sees it. `header` is None for the meta group."""

    header: NodeId | None
    role: str
    """`leader`, `follower`, `candidate` or `learner`."""
    leader: NodeId | None
    term: Term
    commit_index: LogIndex
    last_applied: LogIndex
    last_index: LogIndex
    members: tuple[NodeId, ...] = ()
    """Voters, ascending."""
    learners: tuple[NodeId, ...] = ()
    """Members without a vote, ascending."""
    regressed: tuple[NodeId, ...] = ()
    """From the leader that found them: the voters that have lost entries which they acknowledged, ascending."""
    diverged: tuple[NodeId, ...] = ()
    """From the leader that found them: the members that have committed entries which the group has lost, ascending."""
    may_lag_by_move: bool = False
    """True if this replica may be behind because it still copies the files of slots that move to its group."""
    leaderless_ms: int | None = None
    """The time since the node last found that the group had a leader. None if it has not since its start."""
    is_incomplete: bool = False
    """True if the replica has deleted old files to free disk space for copying another replica.

    It only votes until the copy has ended.
    """
    outgoing: tuple[NodeId, ...] = ()
    """The previous voters during a joint change, ascending. The group needs a majority of them, too."""


@dataclass(frozen=True, slots=True)
class MoveReport:
    """A move of slots from one data group to another, and how much of it this node has copied.

    `source` and `target` are the headers (first nodes) of the groups.
    """

    number: int
    source: NodeId
    target: NodeId
    slots: int
    state: str
    """`copying`; `fenced` while writes wait; then `moved` or `given up` until both groups have cleaned up."""
    total_bytes: int | None = None
    """Bytes to copy to this node; None if it is not in the target group or does not know yet."""
    copied_bytes: int = 0
    bytes_per_second: int = 0
    idle_ms: int = 0
    """The time since this node saw the move change its state, or worked on its files."""
    lacks_room: bool = False
    """True if the disk of this node is too full to copy the files of the move, or to divide them."""


@dataclass(frozen=True, slots=True)
class SnapshotReport:
    """A snapshot or a repair that this node copies, or has last tried to copy. Only the files that differ count."""

    total_bytes: int
    copied_bytes: int = 0
    has_failed: bool = False
    lacks_room: bool = False
    compared_bytes: int = 0
    """The size of the node's own files that it has compared with the source's. Until that is done, `total_bytes` is 0.
    """
    freed_bytes: int = 0
    """The disk space that the rest of the copy regains, because it replaces old files in steps."""

    @property
    def needed_bytes(self) -> int:
        """The free disk space that the copy needs in order to finish."""
        return self.total_bytes - self.copied_bytes - self.freed_bytes


@dataclass(frozen=True, slots=True)
class UnavailableReport:
    """The time range of a damaged file on this node, which no other member could supply at the last attempt to repair
    it.
    """

    header: NodeId
    database: str
    first: int
    last: int
    path: str
    """The file, within the directory of the node."""
    is_invalid: bool
    """True if the file has right checksums over wrong content."""
    awaited: tuple[NodeId, ...]
    """The members that may still have the points of this time range. They have not responded, or lag."""

    def seen(self, sees: Callable[[str], bool]) -> UnavailableReport:
        """Return the report without the database and the file path, unless `sees` says that the user may see the
        database.

        The path reveals the name of the database, too.
        """
        return self if sees(self.database) else dataclasses.replace(self, database="", path="")


@dataclass(frozen=True, slots=True)
class DifferenceReport:
    """A time range of a database in which this node's replica and that of `peer` differed after the same log entry."""

    header: NodeId
    peer: NodeId
    database: str
    first: int
    last: int
    """The first and the last time of all ranges that differ."""
    own_points: int
    peer_points: int
    """The points of each replica in these ranges."""
    is_outvoted: bool = False
    """True if a majority of equal replicas differs from this one in some of these ranges."""


@dataclass(frozen=True, slots=True)
class ComparisonReport:
    """How far the replica of this node was last found equal to those of all other voters."""

    age_s: int
    equal_before: int | None = None
    """The time before which all points were equal, or None if all points were."""
    database: str = ""
    """The database whose points at `equal_before` were not compared, or have differed."""


@dataclass(frozen=True, slots=True)
class DatabaseReport:
    """The placement and size of a database.

    Sizes count one replica. They are estimates, which may lag behind by 10 % or 4 KB in each data group.
    """

    group_limit: int
    """The maximum number of data groups that the database may use."""
    region_bytes: dict[NodeId, int]
    """The size of the database in each of its data groups, by the group's header (its first node)."""
    moving_bytes: int = 0
    """The bytes of the database that still have to move to another data group."""
    advice: str | None = None
    """What to do if the database keeps the nodes unbalanced."""


@dataclass(frozen=True, slots=True)
class QueryReport:
    """A continuous query, or a dropped one that still has losses (time ranges that may lack results)."""

    name: str
    is_dropped: bool = False
    is_failing: bool = False
    """True if its last run has failed or left out series, or its creator was dropped."""
    lag_s: float = 0
    """The time since the end of the query's oldest time window that is due, but not computed yet."""
    busy_s: float = 0
    """How long the query has had due work without catching up."""
    expiry_wait_s: int | None = None
    """How long expired points have been kept because this query has yet to read them; None if none are kept."""
    losses: int = 0
    error: str = ""
    expiring: tuple[str, ...] = ()
    """The databases whose expired points are kept for this query."""
    first_loss: str = ""

    def without_paths(self) -> QueryReport:
        return dataclasses.replace(self, error="", expiring=(), first_loss="")


@dataclass(frozen=True, slots=True)
class JobReport:
    """A job in the cluster's list, such as an MQTT subscriber."""

    kind: str
    name: str
    state: str = "working"
    """The state in the job's last report: `working`, `waiting`, `stopped` or `finished`."""
    troubles: tuple[str, ...] = ()
    """The values of `JobTrouble` that apply."""
    report_age_s: int = 0
    state_age_s: int = 0
    lag_s: int | None = None
    """How far the job's progress is behind the clock; None if it reports no progress."""
    drop_age_s: int | None = None
    """The time since the job last dropped data; None unless it counts as dropping."""
    reason: str = ""
    last_drop: str = ""

    def without_texts(self) -> JobReport:
        return dataclasses.replace(self, reason="", last_drop="")


@dataclass(frozen=True, slots=True)
class PipeReport:
    """A pipe that reads a database of this cluster, or writes to one. It may have ended with a dropped source."""

    name: str
    is_incoming: bool
    lag_s: int = 0
    """The replication lag: everything that the sending cluster had acknowledged this long ago is at the receiving one.
    """
    interval_s: int = 0
    leaves_out: bool = False
    left_out: str = ""
    losses: int = 0
    first_loss: str = ""
    holds_expiry: bool = False

    def without_paths(self) -> PipeReport:
        return dataclasses.replace(self, left_out="", first_loss="")


@dataclass(frozen=True, slots=True)
class RenameReport:
    """A rename that is running, or was interrupted. Its paths are empty for a user with limited rights."""

    id: int
    old: str = ""
    new: str = ""


@dataclass(frozen=True, slots=True)
class StartFileReport:
    """A damaged file that the node reads only at its start, such as a log segment. Its path names no database."""

    path: str
    rewritten_ms: int | None
    """How long ago the node rewrote the file from memory. None until it has done so."""


class FailureCause(StrEnum):
    """Why a background job of a replica, such as a compaction, waits."""

    PROOF = "proof"
    """The job would have lost or changed points."""
    MEMORY = "memory"
    """The machine has only its reserve of memory left."""
    DEATHS = "deaths"
    """The node has died during this job, several times in a row."""


@dataclass(frozen=True, slots=True)
class FailedJobReport:
    """A background job of a replica, such as a flush or a compaction, that has failed or is paused.

    Among the replica's jobs of one kind, it is the one with the most attempts. The error message names series, so it
    appears only in the node's log.
    """

    header: NodeId
    attempts: int
    retry_in_ms: int
    refuses_writes: bool = False
    """True for a flush, once the memory is full."""
    cause: str = FailureCause.PROOF.value
    """A value of `FailureCause`."""
    work: str = ""
    """The kind of job: `compaction`, `ordering` or `summaries`. It is empty if the cause is `FailureCause.PROOF`."""


@dataclass(frozen=True, slots=True)
class ProcessReport:
    """A process beside the node that keeps failing, or that cannot run on this processor."""

    name: str
    """`gateway` or `standard_sql`."""
    exits: int
    """How often it has exited lately."""
    exit_status: int
    """The status of its last exit; negative for a signal."""
    has_served: bool
    """False if it did not even start the last time."""


@dataclass(frozen=True, slots=True)
class DiskReport:
    """The speed of the disk of a node's log. The fields after `is_slow` are set only if `is_slow` is true."""

    running_sync_ms: int = 0
    """How long the node has been waiting for its disk at this moment."""
    is_slow: bool = False
    """True if the disk is far slower than those of a majority, or was so until recently (see `hold_ms`)."""
    is_stalling: bool = False
    """True if `sync_ms` and `others_sync_ms` are the times of stalls, not of usual syncs."""
    sync_ms: int = 0
    others_sync_ms: int = 0
    well_ms: int = 0
    """The time since the disk was last seen to be slow."""
    hold_ms: int = 0
    """The value that `well_ms` must reach before the node leads again."""


@dataclass(frozen=True, slots=True)
class LinkReport:
    """What a node has measured on its link to another one. 0 stands for no measurement."""

    round_trip_ms: int = 0
    lost_large_probes: int = 0
    """The number of consecutive packet-sized probes that were lost while small ones passed."""
    append_bytes: int = 0
    append_ms: int = 0
    """The size and the time of an append that has lately been slow."""


@dataclass(frozen=True, slots=True)
class ReplacementReport:
    """The automatic replacement of a member by a node with an empty directory at the same address."""

    address: str
    replaced: NodeId
    time_ms: int


@dataclass(frozen=True, slots=True)
class SuccessionReport:
    """An unfinished replacement in which a new node takes over from its predecessors, as the meta log records it."""

    successor: NodeId
    predecessors: tuple[NodeId, ...]


@dataclass(frozen=True, slots=True)
class ForeignCaller:
    """A node of another cluster that knows the secret, and expects a member of its own cluster at the reporting node's
    address.
    """

    node: Node
    cluster_id: str
    member: NodeId | None
    """The node that the caller expects at this address.

    None if the caller has restarted, and does not know its members yet.
    """

    @property
    def replace_command(self) -> str:
        """The command that gives the address back to the cluster of the caller."""
        return f"iotdb-cluster replace {'OLD_IDENTIFIER' if self.member is None else self.member}"


SECONDS = (0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""Upper bounds of the histogram buckets for durations."""


@dataclass(frozen=True, slots=True)
class Sample:
    """One metric of a node. The name follows the rules of Prometheus, without a prefix."""

    name: str
    labels: dict[str, str]
    value: float
    """The value of the metric. For a histogram of durations, it is their sum."""
    counts: tuple[int, ...] = ()
    """For durations: how many are in each bucket of `SECONDS`, and how many are longer."""


@dataclass(frozen=True, slots=True)
class ClockReport:
    """The last record in the meta log of the time of day on which the nodes agree."""

    time_ms: int = 0
    ahead_ms: int = 0
    """How far `time_ms` is ahead of the time by which points expire. It is negative if the clock has gone back."""
    has_unusual_jump: bool = False
    ignored_for_ms: int = 0
    """The running time that is left until expiry stops ignoring an unusual jump of the clock, and begins to catch up.
    """
    is_far_behind: bool = False


@dataclass(frozen=True, slots=True)
class CrowdedPath:
    """A path whose series take much of the memory of all series on a node."""

    path: str
    """The path, or an empty string if the reader may not see it."""
    text: str
    """The path as a statement names it."""
    series: int
    size_bytes: int
    level: int
    """The level at which these series have most different names. Root has 0."""
    tag: str = ""
    """The tag of line protocol for which that level stands, if any."""
    is_in_measurements: bool = False
    """True if that level is the last one."""


@dataclass(frozen=True, slots=True)
class HiddenAlias:
    """A series whose name is the alias of another series of its device. All is empty if the user may not see it."""

    device: str = ""
    device_text: str = ""
    """The device as it is written in a statement. So are `alias` and `name`."""
    alias: str = ""
    name: str = ""
    """The name of the series that has the alias."""


@dataclass(frozen=True, slots=True)
class SeriesReport:
    """The series of all replicas on a node, and their estimated memory."""

    count: int = 0
    size_bytes: int = 0
    limit_bytes: int = 0
    """The memory limit for series."""
    crowded_paths: tuple[CrowdedPath, ...] = ()
    """The paths whose series take the most memory, largest first."""
    hidden_aliases: tuple[HiddenAlias, ...] = ()
    """The first few, by path."""

    def seen(self, sees: Callable[[str], bool]) -> SeriesReport:
        paths = [
            crowded if sees(crowded.path) else dataclasses.replace(crowded, path="", text="")
            for crowded in self.crowded_paths
        ]
        hidden = [each if sees(each.device) else HiddenAlias() for each in self.hidden_aliases]
        return dataclasses.replace(self, crowded_paths=tuple(paths), hidden_aliases=tuple(hidden))


@dataclass(frozen=True, slots=True)
class Report:
    """The status of one node. `groups` begins with the meta group, then data groups by header."""

    node: Node
    client_port: int
    pid: int
    blind: bool
    """True if the node knows no partition table yet."""
    version: str
    cluster_name: str
    cluster_id: str | None
    """The id of the cluster in hexadecimal; None while the node knows no cluster."""
    table_version: LogIndex | None
    """Index of the meta entry that made the partition table; None while the node knows no cluster."""
    members: tuple[Node, ...] = ()
    """Nodes of the cluster, by identifier."""
    groups: tuple[GroupReport, ...] = ()
    slots: dict[NodeId, int] = field(default_factory=dict)
    """The number of slots of each data group, by the group's header (its first node)."""
    storage_groups: dict[str, NodeId] = field(default_factory=dict)
    """The data group that owns the slot of each database's name, given by the group's header (its first node)."""
    states: dict[NodeId, str] = field(default_factory=dict)
    """State of each node in the meta group: `joining`, `learner`, `voter` or `leaving`."""
    group_members: dict[NodeId, tuple[NodeId, ...]] = field(default_factory=dict)
    """Voters of each data group according to the meta log."""
    replica_num: int | None = None
    """How many members each data group should have; None while the node knows no cluster."""
    timestamp_precision: str | None = None
    """The unit of the times of points: `ms`, `us` or `ns`; None while the node knows no cluster."""
    change: str | None = None
    """The change that must end before nodes may be added or removed."""
    waits_for: dict[str, str] = field(default_factory=dict)
    """The seed nodes that a node without a cluster has not met yet, by address, each with the reason."""
    silent_seeds: tuple[str, ...] = ()
    """The addresses in `waits_for` at which no node has responded yet. These seed nodes may still start."""
    silent_ms: dict[NodeId, int] = field(default_factory=dict)
    """The time since this node last heard from each other member, if it has since its own start."""
    moves: tuple[MoveReport, ...] = ()
    """Moves that are not over."""
    slots_to_move: int = 0
    """Slots that still have to change their owner."""
    is_stopping: bool = False
    is_removed: bool = False
    """True if the node was removed from its cluster, and runs on without groups."""
    obstacle: str | None = None
    """What keeps the node from joining, or from having the member that it replaces removed, with the remedy."""
    awaits_confirmation: bool = False
    """True if the `obstacle` ends once a person has confirmed an earlier automatic replacement."""
    start_backlog: str | None = None
    """What the node still has to catch up with since its start, in words. None once it has."""
    disk_free_bytes: int = 0
    disk_reserve_bytes: int = 0
    """The free disk space below which the node refuses writes."""
    samples: tuple[Sample, ...] = ()
    rpc_port: int = 0
    """The second port for clients; 0 if the node does not serve it."""
    pg_port: int = 0
    """The port for standard SQL; 0 if the node does not serve it."""
    quorum_ms: int | None = None
    """How long a majority of the meta group took to confirm its leader; None if not measured or not confirmed."""
    newest_format: int = FORMAT_2
    """The newest format that the node reads."""
    cluster_format: int | None = None
    """The format that the cluster uses; None while the node knows no cluster, and from releases that do not record it.
    """
    format_conflicts: dict[str, str] = field(default_factory=dict)
    """Nodes that have no format in common with this one, by address, each with the reason."""
    databases: dict[str, DatabaseReport] = field(default_factory=dict)
    buckets: dict[str, tuple[NodeId, ...]] = field(default_factory=dict)
    """For each database that is spread over several data groups: the header (first node) of the group that owns each of
    its buckets (hash partitions).
    """
    group_bytes: dict[NodeId, int] = field(default_factory=dict)
    """The size of all databases in each data group."""
    unbalancing_databases: int = 0
    """How many databases keep the nodes unbalanced (`DatabaseReport.advice`), including those that the reader may not
    see.
    """
    client_ports: dict[NodeId, int] = field(default_factory=dict)
    """A port for clients of each member that this node has met since its start, itself included."""
    election_timeout_ms: int = 0
    """The setting `election_timeout_max_ms`."""
    cut_off_from: tuple[NodeId, ...] = ()
    """The nodes that run, but cannot call this one or cannot be called by it."""
    links: dict[NodeId, LinkReport] = field(default_factory=dict)
    """The measurements of this node's links, by the node at the other end."""
    damaged_groups: tuple[NodeId, ...] = ()
    """The data groups with a damaged file on this node. File names are left out: they reveal the names of databases."""
    start_files: tuple[StartFileReport, ...] = ()
    disputed_groups: tuple[NodeId, ...] = ()
    """The groups that this node has left, but whose replica it keeps, because the members' logs contradict each other
    and no majority decides between them.
    """
    leftover_groups: tuple[NodeId, ...] = ()
    """The groups whose replica here keeps a dropped database, because that database may hold rows of an existing one.
    """
    disagreeing_groups: tuple[NodeId, ...] = ()
    """The groups whose replica here is at another step of a move than the meta log."""
    unknown_databases: dict[str, int] = field(default_factory=dict)
    """The databases that a data group holds, but the meta log does not know, with their generations."""
    unknown_database_count: int = 0
    """The number of databases that only a data group knows, including those that the reader may not see."""
    awaited_nodes: tuple[Node, ...] = ()
    """The nodes that do not respond, and for which the first elections after the start wait although a majority
    responds.
    """
    purge_waits_ms: dict[NodeId, int] = field(default_factory=dict)
    """The groups that have not deleted a dropped database yet, with the time since this node learned of the DROP."""
    called_by: tuple[ForeignCaller, ...] = ()
    """The nodes of another cluster that take this address for their member."""
    foreign_members: dict[NodeId, str] = field(default_factory=dict)
    """The members at whose address a node of another cluster gave the last response, with the id of that cluster."""
    members_without_secret: tuple[Node, ...] = ()
    """The members that did not know this node's secret when it last called them."""
    refused_members: dict[NodeId, str] = field(default_factory=dict)
    """The members whose new connections this node refuses, each with the reason."""
    clones: dict[NodeId, str] = field(default_factory=dict)
    """The members of which a clone (a second process with the same identity) has called lately, each with the address
    of that call.
    """
    name_troubles: tuple[str, ...] = ()
    """The look-ups of other nodes' names that are slow or fail, in words."""
    snapshots: dict[NodeId, SnapshotReport] = field(default_factory=dict)
    """The snapshots and repairs that this node copies, by the header of the group."""
    unavailable_ranges: tuple[UnavailableReport, ...] = ()
    differences: tuple[DifferenceReport, ...] = ()
    comparisons: dict[NodeId, ComparisonReport] = field(default_factory=dict)
    """The last comparison of each replica with the other voters, by the header of the group.

    A replica has none until it has compared all its databases since its start.
    """
    disk: DiskReport = DiskReport()
    ballast_bytes: int = 0
    """The part of `disk_free_bytes` that this node reserves in placeholder files (ballast), which `df` shows as used.
    """
    is_disk_overstated: bool = False
    """True if the file system grants less space than `df` shows, as under a quota."""
    waiting_space: tuple[WaitingSpace, ...] = ()
    """While the disk is low, the space that deleted points still take."""
    avoids_leading: bool = False
    """The setting `avoid_leading`."""
    continuous_queries: tuple[QueryReport, ...] = ()
    jobs: tuple[JobReport, ...] = ()
    zone: str | None = None
    """The setting `zone`."""
    zones: dict[NodeId, str] = field(default_factory=dict)
    """The setting `zone` of each member that has one, according to the meta log."""
    successors: dict[NodeId, NodeId] = field(default_factory=dict)
    """The members that are being replaced, each with the newest node that has joined in its place."""
    successions: tuple[SuccessionReport, ...] = ()
    """The replacements with a takeover. Several may name the same predecessor."""
    unconfirmed_replacements: tuple[ReplacementReport, ...] = ()
    removed_members: tuple[Node, ...] = ()
    """The removed nodes that this one has known as members."""
    failing_processes: tuple[ProcessReport, ...] = ()
    renames: tuple[RenameReport, ...] = ()
    pipes: tuple[PipeReport, ...] = ()
    overload_refusals: int = 0
    """The requests that this node has refused in its present overload. 0 after ten minutes without one."""
    clock: ClockReport = ClockReport()
    time_zone_version: str = ""
    """The release of the IANA database that the node follows."""
    time_zone_digests: dict[str, str] = field(default_factory=dict)
    """For the named time zones that the node has used, a digest of their rules."""
    series: SeriesReport = SeriesReport()
    refused_write_age_s: int | None = None
    """The time since the node's latest entry in SHOW REFUSED WRITES. None without one.

    Users and causes are left out, because a report needs no login.
    """
    moved_values: MovedValues = NO_MOVES
    """The moves that gateways and MQTT subscribers have reported to this node since its start."""
    far_move_age_s: int | None = None
    """The time since the last of these reports that `is_problem`."""
    has_gateway: bool = False
    """True while the HTTP gateway beside the node serves."""
    gateway_url: str = ""
    """The URL at which a browser reaches that gateway. It is empty without one, and from nodes of 0.13.0."""
    copy_floor_bytes: int = 0
    """The free disk space that a copy of files must leave.

    It exceeds the reserve while expired points are kept for continuous queries, because a low disk would end that wait.
    """
    unprepared_files: int = 0
    """The data files that wait for a summary or for compaction. The newest ones always do."""
    undecided_disputes: int = 0
    """The number of the node's notes on disputes (replicas with different points) in which one version of the points
    may have been lost before a person chose between them.
    """
    kept_log_bytes: int = 0
    """The size of the log entries that the node keeps in archives for members that are off or far behind."""
    needed_series_bytes: int = 0
    """The memory that this node's series would take after a change of the cluster.

    It is 0 unless the change is waiting because the node lacks that memory.
    """
    failed_compactions: tuple[FailedJobReport, ...] = ()
    failed_flushes: tuple[FailedJobReport, ...] = ()
    pending_files: dict[str, int] = field(default_factory=dict)
    """About how many data files wait for each kind of background work."""
    kept_directories: dict[str, DirectorySize] = field(default_factory=dict)
    """While the disk is low, the sizes of the node's directories `left-*` and `damaged`, by name."""
    joining: tuple[NodeId, ...] = ()
    """The members that were added, and do not have all their data yet."""
    bytes_to_move: dict[NodeId, int] = field(default_factory=dict)
    """The data that a leaving member still holds, and that any other member will receive, according to the meta log."""

    @property
    def meta(self) -> GroupReport | None:
        """The meta group, if this node is in it."""
        return next((group for group in self.groups if group.header is None), None)

    @property
    def age(self) -> tuple[LogIndex, LogIndex]:
        """How far the meta log of the reporting node has come. A newer report compares as greater."""
        version = -1 if self.table_version is None else self.table_version
        return version, -1 if self.meta is None else self.meta.last_applied

    @property
    def is_disk_full(self) -> bool:
        return self.disk_free_bytes < self.disk_reserve_bytes

    @property
    def certificate_days(self) -> float | None:
        """The days until the certificate of the node or of its gateway expires, whichever is first; None if unknown."""
        return next((each.value for each in self.samples if each.name == CERTIFICATE_DAYS), None)

    @property
    def is_renewal_due(self) -> bool:
        """True if the node says that a certificate should be renewed."""
        return any(each.name == RENEWAL_DAYS and each.value <= 0 for each in self.samples)

    @property
    def replacements(self) -> Replacements:
        """The meta log's records of replacements. A report does not say which of them a person has ordered."""
        return Replacements(
            self.successors,
            tuple(Succession(record.successor, record.predecessors) for record in self.successions),
            tuple(
                AutomaticReplacement(one.address, one.replaced, one.time_ms) for one in self.unconfirmed_replacements
            ),
        )

    def predecessors_of(self, node: NodeId) -> list[Node]:
        """Return the members in whose place a node has joined, according to the meta log."""
        replaced = self.replacements.predecessors_of(node)
        return [member for member in self.members if member.identifier in replaced]

    def snapshot_of(self, header: NodeId | None) -> SnapshotReport | None:
        return None if header is None else self.snapshots.get(header)

    def database_of(self, device: str) -> str | None:
        path = device
        while path and path not in self.storage_groups:
            path = path.rpartition(".")[0]
        return path or None

    def header_of(self, device: str) -> NodeId | None:
        """Return the header (first node) of a device's data group; None if the device is in no database."""
        path = self.database_of(device)
        if path is None:
            return None
        return self.buckets[path][bucket_of(device)] if path in self.buckets else self.storage_groups[path]

    def bytes_on(self, node: NodeId) -> int:
        return sum(size for header, size in self.group_bytes.items() if node in self.group_members.get(header, ()))

    def share_of(self, node: NodeId) -> float:
        """Return the fraction of all data of which a node has a replica."""
        return self.bytes_on(node) / max(1, sum(self.group_bytes.values()))

    def seen(self, sees: Callable[[str], bool]) -> Report:
        """Return the report for a user with limited rights.

        It omits the names of the databases for which `sees` is false, and the error texts of all continuous queries,
        jobs and pipes, because these may name any series.
        """
        names = ("storage_groups", "databases", "buckets", "unknown_databases")
        kept: dict[str, Any] = {name: {k: v for k, v in getattr(self, name).items() if sees(k)} for name in names}
        kept["unavailable_ranges"] = tuple(each.seen(sees) for each in self.unavailable_ranges)
        kept["differences"] = tuple(_named_if_seen(each, sees) for each in self.differences)
        kept["comparisons"] = {header: _named_if_seen(each, sees) for header, each in self.comparisons.items()}
        kept["renames"] = tuple(RenameReport(rename.id) for rename in self.renames)
        # A message may name any series, also of a database that the user sees only in part.
        queries = tuple(query.without_paths() for query in self.continuous_queries)
        jobs = tuple(job.without_texts() for job in self.jobs)
        pipes = tuple(pipe.without_paths() for pipe in self.pipes)
        series = self.series.seen(sees)
        return dataclasses.replace(self, **kept, continuous_queries=queries, jobs=jobs, pipes=pipes, series=series)

    def to_json(self) -> str:
        # `dataclasses.asdict` would copy every number first.
        return json.dumps(self, default=lambda it: {name: getattr(it, name) for name in it.__slots__}, sort_keys=True)

    @classmethod
    def from_json(cls, text: str) -> Report:
        """Parse a report. Unknown fields are ignored."""
        try:
            return cast(Report, _parse_report(json.loads(text)))
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise MalformedInput(f"not the report of a node: {error!r}") from error


def _named_if_seen[OfDatabase: (DifferenceReport, ComparisonReport)](
    report: OfDatabase, sees: Callable[[str], bool]
) -> OfDatabase:
    return report if not report.database or sees(report.database) else dataclasses.replace(report, database="")


def group_name(header: NodeId | GroupId | None) -> str:
    """Return the name of a group for people: `meta` or `data <header>`."""
    return "meta" if header is None else f"data {header}"


def _parser(kind: Any) -> Callable[[Any], Any]:
    """Return a function that turns parsed JSON into a value of this type."""
    if dataclasses.is_dataclass(kind) and isinstance(kind, type):
        fields = {each.name: _parser(each.type) for each in dataclasses.fields(kind)}
        return lambda raw: kind(**{name: fields[name](value) for name, value in raw.items() if name in fields})
    if get_origin(kind) is tuple:
        item = _parser(get_args(kind)[0])
        return lambda raw: tuple(map(item, raw))
    if get_origin(kind) is dict:
        key, item = str if get_args(kind)[0] is str else int, _parser(get_args(kind)[1])
        return lambda raw: {key(name): item(value) for name, value in raw.items()}
    return lambda raw: raw


_parse_report = _parser(Report)
