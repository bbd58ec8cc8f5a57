"""Runs `restore --merge`, and says what has become of the points."""

from collections.abc import Iterator, Mapping
from time import time_ns

from iotdb_cluster.apps.backup.archive import Archive, BackupGeneration, number_of
from iotdb_cluster.apps.backup.merges import MergeCounts, MergeOptions, Merger, check_tag_keys, chosen_series
from iotdb_cluster.apps.backup.restores import check_precision
from iotdb_cluster.apps.backup.saved_relations import RelationCopier, chosen_relations
from iotdb_cluster.apps.copying.calls import ClusterCalls, state_of
from iotdb_cluster.apps.copying.live_database import LiveDatabase
from iotdb_cluster.cli.options import say
from iotdb_cluster.cli.progress_bar import ProgressBar
from iotdb_cluster.cluster.metagroup.databases.time_base import TOLERANCE_MS
from iotdb_cluster.cluster.metagroup.expired_times import expiry_of, has_ttl
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.messages.wording import plural
from iotdb_cluster.types.paths import check_database, is_prefix
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME

SERIES_NAMED_MAX = 20


class MergeCommand:
    """One run of `restore --merge`, which writes the points of a backup into live databases.

    `targets` maps each database of the backup to its live database. The constructor only checks, and changes nothing.
    """

    def __init__(
        self,
        calls: ClusterCalls,
        archive: Archive,
        generation: BackupGeneration,
        targets: Mapping[str, str],
        options: MergeOptions,
    ) -> None:
        self._calls = calls
        self._archive = archive
        self._generation = generation
        self._options = options
        self._live = {path: LiveDatabase(calls, target) for path, target in targets.items()}
        self._state = state_of(calls)
        check_precision(generation, self._state)
        self._check_patterns()
        self._chosen = {path: chosen_series(generation, path, options.patterns) for path in targets}
        # A table has no times, so a merge of a time range leaves it alone.
        has_span = options.span != (LEAST_TIME, GREATEST_TIME)
        self._relations = {
            path: [] if has_span else chosen_relations(generation.state, path, options.patterns) for path in targets
        }
        self._copier = RelationCopier(calls)
        if options.patterns:
            self._chosen = {path: series for path, series in self._chosen.items() if series or self._relations[path]}
        for path, devices in self._chosen.items():
            live = self._live[path]
            check_database(live.path)
            live.check_access()
            if (refusal := self._state.database_error(live.path)) is not None:
                raise CommandRefused(refusal.message)
            check_tag_keys(generation, path, devices, live)

    @property
    def refusals(self) -> list[str]:
        """A sentence for each table or view that the cluster has refused."""
        return self._copier.refusals

    def _check_patterns(self) -> None:
        generation = self._generation
        for pattern in self._options.patterns:
            if not any(
                chosen_series(generation, path, [pattern]) or chosen_relations(generation.state, path, [pattern])
                for path in self._live
            ):
                raise CommandRefused(
                    f"--path {pattern.path} matches no series of {', '.join(self._live)} in generation "
                    f"{number_of(self._generation.name)}. It takes whole paths of series: all series below a device "
                    f"are DEVICE{BELOW}"
                )

    def run(self, bar: ProgressBar) -> bool:
        """Merge each chosen database, and print the counts. Return False if some points do not fit their series."""
        if raw := [self._live[path].path for path in self._chosen if self._is_downsampled_with_ttl(path)]:
            say(
                f"Note: continuous queries read {', '.join(raw)}, whose points expire. If the raw points had expired, "
                "merge downsampled results with --as, so that no query replaces them."
            )
        is_complete = True
        for path, chosen in self._chosen.items():
            live = self._live[path]
            expiry = self._expiry()
            counts = Merger(self._archive, self._generation, path, chosen, live, expiry, self._options, bar).run()
            bar.stop()
            of_relations = self._copier.merge(
                self._relations[path],
                live.path,
                overwrites=self._options.overwrites,
                is_dry_run=self._options.is_dry_run,
            )
            say("\n  ".join([*self._lines(live.path, counts), *of_relations, *self._notes(path)]))
            is_complete &= not counts.unfit
        if self._options.is_dry_run:
            say("This was a dry run: nothing has changed.")
        return is_complete

    def _is_downsampled_with_ttl(self, path: str) -> bool:
        """Tell whether a database has a TTL and is read by continuous queries, in the cluster or in the backup.

        The backup counts because its queries and its TTL may be created again after the merge.
        """
        sides = ((self._generation.state, path), (self._state, self._live[path].path))
        is_read = any(state.continuous_queries.readers_of(database) for state, database in sides)
        return is_read and any(has_ttl(state, database) for state, database in sides)

    def _expiry(self) -> dict[str, int]:
        """Return the last expired timestamp for each device or pattern with a TTL. Expired points are not sent.

        If the cluster has recorded a time, the current time is capped at that time plus `TOLERANCE_MS`. That limits how
        many points are wrongly left out if the local clock is ahead.
        """
        state = state_of(self._calls)
        now_ns = time_ns()
        if state.time_base is not None:
            now_ns = min(now_ns, (state.time_base.guarded_ms + TOLERANCE_MS) * 1_000_000)
        return expiry_of(state, now_ns)

    def _lines(self, target: str, counts: MergeCounts) -> Iterator[str]:
        would = "would be " if self._options.is_dry_run else ""
        yield f"{target}: {_points(counts.written)} {would}written"
        if counts.new_series:
            yield f"{counts.new_series:,} series {would}created"
        if counts.overwritten:
            yield f"{_points(counts.overwritten)} with another value {would}overwritten"
        if counts.equal:
            yield f"{_points(counts.equal)} there already"
        if counts.different:
            yield f"{_points(counts.different)} there with another value; --overwrite takes that of the backup"
        if counts.expired:
            yield f"{_points(counts.expired)} {would}skipped, older than the TTL; to get these, extend it and repeat"
        for reason, count in counts.unfit.most_common(SERIES_NAMED_MAX):
            yield f"{_points(count)} {would}skipped: {reason}"
        if others := counts.unfit.most_common()[SERIES_NAMED_MAX:]:
            yield f"{_points(sum(count for _, count in others))} of {len(others):,} more such series {would}skipped"

    def _notes(self, path: str) -> Iterator[str]:
        """Yield a note if the database had a TTL of its own in the backup, but its live counterpart has none, for
        example because it was dropped.

        Only a TTL on a path at or below the database counts. A merge never sets a TTL, because that would delete live
        points.
        """
        target = self._live[path].path
        had_ttl = any(is_prefix(path, rule) for rule, _ in self._generation.state.ttls.entries)
        if had_ttl and not any(is_prefix(target, rule) for rule, _ in self._state.ttls.entries):
            yield f"{path} had a TTL in the backup, but {target} has none of its own; SET TTL gives it one"


def _points(count: int) -> str:
    return f"{count:,} {plural(count, 'point')}"
