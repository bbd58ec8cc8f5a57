"""The limits on what users write, in the units that cause its cost. Each is checked by counting, before the work."""

from iotdb_cluster.errors import MalformedInput

ROW_FIELDS_MAX = 100_000
"""The maximum number of values in a row, which are the fields of a line or the columns of a tablet.

A line may have as many tags. A device may have more series, if several rows bring them.
"""
UNIT_MAX_CHARACTERS = 40
"""The longest unit that an import or a collector gives to a series."""
UNIT_CLAIMS_MAX = 200
"""The most series whose units one call claims. Their log entries share a sync."""


def too_many_fields() -> str:
    """Return why a row with more than `ROW_FIELDS_MAX` fields is refused. The caller names the row before this text."""
    return f"has more than {ROW_FIELDS_MAX} fields: divide them among several rows, or among several devices"


def field_count_error(count: int) -> MalformedInput | None:
    """Return the error for a row with `count` fields, or for a table with as many columns, if they are too many."""
    return MalformedInput(f"a row {too_many_fields()} (it has {count})") if count > ROW_FIELDS_MAX else None


def check_field_count(count: int) -> None:
    """Raise the error of `field_count_error`, if there is one."""
    if error := field_count_error(count):
        raise error
