r"""The path level for a measurement of line protocol whose plain name is taken.

It includes the tag keys: `press,line,site`.

Line protocol cannot end a name with a backslash. So a comma after one is always part of a key, and no measurement is
called like a node with backslashes at its end.
"""

import re
from collections.abc import Sequence

from iotdb_cluster.types.paths import name_of

_SEPARATOR = re.compile(r"(?<!\\),")


def keyed_name(measurement: str, keys: Sequence[str]) -> str:
    """Join a measurement and its tag keys with commas. A measurement that contains a comma may have the same name."""
    return ",".join([measurement, *[key.replace(",", "\\,") for key in keys]])


def reserved_name(measurement: str, keys: Sequence[str]) -> str:
    """Return a name that no other measurement, and no other set of keys, can have."""
    return keyed_name(measurement, keys) + "\\" * (len(keys) + 1)


def count_appended_keys(suffix: str) -> int | None:
    """Return the number of keys in what `keyed_name` or `reserved_name` has appended to a measurement.

    Return None if they cannot have appended this.
    """
    before, *keys = _SEPARATOR.split(suffix.rstrip("\\"))
    return len(keys) if suffix and not before else None


def split_keyed_name(name: str, count: int) -> tuple[str, tuple[str, ...]] | None:
    """Split a result of `keyed_name` or `reserved_name` into its measurement and `count` keys.

    Return None if it has fewer keys, or if `count` is 0.
    """
    parts = _SEPARATOR.split(name.rstrip("\\"))
    if not 0 < count < len(parts):
        return None
    return ",".join(parts[:-count]), tuple([key.replace("\\,", ",") for key in parts[-count:]])


def measurement_and_keys(nodes: Sequence[str], tag_keys: tuple[str, ...]) -> tuple[str, tuple[str, ...]]:
    """Return the measurement and the tag keys of a device whose path has these nodes below its database.

    `tag_keys` are the keys that the cluster lists for the device. The measurement is the first node. If the plain path
    is already taken, line protocol appends the tag keys or a backslash to that name. This function removes them again.
    """
    name = name_of(nodes[0])
    keyed = split_keyed_name(name, len(nodes) - 1)
    if keyed is not None and tag_keys in ((), keyed[1]):
        name, tag_keys = keyed
    return name.rstrip("\\") or name, tag_keys
