"""The firewall of docs/guide/set-up.md lets the nodes and their clients work, and keeps everybody else out."""

import re
import subprocess
import sys

import pytest

from tests.process.conftest import wait_for
from tests.process.machines import PASSWORD, play
from tests.project.pages import PROJECT, blocks_in

PAGE = PROJECT / "docs/guide/set-up.md"

PRINT_OPEN_PORTS = """
import socket, sys
for port in sys.argv[2:]:
    with socket.socket() as probe:
        probe.settimeout(1)
        if probe.connect_ex((sys.argv[1], int(port))) == 0:
            print(port)
"""


def three_nodes_behind_their_firewalls(site):
    *nodes, client, stranger = site.machines(5)
    (rules,) = [block.code for block in blocks_in(PAGE.read_text()) if block.language == "nft"]
    # The stranger has the only address outside of the clients' network.
    rules = rules.replace("10.0.0.0/24", client.ip).replace("10.0.0.", "10.77.0.")
    site.init(nodes, "--tls")
    for node in nodes:
        subprocess.run([*node.inside, "nft", "-f", "-"], input=rules, text=True, check=True)
        node.start()
    for node in nodes:
        node.wait_for_problems()

    client.home.mkdir()
    stranger.home.mkdir()
    login = f"--node {nodes[0].ip}:55560 --ca-file {nodes[0].ca_file}"
    client.run(f"sql {login} -e 'INSERT INTO root.plant.press(time, bar) VALUES (1, 6.5)'")
    client.run(f"backup backups {login}")
    psql = f"host={nodes[1].ip} port=15432 user=root password={PASSWORD} dbname=plant sslmode=require"
    assert "6.5" in client.execute("psql", psql, "-c", "SELECT bar FROM press").stdout
    scrape = ["curl", "-sS", "--noproxy", "*", "--cacert", nodes[2].ca_file, f"https://{nodes[2].ip}:18080/metrics"]

    def gateway_sees_no_problem():
        metrics = client.execute(*scrape).stdout
        return "\niotdb_up 1" in metrics and "\niotdb_problem{" not in metrics

    wait_for(gateway_sees_no_problem, "the gateway reaches all nodes", 30)

    ports = re.findall(r"(?m)^\|[^|]*\| (\d+) \|", PAGE.read_text())

    def open_ports(machine):
        return machine.execute(sys.executable, "-c", PRINT_OPEN_PORTS, nodes[0].ip, *ports).stdout.split()

    assert ["9003", "40010", "55560", "6667"] == open_ports(nodes[1])
    assert ["55560", "6667", "18080", "15432"] == open_ports(client)
    assert [] == open_ports(stranger)


@pytest.mark.process
@pytest.mark.long
def test_the_firewall_of_the_guide_admits_only_nodes_and_clients(tmp_path):
    play(three_nodes_behind_their_firewalls, tmp_path)
