"""Fetches the reports by which a command follows a change, and describes what they show."""

from collections.abc import Sequence

from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.admin.status import describe_moves
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import (
    NotAuthenticated,
)
from iotdb_cluster.health.survey import HealthSurvey, take_survey
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.report import MoveReport, Report

REPORT_TIMEOUT_MS = 2_000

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


def survey_from(report: Report) -> HealthSurvey:
    """Build a survey from this report and those of the other members. A member with another secret counts as silent."""

    def ask(address: Address) -> Report | None:
        try:
            return report_of(address)
        except NotAuthenticated:
            return None

    return take_survey(report, lambda survey: [member.meta_address for member in survey.silent], ask)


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


def describe_copies(report: Report, moves: Sequence[MoveReport]) -> str:
    """Describe how much data all groups still have to hand over, and how far the reporting node's copies are."""
    left = sum(each.moving_bytes for each in report.databases.values())
    texts = f"{left / MIB:.1f} MB still have to change groups" if left else "", describe_moves(moves)
    return "".join(f"; {text}" for text in texts if text)
