"""The connection to the MQTT broker. It acknowledges a message only when told to, and reconnects by itself."""

import ssl
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import structlog
from paho.mqtt.client import Client, ConnectFlags, DisconnectFlags
from paho.mqtt.enums import CallbackAPIVersion, MQTTProtocolVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from paho.mqtt.reasoncodes import ReasonCode
from paho.mqtt.subscribeoptions import SubscribeOptions

from iotdb_cluster.apps.mqtt.copies import CopyDetector, identifier_of
from iotdb_cluster.apps.mqtt.message import PAYLOAD_MAX_BYTES, Message
from iotdb_cluster.apps.mqtt.packets import Publish, SubscribingClient
from iotdb_cluster.apps.mqtt.topics import without_covered, without_share
from iotdb_cluster.errors import CommandRefused

log = structlog.get_logger()

PROTOCOLS = {"5": MQTTProtocolVersion.MQTTv5, "3.1.1": MQTTProtocolVersion.MQTTv311}

HELD_MAX_COUNT = 5_000
HELD_MAX_BYTES = 4 * 1024 * 1024
"""The limits on the number and the size of unacknowledged messages.

At either limit, the subscriber stops reading, and the broker keeps the remaining messages.
"""

KEEPALIVE_S = 60
"""The MQTT keep-alive interval in seconds. It is longer than a write to the cluster can block this thread."""
RECONNECT_S = 1.0
_NEVER_EXPIRES = 0xFFFFFFFF

_ADVICE = {
    "Unsupported protocol version": "pass --broker-protocol 3.1.1",
    "Bad user name or password": "set IOTDB_BROKER_USER and IOTDB_BROKER_PASSWORD",
    "Not authorized": "set IOTDB_BROKER_USER and IOTDB_BROKER_PASSWORD",
    "Client identifier not valid": "pass another --client-id",
}
"""The advice for each reason with which a broker refuses a connection, if retrying would not help."""


@dataclass(frozen=True, slots=True)
class BrokerSettings:
    host: str
    port: int
    topics: Sequence[str]
    client_id: str
    """The MQTT client id. If it is empty, the session ends with its connection."""
    protocol: str = "5"
    user: str | None = None
    password: str | None = field(default=None, repr=False)
    has_tls: bool = False
    ca_file: Path | None = None
    cert_file: Path | None = None
    key_file: Path | None = None


class _Receipt(NamedTuple):
    connection: int
    packet_id: int


class Loss(NamedTuple):
    """A report that the broker has not kept some messages for the subscriber."""

    text: str
    needs_earlier_run: bool = False
    """True if messages were lost only in case the subscriber has run before.

    The first connection of this run has found no session at the broker, which is normal for the very first run.
    """


