"""Recognises the copies of a message that a broker sends for overlapping topic filters (MQTT 5.0, section 3.3.4).

It is not possible to accept the messages of just one filter. The session may still have filters of earlier runs, and
queued messages that only those filters have matched. Instead, a message counts as a copy if it equals the previous
message on its topic, and comes for another subscription.
"""

import zlib

_TOPICS_MAX_COUNT = 20_000
_IDENTIFIER_MAX = 2**28 - 1
_WITHOUT_IDENTIFIER = frozenset({0})
"""The stand-in identifier for subscriptions that have none, such as those made by releases before 0.5.0."""


def identifier_of(topic_filter: str) -> int:
    """Return the MQTT subscription identifier for a topic filter.

    It is a hash of the filter, so it is the same in each run, and almost certainly differs from the identifiers of
    other filters that the session still has from earlier runs.
    """
    return zlib.crc32(topic_filter.encode()) % _IDENTIFIER_MAX + 1


class CopyDetector:
    """Detects the duplicates of a message that a broker sends for overlapping subscriptions.

    Use one for each connection.
    """

    def __init__(self) -> None:
        self._last: dict[int, tuple[int, frozenset[int]]] = {}
        """For each topic's hash, the hash of its last payload and the subscriptions that delivered it."""

    def is_copy(self, topic: str, payload: bytes, subscriptions: frozenset[int]) -> bool:
        key, content, subscriptions = hash(topic), hash(payload), subscriptions or _WITHOUT_IDENTIFIER
        last_content, delivered = self._last.pop(key, (None, subscriptions))
        is_copy = content == last_content and delivered.isdisjoint(subscriptions)
        if len(self._last) >= _TOPICS_MAX_COUNT:
            self._last.clear()
        self._last[key] = (content, delivered | subscriptions if is_copy else subscriptions)
        return is_copy
