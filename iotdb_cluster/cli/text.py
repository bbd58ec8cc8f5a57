"""Formats times, values and column names for display."""

import re
from collections.abc import Sequence
from typing import NamedTuple

import pyarrow as pa

from iotdb_cluster.client.encoding.time_texts import time_texts
from iotdb_cluster.system.terminal import escaped_line
from iotdb_cluster.types.paths import ROOT, path_above

_NAMES_SERIES = re.compile(r"(?:(?P<function>\w+)\()?(?P<path>root\..+?)(?(function)\))", re.DOTALL)
"""Matches a column heading that is the path of a series, or a function of such a path."""


class Names(NamedTuple):
    """Column headings, split into their common path and the remaining names."""

    prefix: str
    names: list[str]


def cell_texts(column: pa.ChunkedArray) -> list[str]:
    """Format each value as the shortest string that parses back to it, so that a FLOAT of 4.4 is `4.4`.

    A missing value becomes an empty string. Control characters are escaped, so that a value stays in its line.
    """
    if pa.types.is_timestamp(column.type):
        column = time_texts(column)
    # `fill_null` would make Arrow import pandas, if that is installed.
    return [escaped_line(text or "") for text in column.cast(pa.string()).to_pylist()]


def short_names(headings: Sequence[str]) -> Names:
    """Shorten headings that name series: their common path is returned separately.

    They are shortened only if there are several, all name series, and they share more than `root`. Control characters
    are escaped.
    """
    headings = list(map(escaped_line, headings))
    found = [_NAMES_SERIES.fullmatch(heading) for heading in headings]
    common = path_above(each["path"] for each in found if each)
    if len(found) < 2 or None in found or common == ROOT:
        return Names("", list(headings))
    return Names(common, [heading.replace(f"{common}.", "", 1) for heading in headings])
