"""Distinguishes a `time_zone` that a user has chosen from one that a program has written into the configuration file.

Before 0.8.0, the shipped file or `init` named a `time_zone`, while REST used the zone of its machine. With such a file,
the HTTP port stays in the machine's zone, because following the setting would shift the timestamps of running
collectors.
"""

import re
from datetime import UTC, datetime
from pathlib import Path

from iotdb_cluster.settings import Settings
from iotdb_cluster.types.dates.time_zones import normalised, zone_of

_INIT_MARK = "# init found {} on its machine. REST follows this setting once you change it, or delete this line."

_OLD_COMMENT = "# Time zone of a session that names none."
"""The comment that stood above `time_zone` until 0.6.0, in the shipped file and in the files of `init`."""
_OLD_DEFAULT = "+08:00"
"""The value in the shipped file until 0.6.0."""
_OTHER_SETTINGS = "# ==== All other settings"
"""The heading that follows the settings which `init` has chosen, in a file that `init` wrote."""


def init_mark(zone: str) -> str:
    """Return the comment that marks a `time_zone` as written by `init` (from 0.7.0 on). A joining node inherits it."""
    return _INIT_MARK.format(zone)


def is_default_in(file: Path, zone: str) -> bool:
    """Tell whether the `time_zone` in a configuration file may have been written by a program instead of a user.

    If an old `init` wrote the setting, a user's later change of the value cannot be detected, so the result is True.
    """
    text = file.read_bytes().decode(errors="replace")
    setting = re.search(rf"(?m)^{re.escape(_OLD_COMMENT)}\r?\ntime_zone *:", text)
    if setting is None:
        return init_mark(zone) in text
    if _OTHER_SETTINGS in text:
        return setting.start() < text.index(_OTHER_SETTINGS)
    return zone == _OLD_DEFAULT


def notices_about_default(settings: Settings) -> list[str]:
    """Return a notice if REST ignores a `time_zone` that a program may have written, and the machine's zone differs.

    There is no notice without an HTTP port, or if both zones have the same offset now.
    """
    now = datetime.now(UTC)
    has_same_clock = now.astimezone().utcoffset() == now.astimezone(zone_of(normalised(settings.time_zone))).utcoffset()
    if has_same_clock or not settings.http_port:
        return []
    text = (
        "REST reads times without an offset in the zone of this machine, because an old release may have written "
        f"time_zone {settings.time_zone}, which the other ports use. To use the machine's zone on all ports, delete "
        "time_zone. To use that setting for REST, too, set http_time_zone to the same zone"
    )
    return [text]
