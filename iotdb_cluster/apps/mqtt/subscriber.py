"""Passes MQTT messages from the broker to their destination (sink), and acknowledges them once they are durable.

One thread both receives and writes. The messages that arrive during a write become the next batch, so batches grow with
the load.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass

import structlog

from iotdb_cluster.apps.mqtt.broker import Broker
from iotdb_cluster.apps.mqtt.decoder import Decoded, Decoder
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.message import Message
from iotdb_cluster.apps.mqtt.remarks import About
from iotdb_cluster.apps.mqtt.sinks import Sink, Stored
from iotdb_cluster.client.jobs import JobReporter
from iotdb_cluster.errors import CommandRefused, RequestError
from iotdb_cluster.pending import doubling_pause

log = structlog.get_logger()

POLL_S = 0.2
"""The longest wait for a message, in seconds, before the subscriber checks for a request to stop.

A write, a report to the cluster or an attempt to connect to the broker can delay that check.
"""
FIRST_RETRY_S, LONGEST_RETRY_S = 0.2, 10.0
REPORT_S = 60.0
BAD_MESSAGES_LOGGED = 10
"""The most bad messages that are logged between two progress reports. All of them are counted."""
NOTICES_LOGGED = 20
"""The most notices that are logged between two progress reports. The others are logged when they occur again."""
NOTICES_REPEAT_S = 86_400.0
_NOTICES_REMEMBERED = 100_000
_TOPIC_SHOWN_CHARACTERS = 200


@dataclass(slots=True)
class Counts:
    """The numbers of messages and points that the subscriber has handled since it started."""

    messages: int = 0
    points: int = 0
    bad_messages: int = 0


class Subscriber:
    def __init__(
        self,
        broker: Broker,
        mapping: Mapping,
        sink: Sink,
        is_stopped: Callable[[], bool],
        job: JobReporter | None = None,
        *,
        is_missed: bool = True,
    ) -> None:
        """With `is_missed`, the cluster warns if the job does not run again soon after it has stopped."""
        self.counts = Counts()
        self._broker = broker
        self._mapping = mapping
        self._sink = sink
        self._is_stopped = is_stopped
        self._job = job
        self._is_missed = is_missed
        self._decoder: Decoder | None = None
        self._cluster_failure = ""
        self._logs_at_s = time.monotonic() + REPORT_S
        self._bad_at_last_log = 0
        self._notices_left = NOTICES_LOGGED
        self._told: set[tuple[About, int]] = set()
        """The kind and the hashed subject of each hint that was logged recently, so that it is not logged again."""
        self._forgets_at_s = time.monotonic() + NOTICES_REPEAT_S

    def run(self) -> None:
        """Receive, store and acknowledge messages until stopped.

        Raises `CommandRefused` if the broker refuses this subscriber for good before its first subscription succeeds.
        """
        reason = ""
        try:
            while not self._is_stopped():
                self._receive(POLL_S)
                messages = list(self._broker.held)
                if messages and (stored := self._store(messages)) is not None:
                    self._broker.acknowledge(len(messages))
                    self._tell_notices(messages, stored)
                    self._count(messages, stored)
        except CommandRefused as refusal:
            reason = str(refusal)
            raise
        finally:
            self._broker.close()
            if self._job is not None and self._is_missed:
                self._job.report_stop(reason)
            elif self._job is not None:
                self._job.report_finish()
            log.info("mqtt_ends", **asdict(self.counts))

    def _store(self, messages: Sequence[Message]) -> Stored | None:
        """Store the messages, retrying until that succeeds. Return None if the subscriber is stopped first."""
        decoded: Decoded | None = None
        attempt, last_code = 0, None
        while not self._is_stopped():
            try:
                self._decoder = self._decoder or Decoder(
                    self._mapping, self._sink.precision, self._sink.find_text_series, self._sink.read_stored
                )
                # Each attempt has the same arrival times, so an attempt that had an effect leaves no double points.
                decoded = decoded or self._decoder.decode(messages)
                stored = self._sink.store(messages, decoded)
            except RequestError as error:
                self._cluster_failure = error.message
                if error.code != last_code:
                    last_code = error.code
                    log.warning("mqtt_waits_for_cluster", reason=str(error))
                self._pause(doubling_pause(attempt, FIRST_RETRY_S, LONGEST_RETRY_S))
                attempt += 1
            else:
                self._cluster_failure = ""
                if last_code is not None:
                    log.info("mqtt_writes_again")
                return stored
        return None

    def _pause(self, seconds: float) -> None:
        """Wait for some seconds or until stopped, and meanwhile receive more messages, until `Broker.held` is full."""
        ends_at_s = time.monotonic() + seconds
        while not self._is_stopped() and (left_s := ends_at_s - time.monotonic()) > 0:
            self._receive(min(left_s, POLL_S))

    def _receive(self, wait_s: float) -> None:
        self._broker.receive(wait_s)
        self._note_losses()
        if time.monotonic() >= self._logs_at_s:
            self._logs_at_s = time.monotonic() + REPORT_S
            self._bad_at_last_log, self._notices_left = self.counts.bad_messages, NOTICES_LOGGED
            log.info("mqtt_progress", **asdict(self.counts), waiting=len(self._broker.held))
        # A report to an absent cluster takes seconds. The broker keeps nothing for us until we have subscribed.
        if self._job is not None and not self._broker.is_starting:
            if failure := self._cluster_failure or self._broker.failure:
                self._job.note_waiting(failure)
            else:
                self._job.note_working()
            self._job.report_if_due()

    def _note_losses(self) -> None:
        losses = self._broker.take_losses()
        if self._job is None:
            return
        for loss in losses:
            if loss.needs_earlier_run:
                self._job.note_drop_if_restarted(loss.text)
            else:
                self._job.note_drop(loss.text)

    def _count(self, messages: Sequence[Message], stored: Stored) -> None:
        for position, reason in sorted(stored.remarks.refused.items()):
            topic = messages[position].topic[:_TOPIC_SHOWN_CHARACTERS]
            self.counts.bad_messages += 1
            if self.counts.bad_messages - self._bad_at_last_log <= BAD_MESSAGES_LOGGED:
                log.warning("mqtt_bad_message", topic=topic, reason=reason)
            if self._job is not None:
                self._job.note_drop(f"topic {topic}: {reason}")
        self.counts.points += stored.points
        self.counts.messages += len(messages)
        if self._job is not None:
            self._job.counts = asdict(self.counts)
            self._job.progress = self._sink.precision.from_ns(messages[-1].arrived_ns)

    def _tell_notices(self, messages: Sequence[Message], stored: Stored) -> None:
        """Log the hints about a batch of messages.

        A device keeps causing the same hint, so a logged hint is usually not repeated for up to a day. At most
        `NOTICES_LOGGED` are logged between two progress reports.
        """
        if time.monotonic() >= self._forgets_at_s or len(self._told) >= _NOTICES_REMEMBERED:
            self._forgets_at_s = time.monotonic() + NOTICES_REPEAT_S
            self._told.clear()
        for (about, subject), (position, text) in stored.remarks.notices.items():
            if self._notices_left and (about, hash(subject)) not in self._told:
                self._notices_left -= 1
                self._told.add((about, hash(subject)))
                topic = messages[position].topic[:_TOPIC_SHOWN_CHARACTERS]
                log.warning("mqtt_notice", topic=topic, notice=text)
                if self._job is not None:
                    self._job.note_fault(f"topic {topic}: {text}")
