"""Restores databases into a running cluster.

The points are written through the log, like any others, so the number of nodes does not matter. Each point is sent
with its final value only. So a call may be repeated, or arrive late, and so may the whole restore.
"""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import accumulate

import numpy as np

from iotdb_cluster.apps.backup.archive import Archive, BackupGeneration, number_of
from iotdb_cluster.apps.backup.parts import BackupPart, expired_times, incomplete_records
from iotdb_cluster.apps.backup.saved_relations import RelationCopier, chosen_relations
from iotdb_cluster.apps.backup.saved_rows import renamed_path, runs_in, saved_rows
from iotdb_cluster.apps.copying.calls import Calls, state_of
from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.apps.copying.write_calls import block_calls, series_calls
from iotdb_cluster.cluster.metagroup.backups import AccountsRestored, Origin, RestoreBegun, RestoreDone, encode_step
from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import RangesChanged
from iotdb_cluster.cluster.metagroup.continuous.state import latest_expiry
from iotdb_cluster.cluster.metagroup.continuous.steps import IncompleteRangesChanged, RulesAdded
from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.cluster.metagroup.expired_times import expired_until, expiry_in, expiry_of
from iotdb_cluster.cluster.metagroup.query_errors import error_of, is_stopped
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.topology.placement import ALL_GROUPS
from iotdb_cluster.types.buckets import bucket_of
from iotdb_cluster.types.paths import check_database, is_prefix, nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import BELOW, overlap
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.spans import ALL_TIMES
from iotdb_cluster.types.ttl_rules import expired_for, rule_for


