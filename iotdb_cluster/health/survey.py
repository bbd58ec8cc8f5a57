"""Collects the reports of all nodes into a survey, which is the input of the health checks and of `status`."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import cached_property

from iotdb_cluster.errors import LookUpFailed, NotAuthenticated, RemoteError, RequestError, StatusCode, TlsFailed
from iotdb_cluster.types.formats import FORMAT_2, MINIMUM_FORMAT
from iotdb_cluster.types.identity import LogIndex, Node, NodeId, Term, address_text
from iotdb_cluster.types.membership import majority_of
from iotdb_cluster.types.status.report import GroupReport, Report

ASKED_AT_ONCE = 32
ANSWER_TIMEOUT_MS = 2_000
"""How long a node may take for its report, and a majority for its confirmation."""


@dataclass(frozen=True, slots=True)
class GroupSurvey:
    """One group, as its responding members see it. `header` is None for the meta group."""

    header: NodeId | None
    views: Mapping[NodeId, GroupReport]
    voters: tuple[NodeId, ...]

    @property
    def term(self) -> Term:
        return max((view.term for view in self.views.values()), default=0)

    @property
    def commit(self) -> LogIndex:
        return max((view.commit_index for view in self.views.values()), default=0)

    @property
    def leader(self) -> NodeId | None:
        """Return the leader of the highest term, or None if no responding member knows it."""
        named = (view.leader for view in self.views.values() if view.term == self.term)
        return next((leader for leader in named if leader is not None), None)

    @property
    def learners(self) -> tuple[NodeId, ...]:
        """Return the learners according to the member with the most recent log."""
        views = sorted(self.views.values(), key=lambda view: (view.commit_index, view.last_index))
        return views[-1].learners if views else ()

    @property
    def voter_sets(self) -> list[tuple[NodeId, ...]]:
        """Return the sets of nodes of which the group needs a majority. There are two during a joint change."""
        views = sorted(self.views.values(), key=lambda view: (view.commit_index, view.last_index))
        return [self.voters, views[-1].outgoing] if views and views[-1].outgoing else [self.voters]

    @property
    def is_led(self) -> bool:
        """Tell whether the group has a leader: a member says that it leads, or the named leader cannot be asked.

        Followers go on naming a leader that has stepped down, until their election timeout.
        """
        is_elsewhere = self.leader is not None and self.leader not in self.views
        return is_elsewhere or any(view.role == "leader" for view in self.views.values())

    @property
    def uncommitted(self) -> int:
        """Return the number of uncommitted entries in the leader's log, or 0 if no leader responds."""
        leading = [view for view in self.views.values() if view.role == "leader"]
        return max(0, max(leading, key=lambda view: view.term).last_index - self.commit) if leading else 0


