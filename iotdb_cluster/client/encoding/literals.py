"""Writes Python values as SQL literals, and replaces the question marks in statements by them."""

import math
import re
from collections.abc import Mapping, Sequence
from datetime import UTC, date, datetime, time
from decimal import Decimal
from functools import lru_cache
from itertools import pairwise

import numpy as np

from iotdb_cluster.client.encoding.plain_values import plain_value
from iotdb_cluster.client.encoding.values import text_of
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.sql.rules import V2020, Rules
from iotdb_cluster.sql.tokens import pieces
from iotdb_cluster.types.schema import EXACT_IN_DOUBLE

_OPEN_END = re.compile(r"(?<!\\)(?:\\\\)*\\\Z", re.DOTALL)


def literal_of(value: object, rules: Rules = V2020) -> str:
    """Return the SQL literal for a value. Raises `ValueRefused` if there is none.

    The 2020 dialect cannot escape quotes. So it refuses a string with both kinds of quotes, or with an unpaired
    backslash at its end; tablets can contain it. Times without a zone are in the session's zone. A time of day is a
    string, because no series has such a type.
    """
    if isinstance(value, np.datetime64) and not np.isnat(value):
        return str(np.datetime_as_string(value, unit="ns"))
    if value is None:
        if rules.has_2020_syntax:
            raise ValueRefused("SQL has no literal for None: leave its column out")
        return "null"
    match plain := value.isoformat() if isinstance(value, time) else plain_value(value):
        case datetime():
            moment = plain.astimezone(UTC) if plain.tzinfo else plain
            if getattr(moment, "nanosecond", 0):  # a timestamp of pandas
                return moment.isoformat(timespec="nanoseconds")
            return moment.isoformat(timespec="microseconds" if moment.microsecond % 1000 else "milliseconds")
        case date():
            return plain.isoformat()
        case str():
            return quoted(plain) if rules.has_2020_syntax else "'" + plain.replace("'", "''") + "'"
        case bytes() if rules.has_2020_syntax:
            raise ValueRefused("the 2020 dialect has no literal for bytes: connect with dialect='current'")
        case bytes():
            return f"X'{plain.hex()}'"
        case float() if not math.isfinite(plain):
            raise ValueRefused(f"SQL has no literal for {plain}: use insert_tablet")
        case int() if isinstance(value, Decimal) and rules.has_2020_syntax and abs(plain) <= EXACT_IN_DOUBLE:
            # In this dialect, 22 would create an INT64 series, which then refuses 22.5.
            return text_of(float(plain))
    return text_of(plain)


def quoted(text: str) -> str:
    """Put a string in a kind of quotes that it does not contain, for the 2020 dialect.

    Raises `ValueRefused` if it contains both kinds, or ends with a backslash that would escape the closing quote.
    """
    if _OPEN_END.search(text):
        raise ValueRefused(f"{text!r} ends with a backslash, which would escape the closing quote: use insert_tablet")
    for quote in "'\"":
        if quote not in text:
            return f"{quote}{text}{quote}"
    raise ValueRefused(f"{text!r} contains both kinds of quotes: use insert_tablet")


def with_parameters(statement: str, parameters: Sequence[object], rules: Rules = V2020) -> str:
    """Replace each `?` outside of quotes and comments by a literal.

    Raises `ValueRefused` if there are more or fewer values.
    """
    if isinstance(parameters, Mapping | str | bytes):
        raise ValueRefused(f"parameters are a {type(parameters).__name__}: a list is needed, a value for each ?")
    parts = _around_marks(statement, rules)
    if len(parts) - 1 != len(parameters):
        raise ValueRefused(
            f"the statement has {len(parts) - 1} question marks, and there are {len(parameters)} parameters"
        )
    return (
        "".join([part + literal_of(value, rules) for part, value in zip(parts, parameters, strict=False)]) + parts[-1]
    )


@lru_cache(1)
def _around_marks(statement: str, rules: Rules) -> list[str]:
    """Split a statement at the question marks outside of quotes and comments.

    The result is cached for `executemany`.
    """
    marks = [start for _, start, end in pieces(statement, rules) if statement[start:end] == "?"]
    return [statement[before + 1 : after] for before, after in pairwise([-1, *marks, len(statement)])]
