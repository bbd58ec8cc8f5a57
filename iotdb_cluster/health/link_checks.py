"""Health checks for network links between nodes that drop large packets or are slow."""

from collections import Counter
from collections.abc import Iterator, Mapping

from iotdb_cluster.health.problem import Finding, about_node
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.links import LARGE_PROBE_BYTES
from iotdb_cluster.types.status.report import LinkReport

SLOW_KBIT = 10_000
ROUND_TRIPS_IN_ELECTION = 10
"""The number of round trips that must fit into the longest election timeout, or else the link counts as slow."""

Links = Mapping[frozenset[NodeId], LinkReport]
"""Link measurements, keyed by the two nodes at the ends of the link."""


def drops_packets(survey: HealthSurvey) -> Iterator[Finding]:
    for node, peers, link in _by_common_end(_dropping_links(survey)):
        yield _about_link(
            survey,
            node,
            f"has a link to {survey.addresses_of(peers)} that drops large packets: {link.lost_large_probes} probes of "
            f"up to {LARGE_PROBE_BYTES} bytes in a row were lost, while small ones passed. The node itself runs. "
            "Correct the MTU of the tunnel, router or interface on the way.",
        )


def has_dropping_link(survey: HealthSurvey, node: NodeId) -> bool:
    """Tell whether one of the node's links drops large packets.

    Such a node may look silent or cut off, but the problem `link_drops_packets` names the real cause.
    """
    return any(node in ends for ends in _dropping_links(survey))


def slow(survey: HealthSurvey) -> Iterator[Finding]:
    timeout_ms = survey.newest.election_timeout_ms
    links = {ends: link for ends, link in _measurements(survey) if _is_narrow(link) or _is_long(link, timeout_ms)}
    for node, peers, link in _by_common_end(links):
        if _is_narrow(link):
            measured = (
                f"{link.append_bytes / MIB:.1f} MB of log took {link.append_ms / 1000:.1f} s, which is "
                f"{_kbit(link) / 1000:.2g} Mbit/s"
            )
            other_remedy = ""
        else:
            measured = f"a round trip takes {link.round_trip_ms} ms"
            enough_ms = 2 * ROUND_TRIPS_IN_ELECTION * link.round_trip_ms
            other_remedy = f" If the link must stay so, raise election_timeout_max_ms to {enough_ms}."
        yield _about_link(
            survey,
            node,
            f"has a slow link to {survey.addresses_of(peers)}: {measured}. Writes that need this link are slow, too. "
            f"Check the network, or start the node behind it with avoid_leading.{other_remedy}",
        )


def _kbit(link: LinkReport) -> float:
    return 8 * link.append_bytes / link.append_ms


def _is_narrow(link: LinkReport) -> bool:
    return link.append_ms > 0 and _kbit(link) < SLOW_KBIT


def _is_long(link: LinkReport, election_timeout_ms: int) -> bool:
    return 0 < election_timeout_ms < ROUND_TRIPS_IN_ELECTION * link.round_trip_ms


def _measurements(survey: HealthSurvey) -> Iterator[tuple[frozenset[NodeId], LinkReport]]:
    members = {member.identifier for member in survey.members}
    for node, report in survey.reports.items():
        for peer, link in report.links.items():
            if peer in members and peer != node:
                yield frozenset((node, peer)), link


def _dropping_links(survey: HealthSurvey) -> Links:
    return {ends: link for ends, link in _measurements(survey) if link.lost_large_probes}


def _by_common_end(links: Links) -> Iterator[tuple[NodeId, list[NodeId], LinkReport]]:
    """Group the bad links by a node that they share, and yield that node, its peers and one sample measurement.

    The node with the most bad links comes first, because the fault is probably there.
    """
    left = dict(links)
    while left:
        ((node, _),) = Counter(end for ends in left for end in sorted(ends)).most_common(1)
        own = [ends for ends in left if node in ends]
        yield node, sorted(peer for ends in own for peer in ends - {node}), left[own[0]]
        left = {ends: link for ends, link in left.items() if node not in ends}


def _about_link(survey: HealthSurvey, node: NodeId, text: str) -> Finding:
    return about_node(next(member for member in survey.members if member.identifier == node), text)
