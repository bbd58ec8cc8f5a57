"""Moves messages from the broker to a sink. A message is acknowledged only after its points are durable.

One thread does both. The messages that arrive during a write become the next batch, so batches grow with the load.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass

import structlog

from iotdb_cluster.errors import RequestError
from iotdb_cluster.line_protocol.writer import Outcome
from iotdb_cluster.mqtt.broker import Broker
from iotdb_cluster.mqtt.decoder import Decoded, Decoder, Mapping
from iotdb_cluster.mqtt.message import Message
from iotdb_cluster.mqtt.sinks import Sink

log = structlog.get_logger()

POLL_S = 0.2
"""The longest time until a stop is noticed, unless a write is under way."""
FIRST_RETRY_S, LONGEST_RETRY_S = 0.2, 10.0
REPORT_S = 60.0
BAD_MESSAGES_LOGGED = 10
"""So many are logged between two reports. All are counted."""
_TOPIC_SHOWN_CHARACTERS = 200


@dataclass(slots=True)
class Counts:
    """Since the start."""

    messages: int = 0
    points: int = 0
    bad_messages: int = 0


class Subscriber:
    def __init__(self, broker: Broker, mapping: Mapping, sink: Sink, is_stopped: Callable[[], bool]) -> None:
        self.counts = Counts()
        self._broker = broker
        self._mapping = mapping
        self._sink = sink
        self._is_stopped = is_stopped
        self._decoder: Decoder | None = None
        self._reports_at_s = time.monotonic() + REPORT_S
        self._bad_at_last_report = 0

    def run(self) -> None:
        """Return when stopped. Raises `CommandRefused` if the broker refuses this subscriber."""
        try:
            while not self._is_stopped():
                self._receive(POLL_S)
                messages = list(self._broker.held)
                if messages and (outcome := self._store(messages)) is not None:
                    self._broker.acknowledge(len(messages))
                    self._count(messages, outcome)
        finally:
            self._broker.close()
            log.info("mqtt_ends", **asdict(self.counts))

    def _store(self, messages: Sequence[Message]) -> Outcome | None:
        """Try until the messages are stored. None if the subscriber is stopped before that."""
        decoded: Decoded | None = None
        pause_s, last_reason = FIRST_RETRY_S, None
        while not self._is_stopped():
            try:
                self._decoder = self._decoder or Decoder(self._mapping, self._sink.precision)
                # Each attempt has the same arrival times, so an attempt that had an effect leaves no double points.
                decoded = decoded or self._decoder.decode(messages)
                outcome = self._sink.store(messages, decoded)
            except RequestError as error:
                if error.code != last_reason:
                    last_reason = error.code
                    log.warning("mqtt_waits_for_cluster", reason=str(error))
                self._pause(pause_s)
                pause_s = min(2 * pause_s, LONGEST_RETRY_S)
            else:
                if last_reason is not None:
                    log.info("mqtt_writes_again")
                return outcome
        return None

    def _pause(self, seconds: float) -> None:
        """Keep the connection alive meanwhile, and note the arrival of further messages."""
        ends_at_s = time.monotonic() + seconds
        while not self._is_stopped() and (left_s := ends_at_s - time.monotonic()) > 0:
            self._receive(min(left_s, POLL_S))

    def _receive(self, wait_s: float) -> None:
        self._broker.receive(wait_s)
        if time.monotonic() >= self._reports_at_s:
            self._reports_at_s = time.monotonic() + REPORT_S
            self._bad_at_last_report = self.counts.bad_messages
            log.info("mqtt_progress", **asdict(self.counts), waiting=len(self._broker.held))

    def _count(self, messages: Sequence[Message], outcome: Outcome) -> None:
        self.counts.messages += len(messages)
        self.counts.points += outcome.points
        for position, reason in sorted(outcome.refused.items()):
            self.counts.bad_messages += 1
            if self.counts.bad_messages - self._bad_at_last_report <= BAD_MESSAGES_LOGGED:
                log.warning("mqtt_bad_message", topic=messages[position].topic[:_TOPIC_SHOWN_CHARACTERS], reason=reason)
