"""The recipes of the manual work together in one plant: nodes, MQTT, alarms, backup, and changes of nodes."""

import re
import shutil
from contextlib import ExitStack

import pytest

from tests.ports import own_network
from tests.process.conftest import wait_for
from tests.process.machines import CLIENT_PORT
from tests.project.followers import Followers
from tests.project.plant import Machine

pytestmark = pytest.mark.process


@pytest.fixture
def machines(tmp_path):
    """Three for the nodes, and one for the broker and Prometheus."""
    network = own_network()
    plant = [Machine(tmp_path, network, number) for number in (1, 2, 3, 5)]
    with ExitStack() as stack:
        for machine in plant:
            stack.callback(machine.shut_down)
        yield plant


def set_up(nodes):
    first = nodes[0]
    printed = first.follow("guide/set-up.md", "On the first machine")
    (first.words["PRINTED_PASSWORD"],) = re.findall(r"the password of root is (\w+)", printed)
    for node in nodes[1:]:
        node.receive(first.home / node.address, to="iotdb")
        node.follow("guide/set-up.md", "On each other machine")
    first.follow("guide/set-up.md", "On any machine: check")
    outputs = {node.follow("guide/set-up.md", "On each machine: set the cluster's id") for node in nodes}
    ids = {re.fullmatch(r"cluster_id is now ([0-9a-f]{32}) in \S+\n", output)[1] for output in outputs}
    assert 1 == len(ids)


@pytest.mark.long
def test_a_reading_reaches_the_alarms_and_the_backup_of_a_plant_with_tls(machines):
    *nodes, server = machines
    first = nodes[0]
    set_up(nodes)

    server.follow("guide/write.md", "The broker")
    first.follow("guide/write.md", "The subscriber")
    wait_for(lambda: "broker_subscribed" in first.journal("iotdb-mqtt@hall"), "the subscriber is ready")
    assert "-9.5" in first.follow("guide/write.md", "A first reading")
    first.shell("iotdb-cluster sql", typed="INSERT INTO root.plant.hall.press(time, bar) VALUES (1, 6);")
    ca_file = first.root / "etc/iotdb-cluster/tls/ca.pem"
    password = first.words["PRINTED_PASSWORD"]
    live_series = ["hall.test_freezer.temperature"]
    followers = Followers((first.address, CLIENT_PORT), "root.plant", password, ca_file, live_series)

    series = first.follow("alarms.md", "On the machine of a node")
    assert re.search(r"(?m)^iotdb_series_value\{.*test_freezer.*\} -9\.5$", series)
    rules = [first.home / "examples" / name for name in ("alarms.yml", "alerts.yml")]
    server.receive(*rules, ca_file)
    assert 'alertname="FreezerTooWarm"' in server.follow("alarms.md", "On the machine of Prometheus")

    first.follow("guide/set-up.md", "A backup every night")
    restored = first.shell(first.localized("iotdb-cluster restore /mnt/backups --database root.plant --as root.trial"))
    restored += first.shell(
        'iotdb-cluster sql -e "SELECT temperature FROM root.trial.hall.test_freezer" -e "DROP DATABASE root.trial"'
    )
    assert re.search(r"(?s)root\.trial: 2 points restored.* -9\.5\n", restored)
    assert list((first.root / "mnt/copy/root.plant").glob("*/data.parquet"))

    # Prometheus reaches all five targets, and has the metric that BackupTooOld watches.
    query = server.localized("promtool query instant http://127.0.0.1:9090 'sum(up) and on() iotdb_backup_age_seconds'")
    wait_for(lambda: "=> 5 @" in server.shell(query), "Prometheus watches the cluster and its backup")
    followers.check()


def add(new, first):
    """The guide calls the new machine 10.0.0.4."""
    first.words = {"10.0.0.4": new.address} | first.words
    first.follow("guide/change-nodes.md", "On an existing machine")
    del first.words["10.0.0.4"]
    new.receive(first.home / new.address, to="iotdb")
    new.follow("guide/change-nodes.md", "On the new machine")


@pytest.mark.long
def test_a_machine_is_added_and_removed_and_a_dead_one_is_replaced(machines, tmp_path, request):
    first, second, third, _ = machines
    set_up([first, second, third])
    first.shell("iotdb-cluster sql", typed="INSERT INTO root.plant.press(time, bar) VALUES (1, 6.25);")
    fourth, successor = (Machine(tmp_path / "new", first.words["10.0.0."], number) for number in (4, 3))
    request.addfinalizer(fourth.shut_down)
    request.addfinalizer(successor.shut_down)

    add(fourth, first)
    first.follow("guide/change-nodes.md", "Use the new nodes")
    first.follow("guide/change-nodes.md", "Remove a node")
    fourth.shut_down()

    third.shut_down()
    shutil.rmtree(first.home / third.address)
    add(successor, first)
    first.follow("guide/change-nodes.md", "Replace a dead machine")
    assert '\ncluster_id: "' in (successor.root / "etc/iotdb-cluster/iotdb-cluster.yaml").read_text()

    # The new node must be part of each majority now.
    second.shut_down()
    assert "6.25" in first.shell("iotdb-cluster sql", typed="SELECT bar FROM root.plant.press;")
