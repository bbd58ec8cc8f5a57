"""Carries a DELETE over to the paths that its series had before a rename (docs/internals/pipes.md, "Old paths").

After a rename at the edge, the centre has the points under both paths until somebody runs the same rename there. That
rename would bring back every point that a DELETE has removed from only the new path.
"""

from collections.abc import Iterator, Mapping, Sequence

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.pieces import SpanPiece
from iotdb_cluster.apps.pipe.schemas import SchemaCopy
from iotdb_cluster.cluster.metagroup.losses import LossCause
from iotdb_cluster.cluster.metagroup.pipes.deletes import mark_of_finished
from iotdb_cluster.types.listed_deletes import listed_series
from iotdb_cluster.types.path_pairs import Counterparts, PathPair
from iotdb_cluster.types.paths import series_path, split_series
from iotdb_cluster.types.pipes import SeriesKey
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import MarkedSpan, SpanKind, within


class OldPaths:
    """Knows which series of the centre the edge has renamed, and which of their times a DELETE names."""

    def __init__(self, edge: PipeClient, schemas: SchemaCopy) -> None:
        self._edge = edge
        self._schemas = schemas
        self._known: tuple[Sequence[PathPair], Mapping[str, object]] = (), {}
        """The renames and the replicated series from which the fields below were computed."""
        self.new_paths: dict[SeriesKey, list[SeriesKey]] = {}
        """For each renamed series of the centre, all paths that it has had at the edge since."""
        self.marks_of_finished: list[MarkedSpan] = []
        """The spans that make the edge forget the renames which concern no series of the centre any more."""

    def refresh(self, renames: Sequence[PathPair]) -> None:
        """Follow the centre's series through a pipe's `renames`. The schemas must have been read after these."""
        if self._known[0] == renames and self._known[1] is self._schemas.carried:
            return
        self._known = renames, self._schemas.carried
        positions: dict[PathPair, list[int]] = {}
        for position, pair in enumerate(renames):
            positions.setdefault(pair, []).append(position)
        counterparts = Counterparts(positions)
        needed: set[MarkedSpan] = set()

        def follow(path: str, after: int, reached: dict[str, int]) -> None:
            """Note the paths that the renames after a position lead to, each with the first rename that does."""
            for other in counterparts.of(path):
                later = [position for position in positions[other.pair] if position > after]
                if other.is_new and later:
                    needed.add(mark_of_finished(other.pair))
                    if later[0] < reached.get(other.path, len(renames)):
                        reached[other.path] = later[0]
                        follow(other.path, later[0], reached)

        self.new_paths = {}
        for key in self._schemas.series_at_centre() if renames else ():
            reached: dict[str, int] = {}
            follow(self._path_of(key), -1, reached)
            if new := [self._key_of(path) for path in reached if path != self._path_of(key)]:
                self.new_paths[key] = new
        self.marks_of_finished = sorted(set(map(mark_of_finished, positions)) - needed)

    def paths_of(self, key: SeriesKey) -> list[str]:
        """Return the path of a series of the centre at the edge, followed by the paths that renames have given it."""
        return [self._path_of(each) for each in (key, *self.new_paths.get(key, ()))]

    def selected_by(self, piece: SpanPiece) -> dict[SeriesKey, list[str]]:
        """Return the old series that have a new path among the series of a piece, each with these new paths."""
        selected = {
            old: [self._path_of(key) for key in new if piece.selection.includes(*key)]
            for old, new in self.new_paths.items()
        }
        return {old: paths for old, paths in selected.items() if paths}

    def deleted_in(self, piece: SpanPiece, deletes: Sequence[MarkedSpan]) -> Iterator[DeletedTimes]:
        """Yield the old series with the times of a piece that exact or listed `deletes` name under a new path."""
        selected = self.selected_by(piece)
        for span in within(deletes, piece.span) if selected else ():
            if span.is_exact:
                yield from (DeletedTimes(old[0], (old[1],), times) for old, times in _named_by(span, selected))

    def losses_in(
        self,
        piece: SpanPiece,
        deletes: Sequence[MarkedSpan],
        protected: Sequence[MarkedSpan],
        extents: Mapping[SeriesKey, MarkedSpan],
    ) -> Iterator[tuple[LossCause, SeriesKey, MarkedSpan]]:
        """Yield where old series may keep deleted points. `extents` has the time ranges of their points in a piece."""
        selected = {old: paths for old, paths in self.selected_by(piece).items() if old in extents}
        spared = {old: [(LossCause.DELETE_NOT_CARRIED, span) for span in protected] for old in selected}
        for span in within(deletes, piece.span):
            if span.kind is SpanKind.DROPPED_SERIES:
                for old, _ in _named_by(span, {old: self.paths_of(old) for old in selected}):
                    spared[old].append((LossCause.DELETE_OF_ONLY_COPY, span))
        for span in within(deletes, piece.span):
            for old, times in _named_by(span, selected) if span.kind is not SpanKind.DROPPED_SERIES else ():
                for cause, kept in spared[old] if span.is_exact else [(LossCause.DELETE_UNCLEAR, span)]:
                    if lost := times.extent(max(kept.first, extents[old].first), min(kept.last, extents[old].last)):
                        yield cause, old, MarkedSpan(*lost)

    def _path_of(self, key: SeriesKey) -> str:
        return series_path(self._edge.database.path + key[0], key[1])

    def _key_of(self, path: str) -> SeriesKey:
        device, name = split_series(path)
        return device.removeprefix(self._edge.database.path), name


def _named_by(delete: MarkedSpan, paths: Mapping[SeriesKey, Sequence[str]]) -> Iterator[tuple[SeriesKey, SpanList]]:
    """Yield the series of which a delete names one of the `paths`, with the named times. A list stays whole."""
    if delete.kind is SpanKind.LISTED_DELETE:
        listed = listed_series(delete.deleted)
        for key, own in paths.items():
            yield from ((key, listed[path].within(delete.first, delete.last)) for path in own if path in listed)
    else:
        matches, times = delete.pattern.matches, SpanList.of([(delete.first, delete.last)])
        yield from ((key, times) for key, own in paths.items() if any(map(matches, own)))
