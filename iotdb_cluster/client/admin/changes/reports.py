"""Fetches the reports by which a command follows a change, and describes what they show."""

from collections.abc import Sequence

from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import (
    NotAuthenticated,
)
from iotdb_cluster.health.changes import bytes_to_move
from iotdb_cluster.health.survey import HealthSurvey, take_survey
from iotdb_cluster.system.polling import Timeout
from iotdb_cluster.types.helpers.sizes import size_text
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.report import Report

REPORT_TIMEOUT_MS = 2_000

SHARE_S = 1.0
"""How often the share of the data that has moved is measured."""

SILENT_MS = 5_000
"""How long a member must have been silent towards the leader before the progress message names it.

Such members are named because new replicas may be waiting for them.
"""


def report_of(address: Address) -> Report | None:
    """Return the report of the node at this meta port, or None if it does not respond soon."""
    return ask_report(address, timeout_ms=REPORT_TIMEOUT_MS)


def first_report(
    asked: Sequence[Address], avoided: Address | None = None, not_before: Report | None = None
) -> Report | None:
    """Return the report of the first node in `asked` that knows its cluster, or None.

    `avoided` is asked last, because that node may stop at any moment.

    With `not_before`, reports of another cluster or of an earlier state are skipped. A node that lags, or replays its
    log after a start, does not list a new member yet, which would look like the end of that member's removal.
    """
    for address in sorted(asked, key=lambda address: address == avoided):
        report = report_of(address)
        if report is None or report.blind:
            continue
        if not_before is None or (report.cluster_id == not_before.cluster_id and report.age >= not_before.age):
            return report
    return None


def survey_from(report: Report, *, without: NodeId | None = None) -> HealthSurvey:
    """Build a survey from this report and those of the other members. A member with another secret counts as silent.

    The member `without` is not asked.
    """

    def ask(address: Address) -> Report | None:
        try:
            return report_of(address)
        except NotAuthenticated:
            return None

    def addresses(survey: HealthSurvey) -> list[Address]:
        return [member.meta_address for member in survey.silent if member.identifier != without]

    return take_survey(report, addresses, ask)


def describe_silent_members(report: Report, leaving: frozenset[NodeId] = frozenset()) -> str:
    """Return a phrase that names the members, apart from `leaving`, that do not respond to the meta group's leader.

    That leader's report is fetched, because a change waits only for the members that it cannot reach.
    """
    leaders = report
    for node in report.members:
        if report.meta is not None and report.meta.leader == node.identifier != report.node.identifier:
            leaders = report_of(node.meta_address) or report
    never_heard = leaders.links.keys() - leaders.silent_ms.keys() if leaders.silent_ms else set()
    silent = {*never_heard, *(identifier for identifier, ms in leaders.silent_ms.items() if ms >= SILENT_MS)} - leaving
    names = ", ".join(str(node) for node in report.members if node.identifier in silent)
    return f"; no response from {names}, for which groups may wait" if names else ""


class MovedShare:
    """Describes which share of a joining or leaving node's data has moved.

    The whole is the largest rest seen so far. Sizes are estimates, and clients go on writing, so the share is kept from
    falling.
    """

    def __init__(self) -> None:
        self._total_bytes = 0
        self._percent = 0
        self._text = ""
        self._next_look: Timeout | None = None

    def describe(self, report: Report, node: NodeId) -> str:
        """Return the share in words, or an empty string if the node has had no data to move so far."""
        if self._text and self._next_look is not None and not self._next_look.has_passed:
            return self._text
        self._next_look = Timeout(SHARE_S)
        # Only the receivers know how far their copies have come.
        needs_others = report.states.get(node) == "leaving" and node in report.bytes_to_move
        left_bytes = bytes_to_move(survey_from(report, without=node) if needs_others else HealthSurvey([report]), node)
        self._total_bytes = max(self._total_bytes, report.bytes_to_move.get(node, 0))
        if self._total_bytes:
            self._percent = max(self._percent, 100 * (self._total_bytes - left_bytes) // self._total_bytes)
            rest = f"{size_text(left_bytes)} to go" if left_bytes else "but the change is not complete yet"
            self._text = f"{self._percent}% of its data has moved, {rest}"
        return self._text
