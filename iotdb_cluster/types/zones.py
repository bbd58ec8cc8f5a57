"""A zone is whatever fails together: a machine, a cabinet or a room (docs/internals/life-cycle.md, "Zones")."""

import re


def zone_fault(name: str) -> str | None:
    """Return what is wrong with a value of the setting `zone`, or None.

    The empty name stands for the node's address.
    """
    if re.fullmatch(r"[\w.:-]{0,63}", name) is None:
        return "must be at most 63 letters, digits and ._:-"
    return None


def zone_of(name: str, ip: str) -> str:
    """Return the zone of a node with this setting and address.

    Case does not count. Otherwise "North" and "north" would pass for two rooms, and hide that they fail together.
    """
    return (name or ip).lower()
