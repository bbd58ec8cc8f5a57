"""Keeps a call of a `Session` from replacing a value of an earlier call, and moves the rows of `keep_all`.

The package `collisions` defines the terms and the rules.
"""

import re
from collections import deque
from collections.abc import Callable, Collection
from datetime import tzinfo
from typing import NamedTuple

import numpy as np

from iotdb_cluster.client.tables.given_rows import GivenRows
from iotdb_cluster.client.tables.write_checks import CheckedRows, CheckedWrite, WriteChoices
from iotdb_cluster.collisions.finding import NO_ROWS
from iotdb_cluster.collisions.latest_values import LatestValues
from iotdb_cluster.collisions.resolving import CLEAN, Resolution, Rule, resolve_with
from iotdb_cluster.collisions.sent_values import ListedWrite, RowsWrite, RowWrite
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.messages.overwrites import cannot_move, collides_with_earlier_call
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

    def __init__(self, fill: Callable[[StoredPoints], object]) -> None:
        """`fill` reads the stored points around a collision."""
        super().__init__(MEMORY_MAX_BYTES)
        self._fill = fill
        self.unread: deque[SentInsert] = deque()
        """The successful statements that are not in the memory yet. Call `read_inserts` before any other write."""
        self._unread_characters = 0
        self.has_unknown_moves = False
        """True once a node may have moved the rows of an INSERT. Only the stored points show where they are."""

    def check_insert(self, insert: SentInsert) -> None:
        if self.newest > LEAST_TIME and _FINE_TIME.search(insert.text):
            self.read_inserts()
            for row in insert.rows():
                self.resolve_row(row, WriteChoices(), insert.zone, insert.precision)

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

    def resolve_row(self, row: RowWrite, choices: WriteChoices, zone: tzinfo, precision: Precision) -> Resolution:
        is_late = choices.keep_all and row.newest <= self.horizon(row.device)
        if choices.keep_last or not (
            is_late or self.has_unknown_moves or self.may_collide(row, replaces=not choices.keep_all)
        ):
            return CLEAN
        return self._resolve(ListedWrite([row]), choices, zone, precision)

    def resolve(self, rows: CheckedRows, choices: WriteChoices, zone: tzinfo, precision: Precision) -> Resolution:
        """Resolve the collisions of rows. Without `keep_all`, `check_rows` must have compared them with each other."""
        times = rows.times
        if choices.keep_last or not len(times.values):
            return CLEAN
        if choices.keep_all:
            return self._resolve(CheckedWrite(rows, rows.rows_sharing_a_time()), choices, zone, precision)
        if times.rests_ns is None or not times.rests_ns.any() or times.values.min() > self.newest:
            return CLEAN
        return self._resolve(CheckedWrite(rows, NO_ROWS), choices, zone, precision)

    def _resolve(self, write: RowsWrite, choices: WriteChoices, zone: tzinfo, precision: Precision) -> Resolution:
        unsure = self._unsure_rows(write, choices)
        rule = Rule(precision, moves=choices.keep_all, replaces=not choices.keep_all, unsure=unsure)
        resolution = resolve_with(write, rule, self, self._fill)
        for row, name, rival_rest_ns, _ in resolution.refused:
            time = write.times.item(row)
            place = f"{series_path(write.devices[row], name)} at {exact_time_text(time, zone, precision) or time}"
            if choices.keep_all:
                raise ValueRefused(cannot_move(place, precision))
            raise ValueRefused(collides_with_earlier_call(place, precision, write.rests_ns.item(row), rival_rest_ns))
        return resolution

    def _unsure_rows(self, write: RowsWrite, choices: WriteChoices) -> Positions:
        """Return the rows that may meet an earlier value of the session which the memory does not have."""
        if self.has_unknown_moves:
            return np.arange(len(write.times))
        if choices.keep_all and write.oldest <= self.newest:
            return self.are_within_horizons(write).nonzero()[0]
        return NO_ROWS

    def note_stored(self, given: GivenRows, refused: Collection[int]) -> None:
        if write := given.latest(refused):
            self.remember(write)
