"""What a job tells the cluster about itself (docs/operate.md, "Jobs").

A job is a program that runs outside the nodes for a long time, such as an MQTT subscriber.
"""

import re
from dataclasses import dataclass, replace
from enum import IntEnum, StrEnum
from typing import NamedTuple

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.messages.wording import printable

NAME_MAX_CHARACTERS = 128
TEXT_MAX_CHARACTERS = 400
COUNTS_MAX_COUNT = 16
INTERVAL_MAX_MS = 86_400_000
AGE_MAX_MS = 1 << 48

_WORD = re.compile(r"[a-z][a-z0-9_]{0,31}")
_WORD_RULE = "up to 32 lower-case letters, digits or underscores, and a letter comes first"


class JobState(IntEnum):
    """What a job says that it does. The numbers are sent and stored."""

    WORKING = 0
    WAITING = 1
    """The job cannot go on, and keeps retrying."""
    STOPPED = 2
    """The job was told to stop. It is reported as missing, like a job that was killed."""
    FINISHED = 3
    """The job has done all of its work, so no more reports are expected."""


class JobTrouble(StrEnum):
    """Why a job (a program outside the nodes) needs attention."""

    SILENT = "silent"
    WAITING = "waiting"
    DROPPING = "dropping"


class Incident(NamedTuple):
    """Something that went wrong. It has an age and no time, because the clock of a job may be wrong."""

    text: str
    age_ms: int


@dataclass(frozen=True, slots=True)
class JobStatus:
    """One report of a job. It replaces the last one of the same user, `kind` and `name`."""

    kind: str
    """The kind of job as one word, such as `mqtt`."""
    name: str
    interval_ms: int
    """The time until the next report is due."""
    state: JobState = JobState.WORKING
    reason: str = ""
    """Why the job waits, or has stopped."""
    progress: int | None = None
    """The time up to which the job's work is done, in the unit of the times of points."""
    counts: tuple[tuple[str, int], ...] = ()
    """Named counters, such as the number of messages since the job's start."""
    last_fault: Incident | None = None
    """The last error that has cost no data."""
    last_drop: Incident | None = None
    """The last incident in which the job dropped data."""

    def check(self) -> None:
        """Raise `ValueRefused` if the status is beyond its limits.

        All replicas must decide alike, so the check uses no Unicode tables, which differ between versions of Python.
        """
        if not _WORD.fullmatch(self.kind):
            raise ValueRefused(f"the kind of a job has {_WORD_RULE}, unlike {self.kind[:40]!r}")
        if not 0 < len(self.name) <= NAME_MAX_CHARACTERS:
            raise ValueRefused(f"the name of a job has 1 to {NAME_MAX_CHARACTERS} characters, not {len(self.name)}")
        if not 0 < self.interval_ms <= INTERVAL_MAX_MS:
            raise ValueRefused(f"a job reports every 1 to {INTERVAL_MAX_MS} ms, not every {self.interval_ms} ms")
        if len(self.counts) > COUNTS_MAX_COUNT:
            raise ValueRefused(f"a job has at most {COUNTS_MAX_COUNT} counts, not {len(self.counts)}")
        for name, _ in self.counts:
            if not _WORD.fullmatch(name):
                raise ValueRefused(f"the name of a count has {_WORD_RULE}, unlike {name[:40]!r}")
        incidents = [each for each in (self.last_fault, self.last_drop) if each is not None]
        for incident in incidents:
            if not 0 <= incident.age_ms <= AGE_MAX_MS:
                raise ValueRefused(f"the age of an incident is 0 to {AGE_MAX_MS} ms, not {incident.age_ms} ms")
        if any(len(text) > TEXT_MAX_CHARACTERS for text in (self.reason, *(each.text for each in incidents))):
            raise ValueRefused(f"a text of a job has at most {TEXT_MAX_CHARACTERS} characters")

    def with_safe_texts(self) -> JobStatus:
        """Return the status with its name, reason and incidents escaped, so that a terminal can show them safely.

        The reason and the texts of the incidents are also cut to their limit, but the name is not.
        """
        fault, drop = (each and each._replace(text=safe_text(each.text)) for each in (self.last_fault, self.last_drop))
        return replace(self, name=printable(self.name), reason=safe_text(self.reason), last_fault=fault, last_drop=drop)


def safe_text(text: str) -> str:
    """Truncate and escape a text from a client, so that the meta log may keep it."""
    shown = printable(text[: TEXT_MAX_CHARACTERS + 1])
    return shown if len(shown) <= TEXT_MAX_CHARACTERS else shown[: TEXT_MAX_CHARACTERS - 3] + "..."
