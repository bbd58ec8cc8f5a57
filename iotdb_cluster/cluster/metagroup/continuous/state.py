"""The continuous queries in the state of the meta group, and how CONTINUOUS_QUERY entries change them.

Terms (docs/internals/design.md, "Glossary"):

- A query's *backlog* has the time ranges that it has yet to compute. A *run* computes some consecutive windows.
- A database is *guarded* if its data groups delete expired points only as far as the meta log allows, so that queries
  can read these points first.
- A result is *frozen*, and never changes again, once its window may have lost points. A *reopened* time range has
  expired, but its results stem only from points that still exist, so they are not frozen.
- A *loss* records a time range whose results may be missing or outdated. A *notice* is a loss that raises no alarm.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from itertools import groupby
from typing import assert_never

from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import (
    IncompleteRecord,
    RangesChanged,
    SeriesTimes,
    with_record,
)
from iotdb_cluster.cluster.metagroup.continuous.query import (
    NOTHING_DEFERRED,
    ContinuousQuery,
    GuardedExpiry,
    PathTimes,
    Reopened,
    Upkeep,
    WaitPause,
)
from iotdb_cluster.cluster.metagroup.continuous.run_changes import NO_RUN_CHANGES, RunChanges
from iotdb_cluster.cluster.metagroup.continuous.steps import (
    ANY_ROUND,
    ContinuousQueryAdded,
    ContinuousQueryAdvanced,
    ContinuousQueryDropped,
    ContinuousQueryTakenOver,
    ExpiryAllowed,
    LossesCleared,
    PointsChanged,
    RulesAdded,
    ZoneRulesAdopted,
)
from iotdb_cluster.cluster.metagroup.continuous.waiting_results import WaitingQuery
from iotdb_cluster.cluster.metagroup.losses import (
    Loss,
    LossCause,
    confirmations_in,
    joined_losses,
    read_losses,
    without_confirmed,
)
from iotdb_cluster.errors import ChangeRunning, MalformedInput, MetadataRefused, NoSuchRollup, RollupExists
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i64, text
from iotdb_cluster.protocol.payloads.records import encode_record, read_records
from iotdb_cluster.types.paths import is_prefix
from iotdb_cluster.types.patterns import BELOW, overlap
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan, SpanKind, joined_if_near, within
from iotdb_cluster.types.ttl_rules import expired_for

REOPENED_MAX = 1_024
"""The most reopened time ranges (expired ranges whose results may still be updated) that a query remembers.

