"""Binds a continuous query to its source series, and finds the output series (the target) of each result column.

The source series are bound in batches, called parts. A column is *left out*, which means that it gets no results, if
its target has an invalid path, has a type that does not fit, or belongs to another column.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import PathIllegal, RequestError
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.plan.scopes import BoundQuery
from iotdb_cluster.server.query.selection import Catalog, KnownSeries
from iotdb_cluster.server.requests.continuous.parts import Part, SourceParts
from iotdb_cluster.server.requests.continuous.reads import WindowReader
from iotdb_cluster.server.requests.into.select_into import type_refusal
from iotdb_cluster.server.requests.into.targets import Copy, columns_of, is_one_to_one
from iotdb_cluster.server.requests.widening import TypeChange
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.paths import check_series
from iotdb_cluster.types.schema import SOURCE, TAG, DataType, Properties, TimeseriesSchema
from iotdb_cluster.types.spans import ALL_TIMES
from iotdb_cluster.types.widening import former_types, type_for_both

_NAMED_MAX = 3
"""The most series that a message lists by name."""


@dataclass(frozen=True, slots=True)
class BoundPart:
    sources: Part
    bound: BoundQuery
    copies: list[Copy]


class SharedTarget(ExpressionRefused):
    """Raised or recorded when two result columns of a query would be written to the same target series."""


class RunTargets:
    """The input series (sources) and output series (targets) of one run of a continuous query.

    `catalog` has the series of all patterns that the query reads or writes.
    """

    def __init__(
        self, query: ContinuousQuery, select: Query, catalog: Catalog, reader: WindowReader, state: MetaState
    ) -> None:
        self._reader = reader
        self._tag_keys = state.tag_keys
        self._parts = SourceParts(select, catalog)
        self.selected = self._parts.series
        self.known = {series.path: series for found in catalog.values() for series in found}
        """All sources and targets that exist, by path."""
        self.stored = list({series.path: series for each in query.writes for series in catalog[each]}.values())
        self.left_out: dict[str, RequestError] = dict(self._parts.unfit)
        """The source series for which the run computes no results, by path, each with the error that says why."""
        self.too_narrow: dict[str, TypeChange] = {}
        """The type changes needed by targets that can no longer hold their results, because a source was widened."""
        self._notes_source = self._parts.is_divided and not is_one_to_one(select)

    async def bind(self, windows: range) -> list[BoundPart]:
        parts = [bound for part in self._parts.parts() for bound in self._bind(part, windows)]
        losers = await self._losers([copy for part in parts for copy in part.copies])
        return [replace(part, copies=[copy for copy in part.copies if id(copy) not in losers]) for part in parts]

    def divide(self, part: BoundPart, windows: range, error: RequestError) -> list[BoundPart]:
        """Split a batch of source series whose computation has failed into halves, to find the faulty series.

        If the batch has only one source, that source is recorded in `left_out` and gets no results. If the query cannot
        be divided into batches at all, `error` is raised.
        """
        wanted = {(copy.path, copy.selected) for copy in part.copies}
        return [
            replace(half, copies=[copy for copy in half.copies if (copy.path, copy.selected) in wanted])
            for half in self._bind_halves(part.sources, windows, error)
        ]

    def leave_out(self, copy: Copy, error: RequestError) -> None:
        self.left_out.setdefault(copy.selected[0], error)

    def describe_left_out(self) -> str:
        """Return a message that names the first few source series without results and why, or "" if there are none."""
        named = [
            f"{current_path_text(path)} ({self.left_out[path].message[:300]})"
            for path in sorted(self.left_out)[:_NAMED_MAX]
        ]
        return f"left out: {_listed(named, len(self.left_out))}" if named else ""

    def _bind(self, part: Part, windows: range) -> list[BoundPart]:
        query, catalog = self._parts.query_of(part)
        try:
            bound = self._reader.bind(query, catalog, windows)
            columns = columns_of(bound)
        except ExpressionRefused as refusal:
            return self._bind_halves(part, windows, refusal)
        if self._parts.is_divided:
            # The series of a condition may be selected as well, but by another part.
            own = {series.path for source in part for series in source}
            columns = [copy for copy in columns if copy.selected[0] in own]
        return [BoundPart(part, bound, list(self._usable(columns, bound)))]

    def _bind_halves(self, part: Part, windows: range, error: RequestError) -> list[BoundPart]:
        if not self._parts.is_divided:
            raise error
        if len(part) == 1:
            self.left_out.update(dict.fromkeys([series.path for series in part[0]], error))
            return []
        middle = len(part) // 2
        return [*self._bind(part[:middle], windows), *self._bind(part[middle:], windows)]

    def _usable(self, columns: Sequence[Copy], bound: BoundQuery) -> Iterator[Copy]:
        for copy in columns:
            target = self.known.get(copy.path)
            refusal = _path_refusal(copy) if target is None else type_refusal(copy, bound.distinct[copy.place], target)
            if refusal is None:
                yield copy._replace(props=self._inherited(copy))
                continue
            self.leave_out(copy, refusal)
            if target is not None:
                self._note_if_too_narrow(copy, bound.distinct[copy.place].data_type, target.schema)

    def _note_if_too_narrow(self, copy: Copy, result_type: DataType, target: TimeseriesSchema) -> None:
        sources = [self.known[path].schema for path in copy.selected]
        wider = type_for_both(target.logical_type or target.data_type, result_type)
        if wider is not None and any(former_types(source.data_type, source.props) for source in sources):
            self.too_narrow[target.path] = TypeChange(target.path, target.data_type, wider)

    def _inherited(self, copy: Copy) -> Properties:
        """Return the properties that an output series inherits: the tags that all source series of its column share.

        Tags that follow from a series' path count, too. If several sources could map to the same output series, the
        source's path is added as a property, which marks it as the owner.
        """
        every = [self._tag_keys.with_tags(self.known[path].schema).props for path in copy.selected]
        tags = [pair for pair in every[0] if pair[0].startswith(TAG) and all(pair in props for props in every)]
        return ((SOURCE, copy.selected[0]), *tags) if self._notes_source else tuple(tags)

    async def _losers(self, copies: Sequence[Copy]) -> set[int]:
        """Where several result columns have the same output series, leave out all but one of the columns.

        Return the `id()` of the `Copy` of each column that was left out. An output series belongs to the source series
        for which it was created. If that is unknown, the source with the oldest point gets it.
        """
        by_target: dict[str, list[Copy]] = {}
        for copy in copies:
            by_target.setdefault(copy.path, []).append(copy)
        shared = {path: rivals for path, rivals in by_target.items() if len(rivals) > 1}
        sources = {copy.selected[0] for rivals in shared.values() for copy in rivals}
        firsts = await self._reader.first_times([self.known[path] for path in sorted(sources)])
        losers: set[int] = set()
        for path, rivals in shared.items():
            winner = _owner(rivals, self.known.get(path), firsts)
            owner = current_path_text(winner.selected[0])
            refusal = SharedTarget(
                f"select into: target paths in into clause should be different. {current_path_text(path)} has the "
                f"results of {owner}"
            )
            for copy in rivals:
                if copy is not winner:
                    losers.add(id(copy))
                    self.leave_out(copy, refusal)
        return losers


def warnings_of(parts: Sequence[BoundPart]) -> list[str]:
    """Return the distinct warnings that the query tests or combines several devices, where one was probably meant."""
    return list(dict.fromkeys(warning for part in parts for warning in part.bound.warnings))


def names_of(paths: Sequence[str]) -> str:
    """List the first few series paths for a message, followed by the number of the others."""
    return _listed([current_path_text(path) for path in sorted(paths)[:_NAMED_MAX]], len(paths))


def _listed(first: Sequence[str], count: int) -> str:
    return ", ".join(first) + (f" and {count - len(first)} more" if count > len(first) else "")


def _owner(rivals: Sequence[Copy], target: KnownSeries | None, firsts: Mapping[str, int]) -> Copy:
    creator = None if target is None else dict(target.schema.props).get(SOURCE)

    def rank(copy: Copy) -> tuple[bool, int, str]:
        source = copy.selected[0]
        return source != creator, firsts.get(source, ALL_TIMES.last), source

    return min(rivals, key=rank)


def _path_refusal(copy: Copy) -> PathIllegal | None:
    try:
        check_series(copy.path)
    except PathIllegal as refusal:
        return refusal
    return None
