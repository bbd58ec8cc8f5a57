"""Words for numbers, durations and warnings in messages."""

from collections.abc import Sequence
from typing import NamedTuple

from iotdb_cluster.errors import WARNING

_MOST_WARNINGS = 10


def counted(count: int, noun: str) -> str:
    """Format a count with a noun that has a regular plural: `1 slot`, `2 slots`."""
    return f"{count} {plural(count, noun)}"


def plural(count: int, noun: str) -> str:
    """Return the form of a noun that fits the count, `slot` or `slots`, for a number that the caller formats."""
    return noun if count == 1 else f"{noun}s"


def printable(text: str) -> str:
    """Escape control characters and undecodable bytes, which a terminal must not get."""
    return text if text.isprintable() else "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)


class _Unit(NamedTuple):
    length_ms: int
    name: str
    symbol: str


_UNITS = (
    _Unit(86_400_000, "day", "d"),
    _Unit(3_600_000, "hour", "h"),
    _Unit(60_000, "minute", "m"),
    _Unit(1_000, "second", "s"),
    _Unit(1, "millisecond", "ms"),
)


def duration_in_words(duration_ms: int) -> str:
    """Format a duration in words: `30 milliseconds`, `1 minute 30 seconds`."""
    return " ".join(counted(count, unit.name) for count, unit in _in_units(duration_ms))


def duration_literal(duration_ms: int) -> str:
    """Format a duration as an SQL literal: `30ms`, `1m30s`."""
    return "".join(f"{count}{unit.symbol}" for count, unit in _in_units(duration_ms))


def _in_units(duration_ms: int) -> list[tuple[int, _Unit]]:
    parts: list[tuple[int, _Unit]] = []
    for unit in _UNITS:
        count, duration_ms = divmod(duration_ms, unit.length_ms)
        if count:
            parts.append((count, unit))
    return parts or [(0, _UNITS[-1])]


def warning_text(warnings: Sequence[str]) -> str:
    """Return the message of a successful status, with a line for each warning. It is empty without warnings.

    The warnings after the first `_MOST_WARNINGS` are only counted, in one more line.
    """
    lines = list(warnings[:_MOST_WARNINGS])
    if len(warnings) > _MOST_WARNINGS:
        lines.append(f"and {len(warnings) - _MOST_WARNINGS:,} more")
    return "\n".join(WARNING + line for line in lines)
