"""The health check for moves, which transfer slots and their data from one data group to another."""

from collections.abc import Iterator, Mapping

from iotdb_cluster.health.learner_checks import WITHOUT_ROOM
from iotdb_cluster.health.problem import Finding, duration_text
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.report import MoveReport, group_name

STUCK_MS = 60_000
"""The time without progress on any node after which a move counts as stuck, whatever its size and age."""

_EFFECTS = {
    "fenced": "Writes to its data wait. ",
    "given up": "Later moves may wait until its target has discarded the copy. ",
}


def stuck(survey: HealthSurvey) -> Iterator[Finding]:
    for move in survey.newest.moves:
        views = {
            node: view for node, report in survey.reports.items() for view in report.moves if view.number == move.number
        }
        idle_ms = min((view.idle_ms for view in views.values()), default=0)
        if _waits_for_memory(survey, move):
            continue
        if idle_ms >= STUCK_MS:
            yield Finding(
                f"move {move.number}",
                f"Move {move.number} from {group_name(move.source)} to {group_name(move.target)} has made no progress "
                f"for {duration_text(idle_ms / 1000)} in the state '{move.state}'. {_why(survey, move, views)}.",
            )


def _waits_for_memory(survey: HealthSurvey, move: MoveReport) -> bool:
    """Tell whether a move waits because a receiving node lacks the memory for the new series.

    The warning `series_do_not_fit` reports that case. Reporting it as a fault would hold up the restart that ends the
    wait.
    """
    gaining = set(_voters(survey, move.target)) - set(_voters(survey, move.source))
    is_short = any(report.needed_series_bytes for node, report in survey.reports.items() if node in gaining)
    return is_short and move.state == "copying"


def _why(survey: HealthSurvey, move: MoveReport, views: Mapping[NodeId, MoveReport]) -> str:
    effect = _EFFECTS.get(move.state, "")
    if full := [node for node, view in views.items() if view.lacks_room]:
        disks = survey.addresses_of(full)
        return f"{effect}Its files do not fit on the disk of {disks}: make room there, or {WITHOUT_ROOM}"
    involved = sorted({*_voters(survey, move.source), *_voters(survey, move.target)})
    if silent := [node for node in involved if node not in survey.reports]:
        return (
            f"{effect}It may wait for {survey.addresses_of(silent)}: start what does not respond, or else remove or "
            "replace it as 'status' advises"
        )
    if survey.leftover_groups & {move.source, move.target}:
        return f"{effect}It may wait for a dropped database that one of its groups keeps: see 'leftover_kept'"
    return (
        f"{effect}Check the network, the disks and the logs of {survey.addresses_of(involved)}. "
        "If an import runs, pause it, because flushes go before the files of a move"
    )


def _voters(survey: HealthSurvey, header: NodeId) -> tuple[NodeId, ...]:
    return survey.groups[header].voters if header in survey.groups else ()
