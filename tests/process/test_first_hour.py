"""The README and the recipes without systemd, as a newcomer follows them."""

import json
import re
import subprocess
from dataclasses import replace

import pytest

from iotdb_cluster.cli.local.cluster import choose_ports
from iotdb_cluster.server.node.configuration.config_text import as_yaml
from tests.ports import own_network
from tests.process.conftest import COMMAND, home_with_free_ports
from tests.process.machines import CLIENT_PORT
from tests.project.followers import Followers
from tests.project.pages import NODE, PROJECT, Reader, examples_of

pytestmark = [pytest.mark.process, pytest.mark.usefixtures("no_node_stays")]

DEPLOY = PROJECT / "docs" / "deploy.md"
NODES = PROJECT / "docs" / "nodes.md"


def test_the_readme_works_in_a_clone(tmp_path):
    settings = home_with_free_ports(tmp_path)
    (tmp_path / "conf").symlink_to(PROJECT / "conf")
    address = f"127.0.0.1:{settings['local_client_port']}"
    reader = Reader(tmp_path, {NODE: address}, {"IOTDB_NODE": address})
    output = "".join(reader.run(example) for example in examples_of(PROJECT / "README.md"))
    assert f"using {tmp_path}/.iotdb-cluster/conf/iotdb-cluster.yaml" in output
    assert f"open http://127.0.0.1:{settings['http_port']}\n" in output
    assert f"standard SQL: psql -h 127.0.0.1 -p {settings['pg_port']} -U root\n" in output
    assert "node stopped" in output


def test_a_node_that_waits_for_others_prints_that_and_no_address(tmp_path):
    settings = home_with_free_ports(tmp_path)
    (file,) = tmp_path.glob("*/conf/*")
    absent = "127.0.0.1:{}:{}".format(*choose_ports(1, None)[0])
    file.write_text(as_yaml(settings | {"seed_nodes": f"{settings['seed_nodes']},{absent}"}))
    with subprocess.Popen([*COMMAND, "start", "-c", file.parent], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline().startswith(f"using {file}")
            assert process.stdout.readline().startswith("node started: it waits for 127.0.0.1:")
        finally:
            process.terminate()
        assert "" == process.stdout.read()


def test_three_nodes_are_deployed_by_the_page(tmp_path):
    network = own_network()
    init, start, check = examples_of(DEPLOY)
    reader = Reader(tmp_path, {"10.0.0.": network}, {})
    (password,) = re.findall(r"the password of root is (\w+)", reader.run(init))
    machines = [
        replace(reader, directory=tmp_path / f"{network}{n}", actual={"PRINTED_PASSWORD": password}) for n in "123"
    ]

    first, second, last = (machine.run(start) for machine in machines)
    assert "it waits for" in first
    assert "open http" not in first + second
    assert f"open https://{network}3:18080" in last
    machines[0].run(check)
    assert "21.5" in machines[1].shell(
        f"curl -sSf --cacert conf/tls/ca.pem -u root:{password} https://{network}3:18080/rest/v2/query"
        """ -d '{"sql": "SELECT temperature FROM root.plant.press"}'"""
    )
    assert ["node stopped"] * 3 == [machine.shell("iotdb-cluster stop")[:12] for machine in machines]


@pytest.mark.long
@pytest.mark.parametrize(
    ("begins_single", "with_tls"), [(True, True), (True, False), (False, True)], ids=["single-tls", "single", "tls"]
)
def test_one_node_grows_to_three_by_the_page(tmp_path, begins_single, with_tls):
    network = own_network()
    move, remove, init, add, replicate = examples_of(NODES)
    actual = {"10.0.0.": network, "NEW_PASSWORD": "chosen"}
    actual[" --authority ~/authority"] = f" --authority {tmp_path}/authority" if with_tls else ""
    first = Reader(tmp_path, actual, {})
    insert = 'iotdb-cluster sql -e "INSERT INTO root.plant.press(time, temperature) VALUES (1, 21.5)"'
    if begins_single:
        settings = home_with_free_ports(tmp_path)
        http_port, actual["127.0.0.1:9003"] = settings["http_port"], f"127.0.0.1:{settings['local_meta_port']}"
        first.shell(f"iotdb-cluster start --single -d && {insert}")
        client_port = settings["local_client_port"]
        followers = Followers(("127.0.0.1", client_port), "root.plant")
        said = first.run(move)
        assert "nothing listens on 127.0.0.1" in said
        assert "the password of root is" not in said
        first = replace(first, directory=tmp_path / f"{network}1")
        first.run(remove)
    else:
        http_port = 18080
        first.shell(f"iotdb-cluster init {network}1 --password chosen && iotdb-cluster start -d")
        first.shell(f"IOTDB_PASSWORD=chosen {insert}")
        client_port = CLIENT_PORT
        followers = Followers((f"{network}1", client_port), "root.plant", "chosen")

    restarts = re.findall(r"restart the existing node: '(.*)'", first.run(init))
    assert (0 if begins_single else 1) == len(restarts)
    for command in restarts:
        first.shell(command)
    others = [replace(first, directory=first.directory / f"{network}{number}") for number in "23"]
    for machine in others:
        machine.run(add)
    first.run(replicate)
    first.shell('IOTDB_PASSWORD=chosen iotdb-cluster sql -e "INSERT INTO root.plant.press(time, bar) VALUES (2, 6)"')

    nodes = json.loads(first.shell("iotdb-cluster status --json"))["nodes"]
    (lost,) = (node["identifier"] for node in nodes if node["ip"] == f"{network}1")

    first.shell("iotdb-cluster stop && rm -r data")
    options = "--cacert conf/tls/ca.pem https" if with_tls else "http"
    query = f"""{options}://{network}3:{http_port}/rest/v2/query -d '{{"sql": "SELECT * FROM root.plant.press"}}'"""
    assert "21.5" in others[1].shell(f"curl -sSf --retry 20 --retry-connrefused -u root:chosen {query}")
    assert others[1].shell(f"curl -s -w '%{{http_code}}' -u root:root {query}").endswith("401")
    # No seed node of the first machine runs, so this has to listen, with TLS if the cluster has it.
    assert first.shell(f"iotdb-cluster replace {lost}").endswith("\nremoved\n")

    ca_file = others[1].directory / "conf/tls/ca.pem" if with_tls else None
    followers.connect_to((f"{network}3", client_port), "chosen", ca_file)
    followers.check()
