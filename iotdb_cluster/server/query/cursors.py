"""The open queries of clients on this node. Their number and their idle time are limited."""

import itertools
import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

from iotdb_cluster.clock import Clock
from iotdb_cluster.errors import Busy, RequestError
from iotdb_cluster.server.query.answer import Answer
from iotdb_cluster.server.query.context import QueryContext, QueryKilled
from iotdb_cluster.server.query.node_parts import PAGE_OF_A_FRAME_BYTES
from iotdb_cluster.server.query.remote.calls import RunningQuery
from iotdb_cluster.server.query.rows import Rows

_COLUMN_BYTES = 16
"""The most that a column adds to a page besides its values: its type, and the lengths of its buffers."""
_HEADING_BYTES = 32
"""The most that a column adds to the first response besides its name, which may appear there twice."""


class NoSuchQuery(RequestError):
    """The error for a query id that is not open in the session."""


class OpenQuery:
    """An open query of one session. Only one call at a time may use it.

    `end` closes the query at once if no call is using it. Otherwise that call closes the query when it returns, because
    a stream must not be closed while a call reads from it.
    """

    def __init__(
        self, context: QueryContext, session_id: int, statement_id: int, user: str, listed: RunningQuery
    ) -> None:
        """Create the query. `listed` is its entry in SHOW QUERIES at the moment when it begins."""
        self.context = context
        self.session_id = session_id
        self.statement_id = statement_id
        self.user = user
        self.listed = listed
        self.opened_at_ms = self.last_used_ms = 0
        self.is_beyond_limit = False
        self.answer: Answer | None = None
        """The result of the query. None until the query is planned, and after it was closed."""
        self._guard = threading.Lock()
        self._is_used = False
        self._is_ended = False

    @property
    def id(self) -> int:
        """Return the id by which the client refers to the query."""
        return self.context.id

    @contextmanager
    def using(self) -> Iterator[None]:
        """Reserve the query for one call. Raises if another call uses it. If the call fails, the query ends."""
        with self._guard:
            if self._is_used:
                raise RequestError(f"another call is fetching from query {self.id}")
            self._is_used = True
        try:
            yield
        except BaseException:
            self._is_ended = True
            raise
        finally:
            with self._guard:
                self.last_used_ms = self.context.clock.now_ms()
                self._is_used = False
                is_over = self._is_ended
            if is_over:
                self._close()

    def was_idle_before(self, time_ms: int) -> bool:
        """Tell whether no call is using the query, and its latest call returned before `time_ms`."""
        with self._guard:
            return not self._is_used and self.last_used_ms < time_ms

    async def page(self, count: int, max_bytes: int) -> Sequence[Rows]:
        """Return the next `count` rows, or as many as fit in `max_bytes`. A larger row is returned alone.

        An unaligned result has a page for each distinct column. The page fits a frame of Apache's Thrift libraries,
        the first one together with the names of the columns.
        """
        assert self.answer is not None, "only a planned query has pages"
        self.context.check()
        pages, columns = self.answer.pages, self.answer.columns
        other_bytes = _COLUMN_BYTES * len(columns)
        if not self.context.has_begun:
            names = "".join([column.label for column in columns]).encode("utf-8", "replace")
            other_bytes += 2 * len(names) + _HEADING_BYTES * len(columns)
        max_bytes = max(0, min(max_bytes, PAGE_OF_A_FRAME_BYTES - other_bytes))
        return [await one.page(count, max_bytes // len(pages)) for one in pages]

    @property
    def is_at_end(self) -> bool:
        """Tell whether all rows have been read.

        False may also mean that no read has reached the end of the rows yet.
        """
        answer = self.answer
        return answer is not None and all(one.is_at_end for one in answer.pages)

    def end(self, why: str) -> None:
        """End the query. A call that uses it fails at its next check and then frees the memory."""
        self.context.end(why)
        with self._guard:
            self._is_ended = True
            if self._is_used:
                return
        self._close()

    def _close(self) -> None:
        answer, self.answer = self.answer, None
        if answer is not None:
            answer.close()


class OpenQueries:
    """The registry of all open queries on this node. Any thread may use it."""

    def __init__(self, clock: Clock, *, max_count: int, idle_ms: int) -> None:
        self._clock = clock
        self._max_count = max_count
        self._idle_ms = idle_ms
        self._guard = threading.Lock()
        self._ids = itertools.count(1)
        self._queries: dict[int, OpenQuery] = {}
        self._killed: deque[int] = deque(maxlen=max_count)
        """The ids of the most recently killed queries, so that their clients learn the reason at their next call."""
        self.in_standard_sql: Callable[..., list[RunningQuery]] = lambda user, listed_id, *, kill: []
        """A function that works like `running`, but for the queries of the node's PostgreSQL port."""

    def __len__(self) -> int:
        return len(self._queries)

    def new_id(self) -> int:
        """Return a new query id. It is unique until the node restarts."""
        with self._guard:
            return next(self._ids)

    def add(self, query: OpenQuery, *, is_urgent: bool = False) -> None:
        """Add an open query. Raises `Busy` if the limit of open queries is reached.

        A query that `is_urgent`, such as SHOW QUERIES, helps to end other queries. Each session may have one urgent
        query beyond the limit.
        """
        self.expire()
        query.opened_at_ms = query.last_used_ms = self._clock.now_ms()
        with self._guard:
            if len(self._queries) < self._max_count:
                self._queries[query.id] = query
                return
        if is_urgent:
            why = "a later SHOW QUERIES has replaced it, because query_open_max_count is reached"
            self._end_where(lambda other: other.is_beyond_limit and other.session_id == query.session_id, why)
            query.is_beyond_limit = True
            with self._guard:
                self._queries[query.id] = query
            return
        raise Busy(f"{self._max_count} queries are open, which is query_open_max_count: close one, then try again")

    def find(self, session_id: int, query_id: int) -> OpenQuery:
        """Return the open query with this id. Raises `NoSuchQuery` if it has ended or belongs to another session.

        For a query that was recently killed, it raises `QueryKilled` instead.
        """
        self.expire()
        with self._guard:
            query = self._queries.get(query_id)
            if query is None or query.session_id != session_id:
                if query_id in self._killed:
                    raise QueryKilled
                raise NoSuchQuery(f"query {query_id} is not open: it has ended, was closed, or was idle too long")
            query.last_used_ms = self._clock.now_ms()
            return query

    def end(self, query: OpenQuery, why: str) -> None:
        """End a query and remove it."""
        with self._guard:
            self._queries.pop(query.id, None)
        query.end(why)

    def end_statement(self, session_id: int, statement_id: int) -> None:
        """End and remove the open queries that belong to a statement handle, when its client closes the statement."""
        self._end_where(
            lambda query: (query.session_id, query.statement_id) == (session_id, statement_id),
            "the statement was closed",
        )

    def end_query(self, session_id: int, query_id: int, why: str) -> None:
        """End a query by its id. Does nothing if it is not open, or belongs to another session."""
        query = self._queries.get(query_id)
        if query is not None and query.session_id == session_id:
            self.end(query, why)

    def end_finished(self, session_id: int, query_id: int) -> bool:
        """End a query of this session if all its rows have been read, and return whether it was ended."""
        query = self._queries.get(query_id)
        if query is None or query.session_id != session_id or not query.is_at_end:
            return False
        self.end(query, "it came to its end")
        return True

    def running(self, user: str = "", listed_id: str = "", *, kill: bool = False) -> list[RunningQuery]:
        """List the open queries of `user`, or of all users if `user` is empty.

        If `listed_id` is given, only the query with that id is listed. With `kill`, the listed queries are also ended.
        """
        standard = self.in_standard_sql(user, listed_id, kill=kill)
        now_ms = self._clock.now_ms()
        with self._guard:
            found = [
                query
                for query in self._queries.values()
                if user in ("", query.user) and listed_id in ("", query.listed.id)
            ]
            if kill:
                self._killed.extend(query.id for query in found)
        if kill:
            for query in found:
                query.context.kill()
                self.end(query, "it was killed")
        return [replace(query.listed, elapsed_ms=now_ms - query.opened_at_ms) for query in found] + standard

    def end_session(self, session_id: int) -> None:
        """End the queries of a session."""
        self._end_where(lambda query: query.session_id == session_id, "the session was closed")

    def expire(self) -> None:
        """End the queries that no call has used for too long. A running call is limited by `query_timeout_ms`."""
        oldest_ms = self._clock.now_ms() - self._idle_ms
        self._end_where(lambda query: query.was_idle_before(oldest_ms), "idle for longer than reader_idle_ms")

    def _end_where(self, unwanted: Callable[[OpenQuery], bool], why: str) -> None:
        for query in filter(unwanted, list(self._queries.values())):
            self.end(query, why)
