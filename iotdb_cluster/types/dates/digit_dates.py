"""Recognises whole numbers that are really dates written as digits, such as 202405011030."""

import re

_DIGITS = re.compile(r"(?:18|19|20)\d\d(?:0[1-9]|1[0-2])(?:0[1-9]|[12]\d|3[01])(?:[01]\d|2[0-4]|$)(?:[0-5]\d|$){2}\d*")
_FORMATS = {8: "%Y%m%d", 10: "%Y%m%d%H", 12: "%Y%m%d%H%M", 14: "%Y%m%d%H%M%S", 17: "%Y%m%d%H%M%S%f"}
"""The format of `strptime` for each number of digits."""


def digit_date_format(number: int) -> str | None:
    """Return the format of `strptime` in which a number is a date from 1800 to 2099, perhaps with a time of day.

    Returns None for other numbers, which include all timestamps of milliseconds or finer from 1977 on.
    """
    digits = str(number)
    return _FORMATS[len(digits)] if len(digits) in _FORMATS and _DIGITS.fullmatch(digits) else None
