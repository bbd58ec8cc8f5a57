"""The time zone of a session that names none."""

import warnings

from iotdb_cluster.machine_zones import machine_zone


def local_time_zone() -> str:
    """The id of this machine's zone, such as `Europe/Berlin`. If it is unknown, warn and return the present offset."""
    zone = machine_zone()
    if not zone.is_known:
        warnings.warn(zone.warning("time_zone='Europe/Berlin' or TZ=Europe/Berlin"), RuntimeWarning, stacklevel=3)
    return zone.zone_id