Beyond that it forgets the oldest, and then reports points that are written to those ranges as a loss.
"""


Step = (
    RulesAdded
    | ContinuousQueryAdded
    | ContinuousQueryDropped
    | ContinuousQueryTakenOver
    | LossesCleared
    | ContinuousQueryAdvanced
    | ExpiryAllowed
    | ZoneRulesAdopted
)


class PlanOutdated(ChangeRunning):
    """Raised when an entry was planned from a state that has changed since.

    It had no effect, and may be planned again.
    """


@dataclass(frozen=True, slots=True)
class ContinuousQueries:
    """The meta group's state of all continuous queries, with their losses and the expiry of the databases they read.

    It is immutable. All tuples but `incomplete` are sorted.
    """

    queries: tuple[ContinuousQuery, ...] = ()
    expired: PathTimes = ()
    """The latest timestamp up to which TTLs may ever have deleted points, by device or pattern.

    For a database that is not in `guarded`, this does not include what its present TTL has deleted.
    """
    guarded: tuple[GuardedExpiry, ...] = ()
    losses: tuple[Loss, ...] = ()
    """The records of time ranges in which results of a query may be missing or outdated.

    They outlive their query until somebody clears them. Only those that are mere notices are dropped with the query.
    """
    incomplete: tuple[IncompleteRecord, ...] = ()
    """The records of time ranges that lack raw points, in the order of their log entries.

    Like `expired`, they also concern queries that are created later.
    """

    # -- questions ---------------------------------------------------------------------------------------------------

    @property
    def digest(self) -> bytes:
        """A hash of the set of queries, which changes when a query is added or dropped."""
        names = each(self.queries, lambda query: text(query.name) + i64(query.created) + text(query.statement))
        return blake2b(names, digest_size=16).digest()

    def find(self, name: str) -> ContinuousQuery | None:
        return next((query for query in self.queries if query.name == name), None)

    def named(self, name: str) -> ContinuousQuery:
        query = self.find(name)
        if query is None:
            raise NoSuchRollup(f"CQ {name} doesn't exist: SHOW CONTINUOUS QUERIES lists the names")
        return query

    def readers_of(self, database: str) -> list[ContinuousQuery]:
        return [query for query in self.queries if query.reads_from(database)]

    def feeders_of(self, query: ContinuousQuery) -> list[ContinuousQuery]:
        """Return the other continuous queries that write series which `query` may read."""
        return [other for other in self.queries if other.feeds(query)]

    def upstream_of(self, query: ContinuousQuery) -> list[ContinuousQuery]:
        """The queries whose results reach `query`, directly or through other queries."""
        found, unvisited = dict[str, ContinuousQuery](), [query]
        while unvisited:
            new = [other for other in self.feeders_of(unvisited.pop()) if other.name not in found]
            found.update((other.name, other) for other in new)
            unvisited += new
        return list(found.values())

    def guard_of(self, database: str) -> GuardedExpiry | None:
        return next((guard for guard in self.guarded if guard.database == database), None)

    def has_record(self, database: str, record_id: bytes) -> bool:
        return any((record.database, record.id) == (database, record_id) for record in self.incomplete)

    def results_expired_until(self, query: ContinuousQuery) -> int:
        """The latest time up to which expiry may have deleted results of a query."""
        times = [time for rule, time in self.expired if overlap(query.writes, [rule.removesuffix(BELOW) + BELOW])]
        return max(times, default=ALL_TIMES.first)

    def losses_of(self, name: str) -> list[Loss]:
        """Return the records of a query's missing or outdated results, without the notices, which raise no alarm."""
        return [loss for loss in self.losses if loss.owner == name and not loss.cause.is_notice]

    def check_new(self, new: ContinuousQuery) -> None:
        """Raise an error if a new query's name is taken, it may write another query's series, or it closes a cycle."""
        if self.find(new.name) is not None:
            raise RollupExists(f"CQ {new.name} has already been created: drop it first, or choose another name")
        for other in self.queries:
            if overlap(new.writes, other.writes):
                raise MetadataRefused(
                    f"{new.name} could write to the same series as {other.name}: choose other targets"
                )
        chains, unseen = [[new]], list(self.queries)
        for chain in chains:  # A breadth-first search through the queries that read the results: the list grows.
            if chain[-1].feeds(new):
                names = " -> ".join(query.name for query in (*chain, new))
                raise MetadataRefused(
                    f"{new.name} could read its own results (the cycle {names}): choose other targets"
                )
            readers = {other.name: other for other in unseen if chain[-1].feeds(other)}
            unseen = [other for other in unseen if other.name not in readers]
            chains += [[*chain, other] for other in readers.values()]

    # -- entries -----------------------------------------------------------------------------------------------------

    def after(self, step: Step) -> ContinuousQueries:
        match step:
            case RulesAdded():
                return self._after_rules(step)
            case ContinuousQueryAdded():
                return self._after_addition(step)
            case ContinuousQueryDropped(name):
                dropped = self.named(name)
                queries = tuple(query for query in self.queries if query is not dropped)
                losses = tuple(loss for loss in self.losses if not (loss.owner == name and loss.cause.is_notice))
                return replace(self, queries=queries, losses=losses)
            case ContinuousQueryTakenOver(name, created, user, identity):
                query = self.named(name)
                if query.created != created:
                    raise PlanOutdated(f"CQ {name} was dropped and created again meanwhile: repeat the statement")
                return self._with([query._replace(user=user, identity=identity, error="")])
            case LossesCleared(name):
                return self._without_losses(name)
            case ContinuousQueryAdvanced():
                return self._after_run(step)
            case ExpiryAllowed():
                return self._after_expiry(step)
            case ZoneRulesAdopted():
                return self._after_adoption(step)
            case _:
                assert_never(step)

    def after_changes(self, step: PointsChanged, *, notes_late: bool) -> ContinuousQueries:
        of_points = [span for span in step.spans if span.kind is not SpanKind.DROPPED_SERIES]
        changed: list[ContinuousQuery] = []
        for query in self.queries:
            if not query.watches(step.database):
                continue
            is_source = query.reads_from(step.database)
            spans = [query.affected_by(span, is_source=is_source) for span in of_points]
            upkeep = query.upkeep
            if notes_late and is_source:
                # A database reports all times when it begins to record, whether it has points there or not.
                written = [span for span in spans if not span.deleted and span != ALL_TIMES]
                upkeep = upkeep._replace(late=upkeep.late.with_changes(written))
            changed.append(query._replace(backlog=query.backlog.with_changes(spans), upkeep=upkeep))
        deleted = [
            SeriesTimes(span.pattern.path, span.first, span.last, is_deleted=True)
            for span in step.spans
            if span.kind is SpanKind.EXACT_DELETE
        ]
        return self._with(changed)._with_mended(step.database, deleted, lambda record: True)

    def with_incomplete(self, record: IncompleteRecord) -> ContinuousQueries:
        """Return the state with a record of time ranges that lack raw points added.

        The queries no longer replace their stored results in these ranges. A record whose id is already listed changes
        nothing.
        """
        if self.has_record(record.database, record.id):
            return self
        return replace(self._without_reopened(record), incomplete=with_record(self.incomplete, record))

    def with_merged(self, saved: IncompleteRecord) -> ContinuousQueries:
        """Return the state after `restore --merge` has brought a backup's record of time ranges that lack raw points.

        A new record is added as by `with_incomplete`. If the record is already listed, the ranges that a DELETE has
        emptied since the backup count as lacking points again, because the merge brings back only some of their
        points.
        """
        if not self.has_record(saved.database, saved.id):
            return self.with_incomplete(saved)
        records = tuple(
            record.after_merge_of(saved) if (record.database, record.id) == (saved.database, saved.id) else record
            for record in self.incomplete
        )
        return self if records == self.incomplete else replace(self._without_reopened(saved), incomplete=records)

    def _without_reopened(self, record: IncompleteRecord) -> ContinuousQueries:
        """Return the state in which no query updates expired results in the time ranges where `record` lacks points.

        The affected ranges are removed from each query's `reopened`, because the points of these results may be gone
        now.
        """
        changed: list[ContinuousQuery] = []
        for query in self.readers_of(record.database):
            reached = [query.affected_by(one.span, is_source=True) for one in record.ranges]
            upkeep = query.upkeep._replace(reopened=_reopened_outside(reached, query.upkeep.reopened))
            changed.append(query._replace(upkeep=upkeep, run_changes=query.run_changes.with_lost(reached)))
        return self._with(changed)

    def after_refill(
        self, change: RangesChanged, *, keeps_unfilled: bool, by_series: bool = False
    ) -> ContinuousQueries:
        """Return the state after `restore --merge` has brought back the points of lost files.

        The queries compute the restored time ranges again. Their `POINTS_MISSING` loss records for these ranges are
        removed, and the new computation lists again those that are still true. A loss record stays if its points may
        have expired, because no computation could find that loss again.

        With `keeps_unfilled`, so do the parts of a loss record in which no series has got the lost points back. If a
        DELETE has caused the loss there, and has left its window without points, no computation finds it either.
        With `by_series`, that is decided for each series of the loss. Both depend on the format of the log entry.
        """
        after = self._with_mended(
            change.database, change.refilled, lambda record: record.is_lost_file and record.id not in change.also_lost
        )
        mended = [new for old, new in zip(self.incomplete, after.incomplete, strict=True) if new is not old]
        lost = [one.span for record in mended for one in record.ranges]
        spans = [span for one in change.refilled for span in within(lost, one.span)]
        readers = self.readers_of(change.database)
        for query in readers:
            reached = [query.affected_by(span, is_source=True) for span in spans]
            after = after._with([query._replace(run_changes=query.run_changes.with_refilled(reached))])
        names = {query.name for query in readers}
        refilled = [loss for loss in self.losses if loss.owner in names and _lacks_points_in(spans, loss)]
        spans += [MarkedSpan(loss.first, loss.last) for loss in refilled]
        sources = [change.database + BELOW]
        expiries = [time for rule, time in self.expired if overlap(sources, [rule.removesuffix(BELOW) + BELOW])]
        withdrawn = [loss for loss in refilled if all(loss.first > time for time in expiries)]
        after = replace(after, losses=tuple(loss for loss in self.losses if loss not in withdrawn))
        if by_series:
            after = after._with_losses([part for loss in withdrawn for part in after._unfilled_parts(loss)])
        elif keeps_unfilled:
            unfilled = [span for record in mended for span in record.unmended_spans()]
            parts = [(loss, span) for loss in withdrawn for span in within(unfilled, MarkedSpan(loss.first, loss.last))]
            after = after._with_losses([loss._replace(first=span.first, last=span.last) for loss, span in parts])
        return after.after_changes(PointsChanged(change.database, tuple(spans)), notes_late=True)

    def _unfilled_parts(self, loss: Loss) -> list[Loss]:
        """Return a loss record for each series of a loss, and each of its time ranges in which points are missing.

        If the loss has too many series to name them, it stays wherever any source of its query may lack points.
        """
        records = self.incomplete
        unfilled = {
            spelling: [span for record in records for span in record.spans_of(path)]
            for spelling, path in loss.named_series.items()
        }
        if not unfilled:
            reads = self.named(loss.owner).reads
            unfilled[loss.detail] = [
                span for record in records for each in reads for span in record.spans_of_some(each)
            ]
        return [
            loss._replace(detail=detail, first=span.first, last=span.last)
            for detail, spans in unfilled.items()
            for span in within(spans, MarkedSpan(loss.first, loss.last))
        ]

    def _with_mended(
        self, database: str, mended: Sequence[SeriesTimes], may_mend: Callable[[IncompleteRecord], bool]
    ) -> ContinuousQueries:
        if not (mended and self.incomplete):
            return self
        records = [
            record.after_mending(mended) if record.database == database and may_mend(record) else record
            for record in self.incomplete
        ]
        return replace(self, incomplete=tuple(records))

    def _after_rules(self, step: RulesAdded) -> ContinuousQueries:
        after = self._with_expired(step.expired)
        for query in step.queries:
            if not (step.is_restore and after.find(query.name)):
                after.check_new(query)
                after = after._with([query])
        return after

    def _after_addition(self, step: ContinuousQueryAdded) -> ContinuousQueries:
        if step.digest != self.digest:
            raise PlanOutdated("another continuous query was created or dropped meanwhile: repeat the statement")
        repeated = [
            query._replace(backlog=query.backlog.with_changes([ALL_TIMES]))
            for query in self.queries
            if query.name in step.repeated
        ]
        return self._with([*repeated, step.query._replace(upkeep=Upkeep(taken_at=step.query.created))])

    def _after_run(self, step: ContinuousQueryAdvanced) -> ContinuousQueries:
        query = self.find(step.name)
        if query is None or query.step != (step.name, step.created, step.round):
            return self
        step = _without_outdated(step, query.run_changes)
        backlog, upkeep, notes = query.backlog, query.upkeep, step.notes
        if notes is not None:
            backlog = backlog.with_changes(notes.gaps)
            upkeep = Upkeep(
                late=upkeep.late.after_step(step.until, takes=step.takes),
                reopened=_joined_reopened(upkeep.reopened, notes.reopened),
                taken_at=notes.time if step.takes else upkeep.taken_at,
            )
        backlog = backlog.after_step(step.until, takes=step.takes)
        query = query._replace(
            backlog=backlog, error=step.error, upkeep=upkeep, deferred_from=step.deferred_from, waiting=step.waiting
        )
        after = self._with([query._replace(run_changes=NO_RUN_CHANGES)])
        return after if notes is None else after._with_losses(without_confirmed(notes.losses, self.losses))

    def _without_losses(self, name: str) -> ContinuousQueries:
        cleared = [loss for loss in self.losses if loss.owner == name]
        after = replace(self, losses=tuple(loss for loss in self.losses if loss.owner != name))
        return after if self.find(name) is None else after._with_losses(confirmations_in(cleared))

    def _after_adoption(self, step: ZoneRulesAdopted) -> ContinuousQueries:
        """Return the state in which a query uses new time zone rules.

        Nothing changes if the query has made progress since the entry was proposed. Otherwise the round of its backlog
        increases, so that a computation that is still running with the former rules writes nothing more.
        """
        query = self.find(step.name)
        if query is None or query.step != (step.name, step.created, step.round):
            return self
        backlog = query.backlog.after_step(ALL_TIMES.first, takes=False)
        return self._with([query._replace(backlog=backlog, rules=step.rules)])._with_losses(step.losses)

    def _after_expiry(self, step: ExpiryAllowed) -> ContinuousQueries:
        changed: list[ContinuousQuery] = []
        for seen in step.seen:
            query = self.named(seen.name)
            if query.first_pending < seen.first_pending or seen.round not in (ANY_ROUND, query.backlog.round):
                raise PlanOutdated(f"CQ {seen.name} has new work: plan the expiry again")
            intact_from = seen.cut + query.reach.longest_gap + 1
            left = [one._replace(first=max(one.first, intact_from)) for one in query.upkeep.reopened]
            reopened = tuple(one for one in left if one.first <= one.last)
            if any(loss.owner == query.name for loss in step.losses):
                # The expiry has stopped waiting for this query. Otherwise it spares the windows of a run.
                expired = query.affected_by(MarkedSpan(ALL_TIMES.first, seen.cut), is_source=True)
                query = query._replace(run_changes=query.run_changes.with_lost([expired]))
            changed.append(query._replace(upkeep=query.upkeep._replace(reopened=reopened)))
        others = [guard for guard in self.guarded if guard.database != step.expiry.database]
        guarded = others if step.ends_guard else sorted([*others, step.expiry])
        after = self._with(changed)._with_expired(step.expiry.allowed)._with_losses(step.losses)
        return replace(after, guarded=tuple(guarded))

    def without_run_changes(self) -> ContinuousQueries:
        return self._with(query._replace(run_changes=NO_RUN_CHANGES) for query in self.queries)

    def _with(self, queries: Iterable[ContinuousQuery]) -> ContinuousQueries:
        by_name = {query.name: query for query in (*self.queries, *queries)}
        return replace(self, queries=tuple(by_name[name] for name in sorted(by_name)))

    def _with_expired(self, times: PathTimes) -> ContinuousQueries:
        return replace(self, expired=tuple(sorted(latest_expiry(dict(self.expired), dict(times)).items())))

    def _with_losses(self, new: Sequence[Loss]) -> ContinuousQueries:
        if not new:
            return self
        # Notices have a limit of their own, so that daily restarts do not blur the times of real losses.
        by_query = groupby(sorted([*self.losses, *new]), key=lambda loss: (loss.owner, loss.cause.is_notice))
        return replace(self, losses=tuple(loss for _, own in by_query for loss in joined_losses(list(own))))

    # -- other entries -----------------------------------------------------------------------------------------------

    def with_new_database(self, database: str) -> ContinuousQueries:
        """Return the state after a database was created.

        If a query reads the database, its expired points may from the start be deleted only as far as the meta log
        allows. Otherwise the TTL of a pattern could delete points before the query has read them.
        """
        if not self.readers_of(database):
            return self
        return replace(self, guarded=tuple(sorted([*self.without(database).guarded, GuardedExpiry(database)])))

    def with_new_ttl(self, rule: str) -> ContinuousQueries:
        """Return the state after the TTL of the path `rule` has changed.

        Each affected database whose expiry the meta log limits may delete nothing until a new limit is logged. Its wait
        for queries begins anew, because older points may be written, or may expire, from now on.
        """
        path = rule.removesuffix(BELOW)
        guarded = [
            GuardedExpiry(guard.database)
            if is_prefix(path, guard.database) or is_prefix(guard.database, path)
            else guard
            for guard in self.guarded
        ]
        return replace(self, guarded=tuple(guarded))

    def without(self, database: str) -> ContinuousQueries:
        """Return the state without a dropped database.

        The records of the database's expired and incomplete time ranges are kept if a query reads or writes that
        database, because such a query may have results that stem from it.
        """
        after = replace(self, guarded=tuple(guard for guard in self.guarded if guard.database != database))
        if any(query.watches(database) for query in self.queries):
            return after
        expired = tuple(pair for pair in self.expired if not is_prefix(database, pair[0]))
        incomplete = tuple(record for record in self.incomplete if record.database != database)
        return replace(after, expired=expired, incomplete=incomplete)

    # -- snapshots ---------------------------------------------------------------------------------------------------

    def encode_rules(self) -> bytes:
        """Encode the queries and the expired times as a snapshot section (format 4).

        Empty if there is nothing to store.
        """
        return RulesAdded(self.queries, self.expired).encode() if self.queries or self.expired else b""

    def encode_upkeep(self) -> bytes:
        """Encode each query's `Upkeep`, the limits on expiry, and the loss records for a snapshot (format 5).

        This section follows that of format 4, and is empty if there is nothing to store.
        """
        upkeeps = [query.upkeep for query in self.queries]
        if not (self.guarded or self.losses or any(upkeep != Upkeep() for upkeep in upkeeps)):
            return b""
        return each(upkeeps, Upkeep.encode) + each(self.guarded, GuardedExpiry.encode) + each(self.losses, Loss.encode)

    def with_upkeep(self, reader: PayloadReader) -> ContinuousQueries:
        upkeeps = reader.each(lambda: Upkeep.read(reader), 28)
        if len(upkeeps) != len(self.queries):
            raise MalformedInput(f"the upkeep of {len(upkeeps)} continuous queries, but there are {len(self.queries)}")
        queries = tuple(query._replace(upkeep=upkeep) for query, upkeep in zip(self.queries, upkeeps, strict=True))
        guarded = reader.each(lambda: GuardedExpiry.read(reader), 20)
        return ContinuousQueries(queries, self.expired, guarded, read_losses(reader))

    def encode_pauses(self) -> bytes:
        """Encode how long the cluster was down while each database's expiry waited, for a snapshot (format 6).

        This section follows that of format 5, and is empty if there is nothing to store.
        """
        pauses = [guard.pause for guard in self.guarded]
        return each(pauses, WaitPause.encode) if any(pause != WaitPause() for pause in pauses) else b""

    def with_pauses(self, reader: PayloadReader) -> ContinuousQueries:
        pauses = reader.each(lambda: WaitPause.read(reader), 16)
        if len(pauses) != len(self.guarded):
            raise MalformedInput(f"the pauses of {len(pauses)} guarded databases, but there are {len(self.guarded)}")
        guarded = [guard._replace(pause=pause) for guard, pause in zip(self.guarded, pauses, strict=True)]
        return replace(self, guarded=tuple(guarded))

    def encode_deferrals(self) -> bytes:
        """Encode each query's `deferred_from` as a snapshot section (format 8).

        It follows the section of format 4, and is empty if there is nothing to store.
        """
        times = [query.deferred_from for query in self.queries]
        return each(times, i64) if any(time != NOTHING_DEFERRED for time in times) else b""

    def with_deferrals(self, reader: PayloadReader) -> ContinuousQueries:
        times = reader.each(reader.i64, 8)
        if len(times) != len(self.queries):
            raise MalformedInput(f"the deferrals of {len(times)} continuous queries, but there are {len(self.queries)}")
        return self._with(query._replace(deferred_from=time) for query, time in zip(self.queries, times, strict=True))

    def encode_waiting(self) -> bytes:
        """Encode each query's record of results that the limit on series has refused, for a snapshot (format 9).

        This section follows that of format 4, and is empty if there is nothing to store.
        """
        records = [WaitingQuery(query.name, query.waiting) for query in self.queries if query.waiting]
        return each(records, encode_record) if records else b""

    def with_waiting(self, reader: PayloadReader) -> ContinuousQueries:
        by_name = {record.name: record.waiting for record in read_records(WaitingQuery, reader)}
        return self._with(query._replace(waiting=by_name.get(query.name)) for query in self.queries)

    def encode_incomplete(self) -> bytes:
        """Encode the records of incomplete time ranges as a snapshot section (format 9).

        It follows the section of format 5, and is empty if there is nothing to store.
        """
        return each(self.incomplete, encode_record) if self.incomplete else b""

    def with_incomplete_section(self, reader: PayloadReader) -> ContinuousQueries:
        return replace(self, incomplete=read_records(IncompleteRecord, reader))

    def encode_run_changes(self) -> bytes:
        """Encode each query's `run_changes` as a snapshot section (format 13).

        It follows the section of format 4, and is empty if there is nothing to store.
        """
        changes = [query.run_changes for query in self.queries]
        return each(changes, RunChanges.encode) if any(one != NO_RUN_CHANGES for one in changes) else b""

    def with_run_changes(self, reader: PayloadReader) -> ContinuousQueries:
        changes = reader.each(lambda: RunChanges.read(reader), 8)
        if len(changes) != len(self.queries):
            raise MalformedInput(f"the changes of {len(changes)} continuous queries, but there are {len(self.queries)}")
        return self._with(query._replace(run_changes=one) for query, one in zip(self.queries, changes, strict=True))


