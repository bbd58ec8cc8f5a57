"""Plans a rename from what the cluster has now, and finds the reasons to refuse it. Planning changes nothing."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from iotdb_cluster.apps.rename.access import Access
from iotdb_cluster.apps.rename.calls import RenameCalls, Schemas
from iotdb_cluster.apps.rename.results import QueryResults
from iotdb_cluster.apps.rename.retention import TtlPlan
from iotdb_cluster.apps.rename.stages import SeriesPair, Stage, is_label, paths_down_to, roots_of
from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.paths import (
    check_device,
    check_series,
    is_prefix,
    node_of,
    nodes_of,
    path_above,
    series_path,
    split_series,
)
from iotdb_cluster.types.patterns import is_wildcard
from iotdb_cluster.types.schema import ALIAS, TAG

_LEVELS_ABOVE_TAGS = 3
"""The levels of a path before those that stand for tags: `root`, the database and the measurement."""


def check_paths(old: str, new: str) -> None:
    """Raise a `ClusterError` if no cluster could rename `old` to `new`."""
    for path in (old, new):
        if any(map(is_wildcard, nodes_of(path))):
            raise CommandRefused(f"{path} has a wildcard. Give a plain path: everything below it is renamed, too")
        check_device(path)
    if old == new:
        raise CommandRefused("the old and the new path are the same")
    if is_prefix(old, new) or is_prefix(new, old):
        raise CommandRefused("one of the paths lies below the other. Rename twice, by way of a path beside them")


class RenamePlan:
    """What is left to do so that everything at and below the path `old` is at and below `new`.

    The plan must not be carried out if it has `refusals`.
    """

    def __init__(self, calls: RenameCalls, old: str, new: str) -> None:
        self.old, self.new = old, new
        self._calls = calls
        self.state = state = calls.state()
        self.notes: list[str] = []
        """What the user should know before the rename."""
        self.refusals: list[str] = []
        self.old_databases = [path for path in state.databases if is_prefix(old, path)]
        """The databases that are dropped at the end."""
        self.tag_keys: list[PathKeys] = []
        """The lists of tag keys that the new paths need."""
        raw = self._with_path_tags(self._raw_pairs())
        self._results = results = QueryResults(calls, state, raw)
        self.readers = results.readers
        """The continuous queries that read the renamed series or their results."""
        self.pairs = [*raw, *(pair for _, pairs in results.tiers for pair in pairs)]
        stages = [self._stage_of(pairs, query) for query, pairs in [("", raw), *results.tiers]]
        self.stages = [stage for stage in stages if stage.pairs]
        """The stages that have old series left. Results come after the series from which they are computed."""
        self.new_databases = self._new_databases()
        """The databases to create, each with the most data groups that it may use, or None for the default."""
        ttls = TtlPlan(calls, state, self.stages, {*state.databases, *self.new_databases}, self._moved_ttls())
        self.new_ttls = ttls.new_rules
        moved = [pair for stage in self.stages for pair in stage.pairs]
        access = Access(state.accounts, state.pipes, self.stages)
        self.notes += [*self._notes_on_queries(), *access.notes, *_notes_on_labels(raw)]
        self.refusals += [*self._refusals_of_series(moved), *ttls.refusals, *results.refusals, *access.refusals]
        for writer in results.writers_of(old):
            self.refusals.append(
                f"the continuous query {writer} writes to {current_path_text(old)}, and would create it again. Rename "
                "its source instead, or first drop it and create it again with the new path"
            )

    @property
    def has_work(self) -> bool:
        return bool(self.stages or self.old_databases)

    @property
    def databases_to_recompute(self) -> set[str]:
        """The databases with a continuous query that leaves out one of the two paths as long as both exist."""
        paths = {path for read in self._results.shared.values() for path in read}
        return {self.state.database_of(path) or paths_down_to(path)[0] for path in paths}

    @property
    def databases_left(self) -> list[str]:
        """The databases from which series move to another database."""
        pairs = (map(self.database_of, devices) for stage in self.stages for devices in stage.device_pairs)
        return sorted({old for old, new in pairs if old != new})

    def database_of(self, path: str) -> str:
        """Return the database that has a path, or that the rename creates for it."""
        return self.state.database_of(path) or next(each for each in self.new_databases if is_prefix(each, path))

    @property
    def new_roots(self) -> dict[str, list[str]]:
        """The paths at and below which the raw series arrive, by their database."""
        databases = {self.database_of(new) for stage in self.stages if not stage.query for _, new in stage.device_pairs}
        return {database: [max(database, self.new, key=len)] for database in sorted(databases)}

    def is_old(self, path: str) -> bool:
        """Tell whether a database, a device or the path of a TTL rule is renamed as a whole."""
        return is_prefix(self.old, path)

    def _renamed(self, path: str) -> str:
        return self.new + path[len(self.old) :]

    def _raw_pairs(self) -> list[SeriesPair]:
        olds, news = self._calls.series_below(self.old), self._calls.series_below(self.new)
        if not (olds or self.old_databases):
            if named := self._calls.matching([self.old]):
                raise CommandRefused(
                    f"{current_path_text(self.old)} is an alias of {current_path_text(min(named))}. Rename that "
                    "series, or change its alias with ALTER TIMESERIES"
                )
            if not (news or any(is_prefix(self.new, path) for path in self.state.databases)):
                raise CommandRefused(f"there is no series, device or database {current_path_text(self.old)}")
        rests = sorted({path[len(self.old) :] for path in olds} | {path[len(self.new) :] for path in news})
        paths = [(self.old + rest, self.new + rest) for rest in rests]
        for old, new in paths:
            if old in olds:
                check_series(new)
        return [SeriesPair(old, new, olds.get(old), news.get(new)) for old, new in paths]

    def _with_path_tags(self, pairs: Sequence[SeriesPair]) -> list[SeriesPair]:
        """Plan the tag keys of the new devices, and return the pairs with the tags that a new path cannot express."""
        known = self.state.tag_keys
        if len(nodes_of(self.old)) == len(nodes_of(self.new)):
            self.tag_keys = [(self._renamed(path), keys) for path, keys in known.entries if is_prefix(self.old, path)]
        devices = {pair.old_device: pair.new_device for pair in pairs if pair.old and known.keys_of(pair.old_device)}
        for old, new in devices.items():
            if len(nodes_of(old)) == len(nodes_of(new)) and not known.after_claims(self.tag_keys).keys_of(new):
                self.tag_keys.append((".".join(nodes_of(new)[:_LEVELS_ABOVE_TAGS]), known.keys_of(old)))
        after = known.after_claims(self.tag_keys)
        for old, new in devices.items():
            if len(nodes_of(old)) == len(nodes_of(new)) and after.keys_of(new) != known.keys_of(old):
                self.refusals.append(
                    f"the levels of {current_path_text(old)} stand for the tags {', '.join(known.keys_of(old))}, but "
                    f"those of {current_path_text(new)} for {', '.join(after.keys_of(new))}. Choose another measurement"
                )
                break

        def with_tags(pair: SeriesPair) -> SeriesPair:
            if pair.old_device not in devices:
                return pair
            kept = {TAG + key for key in after.keys_of(pair.new_device)}
            props = known.with_tags(pair.before).props
            return replace(
                pair, more_props=tuple(each for each in props if each[0].startswith(TAG) and each[0] not in kept)
            )

        return list(map(with_tags, pairs))

    def _stage_of(self, pairs: Sequence[SeriesPair], query: str) -> Stage:
        moved = tuple(pair for pair in pairs if pair.old is not None)
        by_database: dict[str, set[str]] = {}
        for pair in moved:
            by_database.setdefault(self.state.database_of(pair.old_path) or self.old, set()).add(pair.old_path)
        roots: list[str] = []
        for database, paths in sorted(by_database.items()):
            above = max(database, path_above(paths) if query else self.old, key=len)
            if query:
                roots += roots_of(paths, above, [*self._calls.series_below(above), *(pair.new_path for pair in pairs)])
            else:
                roots.append(above)
        return Stage(moved, tuple(roots), query)

    def _new_databases(self) -> dict[str, int | None]:
        state = self.state
        wanted: dict[str, int | None] = {
            self._renamed(path): state.placement.limits.get(path) for path in self.old_databases
        }
        for device in sorted({new for stage in self.stages for _, new in stage.device_pairs}):
            if wanted.keys().isdisjoint(paths_down_to(device)):
                wanted[paths_down_to(device)[0]] = None
        missing = {path: limit for path, limit in wanted.items() if state.database_of(path) is None}
        self.refusals += [error.message for error in map(state.database_error, missing) if error]
        return missing

    def _moved_ttls(self) -> dict[str, int]:
        """Return the TTL rules at and below the old path under their new paths, as far as these get a database."""
        rules = {self._renamed(rule): ttl_ms for rule, ttl_ms in self.state.ttls.entries if is_prefix(self.old, rule)}
        databases = {*self.state.databases, *self.new_databases}
        return {rule: ttl_ms for rule, ttl_ms in rules.items() if not databases.isdisjoint(paths_down_to(rule))}

    def _notes_on_queries(self) -> Iterator[str]:
        for name in self.readers:
            if name in self._results.shared:
                yield (
                    f"the continuous query {name} stores the results of both paths in the same series. It leaves "
                    "one of them out until the rename has finished, and then computes its results again"
                )
            else:
                yield f"the continuous query {name} reads the old path, and its results follow the rename"

    def _refusals_of_series(self, pairs: Sequence[SeriesPair]) -> Iterator[str]:
        """Yield the first few reasons why the new series cannot take the old ones' places."""
        for pair in [pair for pair in pairs if not pair.has_fitting_types][:3]:
            yield (
                f"{current_path_text(pair.old_path)} is {pair.before.type_name}, but "
                f"{current_path_text(pair.new_path)} is {pair.after.type_name}. First give both the same type: "
                'see "Change a type" in docs/corrections.md'
            )
        devices = {pair.new_device for pair in pairs}
        above = {path for device in devices for path in paths_down_to(device)[1:]}
        neighbours = self._calls.series_of(devices) | self._calls.matching(sorted(above))
        if taken := sorted(above & neighbours.keys()):
            yield f"{current_path_text(taken[0])} is a series, so no series can lie below it. Choose another name"
        parents = {path for device in self._calls.devices_below(self.new) for path in paths_down_to(device)}
        if taken := sorted(parents.intersection(pair.new_path for pair in pairs if pair.new is None)):
            yield f"{current_path_text(taken[0])} has series below it, so it cannot be a series. Give a full new path"
        yield from list(_refusals_of_aliases(pairs, neighbours))[:3]


