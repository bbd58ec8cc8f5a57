"""Keeps the response to a batch within a client's frame limit, however many of its rows or statements are refused."""

from collections.abc import Iterable, Iterator

from iotdb_cluster.errors import RequestError

MESSAGES_MAX_BYTES = 1 << 20
"""The size of the full messages in one response."""


def part_messages(errors: Iterable[RequestError | None]) -> Iterator[str]:
    """Yield a message for each part of a request, which is empty for a part without an error.

    Once the messages have reached `MESSAGES_MAX_BYTES`, each later error has only the name of its code.
    """
    size_bytes = 0
    for error in errors:
        if error is None:
            yield ""
        elif size_bytes >= MESSAGES_MAX_BYTES or not error.message:
            yield error.code.name
        else:
            size_bytes += len(error.message.encode("utf-8", "replace"))
            yield error.message
