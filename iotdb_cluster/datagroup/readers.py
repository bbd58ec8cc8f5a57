"""Readers that other nodes have opened here, until `endQuery`, the end of the data, or an idle limit."""

import itertools
import threading
from abc import ABC, abstractmethod
from collections import OrderedDict
from collections.abc import Callable, Iterable
from typing import Protocol

from iotdb_cluster.clock import Clock
from iotdb_cluster.columns.values import Times, Values
from iotdb_cluster.errors import Busy, RequestError
from iotdb_cluster.types.identity import GroupId, NodeId
from iotdb_cluster.types.schema import DataType

PAIR_BYTES = 12
"""Size of the time and length of a TEXT value in a batch."""


class RemoteReader(ABC):
    """A reader that a query of another node has opened here."""

    def __init__(self, group: GroupId, requester: NodeId, query_id: int) -> None:
        self.group = group
        self.requester = requester
        self.query_id = query_id
        self.last_used_ms = 0

    @abstractmethod
    def close(self) -> None:
        """Release files and memory now, or when the current call ends. Never blocks."""


class PointSource(Protocol):
    def next_batch(self, max_rows: int, /) -> tuple[Times, Values]:
        """The next points; none at the end."""

    def close(self) -> None:
        """Free files and memory."""


class OpenReader(RemoteReader):
    """A reader of one series, opened by `querySingleSeries`. Without `source`, it serves single values by time."""

    def __init__(
        self,
        group: GroupId,
        requester: NodeId,
        query_id: int,
        path: str,
        data_type: DataType,
        source: PointSource | None,
    ) -> None:
        super().__init__(group, requester, query_id)
        self.path = path
        self.data_type = data_type
        self._source = source
        self._rest: tuple[Times, Values] | None = None
        self._using = threading.Lock()
        self._closing = False

    @property
    def is_for_batches(self) -> bool:
        return self._source is not None

    def next_batch(self, max_pairs: int, max_bytes: int) -> tuple[Times, Values]:
        """The next points: at most `max_pairs`, and of TEXT at most `max_bytes`, but at least one."""
        assert self._source is not None
        with self._using:
            times, values = self._rest or self._source.next_batch(max_pairs)
            self._rest = None
            if self.data_type is DataType.TEXT:
                count = _fitting(values, max_bytes)
                if count < len(times):
                    self._rest = times[count:], values[count:]
                    times, values = times[:count], values[:count]
        if self._closing:
            self.close()
        return times, values

    def close(self) -> None:
        self._closing = True
        if self._source is not None and self._using.acquire(blocking=False):
            try:
                self._rest = None
                self._source.close()
            finally:
                self._using.release()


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

    def find(self, group: GroupId, reader_id: int) -> RemoteReader:
        self.expire()
        with self._guard:
            reader = self._readers.get(reader_id) or self._ended.get(reader_id)
            if reader is None or reader.group != group:
                raise RequestError(f"no reader {reader_id} is open in group {group}: it ended or was idle for too long")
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


def _fitting(values: Iterable[bytes], max_bytes: int) -> int:
    """How many of these values fit into one batch, at least one."""
    left = max_bytes
    count = 0
    for value in values:
        left -= PAIR_BYTES + len(value)
        if left < 0 and count:
            break
        count += 1
    return count
