"""Plans a rename from what the cluster has now, and finds the reasons to refuse it. Planning changes nothing."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice

from iotdb_cluster.apps.import_export.importer.series.unit_names import are_different, are_same
from iotdb_cluster.apps.rename.access import Access, MovedPath
from iotdb_cluster.apps.rename.calls import RenameCalls, Schemas
from iotdb_cluster.apps.rename.path_moves import PathMove, moves_of_parts, pattern_text
from iotdb_cluster.apps.rename.results import QueryResults
from iotdb_cluster.apps.rename.retention import TtlPlan
from iotdb_cluster.apps.rename.stages import SeriesPair, Stage, is_label, paths_down_to, roots_of
from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys, TagKeys
from iotdb_cluster.cluster.metagroup.relations import name_clash_text
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.sql.names import current_path_text, name_text
from iotdb_cluster.types.paths import (
    check_series,
    is_prefix,
    node_of,
    nodes_of,
    path_above,
    series_path,
    split_series,
)
from iotdb_cluster.types.patterns import BELOW, overlap
from iotdb_cluster.types.relations import Relation, relation_path
from iotdb_cluster.types.schema import ALIAS, ATTRIBUTE, TAG, DataType, TimeseriesSchema

_LEVELS_ABOVE_TAGS = 3
"""The levels of a path before those that stand for tags: `root`, the database and the measurement."""
_UNIT_KEYS = (ATTRIBUTE + "unit", TAG + "unit")
_EXAMPLES_MAX = 3


class RenamePlan:
    """What is left to do so that everything at and below the path `old` is at and below `new`.

    Both may be patterns, and the other parts of a database or measurement follow them (`path_moves.py`).

    The plan must not be carried out if it has `refusals`.
    """

    def __init__(self, calls: RenameCalls, old: str, new: str) -> None:
        self.old, self.new = old, new
        self._calls = calls
        self.state = state = calls.state()
        self.notes: list[str] = []
        """What the user should know before the rename."""
        self.refusals: list[str] = []
        parts = list(moves_of_parts(old, new, state, calls.children))
        # The results of a query are no raw series, even if they lie in a retention policy.
        targets = [pattern for query in state.continuous_queries.queries for pattern in query.writes]
        written = [move for move in parts if overlap(targets, [move.old, move.old + BELOW])]
        self._moves = [PathMove(old, new), *(move for move in parts if move not in written)]
        self._roots: dict[str, tuple[str, str]] = {}
        """For each old raw series, the old and the new path at and below which everything moves with it."""
        self.old_databases = list(filter(self.is_old, state.databases))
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
        access = Access(state.accounts, state.pipes, self.stages, self._moved_relations())
        self.notes += [*self._notes_on_queries(), *access.notes, *_notes_on_labels(raw), *_notes_on_floats(raw)]
        self.notes += self._notes_on_written_parts(written)
        self.refusals += [*self._refusals_of_series(moved), *ttls.refusals, *results.refusals, *access.refusals]
        self.refusals += [*islice(_refusals_of_units(raw), _EXAMPLES_MAX)]
        self.refusals += self._refusals_of_relations()
        for writer in results.writers_of(self._moves[0]):
            self.refusals.append(
                f"the continuous query {writer} writes to {pattern_text(old)}, and would create it again. Rename "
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

    def heir_of(self, database: str) -> str:
        """Return the database that gets the tables without time and the views of one of the `old_databases`."""
        return self.database_of(self._renamed(database) or database)

    @property
    def relations(self) -> list[Relation]:
        """The tables without time and the views that follow their databases."""
        return [stored.relation for path in self.old_databases for stored in self.state.relations.of(path).stored]

    def _moved_relations(self) -> list[MovedPath]:
        return [
            MovedPath(
                one.path, relation_path(self.heir_of(one.database), one.name), f"the {one.kind.noun} {one.full_name}"
            )
            for one in self.relations
        ]

    def _refusals_of_relations(self) -> Iterator[str]:
        arriving: set[tuple[str, str]] = set()
        for relation in self.relations:
            heir = self.heir_of(relation.database)
            if (heir, relation.name) in arriving or self.state.relations.of(heir).find(relation.name):
                yield name_clash_text(relation, heir)
            arriving.add((heir, relation.name))

    @property
    def new_roots(self) -> dict[str, list[str]]:
        """The paths at and below which the raw series arrive, by their database."""
        roots: dict[str, set[str]] = {}
        for pair in (pair for pair in self.pairs if pair.old_path in self._roots):
            database = self.database_of(pair.new_path)
            roots.setdefault(database, set()).add(max(database, self._roots[pair.old_path][1], key=len))
        return {database: sorted(own) for database, own in sorted(roots.items())}

    @property
    def parts(self) -> list[PathMove]:
        """The moves of the other parts that have an old series or database."""
        paths = [*self._roots, *self.old_databases]
        return [move for move in self._moves[1:] if any(map(move.root_of, paths))]

    @property
    def matches(self) -> list[tuple[str, str]]:
        """Each old path that matches the user's pattern or one of its parts and has series, with its new path."""
        return sorted(set(self._roots.values()))

    def is_old(self, path: str) -> bool:
        """Tell whether a database, a device or the path of a TTL rule is renamed as a whole."""
        return self._renamed(path) is not None

    def _renamed(self, path: str) -> str | None:
        """Return the new path of a database, a device or a TTL rule, or None if it stays."""
        above = path.removesuffix(BELOW)
        for move in self._moves:
            if move.moves_subtrees and (new := move.renamed(above)):
                return new + path[len(above) :]
        return None

    def _series_near(self, pattern: str) -> Schemas:
        """Return the series at and below the matches of a pattern, and those whose alias matches it."""
        calls = self._calls
        return calls.matching([pattern]) | calls.series_of(calls.devices_below(pattern))

    def find_raw_series(self) -> str | None:
        """Return a raw series that the old path has now, even if it had none when this plan was made."""
        return next((pair.old_path for move in self._moves for pair in self._pairs_of(move) if pair.old), None)

    def _raw_pairs(self) -> list[SeriesPair]:
        pairs = [pair for move in self._moves for pair in self._pairs_of(move)]
        if not (self.old_databases or any(pair.old for pair in pairs)):
            # A collector may have created the old series just now.
            if aliased := [path for path in self._calls.matching([self.old]) if not self._moves[0].root_of(path)]:
                raise CommandRefused(
                    f"{pattern_text(self.old)} is an alias of {current_path_text(min(aliased))}. Rename that "
                    "series, or change its alias with ALTER TIMESERIES"
                )
            if not (pairs or any(move.reversed.root_of(path) for move in self._moves for path in self.state.databases)):
                raise CommandRefused(f"there is no series, device or database {pattern_text(self.old)}")
        return sorted(pairs, key=lambda pair: pair.old_path)

    def _pairs_of(self, move: PathMove) -> Iterator[SeriesPair]:
        olds, news = self._series_near(move.old), self._series_near(move.new)
        sources = {path: move.renamed(path) for path in olds}
        sources |= {old: path for path in news if (old := move.reversed.renamed(path)) and old not in olds}
        paths = {old: new for old, new in sources.items() if new and move.part.includes(old, self.old)}
        mixed_roots = {move.root_of(path) for path in olds if path not in paths}
        for old, new in paths.items():
            if old in olds:
                check_series(new)
                move.check_apart(old, new)
                if (root := move.root_of(old)) is None or root in mixed_roots:
                    root = old
                self._roots[old] = root, new.removesuffix(old[len(root) :])
            yield SeriesPair(old, new, olds.get(old), news.get(new))

    def _with_path_tags(self, pairs: Sequence[SeriesPair]) -> list[SeriesPair]:
        """Plan the tag keys of the new devices, and return the pairs with the tags that a new path cannot express."""
        known = self.state.tag_keys
        if len(nodes_of(self.old)) == len(nodes_of(self.new)):
            self.tag_keys = [(new, keys) for path, keys in known.entries if (new := self._renamed(path))]
        devices = {pair.old_device: pair.new_device for pair in pairs if pair.old and known.keys_of(pair.old_device)}
        after = known.after_claims(self.tag_keys)
        for old, new in devices.items():
            if len(nodes_of(old)) == len(nodes_of(new)) and not after.keys_of(new):
                self.tag_keys.append((".".join(nodes_of(new)[:_LEVELS_ABOVE_TAGS]), known.keys_of(old)))
                after = after.after(self.tag_keys[-1])
        self.refusals += islice(_refusals_of_stored_tags(pairs, after), _EXAMPLES_MAX)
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
            by_database.setdefault(self.state.database_of(pair.old_path) or pair.old_path, set()).add(pair.old_path)
        roots: list[str] = []
        for database, paths in sorted(by_database.items()):
            if query:
                above = max(database, path_above(paths), key=len)
                roots += roots_of(paths, above, [*self._calls.series_below(above), *(pair.new_path for pair in pairs)])
            else:
                roots += sorted({max(database, self._roots[path][0], key=len) for path in paths})
        return Stage(moved, tuple(roots), query)

    def _new_databases(self) -> dict[str, int | None]:
        state = self.state
        wanted: dict[str, int | None] = {
            new: state.placement.limits.get(path) for path in self.old_databases if (new := self._renamed(path))
        }
        for device in sorted({new for stage in self.stages for _, new in stage.device_pairs}):
            if wanted.keys().isdisjoint(paths_down_to(device)):
                wanted[paths_down_to(device)[0]] = None
        missing = {path: limit for path, limit in wanted.items() if state.database_of(path) is None}
        self.refusals += [error.message for error in map(state.database_error, missing) if error]
        return missing

    def _moved_ttls(self) -> dict[str, int]:
        """Return the TTL rules at and below the old path under their new paths, as far as these get a database."""
        rules = {new: ttl_ms for rule, ttl_ms in self.state.ttls.entries if (new := self._renamed(rule))}
        databases = {*self.state.databases, *self.new_databases}
        return {rule: ttl_ms for rule, ttl_ms in rules.items() if not databases.isdisjoint(paths_down_to(rule))}

    def _notes_on_written_parts(self, written: Sequence[PathMove]) -> Iterator[str]:
        """Yield a note for each part that keeps series, because they are not the results of the renamed ones."""
        moved = {pair.old_path for pair in self.pairs}
        for move in written:
            if any(path not in moved and move.renamed(path) for path in self._series_near(move.old)):
                yield (
                    f"{pattern_text(move.old)} is not renamed as a whole, because a continuous query writes there. "
                    "Only the results of the renamed series follow them"
                )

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
        for pair in [pair for pair in pairs if not pair.has_fitting_types][:_EXAMPLES_MAX]:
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
        below = (device for move in self._moves for device in self._calls.devices_below(move.new))
        parents = {path for device in below for path in paths_down_to(device)}
        if taken := sorted(parents.intersection(pair.new_path for pair in pairs if pair.new is None)):
            yield f"{current_path_text(taken[0])} has series below it, so it cannot be a series. Give a full new path"
        yield from islice(_refusals_of_aliases(pairs, neighbours), _EXAMPLES_MAX)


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


