"""Finds groups that commit nothing and replicas that stay behind, by comparing surveys over time.

A single survey is not enough. Reports are collected at slightly different moments while clients write, so their log
indexes differ even in a healthy cluster, and a group without a leader may simply be holding an election. So each group
and each voter gets a goal, which is a log index that it must reach in time. This method needs only the indexes that
nodes of every release report.
"""

import threading
from dataclasses import dataclass, replace
from typing import NamedTuple

from iotdb_cluster.health.survey import GroupSurvey, HealthSurvey
from iotdb_cluster.types.identity import LogIndex, NodeId

PATIENCE_S = 5.0
"""The time that a group or a voter has to reach its goal. It is extended if elections may take longer."""
SURVEY_PAUSE_S = 0.25
"""The time between two surveys while a watch has doubts."""
ELECTIONS = 3
"""The number of election timeouts that a group may need to elect a leader, because votes may split."""


class _Key(NamedTuple):
    cluster_id: str | None
    header: NodeId | None
    voter: NodeId | None
    """The voter that the goal applies to, or None for the group as a whole."""


@dataclass(frozen=True, slots=True)
class _Goal:
    index: LogIndex
    since_s: float
    has_met_one: bool
    """True if the group or voter has reached this goal (a log index) or an earlier one, which shows that it works."""


class ProgressWatch:
    """A tracker of whether the groups and voters of one cluster make progress between surveys. It is thread-safe."""

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._goals: dict[_Key, _Goal] = {}
        self.has_doubts = False
        """True if only a later survey can tell whether some group or voter works."""

    def note(self, survey: HealthSurvey, now_s: float) -> HealthSurvey:
        """Record a survey, and return a copy that lists the groups and voters that have missed their goals.

        A goal is a log index that a group must commit, or that a voter must apply, within a time limit. Groups
        that have lost their majority are left out, and so are the voters of a group without a leader.
        """
        longest_election_ms = max((each.election_timeout_ms for each in survey.reports.values()), default=0)
        patience_s = max(PATIENCE_S, ELECTIONS * longest_election_ms / 1000)
        with self._guard:
            goals: dict[_Key, _Goal] = {}
            for group in survey.needed_groups:
                if not survey.has_lost_majority(group):
                    goals |= self._goals_of(survey, group, now_s)
            self._goals = goals
            late_s = {key: now_s - goal.since_s for key, goal in goals.items() if now_s - goal.since_s >= patience_s}
            unproven = {key for key, goal in goals.items() if not goal.has_met_one}
            electing = {key for key in goals if key.voter is None and not survey.groups[key.header].is_led}
            self.has_doubts = bool((unproven | electing) - late_s.keys())
        stalled_s = {key.header: seconds for key, seconds in late_s.items() if key.voter is None}
        # Without a leader no voter can catch up. That is a problem of the group.
        behind_s = {
            (key.header, key.voter): seconds
            for key, seconds in late_s.items()
            if key.voter is not None and survey.groups[key.header].is_led
        }
        return replace(survey, stalled_s=stalled_s, behind_s=behind_s)

    def _goals_of(self, survey: HealthSurvey, group: GroupSurvey, now_s: float) -> dict[_Key, _Goal]:
        commit, key = group.commit, _Key(survey.newest.cluster_id, group.header, None)
        # An idle group owes nothing. Any other must commit one more entry; a new leader does that, too.
        is_idle = group.is_led and not group.uncommitted
        goals = {key: self._next_goal(key, commit, commit if is_idle else commit + 1, now_s)}
        # After a restart of all members, the commit index means nothing until a leader has committed.
        sets_goals = group.is_led and goals[key].has_met_one
        for voter in survey.reports.keys() & group.voters:
            view, own = group.views.get(voter), key._replace(voter=voter)
            applied = 0 if view is None else view.last_applied
            # In an idle group, a voter that is cut off has every entry. It must find its leader all the same.
            follows = view is not None and view.leader is not None
            if sets_goals:
                goals[own] = self._next_goal(own, applied, commit if follows else commit + 1, now_s)
            elif own in self._goals and applied < self._goals[own].index:
                goals[own] = self._goals[own]  # An election does not excuse a voter that is behind.
        return goals

    def _next_goal(self, key: _Key, reached: LogIndex, wanted: LogIndex, now_s: float) -> _Goal:
        """Return the log index that a group or voter must reach next.

        Its previous goal stays until `reached` gets to that goal or to `wanted`, and then `wanted` becomes the goal.
        """
        last = self._goals.get(key)
        if reached >= wanted or (last is not None and reached >= last.index):
            return _Goal(wanted, now_s, has_met_one=True)
        return last or _Goal(wanted, now_s, has_met_one=False)
