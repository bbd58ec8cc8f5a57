"""Chooses what a person should do next about a member that does not respond, joins or leaves.

`advice_for` is a pure function of a survey. `status` and the refusals of the commands print its result, so they cannot
contradict each other. It avoids the commands that the cluster would refuse, as far as the survey shows.

The promise: if every group has a majority, following the advice for the members, in any order, leads to a healthy
cluster. The simulated operator in `tests/sim/orders` searches for states in which it does not.
"""

from collections.abc import Collection
from typing import NamedTuple

from iotdb_cluster.health import learner_checks, move_checks, series_checks, steps
from iotdb_cluster.health.steps import Action, Advice, Step
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.health.zone_verdict import is_worth_replacing, zones_in
from iotdb_cluster.topology.ring import identifiers_from
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.membership import majority_of
from iotdb_cluster.types.status.needed_members import group_that_needs
from iotdb_cluster.types.status.report import Report, group_name

_OBSTACLES_TO_REMOVALS = {
    "change_stuck": learner_checks.stuck,
    "move_stuck": move_checks.stuck,
    "series_do_not_fit": series_checks.change_waits,
}


def advice_for(survey: HealthSurvey, member: Node) -> Advice:
    """Return the next step for one member of the surveyed cluster."""
    if member.identifier in survey.reports:
        return _for_running_leaver(survey, member) if survey.is_leaving(member) else _for_running(survey, member)
    if survey.is_leaving(member):
        return _for_silent_leaver(survey, member)
    stranger = survey.stranger_at(member)
    if stranger is not None and stranger.cluster_id is None and _running_successor(survey, member) is None:
        return _for_emptied(survey, member, stranger)
    return _for_silent(survey, member)


def advice_for_group(survey: HealthSurvey, voters: Collection[NodeId], *situation: str) -> Advice:
    """Return the next step for a group whose `voters` lack a live majority."""
    if survey.format_conflicts:
        return Advice(situation, steps.UPGRADE)
    startable = survey.startable(voters)
    if not startable:
        taken = "New nodes run at the addresses of its lost members, but cannot take over their data"
        return Advice((*situation, taken), steps.RESCUE)
    nodes = [member for member in survey.members if member.identifier in startable]
    return Advice(situation, steps.start(nodes, f"start {survey.addresses_of(startable)}"), if_lost=steps.RESCUE)


def cancellation(survey: HealthSurvey, member: Node) -> Step | None:
    """Return the step that cancels a new node's replacement of other members, or None if there is no such step.

    A replacement can be cancelled until the new node has its place on the ring.
    """
    is_pending = survey.is_arriving(member) and bool(survey.newest.predecessors_of(member.identifier))
    return steps.remove(survey, member) if is_pending else None


def step_before_replacing(survey: HealthSurvey, named: Collection[Node]) -> Step | None:
    """Return the step that lets a new node replace the `named` members, if an unfinished replacement is in the way."""
    if running_partner(survey, named) is None:
        return None
    pending = [node for node in (*named, *_partners(survey, named)) if cancellation(survey, node)]
    if not pending:
        return steps.wait("wait until the replacement that is under way is done")
    first = min(pending, key=lambda node: node.identifier in survey.reports)
    return steps.remove(survey, first, ", which cancels the replacement that is in the way")


# -- a member that runs


def _for_running(survey: HealthSurvey, member: Node) -> Advice:
    report = survey.reports[member.identifier]
    situation = _purpose(survey, member)
    cancel = cancellation(survey, member)
    if report.awaits_confirmation:
        return Advice(tuple(situation), steps.confirm(f"it is held up: {report.obstacle}"), cancel=cancel)
    if report.obstacle and not report.blind:
        situation.append(f"It is held up: {report.obstacle}")
    elif not situation:
        change = survey.newest.change
        situation.append(f"It waits for an earlier change: {change}" if change else "It catches up with the meta group")
    if cancel is not None and _replaces_too_many(survey, member):
        return Advice((*situation, "Too few nodes would be left, so this replacement must be cancelled"), cancel)
    return Advice(tuple(situation), _keep_running(survey, member), cancel=cancel)


def _for_running_leaver(survey: HealthSurvey, member: Node) -> Advice:
    """A leaving node hands its data over by itself, unless it occupies the address of the node that is to get it."""
    for displaced in survey.others_at(member):
        if displaced in survey.silent and (step := advice_for(survey, displaced).step).action is Action.REJOIN:
            return Advice((f"That cannot finish, because node {displaced.identifier} has the same address",), step)
    return Advice(("That cannot be cancelled",), _keep_running(survey, member))


