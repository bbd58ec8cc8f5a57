"""Carries out a rename, in an order in which an interruption at any step loses nothing.

1. The new databases, TTLs and series are created, and all points are copied. The results of continuous queries come
   first, beginning with the last tier. Otherwise a query would compute its oldest window from the points that have not
   expired yet, and the complete result would no longer count as missing. Afterwards the results are compared again,
   because a query may have replaced one when only a part of its points had arrived (`copied_results.py`).
2. The old series are deleted, stage by stage. The raw series come first, or a query would compute their results again.
   Each stage is compared once more under a watch, so the data group refuses the deletion if anything was written since.
3. What belonged to the old path is removed: its TTLs and its emptied databases.

The cluster has a record of the rename from the first step to the last (`record.py`). A DELETE of its points in between
outdates what the command has read, so the command begins again with a new plan.
"""

from collections.abc import Sequence
from contextlib import ExitStack
from datetime import UTC
from itertools import groupby

from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.apps.copying.watched_writes import DeletedMeanwhile, WrittenMeanwhile
from iotdb_cluster.apps.rename.calls import RenameCalls
from iotdb_cluster.apps.rename.copied_results import mark_copies, remove_marks
from iotdb_cluster.apps.rename.copying import Comparison, PointCopier
from iotdb_cluster.apps.rename.plan import RenamePlan
from iotdb_cluster.apps.rename.query_waits import QueryWaits
from iotdb_cluster.apps.rename.record import RenameRecord
from iotdb_cluster.apps.rename.retention import record_missing_points, ttl_text
from iotdb_cluster.apps.rename.stages import PENDING_ALIAS, SeriesPair, Stage, paths_down_to
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest
from iotdb_cluster.sql.names import current_path_text, path_text
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.messages.wording import plural
from iotdb_cluster.types.paths import is_prefix, split_series
from iotdb_cluster.types.plans import ChangePropertiesPlan
from iotdb_cluster.types.schema import Measurement

_RAW_ATTEMPTS = 2
"""How often the raw series are compared. The second time is for a collector that has only sent its last buffer."""
_RESULT_ATTEMPTS = 10
_RUN_ATTEMPTS = 20
"""How often the command begins, if DELETEs of its points keep coming."""


class StillWritten(CommandRefused):
    """The old path was written during the rename, so some of it still exists. The command can be repeated."""


