"""Rules for the time to live: a rule names a device, or all devices below a path."""

from collections.abc import Container, Iterable, Mapping

from iotdb_cluster.errors import PathIllegal
from iotdb_cluster.types.paths import ROOT, check_database, is_prefix, nodes_of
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
    """Return the most specific TTL rule for a device: its path, or a pattern that ends in `**`. Empty without one."""
    nodes = nodes_of(device)
    patterns = (".".join(nodes[:level]) + BELOW for level in range(len(nodes) - 1, 0, -1))
    return device if device in rules else next((rule for rule in patterns if rule in rules), "")


def expired_for(device: str, times: Mapping[str, int]) -> int:
    """Return the time up to which a device's points have expired, by its most specific TTL rule in `times`.

    Without a rule, return `LEAST_TIME`.
    """
    return times.get(rule_for(device, times), LEAST_TIME)


def includes(rule: str, other: str) -> bool:
    """Tell whether the TTL rule `rule` covers all devices of the rule `other`.

    A rule is a device, or a pattern that ends in `**`.
    """
    above = rule.removesuffix(BELOW)
    return rule == other or (above != rule and other != above and is_prefix(above, other))


def covering_rules(rules: Iterable[str], max_count: int) -> tuple[str, ...]:
    """Return at most `max_count` sorted rules that include all devices of the given rules.

    If there are too many, the deepest rules are replaced by the pattern `PARENT.**`, beginning with the parent that has
    most of them.
    """
    left = _without_included(set(rules))
    while len(left) > max_count:
        paths = {rule: nodes_of(rule.removesuffix(BELOW)) for rule in left}
        depth = max(map(len, paths.values()))
        families: dict[str, list[str]] = {}
        for rule, nodes in paths.items():
            if len(nodes) == depth:
                families.setdefault(".".join(nodes[:-1]) + BELOW, []).append(rule)
        for parent in sorted(families, key=lambda parent: (-len(families[parent]), parent)):
            if len(left) > max_count:
                left.difference_update(families[parent])
                left.add(parent)
    return tuple(sorted(left))


def _without_included(rules: set[str]) -> set[str]:
    patterns = {rule for rule in rules if rule.endswith(BELOW)}
    return {rule for rule in rules if not rule_for(rule.removesuffix(BELOW), patterns)}