def _keep_running(survey: HealthSurvey, changing: Node) -> Step:
    """Ask for patience, and name the silent members for which the change may wait.

    A change waits for every node that is to join a group. The exceptions are the members that leave, and those that the
    `changing` node replaces.
    """
    replaced = survey.newest.predecessors_of(changing.identifier)
    awaited = [node for node in survey.silent if not survey.is_leaving(node) and node not in replaced]
    words = "keep it running until the change is done"
    if awaited:
        verb = "does" if len({node.meta_address for node in awaited}) == 1 else "do"
        words += f". The change may wait for {_addresses(survey, awaited)}, which {verb} not respond: see 'node_silent'"
    return steps.wait(words)


def _replaces_too_many(survey: HealthSurvey, successor: Node) -> bool:
    """Tell whether the cluster refuses a takeover because too few nodes would be left (`Roster.after_takeover`)."""
    remaining = set(survey.staying).difference(survey.newest.predecessors_of(successor.identifier))
    return len(remaining) + 1 < min(survey.newest.replica_num or 1, len(survey.staying))


# -- a member that does not respond


def _for_silent(survey: HealthSurvey, member: Node) -> Advice:
    """Advise on a silent member that is not leaving."""
    successor = _running_successor(survey, member)
    occupant = next((other for other in survey.others_at(member) if other.identifier in survey.reports), None)
    situation = _purpose(survey, member)
    if successor is not None and successor == occupant:
        situation.append("A new member has its address")
    elif successor is not None:
        situation.append(f"The new member {address_text(successor.meta_address)} is to replace it")
    elif occupant is not None:
        leaves = ", but is leaving" if survey.is_leaving(occupant) else ""
        situation.append(f"Node {occupant.identifier} runs at the address of node {member.identifier}{leaves}")

    if lacking := missing_majority(survey, member):
        futility = f"Removing or replacing it does not help while the group '{lacking.group}' has no majority"
        return advice_for_group(survey, lacking.voters, *situation, futility)
    if successor is not None and survey.state_of(successor.identifier) != "voter":
        if obstacle := survey.reports[successor.identifier].obstacle:
            situation.append(f"That node is held up: {obstacle}")
            return Advice(tuple(situation), steps.wait("see 'node_joining_or_leaving'"))
        return Advice(tuple(situation), steps.wait("the old one can be removed once the new one is added"))
    if occupant is not None and not survey.is_arriving(member) and _may_rejoin(survey, occupant):
        return Advice(tuple(situation), _rejoin_step(survey, occupant))
    if successor is not None or occupant is not None:
        return Advice(tuple(situation), _step_without(survey, member))
    start = steps.start([member], "start it again, or check the network")
    return Advice(tuple(situation), start, _step_without(survey, member), cancellation(survey, member))


def _may_rejoin(survey: HealthSurvey, node: Node) -> bool:
    """Tell whether a node is leaving, and can be stopped for a `rejoin` without costing a group its majority."""
    is_needed = group_that_needs([node.identifier], survey.newest, survey.reports.values()) is not None
    return survey.is_leaving(node) and not is_needed


def _rejoin_step(survey: HealthSurvey, node: Node) -> Step:
    """`rejoin` learns the cluster from another member. One that has just started may not know it before an election."""
    if all(report.blind for report in survey.reports.values() if report.node != node):
        return steps.wait("wait until the other nodes have elected a leader")
    return steps.rejoin(node)


def _step_without(survey: HealthSurvey, lost: Node) -> Step:
    """Choose between the removal and the replacement of a member that is lost for good."""
    if survey.is_arriving(lost):
        return steps.remove(survey, lost)
    if len(survey.staying) <= (survey.newest.replica_num or 1):
        reason = ": without one, fewer nodes than replicas would be left"
    elif is_worth_replacing(survey, lost):
        reason = (
            f" in the zone {zones_in(survey)[lost.identifier]}. After '{steps.removal_command(survey, lost)}' instead, "
            "the loss of a zone could stop the cluster"
        )
    else:
        return steps.remove(survey, lost, _risk_of_keeping(survey, lost))
    return step_before_replacing(survey, [lost]) or steps.replace(lost, reason)


def _for_emptied(survey: HealthSurvey, member: Node, stranger: Report) -> Advice:
    """Advise on a member at whose address a node runs that is in no cluster."""
    if lacking := missing_majority(survey, member):
        risk = f"The group '{lacking.group}' has no majority without it, so it may have the only copy of some data"
        return advice_for_group(survey, lacking.voters, risk, "Check data_dir, and that its volume is mounted")
    if stranger.awaits_confirmation:
        return Advice((), steps.confirm(f"the node there says: {stranger.obstacle}"))
    situation = f"The node there says: {stranger.obstacle}" if stranger.obstacle else "It has an empty data directory"
    start = steps.start([member], "stop it, put the directory back, and start it again")
    first_step = step_before_replacing(survey, [member, *survey.others_at(member)])
    if_lost = first_step or steps.replace_in_place(member)
    return Advice((*_purpose(survey, member), situation), start, if_lost, cancellation(survey, member))


