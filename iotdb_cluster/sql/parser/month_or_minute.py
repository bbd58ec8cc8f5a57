"""Refuses the unit `M` in statements that delete points. It means minutes here, but months in many other programs."""

import re

from iotdb_cluster.sql.parser.reader import Reader

_CAPITAL_M = re.compile(r"M(?![oOsS])")


def check_durations(reader: Reader, start: int) -> None:
    """Raise an error if a duration that was read since the position `start` has the unit `M`.

    Clients of IoTDB 0.10 may use it, as in that release.
    """
    for token in reader.tokens[start : reader.position]:
        if token.kind == "duration" and not reader.is_strict and _CAPITAL_M.search(token.text):
            months = _CAPITAL_M.sub("mo", token.text)
            reader.invalid(token, f"the unit M would mean minutes, not months: write {months}, or use d, h or s")