class Broker:
    """A connection to an MQTT broker, which holds the received messages until they are acknowledged.

    It is for one thread, which must call `receive` regularly.
    """

    def __init__(self, settings: BrokerSettings) -> None:
        """Prepare the client without connecting yet. Raises `CommandRefused` if a certificate cannot be loaded."""
        self.held: list[Message] = []
        """The messages that have arrived and are not acknowledged, oldest first."""
        self._receipts: list[_Receipt | None] = []
        """What is needed to acknowledge each held message, or None for a message with QoS 0."""
        self._held_bytes = 0
        self._settings = settings
        self._name = f"{settings.host}:{settings.port}"
        self._connection = 0
        self._connects_at_s = 0.0
        self._has_subscribed = False
        self._unconfirmed: dict[int | None, str] = {}
        """The topic filters whose subscription the broker has yet to confirm, by the packet id of the request."""
        self._resumes_session = False
        self._losses: list[Loss] = []
        self._copies = CopyDetector()
        self._last_failure = ""
        self._refusal: str | None = None
        self._is_closing = False
        self._client = self._new_client()

    def _new_client(self) -> Client:
        settings = self._settings
        clean_session = None if settings.protocol == "5" else not settings.client_id
        client = SubscribingClient(
            CallbackAPIVersion.VERSION2,
            settings.client_id,
            clean_session,
            protocol=PROTOCOLS[settings.protocol],
            reconnect_on_failure=False,
            manual_ack=True,
        )
        if settings.user is not None:
            client.username_pw_set(settings.user, settings.password)
        if settings.has_tls:
            client.tls_set_context(_tls_context(settings))
        client.on_connect = self._on_connect
        client.on_subscribe = self._on_subscribe
        client.on_packet = self._on_packet
        client.on_disconnect = self._on_disconnect
        return client

    @property
    def is_starting(self) -> bool:
        """True until a subscription has first succeeded, except while `failure` reports a failed attempt."""
        return not self._has_subscribed and not self._last_failure

    @property
    def failure(self) -> str:
        """The reason why no messages can arrive, or an empty string if nothing has failed since the last login."""
        return self._last_failure and f"the broker {self._name} is not reached: {self._last_failure}"

    def receive(self, wait_s: float) -> None:
        """Wait up to `wait_s` for a message, then add the arrived messages to `held`, until `held` is full.

        Until the first subscription has succeeded, it raises `CommandRefused` if the broker's certificate is not
        trusted, or if the broker refuses a topic, or the login for a reason in `_ADVICE`. Any other refusal may be
        temporary, so it is only logged, and the connection is tried again.
        """
        if self._is_full:
            # If this lasts, the broker closes the silent connection. It then keeps the messages in the session.
            time.sleep(wait_s)
            return
        if self._client.socket() is None and not self._connect():
            time.sleep(wait_s)
        while self._client.socket() is not None and not self._is_full:
            count = len(self.held)
            self._client.loop(wait_s)
            if len(self.held) == count:
                break
            wait_s = 0
        if self._refusal is not None:
            raise CommandRefused(self._refusal)

    def acknowledge(self, count: int) -> None:
        """Acknowledge the oldest `count` messages of `held`, so that the broker can forget them.

        A message whose connection has ended is only removed from `held`, so the broker may send it again.
        """
        for receipt in self._receipts[:count]:
            # A broker that has lost the session gives the packet ids of an earlier connection to other messages.
            # One that has kept it sends those messages again.
            if receipt is not None and receipt.connection == self._connection and self._client.is_connected():
                self._client.ack(receipt.packet_id, qos=1)
        del self.held[:count], self._receipts[:count]
        self._held_bytes = sum([len(each.payload) + len(each.topic) for each in self.held])

    def take_losses(self) -> list[Loss]:
        """Return the losses of messages that were noticed since the last call."""
        losses = self._losses
        self._losses = []
        return losses

    def close(self) -> None:
        """Disconnect. With a client id, the broker keeps the session, and collects messages until the next start."""
        self._is_closing = True
        self._client.disconnect()

    @property
    def _is_full(self) -> bool:
        return len(self.held) >= HELD_MAX_COUNT or self._held_bytes >= HELD_MAX_BYTES

    def _connect(self) -> bool:
        if time.monotonic() < self._connects_at_s:
            return False
        self._connects_at_s = time.monotonic() + RECONNECT_S
        self._connection += 1
        settings = self._settings
        options: dict[str, Any] = {}
        if settings.protocol == "5":
            properties = Properties(PacketTypes.CONNECT)  # type: ignore[no-untyped-call]
            properties.SessionExpiryInterval = _NEVER_EXPIRES if settings.client_id else 0
            properties.ReceiveMaximum = HELD_MAX_COUNT
            options = {"clean_start": not settings.client_id, "properties": properties}
        try:
            self._client.connect(settings.host, settings.port, KEEPALIVE_S, **options)
        except ssl.SSLCertVerificationError as error:
            self._refused(f"the certificate of {self._name} is refused: {error.verify_message}; see --broker-ca-file")
        except OSError as error:
            self._failed(error.strerror or str(error))
        return self._client.socket() is not None

    def _on_connect(self, client: Client, _: None, flags: ConnectFlags, reason: ReasonCode, offer: object) -> None:
        if reason.is_failure:
            if str(reason) in _ADVICE:
                self._refused(f"the broker {self._name} refuses the connection: {reason}; {_ADVICE[str(reason)]}")
            else:
                self._failed(str(reason))
            return
        if self._settings.client_id and not flags.session_present:
            self._note_missing_session()
        self._last_failure = ""
        log.info("broker_connected", broker=self._name, resumes_session=flags.session_present)
        self._resumes_session, self._copies = flags.session_present, CopyDetector()
        has_identifiers = bool(getattr(offer, "SubscriptionIdentifierAvailable", True))
        self._unconfirmed = {
            self._subscribe(topic, has_identifiers=has_identifiers): topic
            for topic in without_covered(self._settings.topics)
        }

    def _note_missing_session(self) -> None:
        if self._has_subscribed:
            log.error("broker_lost_session", broker=self._name, effect="the messages that it kept for us are lost")
        text = (
            f"the broker {self._name} has lost the session, and any messages since the last connection; "
            f"turn on its persistence, and let no other client use the id {self._settings.client_id}"
        )
        self._losses.append(Loss(text, needs_earlier_run=not self._has_subscribed))

    def _note_qos_0(self, topic: str) -> None:
        log.warning("broker_grants_qos_0", topic=topic, effect="messages are lost during an outage")
        if self._resumes_session:
            text = (
                f"the broker {self._name} grants only QoS 0 for {topic}, so any messages since the last connection "
                "are lost; allow QoS 1 there"
            )
            self._losses.append(Loss(text))

    def _subscribe(self, topic: str, *, has_identifiers: bool) -> int | None:
        """Subscribe to a topic filter with QoS 1, and return the packet id of the request."""
        if self._settings.protocol != "5":
            return self._client.subscribe(topic, qos=1)[1]
        # A session that goes on has had the retained messages. They would undo what was corrected since.
        retained = (
            SubscribeOptions.RETAIN_DO_NOT_SEND if self._resumes_session else SubscribeOptions.RETAIN_SEND_ON_SUBSCRIBE
        )
        properties = Properties(PacketTypes.SUBSCRIBE)  # type: ignore[no-untyped-call]
        # The other copy for a shared subscription may go to another subscriber. An equal message is then a new one.
        if has_identifiers and without_share(topic) == topic:
            properties.SubscriptionIdentifier = identifier_of(topic)
        options = SubscribeOptions(qos=1, retainHandling=retained)
        return self._client.subscribe(topic, options=options, properties=properties)[1]

    def _on_subscribe(self, client: Client, _: None, packet_id: int, reasons: list[ReasonCode], __: object) -> None:
        if (topic := self._unconfirmed.get(packet_id)) is None:
            return
        for reason in reasons:
            if reason.is_failure:
                self._refused(f"the broker {self._name} refuses the topic {topic!r}: {reason}; check its access rules")
                client.disconnect()
                return
            if reason.value == 0:
                self._note_qos_0(topic)
        del self._unconfirmed[packet_id]
        if not self._unconfirmed:
            self._has_subscribed = True
            log.info("broker_subscribed", topics=list(self._settings.topics), client_id=self._settings.client_id)

    def _on_packet(self, packet: Publish) -> None:
        try:
            topic = packet.topic.decode()
        except UnicodeDecodeError:
            topic = "\0"  # Brokers must not send this. No path can have the character, so it becomes a bad message.
        # One byte more than the limit still shows that the payload is too large.
        payload = bytes(packet.payload[: PAYLOAD_MAX_BYTES + 1])
        if not packet.is_retained:
            is_repeat = self._copies.is_copy(topic, payload, packet.subscriptions)
        else:
            # MQTT 3.1.1 cannot subscribe without getting the retained messages again.
            is_repeat = self._settings.protocol != "5" and self._resumes_session and not packet.is_sent_again
        self.held.append(Message(topic, payload, time.time_ns(), packet.is_retained, is_repeat, packet.is_sent_again))
        self._receipts.append(None if packet.packet_id is None else _Receipt(self._connection, packet.packet_id))
        self._held_bytes += len(payload) + len(topic)

    def _on_disconnect(self, client: Client, _: None, flags: DisconnectFlags, reason: ReasonCode, __: object) -> None:
        if not self._is_closing and self._refusal is None:
            self._failed(f"the connection has ended ({reason}); if that repeats, give each subscriber a --client-id")

    def _refused(self, why: str) -> None:
        if self._has_subscribed:
            self._failed(why)
        else:
            self._refusal = why

    def _failed(self, why: str) -> None:
        if why != self._last_failure:
            self._last_failure = why
            log.warning("broker_not_reached", broker=self._name, reason=why)


def _tls_context(settings: BrokerSettings) -> ssl.SSLContext:
    try:
        context = ssl.create_default_context(cafile=settings.ca_file)
    except OSError as error:
        raise CommandRefused(f"--broker-ca-file {settings.ca_file}: cannot be loaded: {error.strerror}") from error
    # The strict checks refuse a CA without the extension keyUsage, which `openssl req -x509` omits by default.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    try:
        if settings.cert_file is not None:
            context.load_cert_chain(settings.cert_file, settings.key_file)
    except OSError as error:
        files = f"--broker-cert-file {settings.cert_file} and --broker-key-file"
        raise CommandRefused(f"{files} cannot be loaded: {error.strerror}") from error
    return context
