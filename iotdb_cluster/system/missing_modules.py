"""Keeps pyarrow from searching again and again for an optional package that is not installed."""

import sys
from importlib.util import find_spec


def note_missing_dateutil() -> None:
    """Make each import of dateutil fail at once if it is missing. Python would search its whole path each time.

    pyarrow tries that import whenever it infers the type of a Python value, which is several times for each statement.
    """
    if find_spec("dateutil") is None:
        sys.modules["dateutil"] = None  # type: ignore[assignment]
