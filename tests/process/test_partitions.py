"""Real partial cuts: each node has a network namespace, and nftables drops packets.

The test runs itself again in namespaces of its own, so it needs no privileges and cannot touch the machine's network.
"""

import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from iotdb_cluster.client.admin.calls import ask_health
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.process.clusters import GROUPS
from tests.process.conftest import PROJECT, wait_for

pytestmark = [pytest.mark.process, pytest.mark.long]

IPS = ["10.77.0.1", "10.77.0.2", "10.77.0.3"]
CLIENT_PORT = 55560
PASSWORD = "not-the-default"
WATCHED_S = 15
RULES = {
    "nobody-calls-it": "ip saddr {{ {0}, {1} }} tcp dport {{ 9003, 40010 }} drop",
    "one-link-is-cut": "ip saddr {0} drop",
}
"""What the leader of the meta group drops; the fields are the other two nodes."""


@pytest.mark.parametrize("cut", RULES)
def test_writes_resume_at_the_healthy_nodes_and_the_leaders_stay(cut, tmp_path):
    isolated = ["unshare", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    command = [*isolated, sys.executable, "-m", __spec__.name, cut, tmp_path]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)
    sys.stdout.write(done.stdout)
    assert 0 == done.returncode, done.stderr


def shell(script):
    subprocess.run(["sh", "-ec", script], check=True)


def start_node(ip, directory):
    name = f"n{ip[-1]}"
    shell(f"""
        ip netns add {name}
        ip link add {name} type veth peer name eth0 netns {name}
        ip link set {name} master switch up
        ip -n {name} address add {ip}/24 dev eth0
        ip -n {name} link set eth0 up
        ip -n {name} link set lo up
    """)
    (directory / "conf").mkdir(parents=True)
    (directory / "conf" / "iotdb-cluster.yaml").write_text(
        f"local_ip: {ip}\nseed_nodes: {','.join(f'{each}:9003:40010' for each in IPS)}\ndata_dir: {directory}\n"
        f"cluster_secret: {'s' * 32}\npassword: {PASSWORD}\nhttp_port: 0\nrpc_port: 0\npg_port: 0\n"
        f"log_file: {directory}/node.log\n"
    )
    return subprocess.Popen(
        ["ip", "netns", "exec", name, sys.executable, "-m", "iotdb_cluster", "-s", "-c", directory / "conf"]
    )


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


def play(cut, directory):
    shell("mount -t tmpfs none /run; ip link add switch type bridge; ip address add 10.77.0.9/24 dev switch")
    shell("ip link set switch up; ip link set lo up")
    with ExitStack() as stack:
        nodes = [start_node(ip, directory / ip) for ip in IPS]
        for node in nodes:
            stack.callback(node.kill)
        wait_for(lambda: any(node.poll() for node in nodes) or all(map(takes_writes, IPS)), "all nodes take writes")
        # Otherwise no write may need the node that is cut off.
        wait_for(lambda: set(IPS) == {ip for group, (ip, _) in led_groups().items() if group}, "each node leads data")
        leader, _ = led_groups()[None]
        healthy = [ip for ip in IPS if ip != leader]

        rule = RULES[cut].format(*healthy)
        table = f"table ip cut {{\nchain input {{\ntype filter hook input priority 0;\n{rule}\n}}\n}}\n"
        subprocess.run(["ip", "netns", "exec", f"n{leader[-1]}", "nft", "-f", "-"], input=table, text=True, check=True)
        begun_s = time.monotonic()
        assert not takes_writes(healthy[0]), "the cut has no effect"
        wait_for(lambda: all(map(takes_writes, healthy)), "writes resume")
        sys.stdout.write(f"writes resumed after {time.monotonic() - begun_s:.1f} s\n")

        def is_steady():
            before = led_groups()
            time.sleep(WATCHED_S)
            return before == led_groups() and all(map(takes_writes, healthy))

        wait_for(is_steady, f"{WATCHED_S} s without a change of leaders")


if __name__ == "__main__":
    play(sys.argv[1], Path(sys.argv[2]))
