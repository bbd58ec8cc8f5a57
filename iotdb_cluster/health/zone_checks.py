"""Health checks for whether the cluster survives the loss of a zone.

They judge by the current members of the groups, not by the placement that the ring prescribes.
"""

from collections.abc import Iterator, Mapping

from iotdb_cluster.health.problem import Finding, about_cluster
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.health.zone_verdict import TO_ACCEPT, ZonePlan, any_of, named_zone, zone_list, zones_in
from iotdb_cluster.topology.zones import vital_zones
from iotdb_cluster.types.identity import NodeId

DATABASES_NAMED = 5

ZonesByGroup = Mapping[NodeId | None, list[str]]


def survives_zone_loss(survey: HealthSurvey) -> bool | None:
    """Tell whether every group keeps a majority if any one zone fails. Return None while the cluster is unknown."""
    return None if survey.newest.blind else not _vital(_member_zones(survey))


def verdict(survey: HealthSurvey) -> str | None:
    """Say in one line, for `status` and the console, whether the cluster survives the loss of a zone.

    Return None while the cluster is unknown.
    """
    zones, vital = sorted(set(zones_in(survey).values())), _vital(_member_zones(survey))
    if survey.newest.blind:
        return None
    if len(zones) == 1:
        return f"all nodes are in the zone {zones[0]}, so the cluster does not survive its loss"
    if vital:
        return f"the cluster has {zone_list(zones)}, and does not survive the loss of {any_of(_all(vital))}"
    condition = ", but only once all nodes respond again" if survey.silent else ""
    return f"the cluster survives the loss of any one of its {zone_list(zones)}{condition}"


def holds_all_replicas(survey: HealthSurvey) -> Iterator[Finding]:
    if sole := _sole(survey):
        yield about_cluster(
            f"All replicas of {_data_in(survey, sole)} are in one zone. If {any_of(_all(sole))} is lost for good, "
            f"only a backup has that data. {_remedy(survey)}"
        )


def holds_majority(survey: HealthSurvey) -> Iterator[Finding]:
    vital = _vital(_member_zones(survey))
    # With all replicas in one zone, that problem has the same remedy.
    if vital and _has_several_zones(survey) and not _sole(survey):
        stopped = "the whole cluster" if None in vital else _data_in(survey, vital)
        yield about_cluster(
            f"If {any_of(_all(vital))} fails, {stopped} may be left without a majority, and stop. {_remedy(survey)}"
        )


def missing(survey: HealthSurvey) -> Iterator[Finding]:
    if survey.newest.blind:
        return
    unnamed = [node.identifier for node in survey.members if not named_zone(survey, node.identifier)]
    if 0 < len(unnamed) < len(survey.members):
        yield about_cluster(
            f"Some nodes name their zone, but not {survey.addresses_of(unnamed)}. Such a node counts as failing only "
            "with its own address, which may hide a risk. Set zone in its configuration, and restart it."
        )


def _has_several_zones(survey: HealthSurvey) -> bool:
    """Tell whether the cluster spans more than one zone.

    A cluster in one zone gets no zone warnings, because otherwise every single-node installation would have one
    forever.
    """
    return not survey.newest.blind and len(set(zones_in(survey).values())) > 1


def _member_zones(survey: HealthSurvey) -> ZonesByGroup:
    """Return the zones of the voters of each group in `needed_groups`, by the group's header.

    A voter that has been removed meanwhile is left out.
    """
    zones = zones_in(survey)
    return {group.header: [zones[node] for node in group.voters if node in zones] for group in survey.needed_groups}


def _vital(groups: ZonesByGroup) -> ZonesByGroup:
    return {header: vital for header, members in groups.items() if (vital := vital_zones(members))}


def _sole(survey: HealthSurvey) -> ZonesByGroup:
    """Return the data groups whose members are all in one zone, each with that zone.

    The result is empty unless the cluster has several zones.
    """
    groups = _member_zones(survey) if _has_several_zones(survey) else {}
    return {header: members[:1] for header, members in groups.items() if header is not None and len(set(members)) == 1}


def _all(groups: ZonesByGroup) -> set[str]:
    return {zone for zones in groups.values() for zone in zones}


def _data_in(survey: HealthSurvey, groups: ZonesByGroup) -> str:
    """Return a phrase that counts these data groups, and names some of their databases.

    It names at most `DATABASES_NAMED`, and only databases that the user may see.
    """
    paths = sorted(path for path, each in survey.newest.databases.items() if groups.keys() & each.region_bytes.keys())
    more = f" and {len(paths) - DATABASES_NAMED} more" if len(paths) > DATABASES_NAMED else ""
    named = f" (with data of {', '.join(paths[:DATABASES_NAMED])}{more})" if paths else ""
    return f"{len(groups)} of {len(survey.needed_groups) - 1} data groups{named}"


def _remedy(survey: HealthSurvey) -> str:
    plan = ZonePlan.of_cluster(survey)
    if plan.is_safe or len(plan.zones) == 1:
        if replaced := [node for node in sorted(survey.newest.successors) if survey.state_of(node) != "leaving"]:
            return f"That ends when {survey.addresses_of(replaced)} is removed, which a new node replaces."
        return "That ends with the change of nodes or replicas that is under way."
    return f"{plan.remedy()} {TO_ACCEPT}"
