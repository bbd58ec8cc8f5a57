"""Finds what a file may say about its time zone that the import has not used, so that the user can decide.

A *mention* is a text that seems to concern a zone, whether it is understood or not. Unless an option, a label or the
heading has chosen the zone, each mention must agree with the default zone at the times of the file.
"""

import re
from collections.abc import Sequence
from datetime import datetime

import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.cells.dates import ORDERS
from iotdb_cluster.apps.import_export.importer.cells.times import TimeReader
from iotdb_cluster.apps.import_export.importer.layout import Layout, quoted, shown
from iotdb_cluster.apps.import_export.importer.times.stated_units import IN_BRACKETS, unit_named, words_in
from iotdb_cluster.apps.import_export.importer.times.stated_zones import (
    ABOUT_TIME,
    agrees,
    exact_zone,
    has_offsets_of,
    is_understood,
    moments_between,
    statement_in,
    zone_in,
)
from iotdb_cluster.apps.import_export.importer.times.time_columns import TIME_WORD, first_texts, numbers_in
from iotdb_cluster.client.tables.time_units import unit_of
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.precision import Precision

_HINT = re.compile(
    r"time[ _-]?zone|(?:utc|gmt)[ _-]?offset|(?<![a-z])(?:tz(?![a-z])|dst ?[:=])"
    r"|zeitzone|fuseau|zona horaria|时区|daylight[ _]saving"
    r"|(?:standard|daylight|summer|winter|solar|gps|ship)[ _]time|(?:sommer|winter|normal|welt)zeit"
    r"|\b(?:times|timestamps|clock)\b.{0,30}\b(?:in|are|to) (?-i:[A-Z])",
    re.IGNORECASE,
)
_ABBREVIATION = re.compile(
    r"(?:AK|NZ|A[CEW]|IR|[ACEHIMNP])[SD]T|[CEW]ES?T|[BGJK]ST|SAST|MES?Z|MSK|UTC|GMT|TAI|(?:HK|SG|PH|PK|IC|BR|[CEW]A)T|WIB|DST"
)
"""Matches the abbreviations of zones, including those whose offsets the import does not know."""
_NO_ZONE = re.compile(
    r"[ymdhstjfa]+|yr|year|mon?|month|day|[ap]m|m[in]|nn|iso|lo[ck]al\w*|start|end|of|text|string|raw|format",
    re.IGNORECASE,
)
"""Matches the words beside a time that are known to name no zone, such as those in `dd.mm.yyyy`."""
_MENTIONS_MAX, _SHOWN_CHARACTERS = 20, 100
_QUARTER_HOUR_MS, _DRIFT_MAX_MS = 900_000, 60_000
_OFFSET_MAX_MS = 26 * 3_600_000


def mentions_in(lines: Sequence[str]) -> list[str]:
    """Find the first 20 lines that seem to concern a time zone, whether they are understood or not."""
    texts = map(statement_in, lines)
    return [text for text in texts if is_understood(text) or _seems_about_zone(text)][:_MENTIONS_MAX]


