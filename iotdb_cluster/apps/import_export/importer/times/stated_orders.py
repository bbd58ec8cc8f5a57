"""Finds the order of day, month and year that a file states, as in the heading `Date (MM/DD/YYYY)`.

A spreadsheet rewrites the dates of a file that it saves, but not the heading. So a stated form counts only if the
cells have it.
"""

import re
from collections.abc import Sequence

import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.cells.dates import ORDERS, local_times, moments_of
from iotdb_cluster.types.precision import Precision

_DAY, _MONTH, _YEAR = "(?:dd|tt)", "mm", "(?:yy|jj){1,2}"
_FORMS = {
    order: re.compile(rf"{first}(?P<mark>\W?){second}\W?{third}", re.IGNORECASE)
    for order, (first, second, third) in {
        "dmy": (_DAY, _MONTH, _YEAR),
        "mdy": (_MONTH, _DAY, _YEAR),
        "ymd": (_YEAR, _MONTH, _DAY),
    }.items()
}
_MARK = re.compile(r"\s*\d+(\W?)")


def date_form_in(lines: Sequence[str]) -> str:
    """Find the date pattern that these lines state, such as `dd.mm.yyyy`.

    Returns "" if they state no order, or several.
    """
    text = "\n".join(lines)
    found = [each[0] for form in _FORMS.values() if (each := form.search(text))]
    return found[0] if len(found) == 1 else ""


def stated_order(statement: str, texts: pa.Array) -> str:
    """Return the order of day, month and year that a heading or date pattern states, such as `dmy`.

    Returns "" if it states none, or if the dates in `texts` do not match it.
    """
    for order, form in _FORMS.items():
        if found := form.search(statement):
            return order if _have_mark(texts, found["mark"]) and _fits_best(texts, order) else ""
    return ""


def _have_mark(texts: pa.Array, mark: str) -> bool:
    """Tell whether most dates have the separator `mark` after their first number.

    A pattern without a mark, such as `ddmmyy`, fits any date.
    """
    marks = [found[1] for text in texts.drop_null().to_pylist() if (found := _MARK.match(text))]
    return not mark or 2 * marks.count(mark) > len(marks)


def _fits_best(texts: pa.Array, order: str) -> bool:
    """True unless another order makes more of the dates valid.

    Even under the heading `dd/mm/yyyy`, 4/25/2024 shows that 4/10/2024 is in April.
    """
    parts = moments_of(texts)
    counts = {each: int(local_times(parts, each, Precision.MS, range(1, 9999))[1].sum()) for each in ORDERS}
    return counts[order] == max(counts.values())
