"""Gives renamed series their TTL, and tells continuous queries which of their points are gone already."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from hashlib import blake2b

from iotdb_cluster.apps.rename.calls import RenameCalls
from iotdb_cluster.apps.rename.stages import Stage
from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import (
    RANGES_MAX,
    IncompleteRecord,
    RangesChanged,
    SeriesTimes,
)
from iotdb_cluster.cluster.metagroup.expired_times import has_ttl
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.times import UNITS_NS
from iotdb_cluster.types.paths import is_prefix, path_above
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.ttl_rules import expired_for, rule_for


class TtlPlan:
    """The TTL rules that the new devices need, so that each keeps its points as long as its old device does.

    No existing device may get another TTL by them. If that cannot be avoided, `refusals` says what to do.

    `databases` are all that exist after the rename. `moved_rules` are the rules at and below the old path, under their
    new paths.
    """

    def __init__(
        self,
        calls: RenameCalls,
        state: MetaState,
        stages: Sequence[Stage],
        databases: Collection[str],
        moved_rules: Mapping[str, int],
    ) -> None:
        self._rules = rules = state.ttl_rules
        self.refusals: list[str] = []
        # A rule that governs no old device is kept for the devices to come, unless it would govern existing ones.
        wanted = {rule: ttl_ms for rule, ttl_ms in moved_rules.items() if not _devices_near(calls, rule)}
        for stage in stages if rules else ():
            wanted |= self._rules_for(stage)
        # SET TTL takes a database and its pattern for the same rule.
        wanted = {_plain_rule(rule, databases): ttl_ms for rule, ttl_ms in sorted(wanted.items())}
        after = {**rules, **wanted, **{rule + BELOW: ttl_ms for rule, ttl_ms in wanted.items() if rule in databases}}
        # The most specific rule comes first, or a wider one would govern its devices for a moment.
        self.new_rules = {
            rule: wanted[rule]
            for rule in sorted(wanted, key=_specificity, reverse=True)
            if rules.get(rule) != wanted[rule]
        }
        """The TTLs to set, in this order, in milliseconds by database, device or pattern."""
        for rule in self.new_rules:
            changed = (each for each in _devices_near(calls, rule) if _ttl_of(each, after) != _ttl_of(each, rules))
            if device := next(changed, None):
                self._refuse(device, rule_for(device, after), _ttl_of(device, after))
        # A more specific rule at the new path may still decide for some devices.
        for old, new in (pair for stage in stages for pair in stage.device_pairs) if rules else ():
            if _ttl_of(old, rules) != _ttl_of(new, after):
                self._refuse(new, rule_for(new, after), _ttl_of(old, rules))
        self.refusals = list(dict.fromkeys(self.refusals))

    def _rules_for(self, stage: Stage) -> Iterator[tuple[str, int]]:
        rules = self._rules
        for old, new in stage.device_pairs:
            root = stage.root_above(old)
            # A rule of its own keeps a device's TTL when a wider rule changes, so the new device needs one, too.
            has_own_rule = root is not None and is_prefix(root, rule_for(old, rules))
            if has_own_rule or _ttl_of(old, rules) != _ttl_of(new, rules):
                yield stage.new_rule(old, new, rules), _ttl_of(old, rules)

    def _refuse(self, device: str, rule: str, ttl_ms: int) -> None:
        self.refusals.append(
            f"the TTLs differ: {current_path_text(device)} has {ttl_text(_ttl_of(device, self._rules))}, and the old "
            f"path has {ttl_text(ttl_ms)}. First give both the same one, for example with SET TTL TO "
            f"{current_path_text(rule)} {ttl_text(ttl_ms)}"
        )


def _devices_near(calls: RenameCalls, rule: str) -> Sequence[str]:
    return calls.devices_below(rule.removesuffix(BELOW))


def _plain_rule(rule: str, databases: Collection[str]) -> str:
    return above if (above := rule.removesuffix(BELOW)) in databases else rule


def _specificity(rule: str) -> tuple[int, bool]:
    return len(rule.removesuffix(BELOW)), not rule.endswith(BELOW)


def _ttl_of(device: str, rules: Mapping[str, int]) -> int:
    return rules.get(rule_for(device, rules), FOR_EVER)


def ttl_text(ttl_ms: int) -> str:
    """Write a TTL as SET TTL takes it, in the longest unit that divides it. The prompt would refuse minutes."""
    units = ((unit, UNITS_NS[unit] // UNITS_NS["ms"]) for unit in ("d", "h", "s", "ms"))
    return "INF" if ttl_ms == FOR_EVER else next(f"{ttl_ms // ms}{unit}" for unit, ms in units if not ttl_ms % ms)


def record_missing_points(calls: RenameCalls, stage: Stage) -> None:
    """Record for the new series which points the old ones have lost, by expiry or with a damaged file.

    Otherwise a continuous query would take the rest of a window for the whole, and replace its complete result. Call
    this between reading points and writing them, because expiry goes on meanwhile.
    """
    state = calls.state()
    old_databases = set(filter(None, map(state.database_of, stage.roots)))
    if any(has_ttl(state, path) and not state.continuous_queries.guard_of(path) for path in old_databases):
        # The cluster records only the expiry of databases that a query or a pipe reads, unless it is asked.
        calls.step(RenameRequest(RenameAction.RECORD_EXPIRY))
        state = calls.state()
    expired = dict(state.continuous_queries.expired)
    times: dict[str, int] = {}
    for old, new in stage.device_pairs:
        if (time := expired_for(old, expired)) > expired_for(new, expired):
            rule = stage.new_rule(old, new, expired)
            # A more specific record would hide that of the pattern.
            rule = max(rule, rule_for(new, expired), key=_specificity)
            times[rule] = max(time, times.get(rule, LEAST_TIME))
    if times:
        calls.database(state.database_of(stage.pairs[0].new_path) or "").record_expiry(times)
    for record in state.continuous_queries.incomplete:
        by_database: dict[str, list[SeriesTimes]] = {}
        for pair in stage.pairs:
            if (spans := record.spans_of(pair.old_path)) != record.spans_of(pair.new_path):
                ranges = by_database.setdefault(state.database_of(pair.new_path) or "", [])
                ranges += [SeriesTimes(pair.new_path, span.first, span.last) for span in spans]
        for database, ranges in by_database.items():
            if ranges:
                calls.database(database).change_ranges(RangesChanged(database, added=(_record_of(database, ranges),)))


def _record_of(database: str, ranges: list[SeriesTimes]) -> IncompleteRecord:
    if len(ranges) > RANGES_MAX:
        above = path_above(each.pattern for each in ranges)
        ranges = [SeriesTimes(above + BELOW, min(each.first for each in ranges), max(each.last for each in ranges))]
    record_id = blake2b(repr(ranges).encode(), digest_size=16).digest()
    return IncompleteRecord(database, record_id, is_lost_file=False, ranges=tuple(ranges))
