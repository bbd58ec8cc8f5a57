"""What `status` says about zones, and about a node that is lost for good."""

from dataclasses import replace
from itertools import combinations

import pytest

from iotdb_cluster.cluster.metagroup.membership.majorities import checked_change
from iotdb_cluster.errors import RequestError
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.health.zone_verdict import ZonePlan
from iotdb_cluster.protocol.payloads.roster import remove_node_payload
from iotdb_cluster.topology.moves import MoveBook
from iotdb_cluster.topology.roster import Roster
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.status.report import DatabaseReport, Report
from tests.client.reports import group, merge_reports, report


def roster_with(count, replica_num):
    nodes = [Node(f"10.0.0.{number}", 9003, number, 40_010) for number in range(1, count + 1)]
    return Roster.bootstrapped(PartitionTable.initial(nodes, replica_num=replica_num, slot_count=100))


def reports_of(ring, replica_num=3, dead=(), **changes):
    """Each letter of `ring` is the zone of a node, and `-` stands for none. The nodes are numbered from 1."""
    roster = roster_with(len(ring), replica_num)
    zones = {number: zone for number, zone in enumerate(ring, 1) if zone != "-"}
    data_groups = {record.header.identifier: tuple(sorted(record.members)) for record in roster.groups}
    groups = {None: roster.staying, **data_groups}
    shared = {
        "members": roster.nodes,
        "replica_num": replica_num,
        "slots": dict.fromkeys(data_groups, 10),
        "group_members": data_groups,
        "storage_groups": {},
        "zones": zones,
        "cluster_format": NEWEST_FORMAT,
        "newest_format": NEWEST_FORMAT,
    }

    def report_of(node):
        me = node.identifier
        views = [group(header, each[0], me, members=each) for header, each in groups.items() if me in each]
        whole = report(1, *views, node=node, zone=zones.get(me, ""), **shared | changes)
        return Report.from_json(whole.to_json())

    return [report_of(node) for node in roster.nodes if node.identifier not in dead]


def status_of(ring, *arguments, **changes):
    return merge_reports(reports_of(ring, *arguments, **changes))


def messages(status):
    return {problem.kind: problem.message for problem in status.problems}


def test_a_safe_cluster_names_its_zones_and_has_no_problem():
    status = status_of("abcabc")
    assert "the cluster survives the loss of any one of its 3 zones (a, b, c)" == status.zone_verdict
    assert (True, (), "abcabc") == (status.survives_zone_loss, status.problems, "".join(n.zone for n in status.nodes))


def test_without_names_each_address_is_a_zone():
    status = status_of("---")
    assert (True, (), "10.0.0.1") == (status.survives_zone_loss, status.problems, status.nodes[0].zone)


@pytest.mark.parametrize(("ring", "replica_num"), [("a", 1), ("aaa", 3), ("aAa", 1)])
def test_a_cluster_in_one_zone_gets_the_verdict_but_no_warning(ring, replica_num):
    status = status_of(ring, replica_num)
    assert (False, ()) == (status.survives_zone_loss, status.problems)
    assert "all nodes are in the zone a" in status.zone_verdict


@pytest.mark.parametrize(
    ("ring", "replica_num", "kind", "remedy"),
    [
        (
            "abcacb",
            3,
            "zone_holds_majority",
            "a better place among the zones: stop the node, and run 'iotdb-cluster rejoin'",
        ),
        ("aabbcc", 3, "zone_holds_majority", "better places among the zones. Begin with the first"),
        ("abca", 3, "zone_holds_majority", "Add 1 node in the zone b and 1 node in the zone c."),
        (
            "abcab",
            3,
            "zone_holds_majority",
            "Add 1 node in the zone c. Or keep more copies: 'iotdb-cluster replicas 5'",
        ),
        ("ababab", 3, "zone_holds_majority", "Add 3 nodes in a new zone."),
        ("aaabbb", 3, "zone_holds_all_replicas", "Add 3 nodes in a new zone."),
        ("ab", 2, "zone_holds_majority", "Add 1 node in a new zone, and then run 'iotdb-cluster replicas 3'."),
        ("abc", 1, "zone_holds_all_replicas", "Run 'iotdb-cluster replicas 3'."),
        ("abcabc", 4, "zone_holds_majority", "Run 'iotdb-cluster replicas 3'."),
        # With one replica, a node that joins again would leave its data behind.
        ("aabbcc", 1, "zone_holds_all_replicas", "Run 'iotdb-cluster replicas 3', and then give 10.0.0."),
    ],
)
def test_an_unsafe_cluster_gets_one_warning_with_the_nodes_to_move_or_add(ring, replica_num, kind, remedy):
    status = status_of(ring, replica_num)
    assert (False, [kind]) == (status.survives_zone_loss, list(messages(status)))
    assert remedy in messages(status)[kind]
    # The commands give the same verdict and the same remedy.
    forecast = ZonePlan.of_cluster(HealthSurvey(reports_of(ring, replica_num))).forecast()
    assert remedy in forecast[0]
    assert status.zone_verdict.partition("not survive")[2] in forecast[0]


