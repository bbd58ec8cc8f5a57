"""Serves the state of the whole cluster to the console, based on the reports of all nodes that respond."""

from collections.abc import Sequence
from dataclasses import asdict, replace

from starlette.responses import JSONResponse, Response

from iotdb_cluster.apps.gateway.health_checks import READY
from iotdb_cluster.apps.gateway.requests import Call
from iotdb_cluster.apps.gateway.surveys import Surveyor
from iotdb_cluster.client.admin.status import status_of
from iotdb_cluster.health.checks import OUTAGES
from iotdb_cluster.health.problem import Problem
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.report import Report, group_name

LOGIN_TIMEOUT_MS = 5_000


def overview(surveyor: Surveyor, call: Call) -> Response:
    """Handle GET `/api/cluster`, which describes the state of the cluster.

    The response has the output of `iotdb-cluster status --json`, an overall verdict, and each node's health checks and
    metrics.
    """
    with call.session(timeout_ms=LOGIN_TIMEOUT_MS) as session:
        survey = surveyor.survey()
        # The reports of a survey need no login, so they name no database.
        visible = session.report()
    status = status_of(replace(survey, answers=[_with_names(answer, visible) for answer in survey.answers]))
    nodes = {
        node: {
            "version": report.version,
            "gateway_url": report.gateway_url,
            "disk_free_bytes": report.disk_free_bytes,
            "disk_reserve_bytes": report.disk_reserve_bytes,
            "checks": {check.name: check.fault(report) for check in READY},
            "samples": [asdict(sample) for sample in report.samples],
        }
        for node, report in survey.reports.items()
    }
    health = {"state": _state(status.problems), "problems": [problem.message for problem in status.problems]}
    members = _members(survey)
    return JSONResponse({"cluster": status.as_json(), "nodes": nodes, "members": members, "health": health})


def _with_names(report: Report, visible: Report) -> Report:
    """Add the database names and paths that the logged-in user may see to a node's report, which lacks them.

    `visible` is the report from the node of the user's session. Its crowded paths (those with the most series) are
    copied only if both nodes are in the same groups.
    """
    series = report.series
    if {group.header for group in report.groups} == {group.header for group in visible.groups}:
        series = replace(series, crowded_paths=visible.series.crowded_paths)
    return replace(report, databases=visible.databases, series=series)


def _state(problems: Sequence[Problem]) -> str:
    if any(problem.kind in OUTAGES for problem in problems):
        return "unavailable"
    return "degraded" if problems else "healthy"


def _members(survey: HealthSurvey) -> dict[str, Sequence[NodeId]]:
    """Return the members of each Raft group, by the group's name.

    Members that do not respond are included, and so are groups of which no member responds.
    """
    reports = survey.reports.values()
    recorded = {group_name(header): members for header, members in survey.newest.group_members.items()}
    # The view of the member that has applied the most comes last, and wins.
    views = sorted((group for report in reports for group in report.groups), key=lambda group: group.last_applied)
    return {**recorded, **{group_name(group.header): sorted({*group.members, *group.learners}) for group in views}}
