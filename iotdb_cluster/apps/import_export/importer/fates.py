"""What becomes of the lines of a file. Each line has exactly one fate, so the counts add up."""

from collections import Counter
from collections.abc import Mapping
from enum import StrEnum

from iotdb_cluster.types.messages.wording import plural


class Fate(StrEnum):
    """What the import does with one line of a file."""

    STORED = "stored"
    REFUSED = "refused"
    """The row, or one of its values, is not stored."""
    CONTINUED = "continued"
    """The line follows a line break inside a string. It shares the fate of its row."""
    HEADER = "header"
    COMMENT = "comment"
    PREAMBLE = "preamble"
    BLANK = "blank"
    EXCLUDED = "excluded"
    """An option leaves the line out."""


type Fates = Counter[Fate]

_SKIPPED = {
    Fate.HEADER: "header",
    Fate.COMMENT: "comment",
    Fate.PREAMBLE: "preamble",
    Fate.BLANK: "blank",
    Fate.EXCLUDED: "by an option",
}


def with_excluded(fates: Fates, emptied: int) -> dict[Fate, int]:
    """Move the lines that --skip-lines has emptied from the count of blank lines to that of excluded lines."""
    moved = min(emptied, fates[Fate.BLANK])
    return dict(fates + Counter({Fate.BLANK: -moved, Fate.EXCLUDED: moved}))


def account_of(lines: Mapping[Fate, int], unit: str, stored: str) -> str:
    """Put the numbers of stored, refused and skipped lines into words.

    `unit` is `line` or `row`, and `stored` says what happens to the good rows.
    """
    counts = Counter(lines)
    parts = [f"{counts[Fate.STORED]:,} {stored}", f"{counts[Fate.REFUSED]:,} refused"]
    if counts[Fate.CONTINUED]:
        parts.append(f"{counts[Fate.CONTINUED]:,} continuing a row")
    if skipped := sum(counts[fate] for fate in _SKIPPED):
        kinds = ", ".join(f"{counts[fate]:,} {name}" for fate, name in _SKIPPED.items() if counts[fate])
        parts.append(f"{skipped:,} skipped ({kinds})")
    return f"{counts.total():,} {plural(counts.total(), unit)}: {', '.join(parts)}"
