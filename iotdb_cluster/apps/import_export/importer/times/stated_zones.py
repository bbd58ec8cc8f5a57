"""Chooses the zone of a file's local times, and compares it with the zones that texts name.

Only a plain label, such as `Timezone: Europe/Oslo`, or the heading or unit of the time column chooses a zone. Files say
it in too many other ways to be sure what they mean, so `zone_doubts` only checks that those agree.
"""

import re
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta

from iotdb_cluster.apps.import_export.importer.cells.zones import UNCLEAR_ZONES, ZONE_HOURS, offset_of
from iotdb_cluster.apps.import_export.importer.layout import Layout, printable, shown
from iotdb_cluster.apps.import_export.importer.times.stated_units import words_in
from iotdb_cluster.apps.import_export.importer.times.zone_names import (
    SPELT_OUT,
    SpeltZone,
    city_of,
    spelt_zones,
    zone_of_city,
)
from iotdb_cluster.errors import RequestError, ValueRefused
from iotdb_cluster.types.dates.datetimes import datetime_at
from iotdb_cluster.types.dates.time_zones import normalised, zone_of
from iotdb_cluster.zone_rules import is_utc, zone_names

_LINE_MAX_CHARACTERS = 2_000
_STEP_MAX_S = 30 * 86_400
"""The longest step between the moments at which offsets are compared, so that summer time is noticed."""
SECONDS = range(-2_000_000_000, 7_000_000_000)
"""The times for which offsets are looked up."""

_AMOUNT = (
    r"(?P<sign>[-+−–]?) ?(?P<hours>\d\d?)"
    r"(?:(?::?|\.(?=30|45))(?P<minutes>\d\d)(?::00)?(?:\.0+)?|:0|(?:\.|,(?=7?5[)\]]))(?P<fraction>\d+))?(?![.:]?\d)"
)
"""Matches an offset. No zone is 5.3 or 5.45 hours from UTC, so 5.30 and 5.45 have minutes, unlike 5.5 and 5,75."""
_LABELLED_OFFSET = re.compile(
    rf"(?:(?:utc|gmt|time[ _-]?zone)[ _-]?offset|time[ _-]?offset(?=\W*\d\d?:\d\d))(?: \(\w+\))?[ :=,;\t\"]*{_AMOUNT}",
    re.IGNORECASE,
)
_AFTER_UTC = rf"(?![A-Za-z]|[ _-]?(?i:offset))(?: ?(?=[-+−–]){_AMOUNT}(?P<places>\) \w)?|(?! ?[-+−–] ?\d))"
"""Matches an offset or nothing. Before a signed number that is no offset, UTC does not state the zone."""
_UTC = re.compile(rf"(?<![A-Za-z])(?:UTC|GMT|utc|UT(?=\))|(?i:universal time)){_AFTER_UTC}")
_ONLY_OFFSET = re.compile(r"(?:UTC|GMT)(?: ?[-+−] ?\d\d?(?::?\d\d)?)?|[-+]\d\d:?\d\d", re.IGNORECASE)
_UTC_IN_HEADING = re.compile(rf"(?<![a-z])(?:UTC|GMT|Zulu){_AFTER_UTC}", re.IGNORECASE)
_BEFORE_UTC = re.compile(r"(?<=[a-z])(?=UTC|Utc|GMT)")
"""Matches the place of the missing blank in `TimeUTC`."""
_OFFSET_IN_BRACKETS = re.compile(rf"[(\[](?:Z|UT|(?=[-+−](?:0\d:?|1[0-4]:?|\d:)[0-5]\d[)\]]){_AMOUNT})[)\]]")
_WINDOWS_BIAS = re.compile(r"\(PDH-[CT]SV [\d.]+\) \(.*\)\((-?[0-7]?\d?\d)\)")
"""Matches the heading of Windows' Performance Monitor, which ends with the minutes that its times lag behind UTC."""
_PLACE = re.compile(r"(?:US|[A-Z][a-z]+)/[A-Za-z_/]+(?:-[A-Za-z]+)*(?:(?<=GMT)[-+]\d+)?")
_END_OF_PLACE = re.compile(r"-(?=[A-Za-z])|$")
"""Matches where a place may end. A hyphen may be a part of it, or join another word, as in `Europe/Berlin-Zeit`."""
_ABBREVIATION = re.compile(r"(?<![A-Za-z])(?!UTC|GMT)[A-Z]{3,4}(?![A-Za-z])")
"""Matches the abbreviation of a zone other than UTC, which may have an offset and so has patterns of its own."""
ABOUT_TIME = re.compile(r"time|zeit|zone|date|clock|\btz\b", re.IGNORECASE)
_STANDARD_TIME = re.compile(r"(?i:local standard time)|(?<![A-Za-z])LST(?![A-Za-z])")
_ZONE_OF_TIMESTAMP = re.compile(rf"\d:\d\d(?:\.\d+)? ?(?:[AP]M )?\(?(?:{SPELT_OUT}|[A-Z]{{3,4}}(?: ?[-+][\d:]+)?)")
_NO_STATEMENT = re.compile(r"\W*(?:n/?a|none|unknown|(?:lo[ck]al|system|device).*)?\W*", re.IGNORECASE)


