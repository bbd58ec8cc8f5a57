"""Names for the series that take values which do not fit their own series (docs/mqtt.md, "Second series")."""

NUMBER, BOOLEAN, TEXT = "__number", "__boolean", "__text"
"""The suffixes of second series, which take the values that do not fit the type of their own series.

Devices use names such as `serial_number` themselves, so the suffixes have two `_`.
"""
INTEGER = "__integer"
"""The suffix for whole numbers beyond 2^53.

Such numbers would make the series with the suffix `NUMBER` an INT64, which takes no decimals.
"""


def with_suffix(path: str, suffix: str) -> str:
    """Append a suffix to the last name of a path or node, which may be in backticks."""
    return f"{path[:-1]}{suffix}`" if path.endswith("`") else path + suffix
