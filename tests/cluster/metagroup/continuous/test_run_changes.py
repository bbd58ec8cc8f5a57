"""The report of a run does not undo an entry that came during the run, and loses nothing that is still true."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import IncompleteRecord, RangesChanged, SeriesTimes
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery, GuardedExpiry, Reopened
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries
from iotdb_cluster.cluster.metagroup.continuous.steps import (
    ANY_ROUND,
    ContinuousQueryAdvanced,
    ExpiryAllowed,
    IncompleteRangesChanged,
    RunNotes,
    SeenQuery,
)
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.cluster.metagroup.pipes.steps import SourceDamaged, pipe_payload
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.formats import FORMAT_12, FORMAT_13
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan
from tests.cluster.metagroup.story import Story

DATABASE = "root.a"
BACKLOG = Backlog(taken=(MarkedSpan(0, ALL_TIMES.last),))
QUERY = ContinuousQuery("c", "text", "anna", b"id", "Z", 5, 0, ("root.a.**",), ("root.b.d.s",), BACKLOG)
RANGE = SeriesTimes("root.a.**", 10, 29)
MISSING = Loss("c", LossCause.POINTS_MISSING, "root.a.d.s", 20, 39)
INSIDE, OUTSIDE = Reopened("root.b.d", 20, 39), Reopened("root.b.d", 50, 59)


class RunStory(Story):
    """The query is computing the times from 0 to 99. The changes concern those from 10 to 29."""

    def __init__(self, format_number=FORMAT_13):
        super().__init__(1, 2, 3)
        assert 200 == self.set(DATABASE)
        self.state = replace(self.state, format=format_number, continuous_queries=ContinuousQueries((QUERY,)))

    @property
    def query(self):
        return self.state.continuous_queries.named("c")

    def take(self, step):
        assert 200 == self.enter(Payload(EntryKind.CONTINUOUS_QUERY, step.encode()))

    def report(self, **notes):
        # A replica that has started from a snapshot must treat the report alike.
        self.state = decode_state(encode_state(self.state))
        self.take(ContinuousQueryAdvanced(*self.query.step, 100, takes=False, error="", notes=RunNotes(**notes)))

    def lose_file(self):
        assert 200 == self.enter(pipe_payload(SourceDamaged(DATABASE, FileLoss(b"file", (RANGE.span,)))))

    def merge_incomplete_backup(self):
        record = IncompleteRecord(DATABASE, b"merge", is_lost_file=False, ranges=(RANGE,))
        self.take(IncompleteRangesChanged(RangesChanged(DATABASE, added=(record,))))

    def expire_unread(self):
        guard = GuardedExpiry(DATABASE, ((RANGE.pattern, RANGE.last),))
        seen = SeenQuery("c", self.query.first_pending, ANY_ROUND, RANGE.last)
        loss = Loss("c", LossCause.EXPIRED_UNREAD, DATABASE, 0, RANGE.last)
        self.take(ExpiryAllowed(guard, self.state.expiry_basis(DATABASE), (seen,), (loss,)))

    def refill(self, times=RANGE):
        self.take(IncompleteRangesChanged(RangesChanged(DATABASE, refilled=(times,))))


def after_refill(format_number=FORMAT_13):
    story = RunStory(format_number)
    story.lose_file()
    story.refill()
    return story


def test_a_loss_in_a_refilled_range_is_left_to_the_next_run_of_the_same_windows():
    story = after_refill()
    story.report(losses=(MISSING,))
    assert ((), BACKLOG.taken) == (story.state.continuous_queries.losses, story.query.backlog.taken)
    story.report(losses=(MISSING,))
    assert ((MISSING,), 100) == (story.state.continuous_queries.losses, story.query.backlog.taken[0].first)


@pytest.mark.parametrize(
    "loss", [MISSING._replace(first=30), MISSING._replace(cause=LossCause.READING_EXPIRED)], ids=["time", "cause"]
)
def test_a_loss_with_another_time_or_cause_is_listed_at_once(loss):
    story = after_refill()
    story.report(losses=(MISSING._replace(last=25), loss))
    assert (loss,) == story.state.continuous_queries.losses


@pytest.mark.parametrize(("format_number", "reopened"), [(FORMAT_12, (INSIDE, OUTSIDE)), (FORMAT_13, (OUTSIDE,))])
@pytest.mark.parametrize("change", [RunStory.lose_file, RunStory.merge_incomplete_backup, RunStory.expire_unread])
def test_from_format_13_on_a_report_reopens_no_range_that_has_lost_points_meanwhile(change, format_number, reopened):
    story = RunStory(format_number)
    change(story)
    story.report(reopened=(INSIDE, OUTSIDE))
    assert (reopened, 100) == (story.query.upkeep.reopened, story.query.backlog.taken[0].first)


def test_in_format_12_a_report_counts_in_full_as_it_does_on_the_nodes_of_that_release():
    story = after_refill(FORMAT_12)
    assert b"run changes" not in encode_state(story.state)
    story.report(losses=(MISSING,))
    assert ((MISSING,), 100) == (story.state.continuous_queries.losses, story.query.backlog.taken[0].first)


@pytest.mark.parametrize(
    ("format_number", "left"), [(FORMAT_12, ()), (FORMAT_13, (MISSING._replace(first=25, last=29),))]
)
def test_from_format_13_on_a_refill_keeps_a_listed_loss_where_points_are_still_missing(format_number, left):
    story = RunStory(format_number)
    story.lose_file()
    story.report(losses=(MISSING,))
    story.refill(replace(RANGE, last=24))
    assert left == story.state.continuous_queries.losses
