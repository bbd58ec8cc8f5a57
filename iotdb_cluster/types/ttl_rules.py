"""Rules for the time to live: a rule names a device, or all devices below a path."""

from collections.abc import Container, Mapping

from iotdb_cluster.errors import PathIllegal
from iotdb_cluster.types.paths import ROOT, check_database, nodes_of
from iotdb_cluster.types.patterns import BELOW, is_wildcard
from iotdb_cluster.types.precision import LEAST_TIME


def check_rule(path: str) -> None:
    """Raise `PathIllegal` unless a path can have a time to live."""
    above = path.removesuffix(BELOW)
    if any(map(is_wildcard, nodes_of(above))):
        raise PathIllegal(f"{path[:200]}: the only wildcard in the path of a TTL is ** at its end, as in root.plant.**")
    if path != ROOT + BELOW:
        check_database(above)


def rule_for(device: str, rules: Container[str]) -> str:
    """The most specific rule for a device: its path, or a pattern that ends in `**`. Empty if there is none."""
    nodes = nodes_of(device)
    patterns = (".".join(nodes[:level]) + BELOW for level in range(len(nodes) - 1, 0, -1))
    return device if device in rules else next((rule for rule in patterns if rule in rules), "")


def expired_for(device: str, times: Mapping[str, int]) -> int:
    """The time of the most specific rule for a device, or else the least time."""
    return times.get(rule_for(device, times), LEAST_TIME)
