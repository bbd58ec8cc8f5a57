"""Puts the parameters of DB-API into statements, and treats timestamps and missing values as `Session` does in rows."""

import math
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime, tzinfo
from typing import Any

import numpy as np

from iotdb_cluster.client.base_session import first_words
from iotdb_cluster.client.encoding.literals import with_parameters
from iotdb_cluster.client.encoding.plain_values import plain_time
from iotdb_cluster.client.session import Session, check_time_units
from iotdb_cluster.client.tables.given_times import time_of_row
from iotdb_cluster.client.tables.missing_values import is_missing
from iotdb_cluster.client.tables.write_checks import check_rows, check_single_rows
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.sql.rules import RULES
from iotdb_cluster.types.dates.time_zones import normalised, zone_of


def bind_parameters(session: Session, operation: str, sets: Iterable[Sequence[object]]) -> list[str]:
    """Return a statement for each set of parameters. Raises `ValueRefused` if they would lose or misplace rows."""
    rules, zone = RULES[session.dialect], zone_of(normalised(session.time_zone))
    is_insert = first_words(operation)[0] == "INSERT"
    # Each set is copied as it comes, because a generator may yield the same list again with other values.
    cells = [_plain(parameters, zone, has_nan_as_gap=is_insert) for parameters in sets]
    statements = [with_parameters(operation, parameters, rules) for parameters in cells]
    if not cells or not cells[0] or not is_insert:
        return statements
    from iotdb_cluster.client.statement_trees import inserted_rows

    # A row is the number of its statement, and the positions of its parameters.
    layouts = inserted_rows(operation, session.dialect, len(cells[0]))
    all_rows = [(number, row) for number in range(len(cells)) for row in layouts]
    all_times = [_as_time(cells[number][row.time]) for number, row in all_rows]
    rows = [row for row, time in zip(all_rows, all_times, strict=True) if time is not None]

    def values_of(position: int) -> dict[str, object]:
        number, row = rows[position]
        return {name: cells[number][place] for name, place in row.values.items() if cells[number][place] is not None}

    times = [time for time in all_times if time is not None]
    try:
        checked = check_single_rows([row.device for _, row in rows], times, values_of, zone, session.precision)
    except ValueRefused:
        return statements  # A time does not fit into 64 bits. The node refuses just the statements with such times.
    changes = checked.times.clock_changes
    # The node would take the first of the two hours for a repeated time, and would round no time up.
    rounded = [at for at, time in enumerate(times) if time_of_row(time, session.precision) is not time]
    for position in (*rounded, *([] if changes is None else changes.repeated.tolist())):
        number, row = rows[position]
        cells[number][row.time] = int(checked.times.values[position])
        statements[number] = with_parameters(operation, cells[number], rules)
    check_rows(checked, zone, session.precision, session.write_choices)
    check_time_units(session, checked.times.numbers)
    return statements


def _as_time(value: object) -> object:
    """Return a parameter as a number or a datetime for the checks, or None if only the node can read it as a time."""
    try:
        value = plain_time(value)
    except ValueRefused:
        return None  # Python has no such year.
    return value if isinstance(value, int | np.integer | datetime) and not isinstance(value, bool) else None


def _plain(parameters: Any, zone: tzinfo, *, has_nan_as_gap: bool) -> Any:
    """Copy parameters, and replace each missing value by None. In the rows of a DataFrame, that is a plain NaN.

    A datetime with `fold=1` and no zone gets `zone`, because no literal can state the fold.
    """
    if isinstance(parameters, Mapping | str | bytes):
        return parameters  # `with_parameters` refuses these.
    plain = [None if is_missing(value) or (has_nan_as_gap and _is_nan(value)) else value for value in parameters]
    return [
        value.replace(tzinfo=zone) if isinstance(value, datetime) and value.fold and not value.tzinfo else value
        for value in plain
    ]


def _is_nan(value: object) -> bool:
    return isinstance(value, float | np.floating) and math.isnan(value)
