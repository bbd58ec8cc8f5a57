"""Reads the packets in which a broker delivers messages (MQTT 5.0, section 3.3).

paho refuses some legal properties, such as a string with U+FEFF, and then disconnects. The broker would send that
message again for ever. The subscriber needs only one property, so it skips the others unread.
"""

from collections.abc import Callable
from typing import NamedTuple

from paho.mqtt.client import Client
from paho.mqtt.enums import MQTTErrorCode, MQTTProtocolVersion

from iotdb_cluster.apps.mqtt.message import PAYLOAD_MAX_BYTES

_SUBSCRIPTION_IDENTIFIER, _USER_PROPERTY = 0x0B, 0x26
_BYTES_OF_PROPERTY = {0x01: 1, 0x02: 4, 0x23: 2}
"""The sizes of the fixed-size properties of a PUBLISH packet, by property id.

Strings and binary data begin with their length.
"""

_KEPT_BYTES = 2 * PAYLOAD_MAX_BYTES
"""How much of a packet is kept in memory. Beside the largest payload, half is left for topic and properties."""
_READ_BYTES = 256 * 1024


class Publish(NamedTuple):
    topic: bytes
    payload: bytes | bytearray
    packet_id: int | None
    """The id with which the message is acknowledged, or None for QoS 0."""
    is_retained: bool
    is_sent_again: bool
    subscriptions: frozenset[int]
    """The identifiers of the subscriptions whose topic filters have matched this delivery of the message."""


class SubscribingClient(Client):
    """A paho client that passes messages to `on_packet` instead of `on_message`.

    It supports subscriptions up to QoS 1. Of an oversized packet, which may have 256 MB, it keeps only the beginning.
    The payload is then still larger than `PAYLOAD_MAX_BYTES`, so the message is refused and acknowledged as usual. MQTT
    5 could tell the broker a size limit instead, but the broker would then drop such messages without a trace.
    """

    on_packet: Callable[[Publish], None]

    def _sock_recv(self, bufsize: int) -> bytes:
        del self._in_packet["packet"][_KEPT_BYTES:]
        return super()._sock_recv(min(bufsize, _READ_BYTES))

    def _handle_publish(self) -> MQTTErrorCode:
        # The properties of an oversized packet may be cut off, so they count as a part of its payload.
        is_whole = self._in_packet["remaining_length"] <= _KEPT_BYTES
        has_properties = is_whole and self.protocol == MQTTProtocolVersion.MQTTv5
        try:
            packet = parse_publish(self._in_packet["command"], self._in_packet["packet"], has_properties=has_properties)
        except IndexError:
            return MQTTErrorCode.MQTT_ERR_PROTOCOL
        self.on_packet(packet)
        return MQTTErrorCode.MQTT_ERR_SUCCESS


def parse_publish(flags: int, data: bytes | bytearray, *, has_properties: bool) -> Publish:
    """Parse a PUBLISH packet, of which `data` is the part after the fixed header.

    Raises `IndexError` if it is truncated.
    """
    at = _after_string(data, 0)
    topic, packet_id, subscriptions = bytes(data[2:at]), None, frozenset[int]()
    if flags & 0x06:
        packet_id, at = data[at] << 8 | data[at + 1], at + 2
    if has_properties:
        length, at = _variable_integer(data, at)
        subscriptions, at = _subscriptions_in(data[at : at + length]), at + length
    if at > len(data):
        raise IndexError(at)
    return Publish(topic, data[at:], packet_id, bool(flags & 0x01), bool(flags & 0x08), subscriptions)


def _subscriptions_in(properties: bytes | bytearray) -> frozenset[int]:
    found, at = [], 0
    while at < len(properties):
        kind, at = properties[at], at + 1
        if kind == _SUBSCRIPTION_IDENTIFIER:
            identifier, at = _variable_integer(properties, at)
            found.append(identifier)
        elif kind in _BYTES_OF_PROPERTY:
            at += _BYTES_OF_PROPERTY[kind]
        elif kind == _USER_PROPERTY:
            at = _after_string(properties, _after_string(properties, at))
        else:
            at = _after_string(properties, at)
    return frozenset(found)


def _after_string(data: bytes | bytearray, at: int) -> int:
    return at + 2 + (data[at] << 8 | data[at + 1])


def _variable_integer(data: bytes | bytearray, at: int) -> tuple[int, int]:
    """Read an MQTT variable-length integer of at most four bytes, and return its value and the position after it."""
    number = 0
    for count in range(4):
        number |= (data[at + count] & 0x7F) << 7 * count
        if data[at + count] < 0x80:
            return number, at + count + 1
    raise IndexError(at)
