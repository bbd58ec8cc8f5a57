"""Real nodes with slow and dead name servers, dead addresses, IPv6, NAT, changed addresses and clones."""

import os
import re
import shutil
import signal
import socket
import subprocess
import sys

import pytest

from iotdb_cluster.cli.local.client_environment import client_variables
from iotdb_cluster.server.node.configuration.config import load
from tests.process.conftest import wait_for
from tests.process.machines import PASSWORD, Machine, collecting, play, shell, start_all, wait_until_serving

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(900)]

EVERYWHERE = dict.fromkeys(("bind_address", "http_bind_address", "pg_bind_address"), "0.0.0.0")


def http(machine, path, *options):
    """The body of a response of the gateway; None after an error."""
    tls = ["--cacert", machine.ca_file] if machine.ca_file else []
    url = f"{'https' if tls else 'http'}://{machine.host}:18080{path}"
    command = ["curl", "-sf", "--noproxy", "*", "-u", f"root:{PASSWORD}", *tls, *options, url]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    return None if done.returncode else done.stdout


def check_all_ports(machine):
    """The query passes the gateway, the PostgreSQL port and the client port."""
    wait_for(lambda: http(machine, "/readyz"), "the gateway is ready")
    assert http(machine, "/write?db=hall", "-d", "press force=4711") is not None
    assert "4711" in http(machine, "/api/standard_sql?database=hall", "-d", '{"sql": "SELECT force FROM press"}')
    assert "4711" in machine.run("sql --dialect current -e 'SELECT force FROM root.hall.**'")
    for port in (6667, 15432):
        socket.create_connection((machine.host, port)).close()


def one_name_server_is_dead(site):
    *first, fourth = site.machines(4, named=True)
    site.init(first, "--tls")
    site.name_servers[0].is_dead = True
    start_all(first)
    with collecting(first[0]):
        for machine in first:
            machine.kill()
        start_all(first)
        first[0].wait_for_problems("name_lookup_failing")
        assert "the look-up of db2.plant.test took" in first[0].problems()["name_lookup_failing"]
        check_all_ports(first[1])
        first[0].run(f"init {fourth.host} --join --authority ../authority")
        fourth.home = first[0].home / fourth.host
        fourth.run("add -d")
        first[2].kill()
        wait_until_serving(first[:2])


def all_name_servers_are_dead(site):
    machines = site.machines(3, named=True)
    site.init(machines, http_port=0)
    start_all(machines)
    for server in site.name_servers:
        server.is_dead = True
    with collecting(machines[0]), machines[0].session() as session:
        wait_for(lambda: any("last known" in text for text in session.report().name_troubles), "a look-up has failed")
        for machine in machines:
            machine.filter("iif eth0 tcp dport { 9003, 40010 } reject with tcp reset")
        wait_for(lambda: not machines[0].takes_writes(), "the nodes have lost their connections")
        for machine in machines:
            machine.filter("")
        wait_until_serving(machines)
    silent = machines[0].problems()["node_silent"]
    assert "the look-up of db2.plant.test has failed" in silent
    assert "lost for good" not in silent


def the_first_address_is_dead(site):
    machines = site.machines(3, named=True)
    for machine in machines:
        site.records[machine.host].append(machine.ipv6)
        preferred, *_ = socket.getaddrinfo(machine.host, None)[0]
        machine.filter(f"iif eth0 meta nfproto {'ipv6' if preferred == socket.AF_INET6 else 'ipv4'} tcp dport > 0 drop")
    site.init(machines)
    start_all(machines)
    machines[0].wait_for_problems()
    wait_for(lambda: http(machines[0], "/readyz"), "the gateway is ready")
    assert "node_silent" not in http(machines[0], "/metrics")


def names_have_only_ipv6(site):
    machines = site.machines(3, named=True)
    site.records.update({machine.host: [machine.ipv6] for machine in machines})
    site.init(machines, "--tls")
    start_all(machines)
    machines[0].wait_for_problems()
    check_all_ports(machines[0])


def the_name_of_a_dead_node_is_deleted(site):
    """Container platforms do that. The names also have capitals and a final dot, which resolvers ignore."""
    *living, dead = machines = [Machine(site, number, f"DB{number}.Plant.test.") for number in (1, 2, 3, 4)]
    site.records.update({machine.host.lower().rstrip("."): [machine.ip] for machine in machines})
    site.init(machines, "--tls", http_port=0)
    start_all(machines)
    with collecting(living[0]):
        for machine in machines:
            machine.kill()
        del site.records["db4.plant.test"]
        start_all(living)
        assert f"the look-up of {dead.host} has failed" in living[0].problems()["node_silent"]
        living[0].run(f"remove {dead.host}:9003")
        living[0].wait_for_problems()