def find_zone(layout: Layout, description: str, default: str, first: datetime | None) -> None:
    """Set the time zone of a layout, and the mentions that must agree with it.

    The first that names a zone wins: the option, the heading and unit of the time columns (`description`), a label
    above the table (only if it is a place or an offset), and `default`. `first` is the local time of the first row.
    """
    labelled = exact_zone(layout.zone_above)
    chosen = layout.time_zone or _zone_of_heading(layout, description, labelled or default, first) or labelled
    layout.time_zone = normalised(chosen or default)
    layout.is_zone_assumed = not chosen
    if chosen:
        # Only a label can still contradict the heading.
        is_settled = chosen == labelled or "time_zone" in layout.given
        layout.zone_mentions = [] if is_settled or not layout.zone_above else [layout.zone_above]
    elif layout.zone_above:
        layout.zone_mentions = [*filter(is_understood, layout.zone_mentions), layout.zone_above]


def exact_zone(stated: str) -> str:
    """Return the zone that a text names if the text is only a place or an offset, and otherwise "".

    `CET` and `(UTC+01:00) Berlin` do not count, because they leave open whether summer time applies.
    """
    if "/" not in stated and not _ONLY_OFFSET.fullmatch(stated):
        return ""
    try:
        return normalised(stated.replace(" ", ""))
    except RequestError:
        return ""


def zone_in(heading: str) -> str:
    """Return the zone that a heading names by a place, a well-known name or an offset, or "" if it has none of them."""
    heading = _BEFORE_UTC.sub(" ", heading)
    if named := _places_in(heading) or [spelt.zone for spelt in spelt_zones(heading)]:
        return named[0]
    if found := _LABELLED_OFFSET.search(heading) or _OFFSET_IN_BRACKETS.search(heading):
        return _zone_with(offset_of(found)) if found["hours"] else "UTC"
    if found := _UTC_IN_HEADING.search(heading):
        # Windows names a zone by its offset in winter, as in `(UTC+01:00) Amsterdam, Berlin`.
        city = zone_of_city(heading[found.start() :].partition(") ")[2])
        if city and _standard_offsets([datetime.now(zone_of(city))]) == {offset_of(found)}:
            return city
        return _zone_with(offset_of(found)) if found["hours"] else "UTC"
    return ""


