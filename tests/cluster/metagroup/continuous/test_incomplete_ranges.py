"""A range stays incomplete until its points are back, or were meant to go."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import (
    MERGES_MAX,
    IncompleteRecord,
    RangesChanged,
    SeriesTimes,
)
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery, Reopened, Upkeep
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries
from iotdb_cluster.cluster.metagroup.continuous.steps import IncompleteRangesChanged, PointsChanged
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.pipes.deletes import judge_surplus
from iotdb_cluster.cluster.metagroup.pipes.pipe import Pipe
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.formats import FORMAT_9
from iotdb_cluster.types.plans import PlanKind
from iotdb_cluster.types.spans import NAMED_SPANS_MAX, MarkedSpan, SpanKind, joined, without_overlaps
from tests.apps.pipe.samples import OPTIONS
from tests.cluster.metagroup.story import Story, plan

DATABASE = "root.a"
SERIES = "root.a.d.s"
QUERY = ContinuousQuery("c", "text", "anna", b"id", "Z", 5, 0, ("root.a.**",), ("root.b.d.s",), Backlog())
RANGE = SeriesTimes("root.a.**", 10, 29)
LOST = IncompleteRecord(DATABASE, b"file", is_lost_file=True, ranges=(RANGE,))
MERGED = IncompleteRecord(DATABASE, b"merge", is_lost_file=False, ranges=(RANGE,))
REFILL = RangesChanged(DATABASE, refilled=(RANGE,))


def knowing(record):
    return ContinuousQueries((QUERY,)).with_incomplete(record)


def after_delete(queries, kind=SpanKind.EXACT_DELETE, pattern=SERIES):
    return queries.after_changes(PointsChanged(DATABASE, (MarkedSpan.of(kind, pattern, 10, 19),)), notes_late=True)


def incomplete_times(queries):
    return without_overlaps(span for record in queries.incomplete for span in record.spans_of(SERIES))


def with_reopened(queries, *reopened):
    return replace(queries, queries=(QUERY._replace(upkeep=Upkeep(reopened=reopened)),))


def test_only_an_exact_delete_of_the_series_mends_a_range():
    queries = knowing(LOST)
    assert [MarkedSpan(20, 29)] == incomplete_times(after_delete(queries))
    assert [RANGE.span] == incomplete_times(after_delete(queries, pattern="root.a.d.other"))
    assert [RANGE.span] == incomplete_times(after_delete(queries, SpanKind.SOME_DELETES))


def test_a_dropped_series_is_no_change_of_its_points():
    assert knowing(LOST) == after_delete(knowing(LOST), SpanKind.DROPPED_SERIES)


@pytest.mark.parametrize(
    ("record", "also_lost", "left"),
    [(LOST, (), []), (LOST, (LOST.id,), [RANGE.span]), (MERGED, (), [RANGE.span])],
    ids=["lost file", "file that the backup lacks, too", "points that had expired in a backup"],
)
def test_a_merge_refills_only_a_lost_file_that_its_backup_does_not_know(record, also_lost, left):
    refill = replace(REFILL, also_lost=also_lost)
    assert left == incomplete_times(knowing(record).after_refill(refill, keeps_unfilled=True))


def test_a_new_record_freezes_the_reopened_results_within_it():
    inside, outside = Reopened("root.b.d", 20, 39), Reopened("root.b.d", 50, 59)
    queries = with_reopened(ContinuousQueries(), inside, outside).with_incomplete(LOST)
    assert (outside,) == queries.named("c").upkeep.reopened


def test_the_merge_of_an_incomplete_backup_undoes_a_delete_that_had_mended_its_range():
    queries = with_reopened(after_delete(knowing(LOST)), Reopened("root.b.d", 10, 19))
    assert queries == queries.with_incomplete(LOST), "a repeated report of the lost file brings no results back"
    assert queries == queries.with_merged(queries.incomplete[0]), "this backup was made after the DELETE"
    merged = queries.with_merged(LOST)
    assert ([RANGE.span], ()) == (incomplete_times(merged), merged.named("c").upkeep.reopened)


def test_the_merge_of_an_incomplete_backup_undoes_a_refill_only_if_its_points_were_deleted():
    refilled = knowing(LOST).after_refill(REFILL, keeps_unfilled=True)
    assert refilled == refilled.with_merged(LOST)
    assert [RANGE.span] == incomplete_times(after_delete(refilled).with_merged(LOST))


def test_the_ranges_of_many_merges_stay_covered():
    queries = ContinuousQueries()
    times = range(0, 10 * (MERGES_MAX + 3), 10)
    for time in times:
        queries = queries.with_merged(replace(MERGED, id=b"%d" % time, ranges=(SeriesTimes(SERIES, time, time),)))
    assert MERGES_MAX == len(queries.incomplete)
    assert all(any(span.first <= time <= span.last for span in incomplete_times(queries)) for time in times)


def test_a_dropped_database_keeps_its_ranges_while_a_query_may_have_results_of_it():
    assert (LOST,) == knowing(LOST).without(DATABASE).incomplete
    assert () == replace(knowing(LOST), queries=()).without(DATABASE).incomplete


def removed_at_centre(deletes, series):
    return judge_surplus(
        [*deletes, MarkedSpan.of(SpanKind.EXACT_DELETE, "root.a.**", 0, 39)], series, MarkedSpan(0, 39)
    ).removed


def test_a_pipe_carries_no_delete_of_the_points_that_a_merged_backup_lacked():
    story = Story(1, 2, 3)
    assert 200 == story.enter(plan(PlanKind.SET_STORAGE_GROUP, DATABASE))
    pipe = Pipe(OPTIONS._replace(database=DATABASE), "sender", 0)
    story.state = replace(story.state, format=FORMAT_9, pipes=Pipes((pipe,)))
    step = IncompleteRangesChanged(RangesChanged(DATABASE, added=(MERGED,)))
    assert 200 == story.enter(Payload(EntryKind.CONTINUOUS_QUERY, step.encode()))
    assert [MarkedSpan(0, 9), MarkedSpan(30, 39)] == removed_at_centre(
        story.state.pipes.named(pipe.name).deletes or (), SERIES
    )


def test_a_pipe_forgets_none_of_very_many_dropped_series():
    dropped = [f"root.a.d{number}.s" for number in range(NAMED_SPANS_MAX + 3)]
    deletes = joined(MarkedSpan.of(SpanKind.DROPPED_SERIES, series) for series in dropped)
    assert NAMED_SPANS_MAX == len(deletes)
    assert [] == [series for series in dropped if removed_at_centre(deletes, series)]


@pytest.mark.parametrize(
    ("detail", "pattern", "kept"),
    [
        (SERIES, "root.a.other.**", [SERIES]),
        (SERIES, "root.a.d.**", []),
        (f"{SERIES}, root.a.`1, x`.s", "root.a.d.**", ["root.a.`1, x`.s"]),
        (f"{SERIES}, root.a.`1, x`.s", "root.a.1, x.s", [SERIES]),
        (f"{SERIES} and 5 more", "root.a.d.**", [f"{SERIES} and 5 more"]),
        (f"{SERIES} and 5 more", "root.a.**", []),
    ],
)
def test_a_refill_keeps_the_loss_of_each_series_that_it_has_not_refilled(detail, pattern, kept):
    loss = Loss(QUERY.name, LossCause.POINTS_MISSING, detail, 10, 19)
    refill = RangesChanged(DATABASE, refilled=(replace(RANGE, pattern=pattern),))
    after = replace(knowing(LOST), losses=(loss,)).after_refill(refill, keeps_unfilled=True, by_series=True)
    assert [loss._replace(detail=each) for each in kept] == list(after.losses)