def latest_expiry(one: Mapping[str, int], other: Mapping[str, int]) -> dict[str, int]:
    """Merge two maps from device or pattern to the timestamp up to which points have expired, keeping the later one."""
    return {rule: max(expired_for(rule, one), expired_for(rule, other)) for rule in (*one, *other)}


def _without_outdated(step: ContinuousQueryAdvanced, changes: RunChanges) -> ContinuousQueryAdvanced:
    """Return the report of a run without the parts that the changes since the query's last step may have made untrue.

    If a loss is left out, so is the progress. The same windows are then computed again, with the same late points and
    deletes, and that run lists the loss if it is still true.
    """
    if step.notes is None:
        return step
    losses = tuple(loss for loss in step.notes.losses if not _lacks_points_in(changes.refilled, loss))
    until = step.until if losses == step.notes.losses else ALL_TIMES.first
    reopened = _reopened_outside(changes.lost, step.notes.reopened)
    return step._replace(until=until, notes=step.notes._replace(losses=losses, reopened=reopened))


def _lacks_points_in(spans: Sequence[MarkedSpan], loss: Loss) -> bool:
    """Tell whether a loss has the cause `POINTS_MISSING`, and overlaps one of the spans."""
    return loss.cause is LossCause.POINTS_MISSING and bool(within(spans, MarkedSpan(loss.first, loss.last)))


def _reopened_outside(spans: Sequence[MarkedSpan], reopened: Iterable[Reopened]) -> tuple[Reopened, ...]:
    # A reopened range has whole windows, and an entry knows no schedule. So none is cut in two.
    return tuple(one for one in reopened if not within(spans, MarkedSpan(one.first, one.last)))


def _joined_reopened(known: tuple[Reopened, ...], new: Sequence[Reopened]) -> tuple[Reopened, ...]:
    """Merge two lists of expired time ranges whose results may still be updated, and keep the newest `REOPENED_MAX`.

    The ranges of a device are joined only where they touch. A wider range would allow a query to overwrite results
    whose points have expired.
    """
    if not new:
        return known
    joined = joined_if_near(sorted([*known, *new]), key=lambda one: one.device)
    return tuple(sorted(sorted(joined, key=lambda one: one.last)[-REOPENED_MAX:]))