def find_zone_mentions(
    layout: Layout, places: Sequence[int], sample: Sequence[pa.Array], first: datetime | None
) -> None:
    """Look at the headings and the first row for signs that the assumed zone of a layout is wrong.

    `places` are the time columns, and `first` is the local time of the first row.
    """
    headings = [" ".join(filter(None, [name, layout.unit_at(at)])) for at, name in enumerate(layout.headings)]
    for place in (at for at in range(len(sample)) if at not in places and _may_have_times(headings[at])):
        shift_ms = first and _shift_from(first, sample[place], headings[place], layout)
        if shift_ms is None:
            continue
        # A column with absolute times says more than any words.
        layout.is_zone_assumed = False
        layout.zone_mentions = [
            each for each in layout.zone_mentions if is_understood(each) or each == layout.zone_above
        ]
        if shift_ms:
            name = layout.name_of(place)
            layout.doubts.append(
                f"read in {layout.time_zone}, the first time differs by {abs(shift_ms) / 3_600_000:g} h from that in "
                f"'{shown(name)}'. Pass the zone of the logger as --time-zone, or pass --time-column {quoted(name)}"
            )
        return
    remarks = [text for at in places for text in [*IN_BRACKETS.findall(layout.headings[at]), layout.unit_at(at)]]
    unknown = [] if layout.start_time else [text for text in remarks if not all(map(_is_no_zone, words_in(text)))]
    # In prose, `est` and `ist` are ordinary words, but not in a heading such as `time_est`.
    unknown += [headings[at] for at in places if _seems_about_zone(headings[at].upper())]
    others = [heading for at, heading in enumerate(headings) if layout.headings[at] != layout.zone_column]
    if not layout.zone_above:
        layout.zone_mentions = [*layout.zone_mentions, *unknown, *mentions_in(others)]


def add_zone_doubts(layout: Layout, first_s: int, last_s: int) -> None:
    """Record a doubt if the file says something about its zone that may disagree with the zone of its local times.

    `first_s` and `last_s` are the file's time range.
    """
    zone = layout.time_zone
    moments = moments_between(first_s, last_s, zone)
    if layout.other_zone and not has_offsets_of(layout.other_zone[1], moments):
        heading, other = layout.other_zone
        layout.doubts.append(f"'{shown(heading)}' may mean two zones. Pass --time-zone={zone} or --time-zone={other}")
    if layout.zone_above and exact_zone(layout.zone_above) != zone:
        layout.notes.append(f"the file states the zone '{layout.zone_above}', and its times are read in {zone}")
    for mention in layout.zone_mentions:
        if not agrees(mention, moments, zone, is_label=mention == layout.zone_above):
            named = zone_in(mention)
            example = f"probably --time-zone={named}" if named else "which is a place such as Asia/Tokyo, or an offset"
            layout.doubts.append(
                f"it says '{mention[:_SHOWN_CHARACTERS]}', but its times would be read in {zone}. Pass their zone as "
                f"--time-zone, {example}"
            )
            return


def _seems_about_zone(text: str) -> bool:
    has_abbreviation = ABOUT_TIME.search(text) and any(map(_ABBREVIATION.fullmatch, words_in(text)))
    return bool(has_abbreviation or _HINT.search(text))


def _is_no_zone(word: str) -> bool:
    return bool(_NO_ZONE.fullmatch(word) or TIME_WORD.search(word) or unit_named(word))


def _may_have_times(heading: str) -> bool:
    return bool(TIME_WORD.search(heading) or zone_in(heading) or unit_named(heading.partition(" ")[0]))


def _shift_from(first: datetime, column: pa.Array, heading: str, layout: Layout) -> int | None:
    """Return by how much the first time of another column differs from the local time `first`, in milliseconds.

    Returns None unless that time is absolute, and is about the same except for the offset of a zone.
    """
    texts = first_texts(column[:1])
    if not texts:
        return None
    numbers, zone = numbers_in(texts), exact_zone(zone_in(heading))
    form = unit_of(numbers[0]) if numbers else layout.time_format if layout.time_format in ORDERS else ""
    reader = TimeReader(zone_of(zone or "UTC"), form, Precision.MS)
    times, bad = reader.read(pa.array(texts))
    difference_ms = int(times[0]) - first.replace(tzinfo=zone_of(layout.time_zone)).timestamp() * 1_000
    shift_ms = round(difference_ms / _QUARTER_HOUR_MS) * _QUARTER_HOUR_MS
    is_absolute = not bad[0] and (not reader.is_local or bool(zone))
    is_same = abs(difference_ms - shift_ms) <= _DRIFT_MAX_MS and abs(shift_ms) <= _OFFSET_MAX_MS
    return shift_ms if is_absolute and is_same else None
