"""Recognises a column that has the milliseconds, or a finer fraction of the second, of the times beside it.

Such a column may just as well have measured values, such as a delay. So the user must say with `--time-column`
whether it belongs to the time.
"""

import re
from collections.abc import Sequence

import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.cells.times import UNITS
from iotdb_cluster.apps.import_export.importer.layout import Layout, shown, time_options
from iotdb_cluster.apps.import_export.importer.times.stated_units import stated_unit, unit_named, words_in
from iotdb_cluster.apps.import_export.importer.times.time_columns import TIME_WORD, first_texts
from iotdb_cluster.errors import ValueRefused

_FRACTION_CODE = re.compile(r"[ .,:]*%[1-6]?f$")


def find_named_fraction(layout: Layout, places: Sequence[int], sample: Sequence[pa.Array]) -> None:
    """Set `fraction_unit` if the last of several time columns is a fraction of the second.

    Raises `ValueRefused` if a pattern would read 5, 50 and 500 in such a column all as half a second.
    """
    if len(places) < 2 or not sample:
        return
    column = sample[places[-1]]
    layout.fraction_unit = _unit_of_fraction(layout, places[-1], column)
    if layout.fraction_unit:
        layout.time_format = _FRACTION_CODE.sub("", layout.time_format)
    elif re.search(" %[1-6]?f$", layout.time_format) and len(set(map(len, first_texts(column)))) > 1:
        raise ValueRefused(
            f"{layout.file}, column '{shown(layout.name_of(places[-1]))}': its numbers lack leading zeros, so %f would "
            "read 5 as half a second. Call the column ms, us or ns with --names, and pass that name as --time-column"
        )


def find_possible_fraction(layout: Layout, places: Sequence[int], sample: Sequence[pa.Array]) -> None:
    """Set `fraction_column` to a column that could complete the whole seconds of the time columns at `places`."""
    given = [*layout.skip_columns, *(layout.device_columns or ()), layout.series_column]
    headings = enumerate(layout.headings)
    free = [at for at, name in headings if name and at not in places and {name, str(at + 1)}.isdisjoint(given)]
    possible = (at for at in free if _is_only_unit(layout.headings[at]) and _unit_of_fraction(layout, at, sample[at]))
    # The only column of values is measured, such as the delay in the log of a ping.
    if len(free) > 1 and (place := next(possible, None)) is not None:
        layout.fraction_column = layout.name_of(place)
        if "time_columns" not in layout.given:
            layout.doubts.append(
                f"the times have whole seconds. {advice_on_fraction(layout)}; if it has measured values, pass "
                f"{time_options(layout.time_columns)}"
            )


def advice_on_fraction(layout: Layout) -> str:
    """Return the advice that makes the `fraction_column` of a layout part of the time."""
    options = time_options([*layout.time_columns, layout.fraction_column])
    return f"If '{shown(layout.fraction_column)}' has the fraction of the second, pass {options}"


def _is_only_unit(heading: str) -> bool:
    """True for a heading such as `ms` or `Time (msec)`, which does not say that anything was measured."""
    return all(unit_named(word) or TIME_WORD.match(word) for word in words_in(heading))


def _unit_of_fraction(layout: Layout, place: int, column: pa.Array) -> str:
    """Return the stated unit of a column if its first values are whole numbers below a second, or else ""."""
    unit = stated_unit(layout, place)
    texts = first_texts(column) if unit in UNITS and unit != "s" else []
    are_fractions = all(re.fullmatch(r"[0-9]{1,9}(?:\.0+)?", text) and float(text) < UNITS[unit] for text in texts)
    return unit if texts and are_fractions else ""
