"""The subscriber to an MQTT broker."""

import json
import subprocess
import sys
import time
from collections.abc import Sequence

import numpy as np

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.systems.system import wait_for
from bench.writers import BEGIN_MS, LOOPBACK
from tests.apps.mqtt.mosquitto import Mosquitto
from tests.ports import unused_ports

DEVICES, VALUES = 100, 10
_PUBLISHED_AT_ONCE = 10_000

COUNTER = """
import sys, time
from paho.mqtt.client import Client, MQTTv5, CallbackAPIVersion, PacketTypes, Properties
port, wanted = int(sys.argv[2]), int(sys.argv[3])
times = []
def on_message(client, *_):
    times.append(time.monotonic())
    if len(times) == wanted:
        print(times[-1] - times[0])
        client.disconnect()
client = Client(CallbackAPIVersion.VERSION2, "counter", protocol=MQTTv5)
client.on_connect = lambda client, *_: client.subscribe("hall/#", 1)
client.on_subscribe = lambda client, *_: wanted or client.disconnect()
client.on_message = on_message
properties = Properties(PacketTypes.CONNECT)
properties.SessionExpiryInterval, properties.ReceiveMaximum = 3_600, 5_000
client.connect(sys.argv[1], port, clean_start=False, properties=properties)
client.loop_forever()
"""
"""A paho client that only counts. It prints the seconds from its first message to its last one."""


def mqtt(run: Run) -> None:
    """The subscriber empties a backlog of JSON messages with ten values each, beside a client that only counts them.

    That client uses paho. It is a point of comparison, not an upper limit.
    """
    count = run.scaled(200_000, least=2 * _PUBLISHED_AT_ONCE)
    for cluster in run.clusters:
        with Mosquitto(cluster.directory / "broker", next(unused_ports())) as broker:
            counter = [sys.executable, "-c", COUNTER, LOOPBACK, str(broker.port)]
            nodes = ",".join(f"{node.ip}:{node.client_port}" for node in cluster.local.nodes)
            subscriber = [sys.executable, "-m", "iotdb_cluster.cli.main", "mqtt", broker.url, "--node", nodes]
            subscriber += ["--topic", "hall/#", "--prefix", "root.plant"]

            subprocess.run([*counter, "0"], check=True)
            _make_session(subscriber)
            _publish(broker, count)
            counted_s = float(subprocess.run([*counter, str(count)], check=True, capture_output=True).stdout)
            rate = _rate_of(subscriber, cluster, count)
        run.add("subscriber, messages/s", cluster, rate)
        run.add("against a client that only counts", cluster, rate * counted_s / count)
        cluster.query_ms("SELECT count(s9) FROM root.plant.hall.* GROUP BY LEVEL = 1", [count])


def _make_session(command: Sequence[str]) -> None:
    with subprocess.Popen(command, stderr=subprocess.PIPE) as process:
        assert process.stderr is not None
        next(line for line in process.stderr if b"broker_subscribed" in line)
        process.terminate()
        process.communicate()


def _publish(broker: Mosquitto, count: int) -> None:
    random = np.random.default_rng(1)
    for first in range(0, count, _PUBLISHED_AT_ONCE):
        rows = random.normal(20, 5, (min(_PUBLISHED_AT_ONCE, count - first), VALUES)).round(2).tolist()
        messages = []
        for number, values in enumerate(rows, first):
            payload = {"ts": BEGIN_MS + number, **{f"s{at}": value for at, value in enumerate(values)}}
            messages.append((f"hall/d{number % DEVICES}", json.dumps(payload)))
        broker.publish(*messages)


def _rate_of(command: Sequence[str], cluster: Cluster, count: int) -> float:
    """Messages a second, from the connection until the last message can be read."""
    # Unlike a name, `**` may match nothing before the first message.
    last = f"SELECT ** FROM root.plant.hall.d{(count - 1) % DEVICES} WHERE time = {BEGIN_MS + count - 1}"
    with subprocess.Popen(command, stderr=subprocess.PIPE) as process:
        assert process.stderr is not None
        try:
            next(line for line in process.stderr if b"broker_connected" in line)
            begun_s = time.monotonic()
            wait_for(lambda: list(cluster.session.query(last)), "the last message is written")
            return count / (time.monotonic() - begun_s)
        finally:
            process.terminate()
            process.communicate()