def nat_does_not_lead_a_machine_to_itself(site):
    machines = [Machine(site, number, f"10.88.0.{number}") for number in (1, 2, 3)]
    site.init(machines, "--tls", **EVERYWHERE)
    for machine in machines:
        machine.filter(f"ip daddr {machine.host} dnat ip to {machine.ip}", "nat hook prerouting")
        route = f"ip route add {machine.host} via {machine.ip}"
        shell(route)
        for other in set(machines) - {machine}:
            other.execute(*route.split()).check_returncode()
    start_all(machines)
    first = machines[0]
    first.wait_for_problems()
    check_all_ports(first)
    # A service gets only variables. It must reach its own node, and not just fail over.
    variables = client_variables(load(first.home / "conf").settings)
    script = f"from iotdb_cluster import Session; Session('{first.host}:55560', password='{PASSWORD}').open()"
    first.execute(sys.executable, "-c", script, env=os.environ | variables).check_returncode()


def dhcp_changes_the_address_of_a_single_node(site):
    (machine,) = site.machines(1)
    site.init([machine], "--tls")
    start_all([machine])
    machine.run("stop")
    machine.change_ip("10.77.0.44")
    names, value = re.search(r"keep local_ip, and set (.*) to ([\d.]*\d)", machine.run("start -d", status=1)).groups()
    machine.configure(**dict.fromkeys(names.split(" and "), value))
    machine.run(f"cert {machine.host},{machine.ip}")
    shutil.copytree(machine.home / "authority" / machine.host, machine.home / "conf/tls", dirs_exist_ok=True)
    machine.run("start -d")
    machine.host = machine.ip
    machine.wait_for_problems()
    check_all_ports(machine)
    machine.run("backup saved")


def dhcp_changes_the_address_of_a_member(site):
    first, _, moved = machines = site.machines(3)
    site.init(machines, http_port=0)
    start_all(machines)
    with collecting(first):
        moved.kill()
        moved.change_ip("10.77.0.33")
        assert "give it back to this machine" in moved.run("start -d", status=1)
        moved.configure(local_ip=moved.ip, http_bind_address=moved.ip, pg_bind_address=moved.ip)
        moved.run("rejoin")
        moved.wait_for_problems()


def clones_run_beside_their_originals(site):
    first, *originals = machines = site.machines(3, named=True)
    site.init(machines, "--tls", http_port=0)
    start_all(machines)
    clones = [Machine(site, 12), Machine(site, 13)]
    with collecting(first):
        for original, clone in zip(originals, clones, strict=True):
            os.kill(original.pid, signal.SIGSTOP)
            shutil.copytree(original.home, clone.home, ignore=shutil.ignore_patterns("node.pid"))
            os.kill(original.pid, signal.SIGCONT)
            clone.start()
        for clone in clones:
            wait_for(lambda clone=clone: clone.ip in first.problems().get("node_cloned", ""), "status tells of it")
        # One clone ends first. The other one still calls while its original is off.
        clones[0].kill()
        originals[0].run("restart")
        originals[1].kill()
        wait_for(lambda: clones[1].ip in first.problems().get("node_silent", ""), "the clone is not taken instead")
        start_all(originals[1:])
        first.wait_for_problems("node_cloned")

        clones[0].configure(local_ip=clones[0].ip)
        assert "is a clone" in clones[0].run("rejoin", status=1)


def a_machine_moves_before_its_name_does(site):
    first, _, moved = machines = site.machines(3, named=True)
    site.init(machines, http_port=0)
    start_all(machines)
    with collecting(first):
        moved.run("stop")
        moved.change_ip("10.77.0.33")
        moved.start()
        wait_for(lambda: "calls from 10.77.0.33" in str(first.problems()), "status names the new address")
        # The name also keeps an address at which another node runs.
        site.records[moved.host] = [machines[1].ip, moved.ip]
        wait_for(lambda: not moved.problems(), "the others call it at its new address")


@pytest.mark.parametrize(
    "scene",
    [
        one_name_server_is_dead,
        all_name_servers_are_dead,
        the_first_address_is_dead,
        names_have_only_ipv6,
        the_name_of_a_dead_node_is_deleted,
        nat_does_not_lead_a_machine_to_itself,
        dhcp_changes_the_address_of_a_single_node,
        dhcp_changes_the_address_of_a_member,
        clones_run_beside_their_originals,
        a_machine_moves_before_its_name_does,
    ],
)
def test_the_cluster_serves_although(scene, tmp_path):
    play(scene, tmp_path)
