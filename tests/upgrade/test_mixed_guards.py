"""While a cluster is mixed, no pair of a client and a node loses a guard that the previous release had."""

import json
import subprocess
from contextlib import ExitStack
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from tests.ports import unused_ports
from tests.process.conftest import wait_for
from tests.upgrade.releases import Machine, Release, kill_all, wait_until_settled
from tests.upgrade.test_real_releases import THIS

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(900)]

SECONDS = 1_710_313_200

PROGRAM = f"""
import json, sys
from iotdb_cluster import Session

address, database = sys.argv[1:]
device, outcomes = database + ".d", {{}}
with Session([address]) as session, Session([address], elapsed_times=True) as recorder:
    for name, send in {{
        "ordinary row": lambda: session.insert_row(device, {SECONDS}_000, ["v"], [1.5]),
        "elapsed time": lambda: recorder.insert_row(database + ".rig", {SECONDS}, ["v"], [1.5]),
        "scan": lambda: list(session.scan([device])),
        "row in seconds": lambda: session.insert_row(device, {SECONDS}, ["v"], [1.5]),
        "rows in seconds": lambda: session.insert_rows([(device, {SECONDS} + at, ["v"], [1.5]) for at in (1, 2)]),
        "row in nanoseconds": lambda: session.insert_row(device, {SECONDS} * 10**9, ["v"], [1.5]),
        "TTL in seconds": lambda: session.execute(f"SET TTL TO {{database}} 86400"),
        "TTL in m": lambda: session.execute(f"SET TTL TO {{database}} 6m"),
        "DELETE in seconds": lambda: session.execute(f"DELETE FROM {{device}}.v WHERE time > {SECONDS}"),
        "misspelt name": lambda: session.query(f"SELECT V FROM {{device}}"),
    }}.items():
        try:
            send()
            outcomes[name] = "done"
        except Exception as error:
            outcomes[name] = type(error).__module__.partition(".")[0]
print(json.dumps(outcomes))
"""


@pytest.fixture(scope="module")
def mixed(tmp_path_factory):
    directory = tmp_path_factory.mktemp("mixed")
    releases = {"old": Release.unpacked(MINIMUM_FORMAT, directory), "new": THIS}
    machines = {name: Machine(directory / name, "127.0.0.1") for name in releases}
    members = list(machines.values())
    with ExitStack() as stack:
        stack.callback(kill_all, members)
        for name, machine in machines.items():
            machine.http_port = next(unused_ports())
            machine.start(releases[name], members)
        wait_until_settled(members)
        yield releases, machines


def times_of(machine, device):
    with Session([machine.address]) as session:
        return [row[0] for row in session.query(f"SELECT v FROM {device}")]


@pytest.mark.parametrize(("client", "node"), [("old", "old"), ("old", "new"), ("new", "old"), ("new", "new")])
def test_a_program_meets_the_guards_at_either_node(mixed, client, node):
    releases, machines = mixed
    database = f"root.{client}_at_{node}"
    program = releases[client].python("-c", PROGRAM, machines[node].address, database, stdout=subprocess.PIPE)
    outcomes = json.loads(program.communicate(timeout=120)[0])
    assert ["done"] * 3 == [outcomes.pop(name) for name in ("ordinary row", "elapsed time", "scan")]
    assert dict.fromkeys(outcomes, "iotdb_cluster") == outcomes
    assert [SECONDS * 1000] == times_of(machines[node], f"{database}.d")


def test_keep_all_loses_no_value_at_an_old_node(mixed):
    machine, device, time = mixed[1]["old"], "root.keep_all.d", SECONDS * 1000
    with Session([machine.address], keep_all=True) as session:
        session.insert_row(device, time, ["v"], [0.5])
        with pytest.raises(ValueRefused, match="needs release 0.14.0 on all nodes. Use insert_rows"):
            session.execute(f"INSERT INTO {device}(time, v) VALUES ({time}, 1.5)")
        session.insert_rows([(device, time, ["v"], [1.5])])
    assert [time, time + 1] == times_of(machine, device)


@pytest.mark.parametrize("node", ["old", "new"])
def test_either_gateway_refuses_times_in_a_wrong_unit(mixed, node):
    machine = mixed[1][node]
    wait_for(lambda: "gateway_serves" in machine.log(), "the gateway listens", 120)

    def post(route, body):
        headers = {"Authorization": "Basic cm9vdDpyb290", "Content-Type": "application/json"}
        try:
            urlopen(Request(f"http://{machine.host}:{machine.http_port}{route}", body.encode(), headers)).close()
        except HTTPError as refusal:
            refusal.close()

    for time in (SECONDS * 1000, SECONDS * 10**9):
        tablet = {"timestamps": [time], "measurements": ["v"], "data_types": ["DOUBLE"], "values": [[1.5]]}
        post("/rest/v2/insertTablet", json.dumps(tablet | {"is_aligned": False, "device": f"root.{node}.rest"}))
    for time in (SECONDS * 10**9, SECONDS * 1000):
        post(f"/write?db={node}", f"lines v=1.5 {time}")
    assert [[SECONDS * 1000]] * 2 == [times_of(machine, f"root.{node}.{device}") for device in ("rest", "lines")]
    assert MINIMUM_FORMAT == machine.report().cluster_format
