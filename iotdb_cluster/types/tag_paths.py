r"""The path level for a measurement of line protocol whose plain name is taken.

It includes the tag keys: `press,line,site`.

Line protocol cannot end a name with a backslash. So a comma after one is always part of a key, and no measurement is
called like a node with backslashes at its end.
"""

import re
from collections.abc import Sequence

_SEPARATOR = re.compile(r"(?<!\\),")


def keyed_name(measurement: str, keys: Sequence[str]) -> str:
    """Join a measurement and its tag keys with commas. A measurement that contains a comma may have the same name."""
    return ",".join([measurement, *[key.replace(",", "\\,") for key in keys]])


def reserved_name(measurement: str, keys: Sequence[str]) -> str:
    """Return a name that no other measurement, and no other set of keys, can have."""
    return keyed_name(measurement, keys) + "\\" * (len(keys) + 1)


def split_keyed_name(name: str, count: int) -> tuple[str, tuple[str, ...]] | None:
    """Split a result of `keyed_name` or `reserved_name` into its measurement and `count` keys.

    Return None if it has fewer keys, or if `count` is 0.
    """
    parts = _SEPARATOR.split(name.rstrip("\\"))
    if not 0 < count < len(parts):
        return None
    return ",".join(parts[:-count]), tuple([key.replace("\\,", ",") for key in parts[-count:]])
