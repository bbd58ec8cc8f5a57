"""Tells from the first lines of a file whether an empty string or NaN in it is a value, or stands for a gap.

Many programs write `""` or `NaN` where a value is missing. Storing those would replace real values, and make every
average NaN. So they are values only if the file shows that it has another notation for gaps.
"""

import re
from collections.abc import Sequence

from iotdb_cluster.apps.import_export.importer.sources.header import Header
from iotdb_cluster.apps.import_export.importer.sources.line_cells import COMMENT, NUMBER, trimmed

_TIME = r'"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d+(?:Z|[-+][\d:]+)"'
_CSV_EXPORT = re.compile(rf'"Time",(?:"root\..*\n{_TIME},|"Device",.*\n{_TIME},"root\.)')
_JSON_EXPORT = re.compile(rf'\[\n\{{"Time": {_TIME}, (?:"Device": )?"root\.')
_QUOTED = re.compile(r'(?:"[^"]*")+')
_NO_STRING = re.compile(rf'"|{NUMBER.pattern}|true|false|nan|-?inf', re.IGNORECASE)
"""Matches the cells that say nothing about how a file quotes strings. A cell in quotes is reduced to one quote."""
_NO_STRING_OR_DATE = re.compile(rf"{_NO_STRING.pattern}|\d.*", re.IGNORECASE)


def is_own_export(head: Sequence[str]) -> bool:
    """Tell whether a file begins like the CSV or JSON of `export`, in which a gap is an empty cell or `null`."""
    beginning = "".join(head[:2])
    if _CSV_EXPORT.match(beginning) is None:
        return _JSON_EXPORT.match(beginning) is not None
    # Another program may have saved the export with quotes around all cells, including the numbers and the gaps.
    has_only_quoted_cells = set(_QUOTED.sub('"', head[1]).rstrip("\n").split(",")) == {'"'}
    return not (has_only_quoted_cells and any(NUMBER.fullmatch(cell[1:-1]) for cell in _QUOTED.findall(head[1])))


def quotes_by_need(head: Sequence[str], header: Header) -> bool:
    """Tell whether one of the first rows of a CSV file has a gap, a date or a string without quotes.

    The program that has written such a file needs no quotes for a gap, so it means an empty string by `""`. A date
    does not count if a cell has needless quotes, because such a program may quote the gaps among its strings, too.
    """
    text = "".join(head[header.data_line - 1 :])
    plain_cell = re.compile(rf'"[^"\r\n{re.escape(header.separator)}]+"')
    says_nothing = _NO_STRING_OR_DATE if any(map(plain_cell.fullmatch, _QUOTED.findall(text))) else _NO_STRING
    named = [place for place, heading in enumerate(header.headings) if heading]
    for line in _QUOTED.sub('"', text).split("\n"):
        cells = [cell.strip() for cell in line.split(header.separator)]
        is_row = len(cells) == len(header.headings) and not COMMENT.match(line) and trimmed(cells) not in header.above
        if is_row and any(cells) and not all(says_nothing.fullmatch(cells[place]) for place in named):
            return True
    return False
