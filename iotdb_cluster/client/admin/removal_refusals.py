"""Determines which member a removal request refers to, and explains why a removal is not possible.

A removal cannot be undone. The Thrift method takes the only node at an address even if the request has an identifier
that the cluster does not know, so the commands identify the member themselves before they send anything.
"""

from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.health.advice import advice_for
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.messages.wording import counted


def member_to_remove(survey: HealthSurvey, address: Address, identifier: NodeId | None) -> Node:
    """Return the member with this address and identifier. Raises `CommandRefused` unless there is exactly one.

    Without an identifier, a dead member is preferred to the new one that runs at its address.
    """
    at_address = [member for member in survey.members if member.meta_address == address]
    if not at_address:
        members = ", ".join(map(str, survey.members))
        raise CommandRefused(f"the cluster has no node with this address; it has {members}")
    if identifier is not None:
        meant = [member for member in at_address if member.identifier == identifier]
    else:
        meant = [member for member in at_address if len(at_address) == 1 or member in survey.silent]
    if len(meant) == 1:
        return meant[0]
    present = " and ".join(
        f"node {member.identifier} ({'does not respond' if member in survey.silent else 'running'})"
        for member in at_address
    )
    if identifier is None:
        raise CommandRefused(
            f"{address_text(address)} is the address of {present}. Choose one, as in "
            f"'iotdb-cluster remove {address_text(address)} --identifier {at_address[0].identifier}'"
        )
    raise CommandRefused(
        f"{address_text(address)} is the address of {present}, but not of node {identifier}"
        f"{_whereabouts(survey, identifier)}"
    )


def _whereabouts(survey: HealthSurvey, identifier: NodeId) -> str:
    if member := next((member for member in survey.members if member.identifier == identifier), None):
        return f", which is at {address_text(member.meta_address)}. Correct the address or the identifier"
    if survey.was_removed(identifier):
        return ", which was removed earlier"
    return ". 'iotdb-cluster status --verbose' lists the identifiers"


def silence_text(survey: HealthSurvey, member: Node) -> str:
    """Say that a member does not respond, and what `status` advises about it."""
    return f"{survey.addresses_of([member.identifier])} does not respond. {advice_for(survey, member).text}"


def too_few_nodes_text(survey: HealthSurvey, member: Node) -> str:
    """Explain that fewer nodes than replicas would be left, with a remedy that the cluster accepts in its state.

    While a member that is not leaving is silent, the remedy is that of `advice_for`, usually to replace the
    member. The cluster may refuse a lower number of replicas, because some group may then need the silent member for
    its majority.
    """
    reason = "the cluster has no more nodes than it keeps replicas"
    staying_silent = [node for node in survey.silent if node in survey.staying]
    if staying_silent:
        dead = member if member in staying_silent else staying_silent[0]
        return f"{reason}, and {silence_text(survey, dead)}"
    fewer = (survey.newest.replica_num or 1) - 1
    lowering = f", or keep only {counted(fewer, 'replica')} with 'iotdb-cluster replicas {fewer}'" if fewer else ""
    return f"{reason}. First run 'iotdb-cluster add -d' on a new machine{lowering}"
