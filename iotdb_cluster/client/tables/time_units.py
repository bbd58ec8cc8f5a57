"""Recognises the unit of timestamps that are plain numbers, for both `Session` and the command `import`."""

SECONDS = range(10**8, 10**11)
"""Whole numbers in this range are seconds: 1973 to 5138. As milliseconds they would all lie before April 1973."""

_MICROSECONDS, _NANOSECONDS = 10**14, 10**17
"""Whole numbers from here on are finer than milliseconds, which would be after the year 5138."""


def unit_of(number: float) -> str:
    """Return the unit of times that have this size: milliseconds, unless the year would be unlikely."""
    if SECONDS.start <= abs(number) < SECONDS.stop:
        return "s"
    if abs(number) >= _NANOSECONDS:
        return "ns"
    return "us" if abs(number) >= _MICROSECONDS else "ms"
