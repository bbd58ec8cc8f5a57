"""Sends calls to one of several nodes, and retries a failed call only if it had no effect or is harmless to repeat."""

import random
import time
from collections.abc import Callable, Iterable, Sequence
from math import inf
from typing import Protocol

from iotdb_cluster.client.connections.statuses import NodeTooOld, had_no_effect, is_over_time_limit, node_too_old, typed
from iotdb_cluster.errors import (
    NoLeader,
    OutcomeUnknown,
    Overloaded,
    RemoteError,
    RequestError,
    StatusCode,
    Unreachable,
)
from iotdb_cluster.pending import doubling_pause
from iotdb_cluster.protocol.wire.codec import ApplicationError
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.membership import NO_QUORUM

FIRST_PAUSE_S = 0.02
LONGEST_PAUSE_S = 0.5

CONNECT_TIMEOUT_MS = 2_000
"""How long a node may take for each step of a new connection before the next node is tried."""

ATTEMPT_TIMEOUT_MS = 5_000
"""How long a repeatable call may make no progress before the next node is tried."""

FIRST_CONTACT_S = 2.5
"""How long to try if all nodes refuse the very first connection, because the addresses are then probably wrong.

Once a node has been reached, the whole timeout applies, because the nodes may be restarting.
"""

SLOW_S = 2.5
"""A `patient` call (see `Failover.run`) that loses its response after this time is not sent to the same node again.

The node may be busy with the call rather than dead.
"""

OVERLOAD_WAIT_SHARE = 0.2
"""The share of the timeout for which an overloaded node may let a call wait. That leaves time to ask three nodes."""

OVERLOAD_MARGIN = 2.5
"""After a refusal for overload, a retry needs this multiple of the refused attempt's duration before the deadline.

The retry may have to wait just as long. With less time left it would probably time out, and the caller would not learn
that the call had no effect.
"""

EARLY_S = 0.01
"""Timeouts are rounded down, so an attempt may time out this much before the deadline."""

Address = tuple[str, int]


class Connection(Protocol):
    """What `Failover` needs of a connection to a node."""

    @property
    def progressed_at_s(self) -> float:
        """The time at which a call last made progress."""

    def allow_progress_until(self, latest_s: float) -> None:
        """Let a call outlast its timeout while it still sends or receives bytes, but not beyond `latest_s`."""

    def close(self) -> None:
        """Close the connection. Closing it again does nothing."""


def parse_address(text: str) -> Address:
    """Parse `host:port`, with an IPv6 host in brackets. Raises a `ValueError` that names the text."""
    host, colon, port = text.strip().rpartition(":")
    if not colon or not host or not port.isascii() or not port.isdigit() or not 0 < int(port) < 65536:
        raise ValueError(f"{text!r} is not an address: host:port is needed")
    if ":" in host and not (host.startswith("[") and host.endswith("]")):
        raise ValueError(f"{text!r} is not an address: an IPv6 address stands in brackets, [{host}]:{port}")
    return host.removeprefix("[").removesuffix("]"), int(port)


def parse_addresses(texts: Iterable[str]) -> list[Address]:
    """Parse comma-separated lists of addresses, and drop duplicates. Raises `ValueError` if there is no address."""
    parts = [part for text in texts for part in text.split(",") if part.strip()]
    return list(dict.fromkeys(map(parse_address, parts or [""])))


