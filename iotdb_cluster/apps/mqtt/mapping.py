"""The options that say how messages become series."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, tzinfo

from iotdb_cluster.apps.import_export.importer.cells.time_patterns import has_year
from iotdb_cluster.apps.mqtt.topics import Template, covers
from iotdb_cluster.errors import CommandRefused

TIME_KEYS = ("timestamp", "Timestamp", "time", "Time", "ts")
VALUE_KEYS = ("value", "Value", "v")
"""The first of these keys has the value of a measurement that is named by another key."""


@dataclass(frozen=True, slots=True)
class Mapping:
    """An inner key is written as `outer.inner`, or as the name of its measurement: `outer_inner`."""

    prefix: str
    """A path in stored form. Nothing is written outside of it."""
    template: Template = field(default_factory=Template)
    time_keys: Sequence[str] | None = None
    """The first of these keys that an object has is its time. None stands for `TIME_KEYS`, which may be missing."""
    time_format: str = ""
    zone: tzinfo = UTC
    takes_any_time: bool = False
    device_keys: Sequence[str] = ()
    """Their values are further levels of the device."""
    measurement_key: str = ""
    row_keys: Sequence[str] = ()
    """Each object in the list of such a key is a row."""
    numeric_names: Sequence[str] = ()
    """Patterns of the measurements whose strings are read as numbers."""
    splits_lists: bool = False
    splits_strings: bool = False
    reads_line_protocol: bool = True
    skipped_topics: Sequence[str] = ()
    """Filters. Their messages are only acknowledged."""

    def __post_init__(self) -> None:
        if "%" in self.time_format and not has_year(self.time_format):
            raise CommandRefused(
                f"--time-format {self.time_format!r}: has no year. Pass a format with %Y, or --time-key '', which "
                "stores the time of arrival"
            )

    def skips(self, topic: str) -> bool:
        return any(covers(each, topic) for each in self.skipped_topics)
