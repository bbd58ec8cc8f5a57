"""An oversized message from a real Mosquitto is discarded while it arrives."""

import tracemalloc
from contextlib import closing

import pytest

from iotdb_cluster.apps.mqtt.broker import Broker, BrokerSettings
from iotdb_cluster.apps.mqtt.message import PAYLOAD_MAX_BYTES
from tests.apps.mqtt.mosquitto import Mosquitto
from tests.nodes.rig import free_ports, wait_for

pytestmark = pytest.mark.process


@pytest.mark.parametrize("protocol", ["5", "3.1.1"])
def test_an_oversized_payload_takes_little_memory_and_the_next_message_is_whole(tmp_path, protocol):
    largest = b"y" * PAYLOAD_MAX_BYTES
    with (
        Mosquitto(tmp_path / "broker", *free_ports(1)) as mosquitto,
        closing(Broker(BrokerSettings("127.0.0.1", mosquitto.port, ["#"], "one", protocol))) as broker,
    ):
        wait_for(lambda: broker.receive(0.01) or not broker.is_starting, "the subscription")
        mosquitto.publish(("huge", b"x" * 40 * PAYLOAD_MAX_BYTES), ("largest", largest))
        tracemalloc.start()
        try:
            wait_for(lambda: broker.receive(0.01) or len(broker.held) == 2, "both messages")
            peak_bytes = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
        first, second = broker.held
    assert ("huge", PAYLOAD_MAX_BYTES + 1) == (first.topic, len(first.payload))
    assert ("largest", True) == (second.topic, second.payload == largest)
    assert peak_bytes < 10 * PAYLOAD_MAX_BYTES
