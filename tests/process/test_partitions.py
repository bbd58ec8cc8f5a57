"""Real partial cuts: each node has a network namespace, and nftables drops packets."""

import sys
import time

import pytest

from iotdb_cluster.client.admin.calls import ask_health
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.process.clusters import GROUPS
from tests.process.conftest import wait_for
from tests.process.machines import CLIENT_PORT, PASSWORD, play

pytestmark = [pytest.mark.process, pytest.mark.long]

IPS = ["10.77.0.1", "10.77.0.2", "10.77.0.3"]
WATCHED_S = 15
RULES = {
    "nobody-calls-it": "ip saddr {{ {0}, {1} }} tcp dport {{ 9003, 40010 }} drop",
    "one-link-is-cut": "ip saddr {0} drop",
}
"""What the leader of the meta group drops; the fields are the other two nodes."""


@pytest.mark.parametrize("cut", RULES)
def test_writes_resume_at_the_healthy_nodes_and_the_leaders_stay(cut, tmp_path):
    play(partial_cut, tmp_path, cut)


def led_groups():
    """The leader and term of each group; None is the meta group."""
    groups = [(ip, group) for ip in IPS for group in ask_health((ip, CLIENT_PORT), confirm=False).groups]
    return {group.header: (ip, group.term) for ip, group in groups if group.role == "leader"}


def takes_writes(ip):
    try:
        with Session([(ip, CLIENT_PORT)], "root", PASSWORD, timeout_ms=1_000) as session:
            for group in GROUPS:
                session.insert_row(f"{group}.d", 1, ["v"], [1])
    except RequestError:
        return False
    return True


def partial_cut(site, cut):
    machines = site.machines(3)
    site.init(machines, http_port=0, rpc_port=0, pg_port=0)
    nodes = [machine.start() for machine in machines]
    wait_for(lambda: any(node.poll() for node in nodes) or all(map(takes_writes, IPS)), "all nodes take writes")
    # Otherwise no write may need the node that is cut off.
    wait_for(lambda: set(IPS) == {ip for group, (ip, _) in led_groups().items() if group}, "each node leads data")
    leader, _ = led_groups()[None]
    healthy = [ip for ip in IPS if ip != leader]

    machines[IPS.index(leader)].filter(RULES[cut].format(*healthy))
    begun_s = time.monotonic()
    assert not takes_writes(healthy[0]), "the cut has no effect"
    wait_for(lambda: all(map(takes_writes, healthy)), "writes resume")
    sys.stdout.write(f"writes resumed after {time.monotonic() - begun_s:.1f} s\n")

    def is_steady():
        before = led_groups()
        time.sleep(WATCHED_S)
        return before == led_groups() and all(map(takes_writes, healthy))

    wait_for(is_steady, f"{WATCHED_S} s without a change of leaders")
