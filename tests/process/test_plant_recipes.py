"""The recipes of the manual work together in one plant: the guide, alarms, backups, upgrades and changes of nodes."""

import json
import re
import shutil
from contextlib import ExitStack

import pytest

from iotdb_cluster.types.formats import NEWEST_FORMAT
from tests.certificates import issued
from tests.ports import own_network
from tests.process.conftest import wait_for
from tests.process.machines import CLIENT_PORT
from tests.project.followers import Followers
from tests.project.mail_server import mail_server
from tests.project.pages import GUIDE, NODE, PROJECT, Reader, blocks_in, examples_of, missing_line
from tests.project.plant import Machine
from tests.project.tagged_examples import tagged_examples
from tests.upgrade.releases import Release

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


@pytest.fixture
def mails(machines, tmp_path):
    """What arrives at the mail server that Alertmanager is given."""
    server = machines[-1]
    files = issued(tmp_path, "mail", server.address)
    shutil.copy(files["ca_file"], server.root / "etc/prometheus/mail-ca.pem")
    with mail_server(server.address, files["cert_file"], files["key_file"]) as (port, received):
        server.words["mail.example.com:587"] = f"{server.address}:{port}"
        yield received


def set_up(nodes):
    first = nodes[0]
    printed = first.follow("guide/set-up.md", "On the first machine")
    (first.words["PRINTED_PASSWORD"],) = re.findall(r"the password of root is (\w+)", printed)
    for node in nodes[1:]:
        node.receive(first.home / node.address, to="iotdb")
        node.follow("guide/set-up.md", "On each other machine")
    first.follow("guide/set-up.md", "On any machine: check")
    for node in nodes:
        assert node.shell("iotdb-cluster set-cluster-id").startswith("nothing to do")


def set_up_alarms(first, server):
    first.follow("alarms.md", "On the machine of a node")
    server.receive(*first.home.glob("examples/al*.yml"), first.root / "etc/iotdb-cluster/tls/ca.pem")
    server.follow("alarms.md", "On the machine of Prometheus")


@pytest.mark.long
def test_the_examples_of_the_guide_run_unchanged_on_its_cluster(machines):
    *nodes, _ = machines
    first = nodes[0]
    set_up(nodes)
    conf = first.root / "etc/iotdb-cluster"
    first.receive(conf / "tls/ca.pem")
    password = first.words["PRINTED_PASSWORD"]
    reader = Reader(
        first.home,
        {"10.0.0.": first.words["10.0.0."], "/etc/iotdb-cluster": str(conf), NODE: f"{first.address}:{CLIENT_PORT}"},
        first.exported | {"PGPASSWORD": password, "XDG_STATE_HOME": str(first.home)},
        login={"password": password, "ca_file": conf / "tls/ca.pem"},
    )
    for page in GUIDE:
        for example in [*examples_of(page), *tagged_examples(page, "psql")]:
            reader.run(example)


@pytest.mark.long
def test_an_email_arrives_when_a_node_stops(machines, mails):
    *nodes, server = machines
    set_up(nodes)
    set_up_alarms(nodes[0], server)
    page = (PROJECT / "docs/alarms.md").read_text()
    (subject,) = [server.localized(block.code).strip() for block in blocks_in(page) if "FIRING" in block.code]

    nodes[2].stop("iotdb-cluster")

    wait_for(lambda: subject in [mail.message["Subject"] for mail in mails], "the email has arrived")
    assert {("MAIL_PASSWORD", "operator@example.com")} == {(mail.password, mail.message["To"]) for mail in mails}


@pytest.mark.long
def test_an_upgrade_is_undone_before_and_after_the_switch_of_the_format(machines, tmp_path):
    *nodes, _ = machines
    first = nodes[0]
    old_format = NEWEST_FORMAT - 1
    old = Release.unpacked(old_format, tmp_path).tree
    for node in nodes:
        node.release = old
    set_up(nodes)

    def write(day):
        first.shell(f'iotdb-cluster sql -e "INSERT INTO root.plant.press(time, bar) VALUES (2024-03-0{day}, {day})"')

    def values():
        table = first.shell('iotdb-cluster sql --format csv -e "SELECT bar FROM root.plant.press"')
        return [float(line.partition(",")[2]) for line in table.splitlines()[1:]]

    def wait_for_health():
        first.shell("for _ in {1..90}; do iotdb-cluster status --check && exit; sleep 1; done; exit 1")

    def cluster_format():
        return json.loads(first.shell("iotdb-cluster status --json"))["format"]

    def upgrade(upgraded):
        for node in upgraded:
            node.release = None
            node.restart("iotdb-cluster")
            wait_for_health()

    write(1)
    first.follow("upgrade.md", "Prepare")
    upgrade(nodes[:2])
    write(5)
    first.shell('iotdb-cluster sql -e "FLUSH"')
    for node in nodes[:2]:
        node.release = old
        node.follow("upgrade.md", "Go back node by node")
    assert ([1, 5], old_format) == (values(), cluster_format())

    upgrade(nodes)
    wait_for(lambda: cluster_format() > old_format, "the upgrade is complete")
    write(6)
    first.follow("upgrade.md", "Go back with the backup")
    for node in nodes:
        node.follow("upgrade.md", "On each machine: stop")
    for node in nodes:
        node.release = old
        node.follow("upgrade.md", "On each machine: start the old release")
    wait_for_health()
    first.follow("upgrade.md", "On one machine: restore")
    assert ([1, 5, 6], old_format) == (values(), cluster_format())
    first.shell("iotdb-cluster set-cluster-id")


@pytest.mark.long
@pytest.mark.usefixtures("mails")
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

    set_up_alarms(first, server)
    series = first.follow("alarms.md", "Create a user for Prometheus")
    assert re.search(r"(?m)^iotdb_series_value\{.*test_freezer.*\} -9\.5$", series)
    assert 'alertname="FreezerTooWarm"' in server.follow("alarms.md", "Add the rules")

    first.follow("backup.md", "Every night")
    restored = first.shell(first.localized("iotdb-cluster restore /mnt/backups --database root.plant --as root.trial"))
    restored += first.shell(
        'iotdb-cluster sql -e "SELECT temperature FROM root.trial.hall.test_freezer" -e "DROP DATABASE root.trial"'
    )
    assert re.search(r"(?s)root\.trial: 3 points restored.* -9\.5\n", restored)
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


@pytest.mark.long
def test_a_node_is_removed_from_java(machines, tmp_path, request):
    *nodes, _ = machines
    first = nodes[0]
    set_up(nodes)
    fourth = Machine(tmp_path, first.words["10.0.0."], 4)
    request.addfinalizer(fourth.shut_down)
    add(fourth, first)
    first.follow("guide/change-nodes.md", "Use the new nodes")
    (first.root / "usr/share").mkdir(parents=True)
    (first.root / "usr/share/iotdb-cluster").symlink_to(PROJECT)

    (credentials,), (java,) = (tagged_examples(PROJECT / "docs/thrift.md", tag) for tag in ("credentials", "java"))
    output = first.shell(first.localized(credentials.code + java.code))

    assert missing_line([first.localized(line) for line in java.expected], output) is None, output
    wait_for(lambda: "3 of 3 nodes alive" in first.shell("iotdb-cluster status"), "the node has left")
