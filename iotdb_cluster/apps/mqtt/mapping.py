"""The options that say how messages become series."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, tzinfo

from iotdb_cluster.apps.mqtt.topics import Template, covers

TIME_KEYS = ("timestamp", "Timestamp", "time", "Time", "ts")
VALUE_KEYS = ("value", "Value", "v")
"""The JSON keys that may hold the value when `--measurement-key` names the measurement.

The first one present is used.
"""


@dataclass(frozen=True, slots=True)
class Mapping:
    """The options that say how MQTT topics and payloads become devices, measurements and timestamps.

    A nested JSON key is written as `outer.inner`, or as the name of its measurement: `outer_inner`.
    """

    prefix: str
    """The path below which all series are written, with its names spelled as the cluster stores them."""
    template: Template = field(default_factory=Template)
    encoding: str = "utf-8"
    time_keys: Sequence[str] | None = None
    """The JSON keys that may hold the timestamp.

    The first one that an object has is used. None stands for the default keys `TIME_KEYS`, and an object without any of
    them then gets no notice about a missing key.
    """
    time_format: str = ""
    """A format that `times.checked_time_format` has returned, or "" to detect the format of each timestamp."""
    zone: tzinfo = UTC
    is_zone_given: bool = False
    takes_any_time: bool = False
    device_keys: Sequence[str] = ()
    """The JSON keys whose values become additional levels of the device's path."""
    measurement_key: str = ""
    row_keys: Sequence[str] = ()
    """The JSON keys that hold lists of objects, each of which becomes a row."""
    numeric_names: Sequence[str] = ()
    """Patterns of the measurements whose strings are read as numbers."""
    splits_lists: bool = False
    splits_strings: bool = False
    reads_line_protocol: bool = True
    skipped_topics: Sequence[str] = ()
    """The filters of the topics whose messages are acknowledged, but not stored."""

    def skips(self, topic: str) -> bool:
        return any(covers(each, topic) for each in self.skipped_topics)