@dataclass(frozen=True, slots=True)
class Restorer:
    """Restores databases from one backup generation into a running cluster.

    `targets` has the new path of each database to restore, by its path in the backup.
    """

    calls: Calls
    archive: Archive
    generation: BackupGeneration
    targets: Mapping[str, str]
    progress: Progress
    attempt: str
    """An id that differs for each run of `restore`.

    A run stops when a later run has taken over the restore, because the database may have been dropped in between.
    """
    refusals: list[str] = field(default_factory=list)
    """A sentence for each table or view that the cluster has refused. Its database is restored without it."""

    def check(self) -> list[str]:
        """Return the databases that still have to be restored.

        Raises `CommandRefused` if the cluster cannot restore one of them, for example because it already exists.
        """
        state = state_of(self.calls)
        check_precision(self.generation, state)
        return [path for path in self.targets if self._is_to_do(state, path)]

    def _is_to_do(self, state: MetaState, path: str) -> bool:
        target = self.targets[path]
        check_database(target)
        known = state.backups.restore_of(target)
        is_same = known is not None and known.origin == self._origin(path)
        if known is not None and is_same and known.is_done:
            self.progress.say(f"{target} was restored from this generation before, and stays as it is")
            return False
        if target in state.databases:
            raise CommandRefused(
                f"the database {target} exists, and is never overwritten. {_ways_around(state, path, target)}"
            )
        if known is not None and not is_same and known.origin.startswith(self.generation.state.cluster_id.hex()):
            _, name, original = Origin.parse(known.origin)
            raise CommandRefused(
                f"{target} is half restored from {original} of generation {number_of(name)}. Continue that with "
                f"--at {number_of(name)}, or give it up with DROP DATABASE {target}"
            )
        refusal = None if is_same else state.database_error(target)
        if refusal is not None:
            raise CommandRefused(refusal.message)
        if target != path:
            self._check_twins(path, target)
        return True

    def _check_twins(self, path: str, target: str) -> None:
        for pair in _twins(self.generation.databases[path]):
            series, device = (renamed_path(path, target, each) for each in pair)
            if bucket_of(split_series(series)[0]) == bucket_of(device):
                raise CommandRefused(
                    f"the series {series} and the device {device} would share a bucket, where a delete of the series "
                    f"deletes the device, too. Nothing was restored: choose another name with --as, or keep {path}"
                )

    def would_expire(self, path: str, now_ms: int, *, with_ttl: bool) -> bool:
        """True if a time to live of the backup or of the cluster may delete points of a database at once."""
        expiry = self._expiry_after_restore(path, now_ms, with_ttl=with_ttl)
        latest = max(expiry.values())
        if latest == LEAST_TIME:
            return False
        for rows in saved_rows(self.archive, self.generation.databases[path], (LEAST_TIME, latest)):
            devices = [renamed_path(path, self.targets[path], device) for device in rows.devices]
            until = np.array([expired_for(device, expiry) for device in devices]).repeat(rows.counts)
            if ((rows.times <= until) & (until != LEAST_TIME)).any():
                return True
        return False

    def _expiry_after_restore(self, path: str, now_ms: int, *, with_ttl: bool) -> dict[str, int]:
        """Return the timestamp up to which points may expire right after the restore.

        The keys are devices or patterns in the restored database.
        """
        target = self.targets[path]
        renamed = partial(renamed_path, path, target)
        saved = self.generation.state
        live = state_of(self.calls)
        # The clocks of the nodes decide, and a new cluster has nothing to check them against.
        cluster_ms = now_ms if live.time_base is None else live.time_base.clock_ms
        now_ns = max(now_ms, cluster_ms) * 1_000_000

        own = {renamed(rule): ttl_ms for rule, ttl_ms in saved.ttls.entries if is_prefix(path, rule)}
        ttls = live.ttls.with_missing(own.items()) if with_ttl else live.ttls.with_rule(target, FOR_EVER)
        rules = ttls.by_rule([target])
        times = {rule: expired_until(now_ns, ttl_ms, live.precision) for rule, ttl_ms in rules.items()}
        expiry = expiry_in(target, times)
        if not with_ttl:
            return expiry
        # The rules of the backup that lie above the database may be restored, too.
        in_backup = expiry_in(path, expiry_of(saved, now_ns))
        return latest_expiry(expiry, {renamed(rule): time for rule, time in in_backup.items()})

    def restore(self, path: str, *, with_ttl: bool) -> int:
        """Restore one database, which becomes visible at the end. Returns the number of its points."""
        target, source = self.targets[path], f"{self._origin(path)}#{self.attempt}"
        saved, parts = self.generation.state, self.generation.databases[path]
        renamed = partial(renamed_path, path, target)
        send = partial(self.calls.call, "restorePlans", source)
        self.calls.call("backupStep", encode_step(RestoreBegun(target, source)), group_limit_of(self.generation, path))
        series = (
            (renamed(device), new) for run in runs_in(parts) for device in run.devices for new in run.measurements
        )
        for plans in series_calls(target, series):
            send(plans)
        self.progress.begin(target, sum(file.rows for part in parts for file in part.content.files))
        points = 0
        for rows in saved_rows(self.archive, parts, (LEAST_TIME, GREATEST_TIME)):
            for _, plan in block_calls(target, replace(rows, devices=tuple(map(renamed, rows.devices)))):
                send([plan])
            points += rows.points
            self.progress.advance(len(rows))
        copier = RelationCopier(self.calls)
        for relation in chosen_relations(saved, path):
            copier.store(relation, target, replaces=True)
        self.refusals.extend(copier.refusals)
        tag_keys = TagKeys(
            tuple((renamed(each), keys) for each, keys in saved.tag_keys.entries if is_prefix(path, each))
        )
        # Continuous queries must know which points had expired, even if the times to live are not restored.
        times = tuple((renamed(rule), time) for rule, time in expired_times(saved, path, parts).items())
        ttls = {renamed(rule): ttl_ms for rule, ttl_ms in saved.ttls.entries if with_ttl and is_prefix(path, rule)}
        ttl_ms = ttls.pop(target, None)
        if not with_ttl and rule_for(target + BELOW, state_of(self.calls).ttl_rules):
            ttl_ms = FOR_EVER
        if ttls or any(time != LEAST_TIME for _, time in times):
            self.calls.call("backupStep", RulesAdded((), times, tuple(ttls.items()), is_restore=True).encode(), None)
        if records := incomplete_records(saved, path, parts, target):
            self.calls.call("backupStep", IncompleteRangesChanged(RangesChanged(target, added=records)).encode(), None)
        self.calls.call("backupStep", encode_step(RestoreDone(target, source, ttl_ms, tag_keys)), None)
        return points

    def restore_accounts(self) -> None:
        """Add the users and roles that the cluster lacks. The cluster's administrator keeps the current password."""
        accounts = replace(self.generation.state.accounts, main_secret="")
        self.calls.call("backupStep", encode_step(AccountsRestored(accounts)), None)

    def restore_rules(self, *, with_ttl: bool) -> None:
        """Add the saved continuous queries that the cluster lacks, and the TTL rules for paths above the databases.

        The rules are added only `with_ttl`. A rule is skipped with a message if it would also apply to databases that
        are not being restored.
        """
        state, saved, ttls = state_of(self.calls), self.generation.state, []
        wanted_ttls = saved.ttls.entries if with_ttl else ()
        for rule, ttl_ms in wanted_ttls:
            above = rule.removesuffix(BELOW)
            others = {*state.databases_below(above), state.database_of(above)} - {None, *self.targets}
            if saved.database_of(rule) is None and others:
                self.progress.say(f"the TTL of {rule} is not restored, since it would apply to other databases, too")
            elif saved.database_of(rule) is None:
                ttls.append((rule, ttl_ms))
        # The databases were copied one after the other, so results may be older than their points.
        queries = tuple(
            one._replace(backlog=one.backlog.with_changes([ALL_TIMES])) for one in saved.continuous_queries.queries
        )
        if queries or ttls:
            self.calls.call("backupStep", RulesAdded(queries, (), tuple(ttls), is_restore=True).encode(), None)
        for query in queries:
            if state.continuous_queries.find(query.name) is None and is_stopped(state, query):
                self.progress.say(f"the continuous query {query.name} is stopped, because {error_of(state, query)}")

    def _origin(self, path: str) -> str:
        return str(Origin(self.generation.state.cluster_id.hex(), self.generation.name, path))


