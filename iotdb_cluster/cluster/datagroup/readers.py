"""Keeps the readers that other nodes have opened here, until `endQuery`, the end of the data, or an idle limit."""

import itertools
import threading
from collections import OrderedDict
from collections.abc import Callable
from typing import ClassVar

from iotdb_cluster.clock import Clock
from iotdb_cluster.errors import Busy, RequestError
from iotdb_cluster.types.identity import GroupId, NodeId


class RemoteReader:
    """A reader that a query of another node has opened here."""

    opened_by: ClassVar[str]
    """The name of the RPC method that opens this kind of reader."""

    def __init__(self, group: GroupId, requester: NodeId, query_id: int) -> None:
        self.group = group
        self.requester = requester
        self.query_id = query_id
        self.last_used_ms = 0

    def close(self) -> None:
        """Release files and memory now, or when the current call ends. Never blocks."""


class Readers:
    """The open readers of a node, limited in number and idle time. Thread-safe.

    A reader at its end is closed and does not count. Its id stays known for a while, so that a repeated fetch works.
    """

    def __init__(self, clock: Clock, *, max_count: int, idle_ms: Callable[[], int]) -> None:
        self._clock = clock
        self._max_count = max_count
        self._idle_ms = idle_ms
        self._guard = threading.Lock()
        self._ids = itertools.count(1)
        self._readers: dict[int, RemoteReader] = {}
        self._ended: OrderedDict[int, RemoteReader] = OrderedDict()

    def __len__(self) -> int:
        return len(self._readers)

    def open(self, reader: RemoteReader) -> int:
        """Add a reader and return its id, which is greater than 0. At the limit, close it and raise `Busy`."""
        self.expire()
        reader.last_used_ms = self._clock.now_ms()
        with self._guard:
            count = len(self._readers)
            if count < self._max_count:
                reader_id = next(self._ids)
                self._readers[reader_id] = reader
                return reader_id
        reader.close()
        raise Busy(f"{count} readers are open, read_open_max_count allows no more: end a query")

    def find[Reader: RemoteReader](self, group: GroupId, reader_id: int, kind: type[Reader]) -> Reader:
        self.expire()
        with self._guard:
            reader = self._readers.get(reader_id) or self._ended.get(reader_id)
            if reader is None or reader.group != group:
                raise RequestError(f"no reader {reader_id} is open in group {group}: it ended or was idle for too long")
            if type(reader) is not kind:
                raise RequestError(f"reader {reader_id} was opened by {reader.opened_by}")
            reader.last_used_ms = self._clock.now_ms()
            return reader

    def mark_ended(self, reader_id: int) -> None:
        with self._guard:
            reader = self._readers.pop(reader_id, None)
            if reader is None:
                return
            self._ended[reader_id] = reader
            if len(self._ended) > self._max_count:
                self._ended.popitem(last=False)
        reader.close()

    def end_query(self, requester: NodeId, query_id: int) -> None:
        self._forget(lambda reader: (reader.requester, reader.query_id) == (requester, query_id))

    def drop_group(self, group: GroupId) -> None:
        self._forget(lambda reader: reader.group == group)

    def expire(self) -> None:
        oldest_ms = self._clock.now_ms() - self._idle_ms()
        self._forget(lambda reader: reader.last_used_ms < oldest_ms)

    def _forget(self, unwanted: Callable[[RemoteReader], bool]) -> None:
        with self._guard:
            closed = [*_removed(self._readers, unwanted), *_removed(self._ended, unwanted)]
        for reader in closed:
            reader.close()


def _removed(readers: dict[int, RemoteReader], unwanted: Callable[[RemoteReader], bool]) -> list[RemoteReader]:
    return [readers.pop(reader_id) for reader_id, reader in list(readers.items()) if unwanted(reader)]
