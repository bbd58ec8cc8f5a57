"""Compares what a user has asked of a new node with the record in the meta log, and explains refusals.

A node follows the record, whatever it was started with. So a command that would seem to order something else refuses.
"""

from collections.abc import Callable

from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.health.advice import (
    advice_for,
    cancellation,
    missing_majority,
    running_partner,
    step_before_replacing,
)
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.topology.zones import LEAST_REPLICAS
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.status.report import Report


def check_purpose(
    report: Report, node: Node, replaces: NodeId | None, survey_from: Callable[[Report], HealthSurvey]
) -> None:
    """Raise `CommandRefused` if the meta log, as `report` shows it, gives `node` another purpose than the user has.

    `replaces` is the member that the user wants the node to replace, or None if it is only to join. Either way, it
    replaces the other members at its address. Nothing is raised while the report does not list the node.
    """
    if node not in report.members:
        return
    record = HealthSurvey([report])
    if record.is_leaving(node):
        advice = advice_for(survey_from(report), node)
        raise CommandRefused(f"{node} is being removed, so it cannot join. {advice.text}")
    recorded = report.predecessors_of(node.identifier)
    cancel = cancellation(record, node)
    if replaces is None:
        takes_over = node.identifier in report.replacements.taking_over
        if not takes_over or cancel is None or set(recorded) & set(record.others_at(node)):
            return
    elif replaces not in {member.identifier for member in report.members}:
        return  # That replacement has finished.
    elif replaces in {member.identifier for member in (*recorded, *record.others_at(node))}:
        return
    if not recorded:
        raise CommandRefused(
            f"this machine has {node}, which is a member already, and has not joined in order to replace node "
            f"{replaces}. Run 'iotdb-cluster replace {replaces}' on the new machine, with an empty data directory"
        )
    instead = "" if replaces is None else f", not node {replaces}"
    how_to_cancel = "It is too late to cancel that" if cancel is None else f"To cancel that, {cancel.words}"
    raise CommandRefused(
        f"this machine has {node}, which has joined in order to replace {' and '.join(map(str, recorded))}{instead}. "
        f"{how_to_cancel}. To continue it, run 'iotdb-cluster replace {recorded[0].identifier}'"
    )


def check_replaceable(survey: HealthSurvey, replaced: list[Node]) -> None:
    """Raise `CommandRefused` if a node that has not joined yet could not take the place of the `replaced` members.

    It would only be one more node to wait for, and might carry out its order much later.
    """
    for old in replaced:
        if old in survey.silent and missing_majority(survey, old):
            raise CommandRefused(
                f"nothing was changed: a new node cannot replace node {old.identifier} now. "
                f"{advice_for(survey, old).text}"
            )
    if step := step_before_replacing(survey, replaced):
        raise CommandRefused(
            f"nothing was changed: node {replaced[0].identifier} takes part in another replacement, together with "
            f"{running_partner(survey, replaced)}, which is running. First {step.words}"
        )


def replacement_warnings(survey: HealthSurvey, replaced: list[Node]) -> list[str]:
    """Return what a user should know before a new node starts to replace these members, the named one first."""
    lines = [f"this also replaces {node}, which has the address of this machine" for node in replaced[1:]]
    replica_num = survey.newest.replica_num or 1
    if replica_num < LEAST_REPLICAS:
        lines.append(
            f"warning: the cluster keeps only {counted(replica_num, 'replica')}, so one failure during the replacement "
            "can stop it, even a failure of the new node. See 'If the new node fails' in docs/nodes.md"
        )
    for member in survey.members:
        others = [node for node in survey.newest.predecessors_of(member.identifier) if node not in replaced]
        if others and member not in replaced and (cancel := cancellation(survey, member)):
            lines.append(
                f"warning: {member} still waits to replace {' and '.join(map(str, others))}, and does so as soon as it "
                f"can. To cancel that, {cancel.words}"
            )
    return lines
