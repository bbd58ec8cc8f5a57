"""What to do about a node that is lost for good. The advice is never a command that the cluster would refuse."""

from iotdb_cluster.client.admin.health.survey import HealthSurvey
from iotdb_cluster.client.admin.health.zone_verdict import is_worth_replacing, zones_in
from iotdb_cluster.storage.slots.ring import identifiers_from
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.status.report import group_name

_WITH_SYSTEMD = "With systemd, follow 'Replace a dead machine' in docs/guide/change-nodes.md in place of 'replace'"


def remedy_for_loss(survey: HealthSurvey, node: Node) -> str:
    """Sentences without the last full stop."""
    is_replaced = survey.answer_at(node) is not None
    situation = "A new member has its address" if is_replaced else "Start it again, or check the network"
    if lacking := group_without_majority(survey, node.identifier):
        return (
            f"{situation}. It cannot be removed or replaced while the group '{lacking}' has no majority. If too many "
            "of its members are lost for good, see 'After the loss of a majority' in docs/recovery.md"
        )
    removal = f"iotdb-cluster remove {address_text(node.meta_address)}"
    is_needed = _is_on_ring(survey, node.identifier) and len(_staying(survey)) <= (survey.newest.replica_num or 1)
    if is_replaced and is_needed:
        return f"{situation}. The old one can be removed once the new one is added"
    if is_replaced:
        return f"{situation}. Remove the old one: '{removal} --identifier {node.identifier}'"
    replacement = f"{situation}. If it is lost for good, run 'iotdb-cluster replace {node.identifier}' on a new machine"
    if is_needed:
        return f"{replacement}: without one, fewer nodes than replicas would be left. {_WITH_SYSTEMD}"
    if is_worth_replacing(survey, node):
        zone = zones_in(survey)[node.identifier]
        return (
            f"{replacement} in the zone {zone}. After '{removal}' instead, the loss of a zone could stop the cluster. "
            f"{_WITH_SYSTEMD}"
        )
    return f"{situation}. If it is lost for good, run '{removal}'"


def _is_on_ring(survey: HealthSurvey, node: NodeId) -> bool:
    return survey.state_of(node) == "voter"


def _staying(survey: HealthSurvey) -> list[NodeId]:
    return [member.identifier for member in survey.members if _is_on_ring(survey, member.identifier)]


def group_without_majority(survey: HealthSurvey, node: NodeId) -> str | None:
    """A group that needs a majority for the removal, and lacks it. The leader's rule is in `metagroup.majorities`."""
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
