"""Sends a generated batch as MQTT messages, through a real Mosquitto and the command `mqtt`."""

import json
import re
import subprocess
import sys
import time
import uuid
from collections.abc import Callable
from pathlib import Path

from iotdb_cluster.client.session import Session
from tests.apps.mqtt.mosquitto import Mosquitto
from tests.extremes.batches import Batch
from tests.extremes.clients import FINISHED, TIMEOUT_S, Outcome, Request, Target, command_outcome, refusal
from tests.ports import unused_ports

_POLL_S = 0.2
_MESSAGES_AT_ONCE = 10_000
"""MQTT numbers the unacknowledged messages of a client with 16 bits."""
_LAST_TOPIC = "finish"


def mqtt_messages(batch: Batch) -> Request:
    """Each row is a message in JSON, whose topic has the levels of its device."""
    messages = []
    for row in batch.rows():
        values = {batch.names[at]: batch.values[value] for at, value in zip(*row[2:], strict=True)}
        messages.append(("/".join(batch.devices[row.device][1:]), json.dumps({"time": row.time} | values)))

    def send(target: Target) -> Outcome:
        with Mosquitto(target.directory / uuid.uuid4().hex, next(unused_ports())) as broker:
            return _outcome(broker, target, f"root.{batch.database}", messages)

    return send


def _outcome(broker: Mosquitto, target: Target, prefix: str, messages: list[tuple[str, str]]) -> Outcome:
    command = [sys.executable, "-m", "iotdb_cluster.cli.main", "mqtt", broker.url, "--node", target.address]
    command += ["--topic", "#", "--prefix", prefix, "--time-zone", "UTC"]
    log = Path(broker.directory, "subscriber.log")
    with Session(target.address) as session, log.open("w") as errors:

        def has_last_message() -> bool:
            return bool(list(session.query(f"SHOW TIMESERIES {prefix}.{_LAST_TOPIC}.**")))

        with subprocess.Popen(command, stderr=errors) as subscriber:
            try:
                _wait(subscriber, lambda: "broker_subscribed" in log.read_text())
                for low in range(0, len(messages), _MESSAGES_AT_ONCE):
                    broker.publish(*messages[low : low + _MESSAGES_AT_ONCE])
                broker.publish((_LAST_TOPIC, '{"v": 1}'))
                _wait(subscriber, lambda: "mqtt_bad_message" in log.read_text() or has_last_message())
            finally:
                subscriber.terminate()
    if subscriber.returncode:
        return command_outcome(subscriber.returncode, log.read_text())
    return refusal(bad[0]) if (bad := re.search(".*mqtt_bad_message.*", log.read_text())) else FINISHED


def _wait(subscriber: subprocess.Popen[bytes], condition: Callable[[], bool]) -> None:
    """Wait until the condition holds or the subscriber has exited. Raises `TimeoutError`."""
    ends_at_s = time.monotonic() + TIMEOUT_S
    while subscriber.poll() is None and not condition():
        if time.monotonic() > ends_at_s:
            raise TimeoutError
        time.sleep(_POLL_S)
