"""Refuses local times if a file mentions a zone that differs from the one in which they would be read.

Only a plain label, such as `Timezone: Europe/Oslo`, or the heading of the time column chooses a zone. Files say it in
too many other ways to be sure what they mean. So any other mention only has to agree with the default zone, at the
times of the file. If it does not, the user decides with `--time-zone`. Once a label, the heading or that option has
chosen a zone, other mentions are not checked.
"""

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta

from iotdb_cluster.apps.import_export.importer.cells.dates import ZONE_HOURS
from iotdb_cluster.apps.import_export.importer.layout import Layout, printable
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.dates.datetimes import datetime_at
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.zone_rules import zone_names

UNCLEAR_ZONES = ("CST", "IST", "BST", "AST")
"""Abbreviations that each stand for several time zones."""

_MENTIONS_MAX_COUNT = 20
_LINE_MAX_CHARACTERS = 2_000
_SHOWN_CHARACTERS = 100
_MOMENTS_COUNT = 13
"""The number of moments in a file's time range at which offsets are compared, so that summer time is noticed."""
_SECONDS = range(-2_000_000_000, 7_000_000_000)

_AMOUNT = r"(?P<sign>[-+−]?) ?(?P<hours>\d\d?)(?::?(?P<minutes>\d\d)(?::00)?|\.(?P<fraction>\d+))?(?![\d.:])"
_LABELLED_OFFSET = re.compile(
    rf"(?:(?:utc|gmt|time[ _-]?zone)[ _-]?offset|time[ _-]?offset(?=\W*\d\d?:\d\d))(?: \(\w+\))?[ :=,;\t\"]*{_AMOUNT}",
    re.IGNORECASE,
)
_UTC = re.compile(
    rf"(?<![A-Za-z])(?:UTC|GMT|utc|UT(?=\))|(?i:universal time))(?![A-Za-z])(?: ?(?=[-+−]){_AMOUNT}(?P<places>\) \w)?)?"
)
_PLACE = re.compile(r"[A-Z][a-z]+/[A-Za-z_/]+")
_ABBREVIATION = re.compile(r"(?<![A-Za-z])[A-Z]{3,4}(?![A-Za-z])")
_ABOUT_TIME = re.compile(r"time|zeit|zone|date|clock|\btz\b", re.IGNORECASE)
_STANDARD_TIME = re.compile(r"(?i:local standard time)|(?<![A-Za-z])LST(?![A-Za-z])")
_ZONE_OF_TIMESTAMP = re.compile(r"\d:\d\d(?:\.\d+)? ?(?:[AP]M )?\(?[A-Z]{3,4}(?: ?[-+][\d:]+)?")
_NO_STATEMENT = re.compile(r"\W*(?:n/?a|none|unknown|(?:lo[ck]al|system|device).*)?\W*", re.IGNORECASE)


def mentions_in(lines: Sequence[str]) -> list[str]:
    """Find the first 20 lines that name a time zone or an offset.

    An abbreviation directly after a time, as in `10:00 UTC`, counts only in a line that mentions a start.
    """
    found = []
    for line in lines:
        text = line[:_LINE_MAX_CHARACTERS].strip()
        # The zone of `Exported 2024-03-14 10:00 UTC` may be that of a server. A start is a time of the table.
        stated = text if "start" in text.lower() else _ZONE_OF_TIMESTAMP.sub("", text)
        verdicts_at_any_time = list(_verdicts(stated, [datetime_at(0, UTC)]))
        if verdicts_at_any_time or _places_in(stated):
            found.append(printable(stated.replace("\t", " ")))
    return found[:_MENTIONS_MAX_COUNT]