def check_precision(generation: BackupGeneration, state: MetaState) -> None:
    """Raise `CommandRefused` if a backup and a cluster count time in different units."""
    saved = generation.state.precision
    if state.precision != saved:
        raise CommandRefused(
            f"the backup counts time in {saved.value}, but this cluster in {state.precision.value}: "
            f"restore it into a cluster with timestamp_precision: {saved.value}"
        )


def group_limit_of(generation: BackupGeneration, path: str) -> int | None:
    """Return over how many data groups a restored database may be sharded, or None to let the cluster decide."""
    # The parts may be newer than the saved state, which then does not know that the database is spread.
    default = ALL_GROUPS if any(_twins(generation.databases[path])) else None
    return generation.state.placement.limits.get(path, default)


def _ways_around(state: MetaState, path: str, target: str) -> str:
    """Return the advice for a user who tries to restore a database that already exists."""
    beside = shlex.join(["--database", path, "--as", f"{target}_old"])
    ways = f"Add the points that it lacks with --merge, or restore beside it with {beside}"
    writers = [query.name for query in state.continuous_queries.queries if overlap(query.writes, [target + BELOW])]
    if writers:
        return f"The continuous query {writers[0]} writes to it, and creates it again after a DROP. {ways}"
    return f"{ways}. You can also choose others with --database"


def _twins(parts: Sequence[BackupPart]) -> Iterator[tuple[str, str]]:
    """Yield the paths of each saved series and each saved device that lies at or below the path of that series.

    An example is the series `root.a.b.c` with the device `root.a.b.c.d`. Deleting the series would delete the device
    too, unless they are in different buckets (hash partitions) of a sharded database.
    """
    names_by_device: dict[str, list[set[str]]] = {}
    for run in runs_in(parts):
        names = {each.name for each in run.measurements}
        for device in run.devices:
            names_by_device.setdefault(device, []).append(names)
    for device in sorted(names_by_device):
        for above in accumulate(nodes_of(device), series_path):
            parent, name = split_series(above)
            if any(name in names for names in names_by_device.get(parent, ())):
                yield above, device
