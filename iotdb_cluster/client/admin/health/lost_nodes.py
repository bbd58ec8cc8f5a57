"""Builds the advice on what to do about a node that is lost for good.

The advice avoids the commands that the cluster would refuse, as far as the survey shows.
"""

from iotdb_cluster.client.admin.health import learner_checks, move_checks, series_checks
from iotdb_cluster.client.admin.health.survey import GroupSurvey, HealthSurvey
from iotdb_cluster.client.admin.health.zone_verdict import is_worth_replacing, zones_in
from iotdb_cluster.storage.slots.ring import identifiers_from
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.status.report import Report, group_name

_WITH_SYSTEMD = "With systemd, follow 'Replace a dead machine' in docs/guide/change-nodes.md in place of 'replace'"
_RESCUE = "see 'After the loss of a majority' in docs/recovery.md"


def remedy_for_loss(survey: HealthSurvey, node: Node) -> str:
    """Say what to do about a silent member that is not being removed, in sentences without the last full stop."""
    successor = _running_successor(survey, node)
    if successor is None:
        situation = "Start it again, or check the network"
    elif successor.node.meta_address == node.meta_address:
        situation = "A new member has its address"
    else:
        situation = f"The new member {address_text(successor.node.meta_address)} is to replace it"
    if lacking := group_without_majority(survey, node.identifier):
        return (
            f"{situation}. Removing or replacing it does not help while the group '{lacking}' has no majority. "
            f"If too many of its members are lost for good, {_RESCUE}"
        )
    removal = removal_command(survey, node)
    is_needed = _is_on_ring(survey, node.identifier) and len(_staying(survey)) <= (survey.newest.replica_num or 1)
    if successor is not None:
        if successor.obstacle:
            return f"{situation}, but is held up: {successor.obstacle}"
        if is_needed or survey.state_of(successor.node.identifier) != "voter":
            return f"{situation}. The old one can be removed once the new one is added"
        return f"{situation}. Remove the old one: '{removal}'{_risk_of_keeping(survey, node)}"
    replacement = f"{situation}. If it is lost for good, run 'iotdb-cluster replace {node.identifier}' on a new machine"
    if is_needed:
        return f"{replacement}: without one, fewer nodes than replicas would be left. {_WITH_SYSTEMD}"
    if is_worth_replacing(survey, node):
        zone = zones_in(survey)[node.identifier]
        return (
            f"{replacement} in the zone {zone}. After '{removal}' instead, the loss of a zone could stop the cluster. "
            f"{_WITH_SYSTEMD}"
        )
    return f"{situation}. If it is lost for good, run '{removal}'{_risk_of_keeping(survey, node)}"


def removal_command(survey: HealthSurvey, node: Node) -> str:
    """Return the command line that removes this member and no other."""
    choice = f" --identifier {node.identifier}" if survey.others_at(node) else ""
    return f"iotdb-cluster remove {address_text(node.meta_address)}{choice}"


def _running_successor(survey: HealthSurvey, node: Node) -> Report | None:
    """Return the report of the node that runs at this member's address, or that has joined to replace it, or None."""
    successor = survey.newest.successors.get(node.identifier)
    return survey.answer_at(node) or (None if successor is None else survey.reports.get(successor))


def _risk_of_keeping(survey: HealthSurvey, node: Node) -> str:
    """Explain why a dead voter should be removed soon, or return an empty string if the node is not a voter.

    Merely adding another node does not restore the cluster's fault tolerance.
    """
    if survey.state_of(node.identifier) != "voter":
        return ""
    voters = {member.identifier for member in survey.members if survey.state_of(member.identifier) == "voter"}
    is_one_too_many = 2 * (len(voters & survey.reports.keys()) - 1) <= len(voters)
    risk = "the failure of any other node stops the cluster" if is_one_too_many else "its data groups lack a replica"
    return (
        ". Do that now, because adding a node does not replace it: until it is removed, it counts as one of "
        f"{len(voters)} voters, and {risk}"
    )


def outlook_of_removal(survey: HealthSurvey, node: Node) -> str:
    """Say whether the removal of a silent member ends by itself, in sentences without the last full stop."""
    if stalled := next(filter(survey.has_lost_majority, survey.needed_groups), None):
        return (
            f"Its removal cannot finish while the group '{group_name(stalled.header)}' has no majority. "
            f"{remedy_for_lost_majority(survey, stalled)}"
        )
    if awaited := [other.identifier for other in survey.silent if survey.state_of(other.identifier) != "leaving"]:
        return (
            f"It is being removed, but that may not finish without {survey.addresses_of(awaited)}. "
            "Follow the advice for each other node that does not respond"
        )
    obstacles = {
        "change_stuck": learner_checks.stuck,
        "move_stuck": move_checks.stuck,
        "series_do_not_fit": series_checks.change_waits,
    }
    if kind := next((kind for kind, check in obstacles.items() if any(check(survey))), None):
        return f"It is being removed, but that cannot finish until you have solved the problem '{kind}'"
    return "It is being removed; wait until that is done"


def remedy_for_lost_majority(survey: HealthSurvey, group: GroupSurvey) -> str:
    """Name the machines that can give a group its majority back, without the last full stop.

    If new nodes run at the addresses of all its lost members, point to the recovery guide instead.
    """
    if startable := survey.startable(group.voters):
        return f"Start {survey.addresses_of(startable)}. If that is not possible, {_RESCUE}"
    return f"New nodes run at the addresses of its lost members, but cannot take over their data: {_RESCUE}"


def _is_on_ring(survey: HealthSurvey, node: NodeId) -> bool:
    """Tell whether the node has a place on the ring (the order of nodes from which data groups are formed), and is not
    leaving.

    A replacement node gets its place just before it becomes a voter, so a learner may count, too.
    """
    state = survey.state_of(node)
    return state == "voter" or (state == "learner" and node in survey.newest.slots)


def _staying(survey: HealthSurvey) -> list[NodeId]:
    return [member.identifier for member in survey.members if _is_on_ring(survey, member.identifier)]


def group_without_majority(survey: HealthSurvey, node: NodeId) -> str | None:
    """Return the name of a group that lacks the majority needed to remove this node, or None.

    The leader's version of this rule is in `cluster.metagroup.membership.majorities`.
    """
    others = [each for each in _staying(survey) if each != node]
    replica_num = survey.newest.replica_num or 1
    # A node that refuses this tool may well respond to the others.
    refusing = {each.identifier for each in survey.silent if survey.refusals.get(each.meta_address)}
    live = survey.reports.keys() | refusing
    for group in survey.needed_groups:
        memberships = [group.voters]
        if group.header is not None:
            ends_with_node = group.header == node and not survey.newest.slots.get(node)
            if node not in group.voters or ends_with_node:
                continue
            if len(others) >= replica_num:
                memberships.append(identifiers_from(others, group.header, replica_num))
        if any(2 * len(live.intersection(members)) <= len(members) for members in memberships):
            return group_name(group.header)
    return None
