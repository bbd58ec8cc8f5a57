"""The limits on what users write, in the units that cause its cost. Each is checked by counting, before the work."""

ROW_FIELDS_MAX = 100_000
"""The maximum number of values in a row, which are the fields of a line or the columns of a tablet.

A line may have as many tags. A device may have more series, if several rows bring them.
"""


def too_many_fields(what: str = "fields") -> str:
    """Return why a row is refused that has more than `ROW_FIELDS_MAX` of `what`. The caller names the row before it."""
    return f"has more than {ROW_FIELDS_MAX} {what}: divide them among several rows, or among several devices"
