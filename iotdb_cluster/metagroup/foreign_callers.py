"""Remembers the nodes of other clusters that call this one. They take its address for that of a member."""

import threading

from iotdb_cluster.clock import Clock
from iotdb_cluster.types.identity import Node, address_text

REMEMBER_MS = 30_000
"""Members call each other several times a second, so a caller that is quiet for this long has given up."""

MAX_CALLERS = 16
MAX_ADDRESS_LENGTH = 300


class ForeignCallers:
    """Thread-safe. A refused caller never proves that it knows the secret, so nothing but a report may rely on this."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._guard = threading.Lock()
        self._heard_at_ms: dict[str, int] = {}
        """By meta address, the latest caller last."""

    def note(self, caller: Node) -> None:
        address = address_text(caller.meta_address)
        if len(address) > MAX_ADDRESS_LENGTH or not address.isprintable():
            return
        with self._guard:
            self._heard_at_ms.pop(address, None)
            self._heard_at_ms[address] = self._clock.now_ms()
            if len(self._heard_at_ms) > MAX_CALLERS:
                del self._heard_at_ms[next(iter(self._heard_at_ms))]

    def recent(self) -> tuple[str, ...]:
        """Their meta addresses, sorted."""
        heard_after_ms = self._clock.now_ms() - REMEMBER_MS
        with self._guard:
            return tuple(sorted(address for address, at_ms in self._heard_at_ms.items() if at_ms > heard_after_ms))