def _zone_of_heading(layout: Layout, heading: str, default: str, first: datetime | None) -> str:
    """Find the zone that the heading of the time columns names. Returns "" if there is none.

    Raises `ValueRefused` for an abbreviation with several meanings.
    """
    zone, spelt = zone_in(heading), next(spelt_zones(heading), None)
    if bias := _WINDOWS_BIAS.search(heading):
        # A zone with this offset is better than the offset alone, because the clocks may change within the file.
        offset = -timedelta(minutes=int(bias[1]))
        agreeing = (name for name in (zone, default) if name and first and zone_of(name).utcoffset(first) == offset)
        return next(agreeing, _zone_with(offset))
    beside = _zone_beside_names(heading)
    if zone and beside and _seasonal_offsets(beside).isdisjoint(_seasonal_offsets(zone)):
        # In `Time UTC (site Europe/Berlin)`, the place may only say where the logger is.
        layout.other_zone = heading, zone
        return beside
    if spelt and spelt.zone == zone and spelt.is_summer is not None and first:
        return _zone_of_season(layout, spelt, default, first)
    return zone or _abbreviated_zone(heading, default, layout.file)


def _zone_beside_names(heading: str) -> str:
    """Return the zone that a heading states with UTC or GMT outside the names of zones, or "" if it states none."""
    for name in [*_places_in(heading), *(spelt.text for spelt in spelt_zones(heading))]:
        heading = heading.replace(name, " ")
    return zone_in(heading) if _UTC_IN_HEADING.search(heading) else ""


def _seasonal_offsets(zone: str) -> set[timedelta | None]:
    return {each.utcoffset() for each in _seasons([datetime.now(zone_of(zone))])}


def _zone_of_season(layout: Layout, spelt: SpeltZone, default: str, first: datetime) -> str:
    """Choose the zone for a name such as `Mountain Standard Time`, which may or may not hold all year.

    It does if the default zone has that offset all year, as in Arizona. Otherwise both readings are kept.
    """
    in_default, in_named = ([first.replace(tzinfo=zone_of(zone))] for zone in (default, spelt.zone))
    (offset,) = _literal_offsets(spelt, in_named)
    if {each.utcoffset() for each in _seasons(in_default)} == {offset}:
        return default
    layout.other_zone = spelt.text, _zone_with(offset)
    return spelt.zone


def _abbreviated_zone(heading: str, default: str, file: str) -> str:
    names = [name for name in _ABBREVIATION.findall(heading) if name in ZONE_HOURS or name in UNCLEAR_ZONES]
    if not names:
        return ""
    if names[0] in abbreviations_of([datetime.now(zone_of(default))]):
        return default
    if len(names) > 1 or names[0] in UNCLEAR_ZONES:
        raise ValueRefused(f"{file}: '{shown(heading)}' does not say exactly which zone it means; pass --time-zone")
    return _zone_with(timedelta(hours=ZONE_HOURS[names[0]]))


def statement_in(line: str) -> str:
    """Return the part of a line that may say something about the zone of the table.

    The zone directly after a time, as in `Exported 2024-03-14 10:00 UTC`, may be that of a server. So it counts only in
    a line that mentions a start, which is a time of the table.
    """
    text = line[:_LINE_MAX_CHARACTERS].strip()
    return printable((text if "start" in text.lower() else _ZONE_OF_TIMESTAMP.sub("", text)).replace("\t", " "))


def is_understood(text: str) -> bool:
    """True if a text mentions a zone that can be compared with another one."""
    return bool(list(_verdicts(text, [datetime_at(0, UTC)])) or _places_in(text))


def moments_between(first_s: int, last_s: int, zone: str) -> list[datetime]:
    """Return the local times at which zones are compared in a time range."""
    first_s, last_s = (min(max(each, SECONDS.start), SECONDS.stop) for each in (first_s, last_s))
    return [datetime_at(second, zone_of(zone)) for second in [*range(first_s, last_s, _STEP_MAX_S), last_s]]


def agrees(mention: str, moments: Sequence[datetime], zone: str, *, is_label: bool) -> bool:
    """Tell whether a mention names the zone of these local times, or one with the same offsets at these times."""
    if places := _places_in(mention):
        # A place says more than an offset beside it, which is right for half of the year only.
        return has_offsets_of(places[0], moments)
    if verdicts := list(_verdicts(mention, moments)):
        return all(verdicts)
    if is_label:
        return _label_agrees(mention, moments, zone)
    # A text that states UTC is understood. `UTC offset` states no zone.
    has_abbreviation = not abbreviations_of(moments).isdisjoint(words_in(mention.upper()))
    return not is_utc(zone) and (has_abbreviation or city_of(zone).lower() in mention.lower())