class Renaming:
    """One run of the command, from its first plan to the end."""

    def __init__(self, calls: RenameCalls, old: str, new: str, progress: Progress) -> None:
        self._calls = calls
        self._progress = progress
        self._record = RenameRecord(calls, old, new, progress)
        self._record.finish_if_empty()
        self.plan = RenamePlan(calls, old, new)
        self.points = {stage.query: self._copier(stage.pairs).count() for stage in self.plan.stages}
        """The number of points of each stage at the start, by its query."""
        self._queries = QueryWaits(calls, self.plan, progress)
        self._kept_from: dict[str, int] = {}
        """By query: the first window for which the new path has kept a result that differs from the old one."""
        self._write_count = 0
        """How many pages of points this run has found to be incomplete at the new path."""

    def find_conflicts(self) -> list[str]:
        """Compare the raw series with the new ones that exist, and return a refusal if any values differ."""
        pairs = [pair for stage in self.plan.stages if not stage.query for pair in stage.pairs if pair.new]
        # A new series that is still narrower is compared in the other direction, which also shows if it can be widened.
        pairs = [pair.reversed() if pair.needs_widening else pair for pair in pairs]
        if not pairs:
            return []
        self._progress.begin("comparing", self.points[""])
        comparison = self._copier(pairs).compare()
        return [self._conflict_text(comparison, pairs)] if comparison.different else []

    def run(self) -> list[str]:
        """Rename everything, and return notes for the user. The plan must have no refusals.

        Raises `StillWritten` if the old path is in use.
        """
        roots: list[str] = []
        for attempts_left in reversed(range(_RUN_ATTEMPTS)):
            roots += [root for stage in self.plan.stages for root in stage.roots]
            try:
                self._move_series()
                break
            except DeletedMeanwhile as refusal:
                if not attempts_left:
                    raise CommandRefused(
                        "the rename is unfinished, because its points were deleted again and again while it ran. "
                        "Pause the program that deletes them, and repeat the command"
                    ) from refusal
                self._plan_again()
        self._clean_up(roots)
        self._record.finish()
        return list(self._queries.clear_false_losses(self._kept_from))

    def _plan_again(self) -> None:
        self._record.wait_for_deletes()
        self.plan = RenamePlan(self._calls, self.plan.old, self.plan.new)
        if self.plan.refusals:
            raise CommandRefused(f"the rename is unfinished: {self.plan.refusals[0]}")

    def _move_series(self) -> None:
        first_plan = self.plan
        self._record.enter(first_plan)
        self._create_databases()
        # Another database refuses points that are kept only for a query. So the copied results must count them.
        self._queries.until_expired_points_are_read(first_plan.databases_left)
        for stage in reversed(first_plan.stages):
            self._copy(stage, "copying", restores_results=True)
        for stage in first_plan.stages:
            if stage.query:
                self._copy(stage, "checking", restores_results=True)
                remove_marks(self._calls, stage)
        if first_plan.stages and not first_plan.stages[0].query:
            self._delete_raw(first_plan.stages[0])
        self._delete_results()

    def _copier(self, pairs: Sequence[SeriesPair]) -> PointCopier:
        return PointCopier(self._calls, pairs, self.plan.database_of, self._progress.advance)

    # -- copying -------------------------------------------------------------------------------------------------------

    def _create_databases(self) -> None:
        """Create the new databases with their tag keys, and set the TTLs before any series exists that they govern."""
        plan = self.plan
        for path in sorted({*plan.new_databases, *(plan.database_of(path) for path, _ in plan.tag_keys)}):
            tag_keys = [entry for entry in plan.tag_keys if is_prefix(path, entry[0])]
            self._calls.database(path).create(plan.new_databases.get(path), tag_keys)
        for rule, ttl_ms in plan.new_ttls.items():
            self._calls.execute(f"SET TTL TO {path_text(rule)} {ttl_text(ttl_ms)}")

    def _create_series(self, pairs: Sequence[SeriesPair]) -> None:
        """Create the new series of a stage, and give the existing ones the labels and the types that they lack.

        The new series are created in the same order as the old ones, because that order decides the columns of
        `SELECT *` in the 2020 dialect.
        """
        copies = {pair.old_path: pair.meanwhile for pair in pairs if pair.new is None}
        missing = [
            copies[path]
            for _, old_paths in groupby(sorted(copies), self.plan.database_of)
            for path in self._calls.in_creation_order(list(old_paths))
        ]
        for database, schemas in groupby(missing, lambda new: self.plan.database_of(new.path)):
            self._calls.database(database).create_series(
                (device, Measurement(name, new.data_type, new.encoding, new.compression, new.props))
                for new in schemas
                for device, name in [split_series(new.path)]
            )
        # A collector or a query may have created a series first, so what exists now decides.
        existing = self._calls.series_of(pair.new_device for pair in pairs)
        changes = []
        for planned in pairs:
            pair = planned.with_new(existing.get(planned.new_path))
            if pair.new is None or pair.after.data_type is not planned.after.data_type:
                raise CommandRefused(f"{current_path_text(pair.new_path)} was changed meanwhile: repeat the command")
            if pair.needs_widening:
                self._calls.execute(f"ALTER TIMESERIES {path_text(pair.new_path)} SET DATA TYPE {pair.after.type_name}")
            if pair.meanwhile.props != pair.new.props:
                changes.append(ChangePropertiesPlan(pair.new_path, pair.new.props, pair.meanwhile.props))
        self._calls.change_properties(changes)

    def _copy(self, stage: Stage, verb: str, *, restores_results: bool = False) -> Comparison:
        """Copy the points that the new series of a stage lack. Raises `CommandRefused` if raw values differ.

        With `restores_results`, old results also replace those that a query has computed from their copied points.
        """
        self._progress.begin(f"{verb} {stage.old_text}", self.points.get(stage.query, 0))
        self._create_series(stage.pairs)
        queries = self.plan.state.continuous_queries

        def record() -> None:
            if queries.queries or queries.expired or queries.incomplete:
                record_missing_points(self._calls, stage)

        copier = self._copier(stage.pairs)
        if restores_results and stage.query:
            copier.replaced_before = mark_copies(self._calls, stage)

        def before_write() -> None:
            self._write_count += 1
            record()

        record()
        comparison = copier.copy(before_write)
        if comparison.different and not stage.query:
            raise CommandRefused(f"{self._conflict_text(comparison, stage.pairs)}. The old series were not deleted")
        return comparison

    def _conflict_text(self, comparison: Comparison, pairs: Sequence[SeriesPair]) -> str:
        assert comparison.example is not None
        new_path, time, old_value, new_value = comparison.example
        old = current_path_text(next(pair.old_path for pair in pairs if pair.new_path == new_path))
        new = current_path_text(new_path)
        when = exact_time_text(time, UTC, self.plan.state.precision) or str(time)
        count = f"{comparison.different:,} {plural(comparison.different, 'point')} cannot be merged"
        if new_value is None:
            return (
                f"{count}: at {when}, {old} has {old_value!r}, which the type DOUBLE of {new} would round. First give "
                'both series the type INT64: see "Change a type" in docs/corrections.md'
            )
        remedy = f"First delete the wrong values, as with DELETE FROM {old}"
        if self._record.exists:
            # Now a DELETE must name both paths.
            remedy = (
                "First give both paths the right values, with INSERT or SELECT INTO. Or delete both values, as with "
                f"DELETE FROM {old}, {new}"
            )
        return (
            f"{count}, because both paths have a value at the same time: at {when}, {old} has "
            f"{_value_text(old_value)}, and {new} has {_value_text(new_value)}. {remedy} WHERE time = {when}"
        )

    # -- deleting ------------------------------------------------------------------------------------------------------

    def _delete_raw(self, stage: Stage) -> None:
        for attempts_left in reversed(range(_RAW_ATTEMPTS)):
            try:
                self._compare_and_delete(stage)
                return
            except WrittenMeanwhile as refusal:
                if not attempts_left:
                    raise self._still_written(str(refusal)) from refusal

    def _delete_results(self) -> None:
        """Delete the old results, tier by tier. Each tier is planned again, because its query has gone on meanwhile."""
        failures = 0
        while True:
            self._queries.until_runs_end()
            self.plan = RenamePlan(self._calls, self.plan.old, self.plan.new)
            self._give_aliases()
            if not self.plan.stages:
                return
            stage = self.plan.stages[0]
            if not stage.query:
                raise self._created_again(stage.pairs[0].old_path)
            if self.plan.refusals:
                raise CommandRefused(f"the old results were not deleted: {self.plan.refusals[0]}")
            self._record.enter(self.plan)
            self._create_databases()
            try:
                self._compare_and_delete(stage)
            except WrittenMeanwhile as refusal:
                if (failures := failures + 1) == _RESULT_ATTEMPTS:
                    raise self._still_written(str(refusal)) from refusal

    def _compare_and_delete(self, stage: Stage) -> None:
        """Delete the old series of a stage if the new ones have all their points. Raises `WrittenMeanwhile`."""
        calls, plan = self._calls, self.plan
        roots = {database: tuple(own) for database, own in groupby(stage.roots, plan.database_of)}
        with ExitStack() as watches:
            tokens = {path: watches.enter_context(calls.watching_exclusively(path, own)) for path, own in roots.items()}
            if not stage.query:
                self._stop_opposite_rename()
            elif raw := plan.find_raw_series():
                # The watch notices only later results. Moved without their points, these would outlast a DELETE.
                raise self._created_again(raw)
            planned = {pair.old_path: pair.old for pair in stage.pairs}
            present = calls.series_below(*stage.roots)
            if changed := [path for path, schema in present.items() if schema != planned.get(path)]:
                raise WrittenMeanwhile(f"{current_path_text(changed[0])} was created or changed")
            write_count = self._write_count
            comparison = self._copy(stage, "checking")
            if not stage.query and self._write_count > write_count:
                # Only the old path may have the results of these late points. If they were copied after the raw series
                # are gone, a DELETE in between would find nothing to remove, and they would outlast it.
                for results in plan.stages[1:]:
                    self._copy(results, "checking")
            self._kept_from[stage.query] = comparison.first_difference
            if comparison.has_expired_points:
                self._queries.until_expired_points_are_read(list(roots))
            if not stage.query:
                # A DELETE that began before the rename holds nothing, but may have taken effect during the copy.
                self._record.wait_for_followers()
            for database, token in tokens.items():
                calls.step(
                    RenameRequest(RenameAction.DELETE, database, roots[database], token, revision=calls.revision)
                )

    def _stop_opposite_rename(self) -> None:
        """End the watches on the new path. Otherwise a rename from there to the old path could delete it meanwhile."""
        for database, roots in self.plan.new_roots.items():
            with self._calls.watching_exclusively(database, roots):
                pass

    def _created_again(self, series: str) -> StillWritten:
        return self._still_written(f"{current_path_text(series)} was created again")

    def _still_written(self, cause: str) -> StillWritten:
        return StillWritten(
            f"{current_path_text(self.plan.old)} is still in use ({cause}), so it was copied, but not deleted. Switch "
            f"its collectors to {current_path_text(self.plan.new)}, and repeat the command"
        )

    # -- cleaning up ---------------------------------------------------------------------------------------------------

    def _give_aliases(self) -> None:
        """Give the new series the aliases that their old series in the same device have had until now."""
        self._calls.change_properties(
            [
                ChangePropertiesPlan(pair.new_path, pair.new.props, pair.after.props)
                for pair in self.plan.pairs
                if pair.old is None and pair.new is not None and PENDING_ALIAS in dict(pair.new.props)
            ]
        )

    def _clean_up(self, deleted: Sequence[str]) -> None:
        plan = self.plan
        for database in sorted(plan.databases_to_recompute):
            self._calls.step(RenameRequest(RenameAction.RECOMPUTE, database))
        for database in plan.old_databases:
            try:
                self._calls.step(RenameRequest(RenameAction.DROP, database, heir=plan.heir_of(database)))
            except WrittenMeanwhile as refusal:
                raise self._still_written(str(refusal)) from refusal
        state, gone = self._calls.state(), set(deleted)
        for rule, _ in state.ttls.entries:
            if rule not in state.databases and (plan.is_old(rule) or not gone.isdisjoint(paths_down_to(rule))):
                self._calls.execute(f"UNSET TTL TO {path_text(rule)}")


def _value_text(value: object) -> str:
    return repr(value.decode(errors="replace")[:100]) if isinstance(value, bytes) else str(value)