def _for_silent_leaver(survey: HealthSurvey, member: Node) -> Advice:
    """Say whether the removal of a silent member ends by itself."""
    if stalled := next(filter(survey.has_lost_majority, survey.needed_groups), None):
        situation = f"Its removal cannot finish while the group '{group_name(stalled.header)}' has no majority"
        return advice_for_group(survey, survey.voters_without_majority(stalled), situation)
    if awaited := [other for other in survey.silent if not survey.is_leaving(other)]:
        situation = f"It is being removed, but that may not finish without {_addresses(survey, awaited)}"
        return Advice((situation,), steps.wait("follow the advice for each other node that does not respond"))
    for kind, check in _OBSTACLES_TO_REMOVALS.items():
        if any(check(survey)):
            words = f"it is being removed, but that cannot finish until you have solved the problem '{kind}'"
            return Advice((), steps.wait(words))
    return Advice((), steps.wait("it is being removed; wait until that is done"))


def _risk_of_keeping(survey: HealthSurvey, node: Node) -> str:
    """Explain why a dead voter should be removed soon, or return an empty string if the node is not a voter.

    Merely adding another node does not restore the cluster's fault tolerance.
    """
    if survey.state_of(node.identifier) != "voter":
        return ""
    voters = {member.identifier for member in survey.members if survey.state_of(member.identifier) == "voter"}
    is_one_too_many = len(voters & survey.reports.keys()) <= majority_of(len(voters))
    risk = "the failure of any other node stops the cluster" if is_one_too_many else "its data groups lack a replica"
    return (
        ". Do that now, because adding a node does not replace it: until it is removed, it counts as one of "
        f"{len(voters)} voters, and {risk}"
    )


# -- facts about replacements and majorities


def _addresses(survey: HealthSurvey, nodes: Collection[Node]) -> str:
    return survey.addresses_of(node.identifier for node in nodes)


def _purpose(survey: HealthSurvey, member: Node) -> list[str]:
    """Return the sentence that names the nodes which a member replaces. The list is empty if there are none."""
    replaced = survey.newest.predecessors_of(member.identifier)
    return [f"It is taking the place of {_addresses(survey, replaced)}"] if replaced else []


def _running_successor(survey: HealthSurvey, member: Node) -> Node | None:
    """Return the running member that has joined in the place of this one and is not leaving, or None.

    A member that is being added at the same address counts, too.
    """
    for report in survey.reports.values():
        is_recorded = member in survey.newest.predecessors_of(report.node.identifier)
        is_new_at_address = report.node in survey.others_at(member) and survey.is_arriving(report.node)
        if (is_recorded or is_new_at_address) and not survey.is_leaving(report.node):
            return report.node
    return None


def _partners(survey: HealthSurvey, named: Collection[Node]) -> list[Node]:
    """Return the other members that are in an unfinished replacement together with one of the `named` ones.

    A new node that replaces the named members inherits these.
    """
    replaced = survey.newest.replacements.with_inherited(frozenset(node.identifier for node in named))
    return [member for member in survey.members if member.identifier in replaced and member not in named]


def running_partner(survey: HealthSurvey, named: Collection[Node]) -> Node | None:
    """Return a member because of which the cluster refuses a new node in the place of the `named` ones, or None."""
    running = (node for node in _partners(survey, named) if node.identifier in survey.reports)
    return next((node for node in running if not survey.is_leaving(node)), None)


class MissingMajority(NamedTuple):
    group: str
    voters: Collection[NodeId]


def missing_majority(survey: HealthSurvey, member: Node) -> MissingMajority | None:
    """Return a group that lacks the majority needed to remove this member, or None.

    The leader's version of this rule is in `cluster.metagroup.membership.majorities`.
    """
    node = member.identifier
    others = [other.identifier for other in survey.staying if other != member]
    replica_num = survey.newest.replica_num or 1
    # A node that refuses this tool may well respond to the others.
    refusing = {each.identifier for each in survey.silent if survey.refusals.get(each.meta_address)}
    live = survey.reports.keys() | refusing
    moving = {header for move in survey.newest.moves for header in (move.source, move.target)}
    lasting = {group.header for group in survey.needed_groups}
    if not survey.newest.slots.get(node):
        lasting.discard(node)
    # A group that ends gets no new members, but it needs a majority to finish its moves.
    for group in [group for header, group in survey.groups.items() if header in lasting | moving]:
        memberships = group.voter_sets
        if group.header is not None:
            if not any(node in voters for voters in memberships):
                continue
            if group.header in lasting and len(others) >= replica_num:
                memberships.append(identifiers_from(others, group.header, replica_num))
        for voters in memberships:
            if len(live.intersection(voters)) < majority_of(len(voters)):
                return MissingMajority(group_name(group.header), voters)
    return None
