"""Health checks for pipes, which replicate data from an edge cluster to a central one.

The checks run at both ends. A sender that is silent or waiting is reported by `job_checks` instead.
"""

from collections.abc import Iterator

from iotdb_cluster.health.problem import Finding, duration_text
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.sql.names import quoted
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.status.report import PipeReport

LAG_MAX_S = 600
"""How far a pipe may be behind, on top of two of its intervals, before it counts as lagging."""


def lagging(survey: HealthSurvey) -> Iterator[Finding]:
    for pipe in survey.newest.pipes:
        if pipe.lag_s > LAG_MAX_S + 2 * pipe.interval_s:
            held = " Expired points wait for it, until a disk gets low." if pipe.holds_expiry else ""
            yield _about(
                pipe,
                f"has not caught up for {duration_text(pipe.lag_s)}.{held} Check its sender and its link, and SHOW "
                f"PIPES DETAILS. If it is gone for good, {drop_advice(pipe.name)}",
            )


def failing(survey: HealthSurvey) -> Iterator[Finding]:
    for pipe in survey.newest.pipes:
        if pipe.leaves_out:
            yield _about(
                pipe,
                f"leaves out series: {pipe.left_out or 'SHOW PIPES names them'}. The centre may have the only copy of "
                "their older points. So copy such a series there to another path with SELECT INTO, and delete it only "
                "if both have the same count. The pipe then sends the points that the edge has. "
                "See 'A series is left out' in docs/pipes.md.",
            )


def points_lost(survey: HealthSurvey) -> Iterator[Finding]:
    for pipe in survey.newest.pipes:
        if pipe.losses:
            example = f": {pipe.first_loss}" if pipe.first_loss else ""
            yield _about(
                pipe,
                f"could not make its sides equal in {counted(pipe.losses, 'time range')}{example}. "
                "At the edge, SHOW PIPE LOSSES lists them, "
                f"and ALTER PIPE {quoted(pipe.name)} CLEAR LOSSES ends this warning. "
                "See 'No loss is silent' in docs/pipes.md.",
            )


def drop_advice(name: str) -> str:
    return f"back up the edge to save its unsent points, and run DROP PIPE {quoted(name)}"


def _about(pipe: PipeReport, predicate: str) -> Finding:
    direction = "incoming" if pipe.is_incoming else "outgoing"
    return Finding(f"pipe {direction} {pipe.name}", f"The {direction} pipe {pipe.name} {predicate}")
