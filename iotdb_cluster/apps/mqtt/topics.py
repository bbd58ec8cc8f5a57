"""Converts MQTT topics to the levels of series paths, and checks and compares topic filters."""

import re
from collections.abc import Sequence
from itertools import zip_longest

from iotdb_cluster.apps.mqtt.message import BadMessage
from iotdb_cluster.errors import CommandRefused

_PLACEHOLDER = re.compile(r"\{([1-9]\d{0,2})(\.\.\.)?\}")
_SHARED = re.compile(r"\$share/[^/]+/")


class Template:
    """The `--template` that chooses which levels of a topic become the path.

    `{2}` is the second level, `{2...}` stands for all levels from the second on, and other text stays as it is.
    """

    def __init__(self, text: str = "") -> None:
        """Check the template, and raise `CommandRefused` if it is malformed.

        With an empty `text`, every level of a topic becomes a level of the series path.
        """
        self._text = text or "{1...}"
        if re.search("[{}]", _PLACEHOLDER.sub("", self._text)):
            raise CommandRefused(
                f"--template {text!r}: write {{2}} for the second level, and {{2...}} for all from there on"
            )

    def levels_of(self, topic: str) -> list[str]:
        """Apply the template to a topic, and return the levels of the path.

        Empty levels are left out, because a path has none. Raises `BadMessage` if the topic lacks a level that a
        placeholder such as `{2}` names. `{2...}` may match no level at all.
        """
        levels = [level for level in topic.split("/") if level]

        def chosen(placeholder: re.Match[str]) -> str:
            number, has_rest = int(placeholder[1]), placeholder[2]
            if has_rest:
                return "/".join(levels[number - 1 :])
            if number > len(levels):
                raise BadMessage(f"the topic has no level {number}, which --template needs")
            return levels[number - 1]

        return [level for level in _PLACEHOLDER.sub(chosen, self._text).split("/") if level]


def check_filter(text: str, option: str = "--topic") -> None:
    """Raise `CommandRefused` if the MQTT topic filter `text` is empty or has a misplaced wildcard."""
    *upper, last = levels = text.split("/")
    has_misplaced_wildcard = "#" in upper or any(len(each) > 1 and re.search("[#+]", each) for each in levels)
    if has_misplaced_wildcard or not (upper or last):
        raise CommandRefused(f"{option} {text!r}: '+' stands for one whole level, and a last '#' for all further ones")


def without_share(text: str) -> str:
    """Return a topic filter without the prefix `$share/GROUP/` of a shared subscription."""
    shared = _SHARED.match(text)
    return text if shared is None else text[shared.end() :]


def without_covered(filters: Sequence[str]) -> list[str]:
    """Return the MQTT topic filters, without those whose topics another filter in the list also matches.

    With overlapping filters, a broker may send a copy of a message for each of them.
    """
    distinct = list(dict.fromkeys(filters))
    kept: list[str] = []
    for at, each in enumerate(distinct):
        if not any(covers(other, each) for other in (*kept, *distinct[at + 1 :])):
            kept.append(each)
    return kept


def covers(wide: str, narrow: str) -> bool:
    """Return True if the filter `wide` matches the topic `narrow`, or all topics that the filter `narrow` matches."""
    if narrow.startswith("$") and wide.startswith(("#", "+")):
        return False  # Wildcards do not match the broker's own topics, such as $SYS.
    for outer, inner in zip_longest(wide.split("/"), narrow.split("/")):
        if outer == "#":
            return True
        if inner in (None, "#") or outer not in ("+", inner):
            return False
    return True
