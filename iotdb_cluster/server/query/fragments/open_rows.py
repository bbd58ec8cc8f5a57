"""The reader behind `querySingleSeries`, and behind `openRows`, which only nodes of format 13 call."""

import threading

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.readers import RemoteReader
from iotdb_cluster.errors import RequestError
from iotdb_cluster.pending import drive
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.operators.streams import Pages, RowStream
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.types.identity import GroupId, NodeId


class OpenRows(RemoteReader):
    """A stream of rows that another node has opened with `openRows`.

    Only one call at a time reads the stream, and it has a `QueryContext` of its own.
    """

    opened_by = "openRows"

    def __init__(
        self,
        group: GroupId,
        requester: NodeId,
        query_id: int,
        context: QueryContext,
        stream: RowStream,
        limit: int | None,
        page_bytes: int | None = None,
    ) -> None:
        """Create the reader. The other node wants at most `limit` rows, in pages of at most `page_bytes`."""
        super().__init__(group, requester, query_id)
        self._context = context
        self.pages = Pages(stream)
        self._left = limit
        self._page_bytes = page_bytes
        self._using = threading.Lock()
        self._closing = False

    def next_page(self, max_rows: int, max_bytes: int, deadline: Deadline) -> tuple[Rows, bool]:
        """Return the next rows, and whether they are the last.

        Raises if the reader was closed. It may also raise if the deadline passes while more rows are read.
        """
        try:
            with self._using:
                if self._closing:
                    raise RequestError("the rows were closed")
                self._context.deadline, clock = deadline, self._context.clock
                count = max_rows if self._left is None else min(max_rows, self._left)
                rows = drive(self.pages.page(count, min(max_bytes, self._page_bytes or max_bytes)), clock)
                if self._left is not None:
                    self._left -= len(rows)
                # A full page usually has a next one. After a shorter page, read ahead to save the other node a call.
                is_last = self._left == 0 or (len(rows) < max_rows and drive(self.pages.read_ahead_to_end(), clock))
        finally:
            if self._closing:
                self.close()
        return rows, is_last

    def close(self) -> None:
        """Free files and memory without waiting. If a call is reading, that call frees them when it ends."""
        self._closing = True
        self._context.end("the other node has ended the query")
        if self._using.acquire(blocking=False):
            try:
                self.pages.close()
            finally:
                self._using.release()