def check_zone(layout: Layout, first_s: int, last_s: int) -> None:
    """Raise `ValueRefused` if a file mentions a zone that disagrees with the one in which its local times are read.

    `first_s` and `last_s` are the file's time range.
    """
    if not layout.zone_mentions:
        return
    first_s, last_s = (min(max(each, _SECONDS.start), _SECONDS.stop) for each in (first_s, last_s))
    step_s = (last_s - first_s) / (_MOMENTS_COUNT - 1)
    zone = zone_of(layout.time_zone)
    moments = [datetime_at(first_s + number * step_s, zone) for number in range(_MOMENTS_COUNT)]
    for mention in layout.zone_mentions:
        if not _agrees(mention, moments, layout.time_zone):
            raise ValueRefused(
                f"{layout.file}: says '{mention[:_SHOWN_CHARACTERS]}', but its times would be read in "
                f"{layout.time_zone}. Pass their zone as --time-zone, such as UTC, -06:00 or {layout.time_zone}"
            )


def _agrees(mention: str, moments: Sequence[datetime], zone: str) -> bool:
    if places := _places_in(mention):
        # A place says more than an offset beside it, which is right for half of the year only.
        return all(each.astimezone(zone_of(places[0])).utcoffset() == each.utcoffset() for each in moments)
    if verdicts := list(_verdicts(mention, moments)):
        return all(verdicts)
    return _label_agrees(mention, moments, zone)


def _verdicts(text: str, moments: Sequence[datetime]) -> Iterator[bool]:
    """Yield for each offset and abbreviation in a text whether it agrees with these local times.

    Abbreviations other than UTC, GMT and LST count only if they are known, and if the text has a word such as `time`.
    """
    offsets = {each.utcoffset() for each in moments}
    for found in _LABELLED_OFFSET.finditer(text):
        yield offsets == {_offset_of(found)}
    text = _LABELLED_OFFSET.sub("", text)
    for found in _UTC.finditer(text):
        # Windows names a zone by its offset in winter, as in `(UTC+01:00) Amsterdam, Berlin`.
        yield (_standard_offsets(moments) if found["places"] else offsets) == {_offset_of(found)}
    for name in _ABBREVIATION.findall(_UTC.sub("", text)) if _ABOUT_TIME.search(text) else ():
        if name in ZONE_HOURS:
            yield name in _abbreviations(moments) or offsets == {timedelta(hours=ZONE_HOURS[name])}
        elif name in UNCLEAR_ZONES:
            yield name in _abbreviations(moments)
    if _STANDARD_TIME.search(text):
        yield offsets == _standard_offsets(moments)


def _label_agrees(value: str, moments: Sequence[datetime], zone: str) -> bool:
    """True if the value of a label such as `Time Zone` agrees with the zone of these moments.

    The value may be a number of hours, a city, or a name such as `Pacific Time`. A value that states no zone
    (`_NO_STATEMENT`) always agrees.
    """
    if amount := re.fullmatch(_AMOUNT, value):
        return {each.utcoffset() for each in moments} == {_offset_of(amount)}
    if _NO_STATEMENT.fullmatch(value) or zone.rpartition("/")[2].replace("_", " ").lower() in value.lower():
        return True
    initials = "".join(re.findall(r"\b[A-Z]", value.partition("(")[0]))
    return not _abbreviations(moments).isdisjoint({value, initials, f"{initials[:-1]}ST"})


def _places_in(text: str) -> list[str]:
    return [name for name in _PLACE.findall(text) if name in zone_names()]


def _offset_of(found: re.Match[str]) -> timedelta:
    hours = float(f"{found['hours'] or 0}.{found['fraction'] or 0}")
    amount = timedelta(hours=hours, minutes=int(found["minutes"] or 0))
    return -amount if found["sign"] in ("-", "−") else amount


def _seasons(moments: Sequence[datetime]) -> list[datetime]:
    """Return a day in January and one in July, in the zone and the year of the first moment."""
    return [moments[0].replace(month=month, day=15) for month in (1, 7)]


def _abbreviations(moments: Sequence[datetime]) -> set[str | None]:
    return {each.tzname() for each in _seasons(moments)}


def _standard_offsets(moments: Sequence[datetime]) -> set[timedelta]:
    return {min(each.utcoffset() or timedelta() for each in _seasons(moments))}
