"""`iotdb-cluster mqtt` as a process."""

import itertools
import json
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from typer.testing import CliRunner

from iotdb_cluster.cli.main import app
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.status.jobs import JobState
from tests.apps.mqtt.mosquitto import Mosquitto
from tests.nodes.asking import rows_so_far
from tests.nodes.rig import free_ports, one_node
from tests.process.clusters import leader_of_most
from tests.process.conftest import COMMAND, wait_for

pytestmark = pytest.mark.process

T = 1_700_000_000_000
DEVICES = 7


class Command:
    def __init__(self, directory, *arguments):
        self.output = directory / "subscriber.txt"
        self._arguments = [*COMMAND, "mqtt", *arguments, "--prefix", "root.plant"]

    def start(self):
        with self.output.open("wb") as output:
            self.process = subprocess.Popen(self._arguments, stdout=output, stderr=output)
        self.wait_for("broker_subscribed")

    def wait_for(self, text):
        wait_for(lambda: text in self.output.read_text() or self.process.poll() is not None, text, 60)
        assert text in self.output.read_text()

    def kill(self):
        self.process.kill()
        self.process.wait()

    @contextmanager
    def running(self):
        try:
            self.start()
            yield self
        finally:
            self.kill()


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["127.0.0.1:1883"], "write mqtt://HOST:1883"),
        (["mqtt://127.0.0.1:port"], "write mqtt://HOST:1883"),
        (["mqtt://me:secret@127.0.0.1"], "has a login: set IOTDB_BROKER_USER"),
        (["mqtt://127.0.0.1", "--broker-ca-file", "ca.pem"], "write mqtts://"),
        (["mqtt://127.0.0.1", "--broker-protocol", "4"], "choose 5 or 3.1.1"),
        (["mqtt://127.0.0.1", "--time-format", "sec"], "--time-format 'sec': pass one of"),
        (
            ["mqtt://127.0.0.1", "--time-format", "%Y-%m-%d %Q"],
            "--time-format '%Y-%m-%d %Q': has the unknown code '%Q'",
        ),
    ],
)
def test_wrong_options_are_refused(arguments, words):
    error = CliRunner().invoke(app, ["mqtt", *arguments, "--topic", "#", "--prefix", "root.plant"]).exception
    assert isinstance(error, CommandRefused) and words in str(error)


def test_a_dry_run_needs_no_cluster_and_ends_cleanly(tmp_path):
    port, no_node = free_ports(2)
    options = ["--topic", "$share/g/hall/#", "--dry-run", "--node", f"127.0.0.1:{no_node}"]
    with (
        Mosquitto(tmp_path / "broker", port) as mosquitto,
        Command(tmp_path, mosquitto.url, *options).running() as command,
    ):
        command.wait_for("mqtt_dry_run_without_cluster")
        mosquitto.publish(("hall/kiln-1", '{"time": "2024-02-01T10:00:00Z", "t": 812}'))
        command.wait_for("hall/kiln-1 -> root.plant.hall.`kiln-1`.t  2024-02-01T10:00:00.000Z  DOUBLE  812.0")
        command.process.terminate()
        assert 0 == command.process.wait()


def test_a_subscriber_without_a_client_id_is_a_job_that_nobody_misses_after_its_end(tmp_path):
    (port,) = free_ports(1)
    with (
        one_node(tmp_path / "node") as node,
        Session([node.client_address]) as root,
        Mosquitto(tmp_path / "broker", port) as mosquitto,
    ):
        options = ["--topic", "hall/#", "--node", "{}:{}".format(*node.client_address)]
        with Command(tmp_path, mosquitto.url, *options).running() as command:
            mosquitto.publish(("hall/kiln", "{"))
            command.wait_for("mqtt_bad_message")
            command.process.terminate()
            assert 0 == command.process.wait()
        with root.query("SHOW JOBS") as result:
            (job,) = [dict(zip(result.columns, row, strict=True)) for row in result]
        assert job["Name"].startswith("iotdb") and job["LastDrop"].startswith("topic hall/kiln")
        assert [JobState.FINISHED] == [job.status.state for job in node._process._node.cluster.state.jobs.jobs]


