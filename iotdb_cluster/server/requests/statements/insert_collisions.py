"""Refuses INSERT statements of our own entrances that would drop a value, and finds timestamps for rows without a time.

`storage/columns/latest_values.py` defines the terms. The parser cuts the finer digits off a time, so the node's session
has the memory for statements, whereas the client has that for the rows which it converts itself.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.sql.expressions import Constant
from iotdb_cluster.sql.statements import AFTER_NOW, AT_NOW, InsertRows
from iotdb_cluster.storage.columns.latest_values import LatestValues
from iotdb_cluster.storage.columns.sent_values import NO_TIME, RowWrite, are_different
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.messages.overwrites import KEEP_LAST_ADVICE, advice_on_close_times, collides_with_earlier_call
from iotdb_cluster.types.paths import series_path

MEMORY_MAX_BYTES = 4 * MIB
"""The memory of one session. A node may have thousands, but few of them insert into thousands of devices."""


class _Row(NamedTuple):
    number: int
    """The position of the row's statement."""
    device: str
    time: int
    rest_ns: int
    names: Sequence[str]
    constants: Sequence[Constant]

    def values(self) -> dict[str, object]:
        return {
            name: each.value for name, each in zip(self.names, self.constants, strict=True) if each.value is not None
        }


class InsertCollisions:
    """Checks the INSERT statements of one request of a guarded session."""

    def __init__(self, node: NodeParts, session: Session, statements: Sequence[InsertRows]) -> None:
        if session.latest_values is None:
            session.latest_values = LatestValues(MEMORY_MAX_BYTES)
        self._memory = session.latest_values
        self._session = session
        self._node = node
        self._precision = node.precision
        self._now = 0
        self.statements = statements
        """The statements to execute, in which each row has a timestamp."""
        if any(not each.times or AT_NOW in each.rests_ns for each in statements):
            self._now = node.now()
            self.statements = self._with_free_times(statements)
        self._rows = list(self._rows_of(self.statements))

    def check(self) -> None:
        """Raise `ValueRefused` if a value would replace another one by accident, unless the session keeps the last."""
        if self._session.keeps_last:
            return
        if len(self._rows) > 1 and len({(row.device, row.time) for row in self._rows}) < len(self._rows):
            self._check_within()
        for row in self._rows:
            is_doubtful = row.rest_ns > 0 and row.time <= self._memory.horizon(row.device)
            if is_doubtful and (collision := self._memory.row_collision(self._write_of(row))):
                name, rival = collision
                place = self._place(row, name)
                raise ValueRefused(collides_with_earlier_call(place, self._precision, row.rest_ns, rival.rest_ns))

    def note_stored(self, outcomes: Sequence[Outcome]) -> None:
        """Remember the latest values of the statements that have succeeded."""
        latest: dict[object, _Row] = {}
        for row in sorted(self._rows, key=lambda row: row.time):
            if outcomes[row.number] is None:
                key = row.device, row.names, *[each.value is None for each in row.constants]
                latest.pop(key, None)
                latest[key] = row
        for row in latest.values():
            self._memory.remember(self._write_of(row))

    def _with_free_times(self, statements: Sequence[InsertRows]) -> list[InsertRows]:
        """Give the same free timestamp to all rows of a device that have no time, or the time `now()`."""
        names: dict[str, set[str]] = {}
        for each in statements:
            if not each.times or AT_NOW in each.rests_ns:
                names.setdefault(each.device, set()).update(each.measurements)
        free = {
            device: self._memory.free_time(device, own, self._now, self._precision) for device, own in names.items()
        }

        def timed(statement: InsertRows) -> InsertRows:
            if not statement.times:
                return replace(statement, times=(free[statement.device],), rests_ns=(AT_NOW,))
            if AT_NOW not in statement.rests_ns:
                return statement
            pairs = zip(statement.times, statement.rests_ns, strict=True)
            times = tuple([free[statement.device] if rest == AT_NOW else time for time, rest in pairs])
            return replace(statement, times=times)

        return list(map(timed, statements))

    def _rows_of(self, statements: Sequence[InsertRows]) -> Iterator[_Row]:
        clock_rest_ns = self._node.context.clock.wall_ns() % self._precision.unit_ns
        marks = {AT_NOW: NO_TIME, AFTER_NOW: clock_rest_ns}
        for number, each in enumerate(statements):
            for time, rest_ns, constants in zip(each.times, each.rests_ns, each.rows, strict=True):
                yield _Row(number, each.device, time, marks.get(rest_ns, rest_ns), each.measurements, constants)

    def _check_within(self) -> None:
        seen: dict[tuple[str, int, str], tuple[int, object]] = {}
        for row in self._rows:
            for name, value in row.values().items():
                rest_ns, earlier = seen.setdefault((row.device, row.time, name), (row.rest_ns, value))
                if not are_different(earlier, value):
                    continue
                if NO_TIME in (rest_ns, row.rest_ns):
                    advice = "All rows without a time, or with now(), get the time of their request: give each its own"
                elif rest_ns == row.rest_ns:
                    advice = "If the rows are of different sensors, give each sensor its own device"
                else:
                    advice = advice_on_close_times(self._precision, rest_ns, row.rest_ns)
                place = self._place(row, name)
                raise ValueRefused(f"{place} would be overwritten by a later row. {advice}. {KEEP_LAST_ADVICE}")

    def _write_of(self, row: _Row) -> RowWrite:
        values = row.values()
        write = RowWrite(row.device, row.time, row.rest_ns, list(values), list(values.values()))
        write.now = self._now
        return write

    def _place(self, row: _Row, name: str) -> str:
        text = exact_time_text(row.time, zone_of(self._session.time_zone), self._precision)
        return f"{series_path(row.device, name)} at {text or row.time}"