def test_a_silent_successor_without_a_place_on_the_ring_does_not_count_instead_of_its_predecessor():
    running = reports_of("abcd", dead=[4], successors={3: 4}, states={4: "learner"}, slots={1: 1, 2: 1, 3: 1})
    assert ["a", "b", "c"] == ZonePlan.of_cluster(HealthSurvey(running)).zones
    assert ["a", "b", "d"] == ZonePlan.of_report(running[0]).zones


def test_the_warning_names_only_the_zones_and_databases_at_risk():
    databases = {"root.safe": DatabaseReport(1, {1: 9}), "root.plant": DatabaseReport(2, {1: 9, 4: 9})}
    message = messages(status_of("abcab", databases=databases))["zone_holds_majority"]
    assert message.startswith("If the zone a or b fails, 2 of 5 data groups (with data of root.plant) ")


def test_a_misspelled_zone_shows_in_the_verdict():
    assert "4 zones (gate, north, nroth, south)" in status_of(["north", "south", "gate", "nroth"]).zone_verdict


def test_nodes_without_a_zone_are_named_if_others_have_one():
    assert "but not 10.0.0.2:9003, 10.0.0.3:9003." in messages(status_of("a--"))["zone_missing"]


def test_a_dead_node_keeps_its_zone_and_limits_the_verdict():
    status = status_of("abcabc", dead=[4])
    assert (["node_silent"], "a") == (list(messages(status)), status.nodes[3].zone)
    assert status.zone_verdict.endswith("but only once all nodes respond again")


def test_the_members_that_groups_have_count_and_not_those_that_they_will_get():
    message = messages(merge_reports([replace(each, replica_num=3) for each in reports_of("abc", 1)]))
    assert "ends with the change of nodes or replicas" in message["zone_holds_all_replicas"]


def test_a_replacement_under_way_asks_for_no_further_nodes():
    message = messages(status_of("aabcabc", successors={1: 2}))["zone_holds_majority"]
    assert message.endswith("That ends when 10.0.0.1:9003 is removed, which a new node replaces.")


# -- a node that is lost for good


def is_removal_accepted(roster, node, dead):
    try:
        checked_change(remove_node_payload(node), roster, MoveBook(), frozenset(roster.staying) - set(dead))
    except RequestError:
        return False
    return True


@pytest.mark.parametrize(("count", "replica_num"), [(2, 1), (3, 1), (3, 2), (3, 3), (4, 3), (6, 3), (6, 5)])
def test_a_removal_is_advised_exactly_if_the_cluster_would_accept_it(count, replica_num):
    roster = roster_with(count, replica_num)
    for dead in (each for size in range(1, min(4, count)) for each in combinations(roster.staying, size)):
        problems = status_of("a" * count, replica_num, dead).problems
        advice = {each.subject: each.message for each in problems if each.kind == "node_silent"}
        for node in map(roster.node, dead):
            is_advised = "iotdb-cluster remove" in advice[f"node {node.ip}:9003"]
            assert is_removal_accepted(roster, node, dead) == is_advised, (dead, node)


@pytest.mark.parametrize(
    ("ring", "dead", "words"),
    [
        ("abc", [3], "'iotdb-cluster replace 3' on a new machine: without one, fewer nodes than replicas"),
        ("abcabc", [3], "'iotdb-cluster replace 3' on a new machine in the zone c. After 'iotdb-cluster remove "),
        ("abc", [3], "With systemd, follow 'Replace a dead machine' in docs/guide/change-nodes.md"),
        ("abcabc", [3], "With systemd, follow 'Replace a dead machine' in docs/guide/change-nodes.md"),
        ("abcd", [3], "If it is lost for good, run 'iotdb-cluster remove 10.0.0.3:9003'."),
        ("abc", [2, 3], "replacing it does not help while the group 'meta' has no majority"),
        ("abccba", [3, 4], "replacing it does not help while the group 'data 2' has no majority"),
    ],
)
def test_the_remedy_for_a_lost_node(ring, dead, words):
    assert words in messages(status_of(ring, dead=dead))["node_silent"]