class Failover[C: Connection]:
    """Keeps a connection to one of several nodes, and moves to the next node if it fails. For one thread at a time.

    `connect(address, timeout_ms)` opens a connection.

    A user's `timeout_ms` limits a whole call with its retries. Our own programs choose the size of their calls, and
    cannot know the speed of the network. So with `limits_only_silence`, a call goes on for as long as it makes
    progress.
    """

    def __init__(
        self,
        addresses: Sequence[Address],
        connect: Callable[[Address, int], C],
        timeout_ms: int,
        *,
        limits_only_silence: bool = False,
        now_s: Callable[[], float] = time.monotonic,
        pause: Callable[[float], None] = time.sleep,
    ) -> None:
        if not addresses:
            raise ValueError("no address of a node was given")
        self._addresses = tuple(addresses)
        self._connect = connect
        self.timeout_ms = timeout_ms
        self.waits_for_quorum = True
        """If False, a call that a node has refused for lack of a quorum ends once each node has been asked."""
        self._limits_only_silence = limits_only_silence
        self._progressed_at_s = -inf
        """When the last attempt made progress. Known only with `limits_only_silence`."""
        self._now_s = now_s
        self._pause = pause
        self._jitter = random.Random()
        self._at = 0
        self._connection: C | None = None
        self._has_met_one = False

    @property
    def address(self) -> Address:
        """The node that the next call goes to."""
        return self._addresses[self._at % len(self._addresses)]

    @property
    def connection(self) -> C | None:
        """The connection that is open now."""
        return self._connection

    def run[T](
        self,
        attempt: Callable[[C, int], T],
        *,
        repeatable: bool,
        patient: bool = False,
        timeout_ms: int | None = None,
        is_given_up: Callable[[], bool] = lambda: False,
    ) -> T:
        """Call `attempt(connection, timeout_ms)` until it succeeds, its error is final, or the time is over.

        An attempt that certainly had no effect is repeated at the next node, or at the same node if only the login was
        lost. After each round over all nodes there is a longer pause. An attempt with an unknown outcome is repeated
        only if the call is `repeatable`: a repetition must be harmless, even if another client wrote in between.
        A `patient` call gives one node all the remaining time.
        If it was slow there, it never goes to that node again: more copies would only add to the load. A query that
        a node has ended for its time limit is never repeated. `timeout_ms` replaces the timeout of the constructor.
        With `is_given_up`, another thread can end the repetitions.

        A node that is silent while connecting, or during a `repeatable` call that is not `patient`, is left early for
        the next one. If no node does better, the link may be slow. So after each round in which a node was silent, the
        nodes get twice the time.
        """
        begun_s = self._now_s()
        timeout_s = (self.timeout_ms if timeout_ms is None else timeout_ms) / 1000
        ends_at_s = begun_s + timeout_s
        may_prolong = self._limits_only_silence
        failures = silent_rounds = 0
        has_met_silence = False
        waited_s = 0.0
        slow_at: set[Address] = set()
        cause: RequestError | None = None
        while True:
            asked, asked_at_s = self.address, self._now_s()
            left_ms = int((ends_at_s - asked_at_s) * 1000)
            connect_ms = min(left_ms, CONNECT_TIMEOUT_MS << silent_rounds)
            attempt_ms = left_ms if patient or not repeatable else min(left_ms, ATTEMPT_TIMEOUT_MS << silent_rounds)
            try:
                return self._attempt(attempt, connect_ms, attempt_ms, ends_at_s)
            except RequestError as error:
                if may_prolong and self._progressed_at_s >= asked_at_s:
                    # Only once, because the retries send the same bytes again.
                    may_prolong = False
                    ends_at_s = self._progressed_at_s + timeout_s
                may_help = repeatable and not is_over_time_limit(error)
                may_repeat = may_help if isinstance(error, OutcomeUnknown) else had_no_effect(error)
                failures += 1
                if isinstance(error, Unreachable | OutcomeUnknown):
                    has_met_silence |= self._now_s() - asked_at_s >= connect_ms / 1000 - EARLY_S
                if failures % len(self._addresses) == 0:
                    silent_rounds, has_met_silence = silent_rounds + has_met_silence, False
                    if isinstance(error, Unreachable) and not self._has_met_one and not silent_rounds:
                        ends_at_s = min(ends_at_s, begun_s + FIRST_CONTACT_S)
                pause_s = self._pause_after(failures)
                if patient and isinstance(error, OutcomeUnknown) and self._now_s() - asked_at_s >= SLOW_S:
                    slow_at.add(asked)
                # An attempt that had only a moment, and used it up, says less than the one before it.
                if cause is None or left_ms >= CONNECT_TIMEOUT_MS or self._now_s() < ends_at_s - EARLY_S:
                    # A node that runs knows why the cluster cannot serve. The dead ones only refuse the connection.
                    if not (cause and _is_waiting_for_leader(cause) and isinstance(error, Unreachable)):
                        cause = error
                elif not had_no_effect(error):
                    error.message += f"; before that: {cause.message}"
                    raise
                if not may_repeat or self.address in slow_at or is_given_up():
                    raise
                if _is_waiting_for_leader(error):
                    waited_s = max(waited_s, self._now_s() - asked_at_s)
                # If the time ran out while a node waits for a leader again, nobody would know the outcome.
                needed_s = 0.0 if repeatable else waited_s
                if isinstance(error, Overloaded):
                    needed_s = OVERLOAD_MARGIN * (self._now_s() - asked_at_s)
                has_asked_all = failures >= len(self._addresses)
                is_hopeless = not self.waits_for_quorum and has_asked_all and NO_QUORUM in cause.message
                if is_hopeless or self._now_s() + pause_s + needed_s >= ends_at_s:
                    if failures > 1 and self._has_met_one:
                        cause.message += f" (attempt {failures} in {self._now_s() - begun_s:.1f} s)"
                    raise cause from cause.__cause__
            if pause_s:
                self._pause(pause_s)

    def reset(self) -> None:
        """Make the next call go to the first address again, and close the connection to any other node."""
        if self._at % len(self._addresses):
            self.close()
            self._at = 0

    def close(self) -> None:
        """Close the connection; the next call opens one again."""
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close()

    def _attempt[T](self, attempt: Callable[[C, int], T], connect_ms: int, attempt_ms: int, ends_at_s: float) -> T:
        try:
            if self._connection is None:
                self._connection = self._connect(self.address, connect_ms)
                self._has_met_one = True
            return self._attempt_at(self._connection, attempt, attempt_ms, ends_at_s)
        except RemoteError as error:
            # While connecting, an unknown call more likely means a wrong port.
            is_too_old = error.type == ApplicationError.UNKNOWN_METHOD and self._connection is not None
            evidence = f"the node at {address_text(self.address)} lacks a call ({error.message})"
            refusal = node_too_old(evidence) if is_too_old else typed(error)
            self._choose_next(refusal)
            raise refusal from error
        except RequestError as error:
            self._choose_next(error)
            raise

    def _attempt_at[T](self, connection: C, attempt: Callable[[C, int], T], attempt_ms: int, ends_at_s: float) -> T:
        if not self._limits_only_silence:
            connection.allow_progress_until(ends_at_s)
            return attempt(connection, attempt_ms)
        try:
            return attempt(connection, attempt_ms)
        finally:
            self._progressed_at_s = connection.progressed_at_s

    def _choose_next(self, error: RequestError) -> None:
        """Choose the node for the next attempt.

        It is the same node after a lost login, and the next one if this node cannot serve. A node that is too old
        is left, too, because only a new login shows that it has been upgraded.
        """
        if isinstance(error, Overloaded) and len(self._addresses) == 1:
            return  # A new login would add to the load, and end the open queries of the session.
        if error.code == StatusCode.NOT_LOGIN_ERROR:
            self.close()
        elif isinstance(error, OutcomeUnknown | Unreachable | NodeTooOld) or had_no_effect(error):
            self.close()
            self._at += 1

    def _pause_after(self, failures: int) -> float:
        """Return the seconds to wait before the next attempt. That is 0 until this round has tried all nodes."""
        rounds, asked = divmod(failures, len(self._addresses))
        if asked:
            return 0.0
        longest_s = doubling_pause(rounds - 1, FIRST_PAUSE_S, LONGEST_PAUSE_S)
        return self._jitter.uniform(longest_s / 2, longest_s)


def _is_waiting_for_leader(error: RequestError) -> bool:
    """Tell whether an error is the response of a running node that has found no leader for the call."""
    return error.code == NoLeader.code and not isinstance(error, Unreachable | Overloaded)
