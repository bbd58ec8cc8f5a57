"""Predicts whether a cluster survives the loss of a zone, and advises what to do if not (docs/zones.md).

`status`, the console, `init`, `add`, `remove` and `replicas` all take their advice from this module.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.topology.zones import (
    LEAST_REPLICAS,
    Place,
    best_range,
    groups_of,
    is_safe,
    nodes_to_add,
    nodes_to_move,
    order_of,
    seed_ranges,
    vital_zones,
)
from iotdb_cluster.types.identity import Node, NodeId, address_text
from iotdb_cluster.types.messages.wording import counted, plural
from iotdb_cluster.types.status.report import Report
from iotdb_cluster.types.zones import zone_of

OTHER_REPLICAS = (3, 5)
"""The replica counts to recommend if they let the cluster survive the loss of a zone without a change of nodes."""

TO_ACCEPT = "To accept the risk instead, give all nodes the same zone."


def named_zone(survey: HealthSurvey, node: NodeId) -> str:
    """Return a member's `zone` setting, or an empty string.

    The member's own report is preferred, because the meta log learns of a changed setting only later.
    """
    own = survey.reports[node].zone if node in survey.reports else None
    return survey.newest.zones.get(node, "") if own is None else own


def zones_in(survey: HealthSurvey) -> dict[NodeId, str]:
    """Return the zone of each member."""
    return {node.identifier: zone_of(named_zone(survey, node.identifier), node.ip) for node in survey.members}


@dataclass(frozen=True)
class ZonePlan:
    """The order of nodes (the ring) and their zones, as a cluster will have them after its pending changes.

    Each data group consists of neighbours on the ring, so this tells whether the cluster survives the loss of a zone.
    """

    ring: Sequence[Place]
    addresses: Mapping[NodeId, str]
    replica_num: int

    @classmethod
    def of_cluster(cls, survey: HealthSurvey) -> ZonePlan:
        """Return the ring after the pending changes, except those whose new node is silent and not on the ring yet.

        Such a change may never happen, so the members that its node would replace still count.
        """
        return cls._without_arrivals(survey, {node.identifier for node in survey.silent if survey.is_arriving(node)})

    @classmethod
    def of_report(cls, report: Report) -> ZonePlan:
        """Return the ring after all pending changes that one node knows of."""
        return cls._without_arrivals(HealthSurvey([report]), set())

    @classmethod
    def _without_arrivals(cls, survey: HealthSurvey, abandoned: set[NodeId]) -> ZonePlan:
        replaced = {old for old, new in survey.newest.successors.items() if new not in abandoned}
        staying = [
            Place(node, zone)
            for node, zone in zones_in(survey).items()
            if survey.state_of(node) != "leaving" and node not in replaced | abandoned
        ]
        addresses = {node.identifier: address_text(node.meta_address) for node in survey.members}
        return cls(staying, addresses, survey.newest.replica_num or 1)

    @classmethod
    def of_seeds(cls, zones: Mapping[str, str], replica_num: int) -> ZonePlan:
        """Return the ring that these seed nodes will bootstrap. `zones` maps each node's address to its zone."""
        ranges = seed_ranges(list(zones.values()), replica_num)
        addresses = {NodeId(among[at]): address for at, (address, among) in enumerate(zip(zones, ranges, strict=True))}
        return cls([Place(node, zones[address]) for node, address in addresses.items()], addresses, replica_num)

    def with_node(self, address: str, zone: str) -> ZonePlan:
        """Return the ring after a node has joined. The new node replaces any member that has the same address."""
        plan = self.without(node for node, other in self.addresses.items() if other == address)
        among = best_range(plan.ring, zone, self.replica_num)
        new = NodeId(among[len(among) // 2])
        return replace(plan, ring=[*plan.ring, Place(new, zone)], addresses={**plan.addresses, new: address})

    def without(self, nodes: Iterable[NodeId]) -> ZonePlan:
        gone = set(nodes)
        return replace(self, ring=[place for place in self.ring if place.identifier not in gone])

    @property
    def zones(self) -> list[str]:
        return sorted({place.zone for place in self.ring})

    @property
    def is_safe(self) -> bool:
        return is_safe(order_of(self.ring), self.replica_num)

    def forecast(self) -> list[str]:
        """Return the line in which a command says whether the cluster will survive the loss of a zone.

        For a single zone, the list is empty.
        """
        if len(self.zones) < 2:
            return []
        if self.is_safe:
            return [f"the cluster will survive the loss of any one of its {zone_list(self.zones)}"]
        order = order_of(self.ring)
        vital = {zone for group in (order, *groups_of(order, self.replica_num)) for zone in vital_zones(group)}
        return [f"warning: the cluster will not survive the loss of {any_of(vital)}. {self.remedy()}"]

    def remedy(self) -> str:
        """Explain, in sentences, which steps would let this ring survive the loss of any zone."""
        order = order_of(self.ring)
        enough = [count for count in OTHER_REPLICAS if count <= len(order) and is_safe(order, count)]
        if LEAST_REPLICAS in enough:
            return f"Run '{_replicas_command(LEAST_REPLICAS)}'."
        # More replicas come before a move: a node that stops must leave a majority behind.
        steps = [f"run '{_replicas_command(LEAST_REPLICAS)}'"] if self.replica_num < LEAST_REPLICAS else []
        replica_num = max(self.replica_num, LEAST_REPLICAS)
        if additions := _additions(order, replica_num):
            steps.insert(0, f"add {additions}")
        elif moving := nodes_to_move(self.ring, replica_num):
            steps.append(_moves([self.addresses[node] for node in moving]))
        else:
            steps.insert(0, "add a node in a new zone")
        text = ", and then ".join(steps)
        other = f" Or keep more copies: '{_replicas_command(enough[0])}'." if enough else ""
        return f"{text[0].upper()}{text[1:]}.{other}"


def _replicas_command(count: int) -> str:
    return f"iotdb-cluster replicas {count}"


def _additions(zones: Sequence[str], replica_num: int) -> str:
    added, new = nodes_to_add(zones, replica_num)
    parts = [f"{counted(count, 'node')} in the zone {zone}" for zone, count in sorted(added.items())]
    parts += [f"{counted(count, 'node')} in {'another' if at else 'a'} new zone" for at, count in enumerate(new)]
    return _joined(parts, "and")


def _moves(addresses: Sequence[str]) -> str:
    how = "stop the node, and run 'iotdb-cluster rejoin' on its machine"
    if len(addresses) == 1:
        return f"give {addresses[0]} a better place among the zones: {how}"
    return (
        f"give {_joined(addresses, 'and')} better places among the zones. Begin with the first: {how}. "
        "Then 'iotdb-cluster status' names the next one"
    )


def is_worth_replacing(survey: HealthSurvey, node: Node) -> bool:
    """Tell whether the cluster survives the loss of a zone with this node, but would not after the node's removal."""
    plan = ZonePlan.of_cluster(survey)
    return plan.is_safe and not plan.without([node.identifier]).is_safe


def zone_list(zones: Sequence[str]) -> str:
    """Format the number of zones and their names. The names are included so that a misspelled zone stands out."""
    return f"{len(zones)} {plural(len(zones), 'zone')} ({', '.join(zones)})"


def any_of(zones: Iterable[str]) -> str:
    return f"the zone {_joined(sorted(zones), 'or')}"


def _joined(parts: Sequence[str], word: str) -> str:
    return f"{', '.join(parts[:-1])} {word} {parts[-1]}" if len(parts) > 1 else "".join(parts)
