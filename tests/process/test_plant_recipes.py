"""The recipes of the manual work in the order in which a plant follows them: deploy, MQTT, alarms, backup."""

import re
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


def test_a_reading_reaches_the_alarms_and_the_backup_of_a_plant_with_tls(machines):
    *nodes, server = machines
    first = nodes[0]

    printed = first.follow("deploy.md", "On the first machine")
    (first.words["PRINTED_PASSWORD"],) = re.findall(r"the password of root is (\w+)", printed)
    for node in nodes[1:]:
        node.receive(first.home / node.address, to="iotdb")
        node.follow("deploy.md", "On each other machine")
    first.follow("deploy.md", "On any machine: check")

    server.follow("mqtt.md", "The broker")
    first.follow("mqtt.md", "The subscriber")
    wait_for(lambda: "broker_subscribed" in first.journal("iotdb-mqtt@hall"), "the subscriber is ready")
    assert "-9.5" in first.follow("mqtt.md", "A first reading")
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

    restored = first.follow("backup.md", "Every night")
    assert re.search(r"(?s)root\.trial: 2 points restored.* -9\.5\n", restored)
    assert list((first.root / "mnt/copy/root.plant").glob("*/data.parquet"))

    # Prometheus reaches all five targets, and has the metric that BackupTooOld watches.
    query = server.localized("promtool query instant http://127.0.0.1:9090 'sum(up) and on() iotdb_backup_age_seconds'")
    wait_for(lambda: "=> 5 @" in server.shell(query), "Prometheus watches the cluster and its backup")
    followers.check()
