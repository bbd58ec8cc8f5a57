"""The errors and hints that the user gets about a batch of MQTT messages."""

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import NamedTuple

from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.paths import series_path
from iotdb_cluster.types.status.moved_values import MovedValues


class About(Enum):
    OTHER_SERIES = auto()
    NUMBER_IN_STRING = auto()
    UNIT = auto()
    LIST = auto()
    MISSING_KEY = auto()
    UNUSED_TIME = auto()
    RETAINED = auto()
    WRONG_TIME = auto()
    TIME_AHEAD = auto()
    SAME_TIME = auto()
    TAKEN_TIME = auto()
    OWN_CLOCK = auto()


class Notice(NamedTuple):
    """A hint for the user that a message was accepted, but perhaps not handled as expected."""

    position: int
    text: str


@dataclass(slots=True)
class Remarks:
    refused: dict[int, str] = field(default_factory=dict)
    """The reason why a message, or a part of it, can never be written, by the message's position in its batch."""
    notices: dict[tuple[About, str], Notice] = field(default_factory=dict)
    """The first hint for each kind of hint and subject. The subject is, for example, a topic, a name or a series."""
    moved: MovedValues = field(default_factory=MovedValues)

    def refuse(self, position: int, reason: str) -> None:
        self.refused.setdefault(position, reason)

    def note(self, position: int, about: About, subject: str, text: str) -> None:
        self.notices.setdefault((about, subject), Notice(position, text))

    def note_unit(self, position: int, name: str, unit: str) -> None:
        """Note that a value is stored without its unit.

        Each unit gets its own notice, because only well-known units are compared with that of the series.
        """
        if unit:
            self.note(position, About.UNIT, f"{name} {unit}", f"'{name}' is stored without its unit '{unit}'")

    def withdraw_unit(self, name: str, unit: str) -> None:
        self.notices.pop((About.UNIT, f"{name} {unit}"), None)

    def note_retained(self, position: int) -> None:
        """Note that a retained message without a usable timestamp was skipped.

        All topics share one notice, because a first run may get thousands of retained messages.
        """
        text = "retained messages without a time are skipped, because their age is unknown; new messages are stored"
        self.note(position, About.RETAINED, "", text)

    def copy(self) -> Remarks:
        return Remarks(dict(self.refused), dict(self.notices), self.moved)


def series_text(device: str, name: str) -> str:
    return current_path_text(series_path(device, name))