def _verdicts(text: str, moments: Sequence[datetime]) -> Iterator[bool]:
    """Yield for each offset, name and abbreviation in a text whether it agrees with these local times.

    Abbreviations other than UTC, GMT and LST count only if they are known, and if the text has a word such as `time`.
    """
    offsets = {each.utcoffset() for each in moments}
    for found in _LABELLED_OFFSET.finditer(text):
        yield offsets == {offset_of(found)}
    text = _LABELLED_OFFSET.sub("", text)
    for spelt in spelt_zones(text):
        yield has_offsets_of(spelt.zone, moments) or offsets == _literal_offsets(spelt, moments)
        text = text.replace(spelt.text, "zone")
    for found in _UTC.finditer(text):
        # Windows names a zone by its offset in winter, as in `(UTC+01:00) Amsterdam, Berlin`.
        yield (_standard_offsets(moments) if found["places"] else offsets) == {offset_of(found)}
    for name in _ABBREVIATION.findall(_UTC.sub("", text)) if ABOUT_TIME.search(text) else ():
        if name in ZONE_HOURS:
            yield name in abbreviations_of(moments) or offsets == {timedelta(hours=ZONE_HOURS[name])}
        elif name in UNCLEAR_ZONES:
            yield name in abbreviations_of(moments)
    if _STANDARD_TIME.search(text):
        yield offsets == _standard_offsets(moments)


def _label_agrees(value: str, moments: Sequence[datetime], zone: str) -> bool:
    """True if the value of a label such as `Time Zone` agrees with the zone of these moments.

    The value may be a number of hours, a city, or a name such as `Pacific Time`. A value that states no zone
    (`_NO_STATEMENT`) always agrees.
    """
    if amount := re.fullmatch(_AMOUNT, value):
        return {each.utcoffset() for each in moments} == {offset_of(amount)}
    if _NO_STATEMENT.fullmatch(value) or city_of(zone).lower() in value.lower():
        return True
    initials = "".join(re.findall(r"\b[A-Z]", value.partition("(")[0]))
    return not abbreviations_of(moments).isdisjoint({value, initials, f"{initials[:-1]}ST"})


def has_offsets_of(zone: str, moments: Sequence[datetime]) -> bool:
    return all(each.astimezone(zone_of(zone)).utcoffset() == each.utcoffset() for each in moments)


def _literal_offsets(spelt: SpeltZone, moments: Sequence[datetime]) -> set[timedelta]:
    """Return the one offset of a name such as `Eastern Standard Time`, or none if the name does not say the season."""
    seasons = _seasons([moments[0].astimezone(zone_of(spelt.zone))])
    offsets = sorted(each.utcoffset() or timedelta() for each in seasons)
    return set() if spelt.is_summer is None else {offsets[spelt.is_summer]}


def _zone_with(offset: timedelta) -> str:
    hours, minutes = divmod(abs(offset) // timedelta(minutes=1), 60)
    return f"{'-' if offset < timedelta() else '+'}{hours:02}:{minutes:02}"


def _places_in(text: str) -> list[str]:
    names = (words[: end.start()] for words in _PLACE.findall(text) for end in _END_OF_PLACE.finditer(words))
    return [name for name in names if name in zone_names()]


def _seasons(moments: Sequence[datetime]) -> list[datetime]:
    """Return a day in January and one in July, in the zone and the year of the first moment."""
    return [moments[0].replace(month=month, day=15) for month in (1, 7)]


def abbreviations_of(moments: Sequence[datetime]) -> set[str | None]:
    """Return the abbreviations that the zone of these moments has in winter and in summer."""
    return {each.tzname() for each in _seasons(moments)}


def _standard_offsets(moments: Sequence[datetime]) -> set[timedelta]:
    return {min(each.utcoffset() or timedelta() for each in _seasons(moments))}