def publish_until(stop, pause, mosquitto):
    """Returns the number of messages. The broker has acknowledged all earlier ones while somebody holds `pause`."""
    acknowledged = threading.Semaphore(0)
    with mosquitto.publisher() as client:
        client.on_publish = lambda *_: acknowledged.release()
        for number in itertools.count():
            if stop.wait(0.001):
                return number
            payload = json.dumps({"ts": T + number, "v": number, "s": f"s{number}"})
            with pause:
                client.publish(f"hall/d{number % DEVICES}", payload, qos=1)
                assert acknowledged.acquire(timeout=60)


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["5", "3.1.1"])
def test_no_point_is_lost_when_the_subscriber_the_broker_and_a_leader_are_killed(cluster, tmp_path, protocol):
    addresses = [(node.ip, node.client_port) for node in cluster.nodes]
    options = ["--node", ",".join(f"{ip}:{port}" for ip, port in addresses), "--broker-protocol", protocol]
    stop, pause = threading.Event(), threading.Lock()

    def stored():
        return sum(sum(row) for row in rows_so_far(session, "SELECT count(v) FROM root.plant.hall.*"))

    def wait_for_progress():
        before = stored()
        wait_for(lambda: stored() > before + 100, "more points are written")

    with (
        Session(addresses, dialect="current") as session,
        Mosquitto(tmp_path / "broker", *free_ports(1)) as mosquitto,
        Command(tmp_path, mosquitto.url, "--topic", "hall/#", *options).running() as command,
        ThreadPoolExecutor(8) as threads,
    ):
        session.execute("CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM=3")
        publishing = threads.submit(publish_until, stop, pause, mosquitto)
        try:
            for _ in range(2):
                wait_for_progress()
                command.kill()
                command.start()
                wait_for_progress()
                # Mosquitto itself loses what it has not saved. Even with `autosave_on_changes`, it does not save a
                # message that it passes to a connected subscriber at once.
                with pause:
                    mosquitto.save()
                    mosquitto.kill()
                mosquitto.start()
            wait_for_progress()
            cluster.kill(leader_of_most(cluster))
            command.kill()
            command.start()
            wait_for_progress()
        finally:
            stop.set()
        count = publishing.result()
        wait_for(lambda: stored() >= count, f"all {count} messages are written", 60)
        for device in range(DEVICES):
            expected = [(T + number, float(number), f"s{number}") for number in range(device, count, DEVICES)]
            assert expected == [tuple(row) for row in session.query(f"SELECT v, s FROM root.plant.hall.d{device}")]


def odd_messages(numbers):
    """Each device begins with a word, and has a topic below that of its value."""
    for number in numbers:
        device, values = f"hall/d{number % 40}", {f"s{at}": number for at in range(10)}
        if number < 40:
            yield f"{device}/relay", "on"
        temperature = "ERR" if number < 40 else number
        yield device, json.dumps({"ts": T + number, "t": temperature, **values})
        yield f"{device}/relay", json.dumps({"ts": T + number, "power": number})


@pytest.mark.long
def test_a_collector_stores_odd_devices_and_a_backlog_while_a_node_dies(cluster, tmp_path):
    addresses = [(node.ip, node.client_port) for node in cluster.nodes]
    options = ["--node", ",".join(f"{ip}:{port}" for ip, port in addresses), "--client-id", "plant1"]
    options += ["--user", "collector", "--password", "a long password", "--topic", "hall/#", "--topic", "+/+/relay"]
    count = 6_000

    def stored(series):
        return sum(sum(row) for row in rows_so_far(session, f"SELECT count({series}) FROM root.plant.hall"))

    def job():
        with session.query("SHOW JOBS") as result:
            return next((dict(zip(result.columns, row, strict=True)) for row in result), {})

    with (
        Session(addresses, dialect="current") as session,
        Mosquitto(tmp_path / "broker", *free_ports(1)) as mosquitto,
    ):
        session.execute("CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM=3")
        session.execute("CREATE USER collector 'a long password'")
        with Command(tmp_path, mosquitto.url, *options).running() as command:
            wait_for(job, "it reports before its first message")
            mosquitto.publish(*odd_messages(range(40)))
            wait_for(lambda: job()["State"] == "WAITING", "it waits for its privilege", 60)
            session.execute("GRANT WRITE_DATA ON root.plant.** TO USER collector")
            wait_for(lambda: stored("*.t") == stored("**.power") == 40, "the first messages are written", 60)
            command.kill()
            mosquitto.publish(*odd_messages(range(40, count)))
            command.start()
            wait_for(lambda: stored("*.s0") > 40, "the backlog has begun", 60)
            cluster.kill(leader_of_most(cluster))
            mosquitto.publish(("hall/last", "{"))
            wait_for(lambda: job()["State"] == "DROPPING", "it has reached the last message", 120)
        assert "bad_messages=1" in job()["Counts"] and job()["LastDrop"].startswith("topic hall/last")
        found = [stored(series) for series in ("*.s9", "*.t", "*.t__number", "**.power")]
        assert [count, count, count - 40, count] == found
        assert 40 == stored("*.relay") + stored("*.relay__text")
