"""Keeps a call of a `Session` from replacing a value of an earlier call with which it collides.

`storage/columns/latest_values.py` defines the terms.
"""

import re
from collections import deque
from collections.abc import Collection
from datetime import tzinfo
from typing import NamedTuple

import numpy as np

from iotdb_cluster.client.tables.given_rows import ChosenRows, GivenRows
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.storage.columns.latest_values import LatestValues
from iotdb_cluster.storage.columns.sent_values import Point, RowWrite
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.messages.overwrites import collides_with_earlier_call
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.precision import LEAST_TIME, Precision

MEMORY_MAX_BYTES = 64 * MIB
_UNREAD_MAX_CHARACTERS = 250_000
_FINE_TIME = re.compile(r":[0-9]{2}\.[0-9]{4}")
"""Matches every time in a statement that has digits below the millisecond."""


class SentInsert(NamedTuple):
    """An INSERT statement, with the settings of the session that give it its meaning."""

    text: str
    dialect: str
    zone: tzinfo
    precision: Precision

    def rows(self) -> list[RowWrite]:
        # Most programs never need the parser, which takes a while to import.
        from iotdb_cluster.client.statement_trees import rows_with_times

        return rows_with_times(*self)


class LatestWrites(LatestValues):
    """A session's memory of the latest value of each series. Its checks raise `ValueRefused`.

    The node compares INSERT statements with each other. So they are parsed here only if the session also uses the write
    methods. Until then, the latest ones are kept as they were sent.
    """

    def __init__(self) -> None:
        super().__init__(MEMORY_MAX_BYTES)
        self.unread: deque[SentInsert] = deque()
        """The successful statements that are not in the memory yet. Call `read_inserts` before any other write."""
        self._unread_characters = 0

    def check_insert(self, insert: SentInsert) -> None:
        if self.newest > LEAST_TIME and _FINE_TIME.search(insert.text):
            self.read_inserts()
            for row in insert.rows():
                self.check_row(row, insert.zone, insert.precision)

    def note_insert(self, insert: SentInsert) -> None:
        self.unread.append(insert)
        self._unread_characters += len(insert.text)
        while len(self.unread) > 1 and self._unread_characters > _UNREAD_MAX_CHARACTERS:
            self._unread_characters -= len(self.unread.popleft().text)

    def read_inserts(self) -> None:
        while self.unread:
            for row in self.unread.popleft().rows():
                self.remember(row)
        self._unread_characters = 0

    def check_row(self, row: RowWrite, zone: tzinfo, precision: Precision) -> None:
        if collision := self.row_collision(row):
            name, rival = collision
            raise _refusal(series_path(row.device, name), row.newest, row.rest_ns, rival, zone, precision)

    def check(self, given: GivenRows, zone: tzinfo, precision: Precision) -> None:
        checked = given.checked
        times, rests_ns = checked.times.values, checked.times.rests_ns
        if rests_ns is None or not rests_ns.any():
            return
        horizons = np.array(list(map(self.horizon, checked.devices)))
        rows = np.flatnonzero(times <= (horizons[0] if checked.device_of is None else horizons[checked.device_of]))
        if not len(rows):
            return
        write = ChosenRows(checked, rows, lambda at: given.values_of(int(rows[at])))
        for at, name, rival in self.collisions_of_unsent(write):
            series = series_path(write.devices[at], name)
            raise _refusal(series, int(write.times[at]), int(write.rests_ns[at]), rival, zone, precision)

    def note_stored(self, given: GivenRows, refused: Collection[int]) -> None:
        if write := given.latest(refused):
            self.remember(write)


def _refusal(series: str, time: int, rest_ns: int, rival: Point, zone: tzinfo, precision: Precision) -> ValueRefused:
    place = f"{series} at {exact_time_text(time, zone, precision) or time}"
    return ValueRefused(collides_with_earlier_call(place, precision, rest_ns, rival.rest_ns))