@dataclass(frozen=True)
class HealthSurvey:
    """The reports of a cluster's nodes at one moment, with the facts that the health checks derive from them.

    `answers` may include reports from nodes of other clusters. The first report that has a cluster ID decides which
    cluster the survey describes.

    One survey cannot tell an election from an outage, or a busy replica from one that is behind. `ProgressWatch`
    compares surveys, and fills in `stalled_s` and `behind_s`.
    """

    answers: Sequence[Report]
    refusals: Mapping[tuple[str, int], str] = field(default_factory=dict)
    """Why the request for a report has failed at a meta port, if a cause is known, such as TLS or a failed look-up."""
    stalled_s: Mapping[NodeId | None, float] = field(default_factory=dict)
    """The groups that have committed nothing for too long.

    The value is a lower bound on how long, and the key is the group's header (its first node).
    """
    behind_s: Mapping[tuple[NodeId | None, NodeId], float] = field(default_factory=dict)
    """The voters that have lagged behind their group for too long.

    The value is a lower bound on how long, and the key is the group's header (its first node) and the voter.
    """

    @cached_property
    def newest(self) -> Report:
        """Return the report with the newest meta log. That report decides which nodes count as members.

        If nodes of several clusters have responded, only the cluster that was named first counts.
        """
        first = next((each for each in self.answers if each.cluster_id is not None), None)
        if first is None:
            return self.answers[0]
        return max((each for each in self.answers if each.cluster_id == first.cluster_id), key=lambda each: each.age)

    @property
    def members(self) -> tuple[Node, ...]:
        return self.newest.members or (self.newest.node,)

    @cached_property
    def reports(self) -> dict[NodeId, Report]:
        """Return the reports of the members that respond, in the order of `members`."""
        own = {each.node: each for each in self.answers if each.cluster_id in (None, self.newest.cluster_id)}
        return {member.identifier: own[member] for member in self.members if member in own}

    @property
    def silent(self) -> list[Node]:
        """Return the members from which there is no report."""
        return [member for member in self.members if member.identifier not in self.reports]

    def answer_at(self, member: Node) -> Report | None:
        """Return the report of whichever node runs at this member's address, even if it is a different node."""
        return next((each for each in self.answers if each.node.meta_address == member.meta_address), None)

    def stranger_at(self, member: Node) -> Report | None:
        """Return the report of a node that runs at this member's address but is not in this cluster, or None."""
        answer = self.answer_at(member)
        if answer is None or answer.node.identifier in self.reports or answer.cluster_id == self.newest.cluster_id:
            return None
        return answer

    def state_of(self, node: NodeId) -> str:
        """Return a member's state in the meta group: `joining`, `learner`, `voter` or `leaving`."""
        return self.newest.states.get(node, "voter")

    def is_leaving(self, member: Node) -> bool:
        return self.state_of(member.identifier) == "leaving"

    def is_arriving(self, member: Node) -> bool:
        """Tell whether a member has been added, but has no place on the ring (the order of nodes) yet.

        A successor gets its place shortly before its vote, so a learner may have one.
        """
        is_new = self.state_of(member.identifier) in ("joining", "learner")
        return is_new and member.identifier not in self.newest.slots

    @property
    def staying(self) -> list[Node]:
        """Return the members that have a place on the ring, and are not leaving."""
        return [member for member in self.members if not self.is_leaving(member) and not self.is_arriving(member)]

    def silent_ms(self, node: NodeId) -> int | None:
        """Return the time since any responding node last heard from a member, or None if none of them knows."""
        return min((each.silent_ms[node] for each in self.reports.values() if node in each.silent_ms), default=None)

    def addresses_of(self, nodes: Iterable[NodeId]) -> str:
        """Format the meta addresses of these nodes as a comma-separated list for a message.

        A node and its successor may share an address. That address is listed once if both are meant, and otherwise
        with the identifier of the one that is. A node that is not a member is named only by its identifier.
        """
        meant = list(nodes)
        by_identifier = {member.identifier: member for member in self.members}

        def name_of(node: NodeId) -> str:
            if (member := by_identifier.get(node)) is None:
                return f"node {node}"
            is_ambiguous = any(other.identifier not in meant for other in self.others_at(member))
            return address_text(member.meta_address) + (f" (node {node})" if is_ambiguous else "")

        return ", ".join(dict.fromkeys(map(name_of, meant)))

    def others_at(self, member: Node) -> list[Node]:
        """Return the other members that have this member's address. At most one node can run at an address."""
        return [other for other in self.members if other != member and other.meta_address == member.meta_address]

    def startable(self, nodes: Iterable[NodeId]) -> list[NodeId]:
        """Return the given members that do not respond, except those whose address another member has taken over."""
        wanted = set(nodes)
        return [
            member.identifier
            for member in self.silent
            if member.identifier in wanted
            and not any(other.identifier in self.reports for other in self.others_at(member))
        ]

    def was_removed(self, node: NodeId) -> bool:
        """Tell whether some member remembers that the cluster has removed this node."""
        return any(removed.identifier == node for report in self.reports.values() for removed in report.removed_members)

    @cached_property
    def groups(self) -> dict[NodeId | None, GroupSurvey]:
        """Return every group that a report or the partition table names: the meta group, then data groups by header."""
        views: dict[NodeId | None, dict[NodeId, GroupReport]] = {header: {} for header in self.newest.slots}
        for node, report in sorted(self.reports.items()):
            for view in report.groups:
                views.setdefault(view.header, {})[node] = view
        headers = sorted(views, key=lambda header: (header is not None, header or 0))
        return {header: GroupSurvey(header, views[header], self._voters(header, views[header])) for header in headers}

    def _voters(self, header: NodeId | None, views: Mapping[NodeId, GroupReport]) -> tuple[NodeId, ...]:
        """Return a group's voters according to the member with the most recent log, or else to the meta log."""
        informed = [view for view in views.values() if view.members]
        if informed:
            return max(informed, key=lambda view: (view.commit_index, view.last_index)).members
        return () if header is None else self.newest.group_members.get(header, ())

    @property
    def needed_groups(self) -> list[GroupSurvey]:
        """Return the groups that must work for the cluster to be healthy.

        A data group is left out if its header node has left, or is leaving and owns no more slots, because such a group
        is about to be dissolved. Before the bootstrap, the list is empty.
        """
        if self.awaits_bootstrap:
            return []
        headers = {header for header, slots in self.newest.slots.items() if slots or self.state_of(header) != "leaving"}
        return [group for header, group in self.groups.items() if header is None or header in headers]

    @property
    def leftover_groups(self) -> set[NodeId]:
        """Return the groups that keep a dropped database, because it may hold rows of a database that still exists."""
        return {header for report in self.reports.values() for header in report.leftover_groups}

    def has_lost_majority(self, group: GroupSurvey) -> bool:
        """Tell whether the group has no leader, and too few of its voters respond to elect one."""
        return not group.is_led and bool(self.voters_without_majority(group))

    def voters_without_majority(self, group: GroupSurvey) -> tuple[NodeId, ...]:
        """Return a set of the group's voters of which too few respond, or an empty tuple."""
        silent = {member.identifier for member in self.silent}
        return next((voters for voters in group.voter_sets if len(set(voters) - silent) < majority_of(len(voters))), ())

    def is_stalled(self, group: GroupSurvey) -> bool:
        return group.header in self.stalled_s or self.has_lost_majority(group)

    @property
    def lacks_quorum(self) -> bool:
        """Tell whether the meta group is unable to commit."""
        return None in self.groups and self.is_stalled(self.groups[None])

    @property
    def awaits_bootstrap(self) -> bool:
        """Tell whether the surveyed node has never been in a cluster.

        A restarted node also does not know its cluster for a while (`Report.blind`), but it still has its groups.
        """
        return self.newest.blind and (bool(self.newest.waits_for) or not self.newest.groups)

    @property
    def format(self) -> int:
        """Return the format version that the cluster uses."""
        return max(each.cluster_format or min(FORMAT_2, each.newest_format) for each in self._informants)

    @property
    def is_upgrading(self) -> bool:
        """Tell whether the newest format that some node supports differs from the format that the cluster uses.

        The result is False while the node of the newest report does not know its cluster (`Report.blind`).
        """
        used = self.format
        return not self.newest.blind and any(each.newest_format != used for each in self._informants)

    @property
    def format_conflicts(self) -> dict[str, str]:
        """Return the nodes whose release is too old for the others, by address, each with the reason.

        Both sides of a conflict report it, so only the reports of recent releases count. A node of a second cluster is
        left out, too. It may have a newer format, and an upgrade would be the wrong remedy for that.
        """
        recent = [each for each in self._informants if each.newest_format >= MINIMUM_FORMAT]
        reported = {address: why for each in recent for address, why in each.format_conflicts.items()}
        strangers = {address_text(node.meta_address) for node in self.silent if self.stranger_at(node) is not None}
        return {address: why for address, why in reported.items() if address not in strangers}

    @property
    def _informants(self) -> list[Report]:
        """Return the reports of the members, plus the newest report.

        The list is therefore never empty, even if the only responding node was removed a moment ago.
        """
        return [self.newest, *self.reports.values()]


