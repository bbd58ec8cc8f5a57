"""The status of a node for people and tools: the JSON of the extension call `report`.

A node reports only what it knows itself. Tools combine the reports of several nodes.
"""

import dataclasses
import json
from dataclasses import dataclass, field
from typing import Any

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.formats import FORMAT_1, FORMAT_2
from iotdb_cluster.types.identity import GroupId, LogIndex, Node, NodeId, Term

NO_ANSWER_YET = "no answer yet"
CERTIFICATE_DAYS = "certificate_expiry_days"
"""The name of a `Sample`."""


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


@dataclass(frozen=True, slots=True)
class MoveReport:
    """A move of slots between the groups of two headers, and how much of it this node has copied."""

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


SECONDS = (0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""Upper bounds of the histogram buckets for durations."""


@dataclass(frozen=True, slots=True)
class Sample:
    """One metric of a node. The name follows the rules of Prometheus, without a prefix."""

    name: str
    labels: dict[str, str]
    value: float
    """For durations: their sum."""
    counts: tuple[int, ...] = ()
    """For durations: how many are in each bucket of `SECONDS`, and how many are longer."""


@dataclass(frozen=True, slots=True)
class Report:
    """The status of one node. `groups` begins with the meta group, then data groups by header."""

    node: Node
    client_port: int
    pid: int
    blind: bool
    """The node knows no partition table yet."""
    version: str
    cluster_name: str
    cluster_id: str | None
    """Hexadecimal; None while blind."""
    table_version: LogIndex | None
    """Index of the meta entry that made the partition table; None while blind."""
    members: tuple[Node, ...] = ()
    """Nodes of the cluster, by identifier."""
    groups: tuple[GroupReport, ...] = ()
    slots: dict[NodeId, int] = field(default_factory=dict)
    """Number of slots of each header."""
    storage_groups: dict[str, NodeId] = field(default_factory=dict)
    """Storage groups and the headers of their data groups."""
    states: dict[NodeId, str] = field(default_factory=dict)
    """State of each node in the meta group: `joining`, `learner`, `voter` or `leaving`."""
    group_members: dict[NodeId, tuple[NodeId, ...]] = field(default_factory=dict)
    """Voters of each data group according to the meta log."""
    replica_num: int | None = None
    """How many members each data group should have; None while blind."""
    timestamp_precision: str | None = None
    """The unit of the times of points: `ms`, `us` or `ns`; None while blind."""
    change: str | None = None
    """The change that must end before nodes may be added or removed."""
    waits_for: dict[str, str] = field(default_factory=dict)
    """Seed nodes that a blind node has not met, by address, and the reasons. For those that may still start, the reason
    begins with `NO_ANSWER_YET`."""
    silent_ms: dict[NodeId, int] = field(default_factory=dict)
    """Only from the meta group's leader: time since the last answer of each other member."""
    moves: tuple[MoveReport, ...] = ()
    """Moves that are not over."""
    slots_to_move: int = 0
    """Slots that still have to change their owner."""
    is_stopping: bool = False
    disk_free_bytes: int = 0
    disk_reserve_bytes: int = 0
    """Below this much free disk the node takes no writes."""
    samples: tuple[Sample, ...] = ()
    rpc_port: int = 0
    """The second port for clients; 0 if the node does not serve it."""
    quorum_ms: int | None = None
    """How long a majority of the meta group took to confirm its leader; None if not measured or not confirmed."""
    newest_format: int = FORMAT_2
    """The newest format that the node reads."""
    cluster_format: int | None = None
    """The format that the cluster uses; None while blind, and from releases that do not record it."""
    format_conflicts: dict[str, str] = field(default_factory=dict)
    """Nodes that have no format in common with this one, by address, each with the reason."""

    @property
    def meta(self) -> GroupReport | None:
        """The meta group, if this node is in it."""
        return next((group for group in self.groups if group.header is None), None)

    def to_json(self) -> str:
        return json.dumps(dataclasses.asdict(self), sort_keys=True)

    @classmethod
    def from_json(cls, text: str) -> "Report":
        """Parse a report. Unknown fields are ignored."""
        try:
            raw: dict[str, Any] = json.loads(text)
            return cls(
                **_known(cls, raw)
                | {
                    "node": _node(raw["node"]),
                    "newest_format": raw.get("newest_format", FORMAT_2 if "timestamp_precision" in raw else FORMAT_1),
                    "members": tuple(_node(member) for member in raw["members"]),
                    "groups": tuple(
                        GroupReport(**_known(GroupReport, group) | _nodes_of(group, "members", "learners"))
                        for group in raw["groups"]
                    ),
                    "slots": _by_node(raw["slots"]),
                    "states": _by_node(raw.get("states", {})),
                    "group_members": {
                        header: tuple(members) for header, members in _by_node(raw.get("group_members", {})).items()
                    },
                    "silent_ms": _by_node(raw.get("silent_ms", {})),
                    "samples": tuple(
                        Sample(**_known(Sample, each) | {"counts": tuple(each["counts"])})
                        for each in raw.get("samples", ())
                    ),
                    "moves": tuple(MoveReport(**_known(MoveReport, move)) for move in raw.get("moves", ())),
                }
            )
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise MalformedInput(f"not the report of a node: {error!r}") from error


def group_name(header: NodeId | GroupId | None) -> str:
    """The name of a group for people: `meta` or `data <header>`."""
    return "meta" if header is None else f"data {header}"


def counted(count: int, noun: str) -> str:
    """`1 slot`, `2 slots`: for nouns with a regular plural."""
    return f"{count} {plural(count, noun)}"


def plural(count: int, noun: str) -> str:
    """`slot` or `slots`, for numbers that are formatted otherwise."""
    return noun if count == 1 else f"{noun}s"


def _by_node(raw: dict[str, Any]) -> dict[NodeId, Any]:
    """JSON keys are strings."""
    return {NodeId(int(identifier)): value for identifier, value in raw.items()}


def _nodes_of(raw: dict[str, Any], *names: str) -> dict[str, Any]:
    return {name: tuple(raw.get(name, ())) for name in names}


def _node(raw: dict[str, Any]) -> Node:
    return Node(**_known(Node, raw))


def _known(kind: type, raw: dict[str, Any]) -> dict[str, Any]:
    names = {item.name for item in dataclasses.fields(kind)}
    return {name: value for name, value in raw.items() if name in names}