def _refusals_of_aliases(pairs: Sequence[SeriesPair], neighbours: Schemas) -> Iterator[str]:
    """Yield a refusal for each name or alias of a new series that means another series of its device."""
    gone = {pair.old_path for pair in pairs}
    meanings = {path: path for path in neighbours if path not in gone}
    for path in list(meanings):
        if alias := dict(neighbours[path].props).get(ALIAS):
            meanings.setdefault(series_path(split_series(path)[0], node_of(alias)), path)
    for pair in pairs:
        alias = dict(pair.after.props).get(ALIAS)
        for name in [pair.new_path, *([series_path(pair.new_device, node_of(alias))] if alias else [])]:
            if meanings.get(name, pair.new_path) != pair.new_path:
                yield (
                    f"{current_path_text(pair.old_path)} would be known as {current_path_text(name)}, which means "
                    f"{current_path_text(meanings[name])}. First rename one of the two, or change its alias"
                )


def _notes_on_labels(pairs: Sequence[SeriesPair]) -> Iterator[str]:
    """Yield a note for each alias, tag or attribute for which an existing new series has another value."""
    for pair in pairs:
        own = dict(pair.new.props) if pair.old and pair.new else {}
        for key, value in pair.before.props:
            if is_label(key) and own.get(key, value) != value:
                label = key.replace(":", " ", 1)
                yield f"{current_path_text(pair.new_path)} keeps its {label} {own[key]!r}, and does not get {value!r}"
