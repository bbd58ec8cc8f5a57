"""Refuses INSERT statements that would drop a value, or moves their rows, and finds timestamps for rows without one.

The package `collisions` defines the terms and the rules. The parser cuts the finer digits off a time, so the node's
session has the memory for statements, whereas the client has that for the rows which it converts itself.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import NamedTuple

from iotdb_cluster.cluster.replication.waiting import Outcome
from iotdb_cluster.collisions.latest_values import LatestValues
from iotdb_cluster.collisions.resolving import CLEAN, Collision, Rule, next_step, resolve
from iotdb_cluster.collisions.sent_values import NO_TIME, ListedWrite, RowWrite
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.columns.blocks import ENDS, DeviceRows
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.server.query.scan.devices import DeviceCursor, ReadGrants
from iotdb_cluster.server.requests.permissions import READ_TIMESERIES
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.sql.expressions import Constant
from iotdb_cluster.sql.statements import AFTER_NOW, AT_NOW, InsertRows
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.messages.overwrites import (
    KEEP_ALL_ADVICE,
    KEEP_LAST_ADVICE,
    advice_on_close_times,
    cannot_move,
    collides_with_earlier_call,
    moved_rows,
)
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
    """Compares the INSERT statements of one request with each other, and with the earlier ones of their session."""

    def __init__(self, update: UpdateContext, statements: Sequence[InsertRows]) -> None:
        session = self._session = update.session
        if session.latest_values is None:
            session.latest_values = LatestValues(MEMORY_MAX_BYTES)
        self._memory = session.latest_values
        self._update = update
        self._node = update.node
        self._precision = update.node.precision
        self._now = 0
        self._resolution = CLEAN
        self.statements = statements
        """The statements to execute, in which each row has a timestamp."""
        if any(not each.times or AT_NOW in each.rests_ns for each in statements):
            self._now = self._node.now()
            self.statements = list(self._with_free_times(statements))
        self._rows = list(self._rows_of(self.statements))

    @property
    def may_collide(self) -> bool:
        """False if `resolve` has nothing to do. Almost all requests pass this quick test."""
        rows = self._rows
        if self._session.keeps_last or self._session.keeps_all:
            return self._session.keeps_all
        if len(rows) > 1 and len({(row.device, row.time) for row in rows}) < len(rows):
            return True
        return any(
            row.rest_ns > 0
            and row.time <= self._memory.horizon(row.device)
            and self._memory.may_collide(self._write_of(row))
            for row in rows
        )

    async def resolve(self) -> None:
        """Move the colliding rows in `statements` if the session keeps all rows, and otherwise raise `ValueRefused`."""
        write, keeps_all = ListedWrite(list(map(self._write_of, self._rows))), self._session.keeps_all
        rule = Rule(self._precision, moves=False)
        if keeps_all:
            # The session's write methods may have stored values that only the client remembers.
            rule = Rule(self._precision, moves=True, replaces=False, unsure=(write.rests_ns != NO_TIME).nonzero()[0])
        write.now = write.newest
        steps = resolve(write, rule, self._memory)
        while isinstance(step := next_step(steps), StoredPoints):
            await self._fill(step)
        if step.refused:
            raise ValueRefused(self._reason(step.refused[0]))
        self._resolution = step
        if step.times is not None:
            times = iter(step.times.tolist())
            self.statements = [replace(each, times=tuple(islice(times, len(each.times)))) for each in self.statements]
            self._rows = [row._replace(time=time) for row, time in zip(self._rows, step.times.tolist(), strict=True)]

    async def _fill(self, stored: StoredPoints) -> None:
        """Read the stored points of the series that the user may read, as the client does for its own rows."""
        finder = self._update.finder.finder
        await finder.sync_meta()
        permissions = self._update.permissions
        grants = None if permissions.is_unlimited else ReadGrants(permissions.places(READ_TIMESERIES))
        for devices, names, first, last in stored.scans():
            alike: dict[frozenset[str], list[str]] = {}
            for device in devices:
                readable = None if grants is None else grants.of_device(device)
                alike.setdefault(frozenset(names) if readable is None else readable & set(names), []).append(device)
            alike.pop(frozenset(), None)
            for wanted, own in alike.items():
                scan = DeviceScan(own, wanted, first, last, RowChoice.WITH_VALUES, takes_sparse_pages=True)
                cursor = DeviceCursor(finder, scan)
                while cursor.has_more:
                    positions, page = await cursor.next_page()
                    paths = tuple(map(own.__getitem__, positions.tolist()))
                    stored.add_page(DeviceRows(paths, page.counts.cumsum(dtype=ENDS), page.times, page.columns))

    def note_stored(self, outcomes: Sequence[Outcome]) -> None:
        """Remember the latest values of the statements that have succeeded, and report their moves."""
        if self._resolution is not CLEAN and not any(outcomes):
            self._resolution.remember()
            if count := self._resolution.moved_rows:
                self._update.warnings.append(moved_rows(count, self._resolution.farthest, self._precision))
        latest: dict[object, _Row] = {}
        for row in sorted(self._rows, key=lambda row: row.time):
            if outcomes[row.number] is None:
                key = row.device, row.names, *[each.value is None for each in row.constants]
                latest.pop(key, None)
                latest[key] = row
        for row in latest.values():
            self._memory.remember(self._write_of(row))

    def _with_free_times(self, statements: Sequence[InsertRows]) -> Iterator[InsertRows]:
        """Give the rows without a time, or with `now()`, the timestamps that they would get in a request each."""
        next_times: dict[tuple[str, str], int] = {}
        for statement in statements:
            device, rests_ns = statement.device, statement.rests_ns or (AT_NOW,)
            times = list(statement.times or (self._now,))
            for row in (row for row, rest_ns in enumerate(rests_ns) if rest_ns == AT_NOW):
                cells = zip(statement.measurements, statement.rows[row], strict=True)
                names = [name for name, constant in cells if constant.value is not None]
                first = max([next_times.get((device, name), self._now) for name in names], default=self._now)
                times[row] = self._memory.free_time(device, names, first, self._precision)
                next_times.update({(device, name): times[row] + 1 for name in names})
            yield replace(statement, times=tuple(times), rests_ns=rests_ns)

    def _rows_of(self, statements: Sequence[InsertRows]) -> Iterator[_Row]:
        clock_rest_ns = self._node.context.clock.wall_ns() % self._precision.unit_ns
        marks = {AT_NOW: NO_TIME, AFTER_NOW: clock_rest_ns}
        for number, each in enumerate(statements):
            for time, rest_ns, constants in zip(each.times, each.rests_ns, each.rows, strict=True):
                yield _Row(number, each.device, time, marks.get(rest_ns, rest_ns), each.measurements, constants)

    def _reason(self, collision: Collision) -> str:
        row, rival_rest_ns = self._rows[collision.row], collision.rival_rest_ns
        text = exact_time_text(row.time, zone_of(self._session.time_zone), self._precision)
        place = f"{series_path(row.device, collision.name)} at {text or row.time}"
        if self._session.keeps_all:
            return cannot_move(place, self._precision)
        if not collision.is_within_request:
            return collides_with_earlier_call(place, self._precision, row.rest_ns, rival_rest_ns)
        if NO_TIME in (rival_rest_ns, row.rest_ns):
            advice = "A row without a time, or with now(), gets the time of its request"
        elif rival_rest_ns == row.rest_ns:
            advice = "If the rows are of different sensors, give each sensor its own device"
        else:
            advice = advice_on_close_times(self._precision, rival_rest_ns, row.rest_ns)
        return f"{place} would be overwritten by a later row. {KEEP_ALL_ADVICE}. {advice}. {KEEP_LAST_ADVICE}"

    def _write_of(self, row: _Row) -> RowWrite:
        values = row.values()
        write = RowWrite(row.device, row.time, row.rest_ns, list(values), list(values.values()))
        write.now = self._now
        return write