def take_survey(
    first: Report,
    addresses: Callable[[HealthSurvey], Iterable[tuple[str, int]]],
    ask: Callable[[tuple[str, int]], Report | None],
) -> HealthSurvey:
    """Build a survey by collecting reports from the other members of the cluster that the report `first` describes.

    `addresses` returns the addresses at which the silent members of a survey may be found. A response may name more
    members or addresses, so the search continues until there is nobody left to ask.
    """
    survey, asked = HealthSurvey([first]), set[tuple[str, int]]()
    while survey.silent and (new := [address for address in dict.fromkeys(addresses(survey)) if address not in asked]):
        asked.update(new)
        with ThreadPoolExecutor(max_workers=ASKED_AT_ONCE) as pool:
            survey = HealthSurvey([*survey.answers, *filter(None, pool.map(ask, new))])
    return survey


def refusal_text(error: RequestError, address: tuple[str, int]) -> str | None:
    """Explain a failed call to a meta port if the cause is TLS, DNS or a denied permission, or else return None."""
    if isinstance(error, TlsFailed | LookUpFailed | NotAuthenticated):
        return error.message
    if isinstance(error, RemoteError) and error.code == StatusCode.NO_PERMISSION_ERROR:
        return f"{address_text(address)}: {error.message}"
    return None
