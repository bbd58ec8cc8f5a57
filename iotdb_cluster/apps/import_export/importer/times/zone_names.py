"""Recognises time zones that are spelt out, such as `Eastern Standard Time`, and the cities that stand for zones."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from iotdb_cluster.zone_rules import place_names

_NAMES = {
    "UTC": "Coordinated Universal|Universal|Greenwich Mean|Zulu",
    "America/New_York": "Eastern|US Eastern",
    "America/Chicago": "Central|US Central",
    "America/Denver": "Mountain",
    "America/Los_Angeles": "Pacific|US Pacific",
    "America/Anchorage": "Alaska|Alaskan",
    "Pacific/Honolulu": "Hawaii|Hawaiian",
    "Europe/London": "British|GMT",
    "Europe/Berlin": "Central European|Central Europe|W. Europe|Romance|Mitteleuropäische",
    "Europe/Athens": "Eastern European",
    "Asia/Kolkata": "India|Indian",
    "Asia/Shanghai": "China|Beijing",
    "Asia/Seoul": "Korea",
    "Asia/Tokyo": "Japan|Tokyo",
    "Australia/Sydney": "Australian Eastern|AUS Eastern",
    "Pacific/Auckland": "New Zealand",
}
"""The most common names of zones, in prose and in Windows. Any other name is a doubt."""
_ZONES = {name: zone for zone, names in _NAMES.items() for name in names.split("|")}

SPELT_OUT = r"(?:[A-Z][\w.]{0,20} ){1,5}(?:Time|Zeit|Sommerzeit|Normalzeit)\b"
_SPELT_OUT = re.compile(rf"(?<![\w.]){SPELT_OUT}(?! \([A-Z][a-z]+\))")
"""Matches the whole of a name. `US Mountain Standard Time` and `Central Standard Time (Mexico)` are other zones."""
_PARTS = re.compile(
    r"(?:(?:Date|Time|Timestamp|Zone|[AP]M) )*(?P<name>.*?) "
    r"(?:(?P<winter>Standard Time|Normalzeit)|(?P<summer>(?:Daylight(?: Savings?)?|Summer) Time|Sommerzeit)|Time|Zeit)"
)


class SpeltZone(NamedTuple):
    """A zone that a text spells out."""

    text: str
    zone: str
    is_summer: bool | None
    """Whether the name is that of summer time, or of standard time. None if it leaves that open."""


def spelt_zones(text: str) -> Iterator[SpeltZone]:
    """Yield the well-known zones that a text spells out."""
    for phrase in _SPELT_OUT.findall(text):
        parts = _PARTS.fullmatch(phrase)
        # `GMT Standard Time` is the name of London's zone in Windows, whereas `GMT Time` is just GMT.
        if parts and parts["name"] in _ZONES and (parts["name"] != "GMT" or parts["winter"] or parts["summer"]):
            is_summer = True if parts["summer"] else False if parts["winter"] else None
            yield SpeltZone(phrase[parts.start("name") :], _ZONES[parts["name"]], is_summer)


def city_of(zone: str) -> str:
    """Return the city after which a zone is named, such as `New York`."""
    return zone.rpartition("/")[2].replace("_", " ")


def zone_of_city(text: str) -> str:
    """Return the zone of a city that a text names, or "" if it names none."""
    return next((zone for zone in place_names() if re.search(rf"\b{re.escape(city_of(zone))}\b", text)), "")