def _notes_on_floats(pairs: Sequence[SeriesPair]) -> Iterator[str]:
    """Yield one note if values of the type FLOAT become DOUBLE, because they then show more digits."""
    widened = [
        schema.path
        for pair in pairs
        if pair.old and pair.after.data_type is DataType.DOUBLE
        for schema in (pair.old, pair.new)
        if schema and schema.data_type is DataType.FLOAT
    ]
    if widened:
        others = f" and of {len(widened) - 1:,} more series" if len(widened) > 1 else ""
        yield (
            f"the FLOAT values of {current_path_text(widened[0])}{others} become DOUBLE. They keep their bits, so 20.1 "
            "becomes 20.100000381469727"
        )


def _refusals_of_units(pairs: Sequence[SeriesPair]) -> Iterator[str]:
    """Yield a refusal for each merge of two series whose units differ. As for `import`, spellings do not count."""
    for pair in pairs:
        old_unit, new_unit = _unit_of(pair.old), _unit_of(pair.new)
        if old_unit and new_unit and not are_same(old_unit, new_unit):
            old, new = current_path_text(pair.old_path), current_path_text(pair.new_path)
            quoted_unit = new_unit.replace("'", "''")
            statement = f"ALTER TIMESERIES {old} SET unit='{quoted_unit}'"
            conversion = 'convert the old values (see "Correct a factor" in docs/corrections.md)'
            if are_different(old_unit, new_unit):
                remedy = f"First {conversion}, and then run {statement}"
            else:
                remedy = f"If both mean the same, run {statement}. Otherwise first {conversion}"
            yield f"{old} is in {old_unit!r}, but {new} is in {new_unit!r}. Numbers are never converted. {remedy}"


def _unit_of(series: TimeseriesSchema | None) -> str:
    props = dict(series.props) if series else {}
    return next(filter(None, map(props.get, _UNIT_KEYS)), "")


def _refusals_of_stored_tags(pairs: Sequence[SeriesPair], tag_keys: TagKeys) -> Iterator[str]:
    """Yield a refusal for each stored tag of an old series to which a level of its new path gives another value."""
    for pair in pairs:
        stored = dict(pair.old.props) if pair.old else {}
        for key, value in tag_keys.tags_of(pair.new_device).items() if stored else ():
            if stored.get(TAG + key, value) != value:
                old = current_path_text(pair.old_path)
                yield (
                    f"{old} has the tag {key}={stored[TAG + key]}, but its new path says {key}={value}. First run "
                    f"ALTER TIMESERIES {old} DROP {name_text(node_of(key))}"
                )
