"""When `restart` lets a node stop, on a virtual clock."""

from itertools import combinations

import pytest

from iotdb_cluster.cli.local.safe_restart import DECISION_S, TURN_S, RestartWatch
from iotdb_cluster.client.admin.status import ClusterStatus, NodeStatus
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.health.problem import Problem, Severity
from iotdb_cluster.types.formats import MINIMUM_FORMAT

START_S = 1_800_000_001.0


def cluster_of(count, *problems, **more):
    nodes = tuple(
        NodeStatus(n, f"10.0.0.{n}", 9003, 40010, 55560, 1, True, 1, 0, (), release="0.5.0")
        for n in range(1, count + 1)
    )
    return ClusterStatus("plant", "id", 1, nodes, (), min(3, count), problems=problems, **more)


def problem(kind, number, severity=Severity.FAULT):
    return Problem(kind, severity, f"node 10.0.0.{number}:9003", f"10.0.0.{number}:9003 has {kind}.")


class Machine:
    """`cluster_at` gives the state of the cluster, so many seconds after the start."""

    def __init__(self, number, cluster_at, *, check_s=0.3):
        self.passed_s, self.said = 0.0, []

        def examine(address):
            self.sleep(check_s)
            return cluster_at(self.passed_s)

        self.watch = RestartWatch(
            (f"10.0.0.{number}", 9003),
            120,
            self.said.append,
            examine=examine,
            time_of_day_s=lambda: START_S + self.passed_s,
            sleep=self.sleep,
        )

    def sleep(self, seconds):
        self.passed_s += seconds

    def stops_at_s(self):
        self.watch.wait_until_spared()
        return self.passed_s


@pytest.mark.parametrize(
    "unwell",
    [
        cluster_of(3, problem("node_silent", 2)),
        cluster_of(3, problem("replica_copying", 2, Severity.WARNING)),
        cluster_of(3, change="node 4 joins"),
    ],
)
def test_a_node_waits_until_the_cluster_can_spare_it(unwell):
    machine = Machine(1, lambda seconds: unwell if seconds < 70 else cluster_of(3))
    assert 70 < machine.stops_at_s()
    assert 1 == len(machine.said)


def test_a_node_that_stays_down_prevents_the_restart():
    machine = Machine(1, lambda _: cluster_of(3, problem("node_silent", 2)))
    with pytest.raises(CommandRefused, match="10.0.0.2:9003 has node_silent; the node was not restarted"):
        machine.stops_at_s()


def test_a_cluster_below_the_minimum_format_is_refused_at_once_unless_it_has_one_node():
    machine = Machine(1, lambda _: cluster_of(3, format=MINIMUM_FORMAT - 1))
    with pytest.raises(CommandRefused, match="was not restarted. Stop all nodes, back them up"):
        machine.stops_at_s()
    assert machine.passed_s < 1
    assert Machine(1, lambda _: cluster_of(1, format=MINIMUM_FORMAT - 1)).stops_at_s() < 1
    assert Machine(1, lambda _: cluster_of(3, format=MINIMUM_FORMAT)).stops_at_s() < 60


def test_the_refusal_names_what_has_kept_the_old_format():
    cause = Problem("upgrade_incomplete", Severity.WARNING, "cluster", "Give them the same cluster_secret.")
    with pytest.raises(CommandRefused, match="not restarted.* the same cluster_secret.* Or stop all nodes"):
        Machine(1, lambda _: cluster_of(3, cause, format=MINIMUM_FORMAT - 1)).stops_at_s()


def test_an_old_format_does_not_count_while_the_nodes_cannot_apply_their_logs():
    starting = cluster_of(3, problem("no_quorum", 2), format=MINIMUM_FORMAT - 1)
    assert 70 < Machine(1, lambda seconds: starting if seconds < 70 else cluster_of(3)).stops_at_s()


def test_its_own_fault_and_warnings_do_not_hold_a_node_back():
    cluster = cluster_of(3, problem("replica_behind", 1), problem("disk_low", 2, Severity.WARNING))
    assert Machine(1, lambda _: cluster).stops_at_s() < 3 * TURN_S + 1


@pytest.mark.parametrize("check_s", [0.1, 4.9])
def test_commands_on_all_machines_never_decide_at_the_same_time(check_s):
    moments = [Machine(number, lambda _: cluster_of(5), check_s=check_s).stops_at_s() for number in range(1, 6)]
    assert min(abs(one - other) for one, other in combinations(moments, 2)) >= TURN_S - DECISION_S


def test_a_node_that_stops_just_before_the_turn_is_noticed():
    unwell = cluster_of(3, problem("node_silent", 3))
    assert 60 < Machine(1, lambda seconds: unwell if 20 < seconds < 60 else cluster_of(3)).stops_at_s()


def test_a_check_that_outlasts_the_turn_does_not_count():
    with pytest.raises(CommandRefused, match="takes more than 5 s; the node was not restarted"):
        Machine(1, lambda _: cluster_of(3), check_s=DECISION_S + 1).stops_at_s()


def test_a_single_node_stops_at_once_with_a_warning():
    machine = Machine(1, lambda _: cluster_of(1))
    assert machine.stops_at_s() < 1
    assert "reads and writes pause" in machine.said[0]


def test_the_command_ends_when_the_node_has_caught_up():
    def cluster_at(seconds):
        if seconds < 5:
            raise CommandRefused("does not answer")
        return cluster_of(3, problem("replica_behind", 1)) if seconds < 9 else cluster_of(3)

    machine = Machine(1, cluster_at)
    machine.watch.wait_until_back()
    assert 9 < machine.passed_s
    assert "the node runs release 0.5.0, and the cluster has no fault" == machine.said[-1]
