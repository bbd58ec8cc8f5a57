"""Random histories in which the guards meet: the limit on series, queries, TTLs, a pipe, lost files and weak reads.

No point and no result goes unless a statement or a TTL has named it, or its loss is listed.
"""

from functools import partial
from random import Random

import pytest

from iotdb_cluster.apps.pipe.copier import Copier
from iotdb_cluster.cluster.metagroup.continuous.incomplete_ranges import IncompleteRecord
from iotdb_cluster.errors import StatusCode, TooManySeries
from iotdb_cluster.server.requests.continuous.refused_results import RefusedResults
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.spans import MarkedSpan
from tests.sim.bugs.fit import FitCheck
from tests.sim.cluster.lost_files import lose_files, report_refill
from tests.sim.cluster.query_scene import FINE, FINE_MS
from tests.sim.cluster.two_sites import Site, TwoSites

pytestmark = pytest.mark.slow

RAW = "root.raw"
STEPS = 25
HISTORY_MS = 300_000
DEVICES = ["pump", "pump.motor", "press", "fan"]
PATTERNS = ["pump.*", "pump.**", "p*.s", "*.s", "**.motor.s", "fan.s"]
DELETE_SEEDS = range(12)
GONE = "went without a reason"


class Story:
    """Points are keyed by series and time. With several nodes, no file is lost, but a replica lags."""

    def __init__(self, seed, nodes):
        self.random = Random(seed)
        settings = {"read_consistency": self.random.choice(["mid", "weak"]), "disk_reserve_mb": 16}
        settings |= {"series_memory_limit_mb": 1, "ttl_max_wait_s": self.random.choice([0, 604_800])}
        self.edge = Site(RAW, nodes, f"guards {seed}", query_timeout_ms=2_000, **settings)
        self.sites = TwoSites(edge=self.edge)
        self.counted = {}
        """The points that should count in the results: all that were written, and that no DELETE has named."""
        self.present = set()
        """The points that the edge should have, unless they have expired."""
        self.at_centre = set()
        """The points that the centre has had, and that the edge has not deleted."""
        self.dropped = set()
        """The series that were deleted. Their results are left to the points of the new series."""
        self.maybe_counted = set()
        """The lost points that a DELETE has named. They still count only if they had expired, which is not known."""
        self.lost_spans = []
        self.backups = []
        self.ttl_ms = None
        self.expired = 0
        self.is_full = False
        for device in DEVICES:
            self.edge.sql(f"CREATE TIMESERIES {RAW}.{device}.s DOUBLE")
        self.edge.sql(FINE)
        self.send()

    def any_steps(self):
        steps = {
            self.write: 8,
            self.delete: 3,
            self.drop_series: 1,
            self.change_ttl: 1.5,
            self.change_room: 2,
            self.send: 3,
        }
        if len(self.edge.nodes) == 1:
            steps |= {self.lose_file: 1.5, self.merge: 1}
        else:
            steps[self.delete_at_lagging_node] = 2
        return steps

    def steps_of_deletes(self):
        """Among all steps, it is rare that a DELETE meets the earlier points of a series that was created again."""
        return {self.write: 8, self.delete: 5, self.drop_series: 3, self.send: 5}

    def play(self, steps):
        """`steps` has the weight of each step."""
        for step in self.random.choices(list(steps), list(steps.values()), k=STEPS):
            step()
            self.edge.run_ms(self.random.choice([0, 0, 1_500, 6_000]))
            self.note_expiry()
        if self.is_full:
            self.change_room()
        self.edge.run_ms(30_000)
        self.send()

    def note_expiry(self):
        if self.ttl_ms is not None:
            self.expired = max(self.expired, self.edge.now - self.ttl_ms)

    def any_time(self):
        return self.edge.start + self.random.randrange(0, HISTORY_MS, 2_500)

    def insert(self, series, time, node=None):
        # A frozen result counts as a loss only if it differs. With these values, other points give another sum.
        value = 2 ** (time // 2_500 % 4)
        text = f"INSERT INTO {RAW}.{series.removesuffix('.s')}(time, s) VALUES ({time}, {value})"
        refusal = self.edge.attempt(text, node or self.random.choice(self.edge.nodes))
        if refusal is None:
            self.counted[series, time] = value
            self.maybe_counted.discard((series, time))
            self.present.add((series, time))
        else:
            assert refusal.code == StatusCode.OUT_OF_TTL_ERROR or isinstance(refusal, TooManySeries), refusal

    def write(self):
        series, first = f"{self.random.choice(DEVICES)}.s", self.any_time()
        for time in range(first, first + 45_000, 7_500):
            self.insert(series, time)

    def delete(self, node=None):
        pattern, first = self.random.choice(PATTERNS), self.any_time()
        last = first + self.random.choice([5_000, 100_000])
        before = self.edge.content()
        text = f"DELETE FROM {RAW}.{pattern} WHERE time >= {first} AND time <= {last}"
        if self.edge.attempt(text, node or self.random.choice(self.edge.nodes)) is None:
            named = {key for key in self.counted if matches(pattern, key[0]) and first <= key[1] <= last}
            self.at_centre -= named & before.keys()
            self.present -= named
            # A DELETE does not concern the points that have expired before.
            for key in named:
                if key in before or key[1] > self.expired:
                    del self.counted[key]
                elif any(lost.first <= key[1] <= lost.last for lost in self.lost_spans):
                    self.maybe_counted.add(key)

    def delete_at_lagging_node(self):
        """The replica has not heard of the new series below the pump."""
        edge, group = self.edge, self.edge.owner(RAW)
        late = next(node for node in edge.nodes if node not in (edge.leader(group), edge.leader()))
        capacity = late.disk.capacity_bytes
        late.disk.capacity_bytes = late.disk.used_bytes + 2_000_000
        edge.member(late, group).room.measure()
        for turn in range(16):
            self.insert("fan.s" if turn < 12 else f"pump.new{edge.now}.s", self.any_time(), edge.leader(group))
            edge.run_ms(500)
        outcome = edge.attempt(f"DELETE TIMESERIES {RAW}.pump.*", late)
        late.disk.capacity_bytes = capacity
        edge.run_ms(10_000)
        if outcome is None:
            self.note_drop("pump.*")

    def drop_series(self):
        pattern = self.random.choice(PATTERNS)
        if self.edge.attempt(f"DELETE TIMESERIES {RAW}.{pattern}", self.random.choice(self.edge.nodes)) is None:
            self.note_drop(pattern)

    def note_drop(self, pattern):
        self.dropped |= {series for series, _ in self.counted if matches(pattern, series)}
        self.present = {key for key in self.present if not matches(pattern, key[0])}

    def change_ttl(self):
        self.note_expiry()
        self.ttl_ms = None if self.ttl_ms else self.edge.now - self.any_time()
        self.edge.sql(f"SET TTL TO {RAW} {self.ttl_ms}ms" if self.ttl_ms else f"UNSET TTL TO {RAW}")

    def change_room(self):
        if self.is_full:
            self.edge.sql("DROP DATABASE root.notes")
        else:
            self.edge.sql(f"CREATE TIMESERIES root.notes.d.s INT32 ATTRIBUTES(note='{'x' * 275_000}')")
        self.is_full = not self.is_full
        self.edge.run_ms(3_000)

    def lose_file(self):
        """Points that no result has counted yet would be lost with their file, so the query catches up first."""
        if self.is_full:
            self.change_room()
        self.edge.run_ms(20_000)
        before = self.edge.content()
        first = self.any_time()
        if lost := lose_files(self.edge, RAW, MarkedSpan(first, first + 60_000)):
            self.present -= {key for key in before if lost.first <= key[1] <= lost.last} - self.edge.content().keys()
            self.lost_spans.append(lost)
            self.backups.append((lost, {key for key in self.counted if lost.first <= key[1] <= lost.last}))

    def merge(self):
        if self.backups:
            lost, saved = self.backups.pop()
            saved |= {key for key in self.counted if lost.first <= key[1] <= lost.last}
            for series, time in sorted(saved - self.edge.content().keys()):
                self.insert(series, time)
            # Like the command, it reports only the times that the present TTL has let it write.
            first = max(lost.first, self.edge.now - self.ttl_ms + 1) if self.ttl_ms else lost.first
            if first <= lost.last:
                report_refill(self.edge, RAW, MarkedSpan(first, lost.last))

    def send(self):
        self.sites.once(deletes=True)
        self.note_expiry()
        at_centre = self.sites.centre.content().keys()
        assert set() == self.at_centre - at_centre, f"points at the centre {GONE}"
        self.at_centre |= at_centre & self.edge.content().keys()

    def check(self):
        """Returns the number of results that are right."""
        points = self.edge.content().keys()
        self.note_expiry()
        assert set() == {key for key in self.present - points if key[1] > self.expired}, f"points {GONE}"
        assert points <= self.present
        right = 0
        for series in {series for series, _ in self.counted} - self.dropped:
            found = self.edge.points(f"root.fine.{series.removesuffix('.s')}")
            expected = self.possible_results(series)
            for time in {*expected, *found}:
                is_listed = any(loss.first < time + FINE_MS and time <= loss.last for loss in self.edge.queries.losses)
                is_right = found.get(time) in expected.get(time, {None})
                assert is_right or is_listed, f"the result of {series} at {time - self.edge.start} {GONE}"
                right += is_right
        return right

    def possible_results(self, series):
        """The sums that each window may have. None stands for no result."""
        results = {}
        for time in (time for own, time in self.counted if own == series):
            window = time - time % FINE_MS
            without_point = results.get(window, {None})
            results[window] = {(total or 0) + self.counted[series, time] for total in without_point}
            if (series, time) in self.maybe_counted:
                results[window] |= without_point
        return results


def matches(pattern, series):
    return Pattern.of_statement(f"{RAW}.{pattern}").matches(f"{RAW}.{series}")


def right_results(seeds, nodes=1, steps=Story.any_steps):
    right = 0
    for seed in seeds:
        story = Story(seed, nodes)
        story.play(steps(story))
        right += story.check()
    return right


@pytest.mark.long
@pytest.mark.parametrize("first", [0, *(pytest.param(first, marks=pytest.mark.long) for first in range(2, 40, 2))])
def test_nothing_goes_unless_it_was_named_or_is_listed(first):
    assert right_results([first, first + 1]) > 0


@pytest.mark.long
@pytest.mark.parametrize("first", range(40, 48, 2))
def test_the_same_holds_for_three_nodes_with_weak_reads(first):
    assert right_results([first, first + 1], nodes=3) > 0


@pytest.mark.long
def test_the_same_holds_for_many_deletes_of_series_that_are_created_again():
    assert right_results(DELETE_SEEDS, steps=Story.steps_of_deletes) > 0


def forget_incomplete_ranges(patch):
    patch.setattr(IncompleteRecord, "spans_of", lambda self, series: [])


def forget_refused_results(patch):
    patch.setattr(RefusedResults, "record", lambda self: None)


def remove_any_surplus(patch):
    patch.setattr(Copier, "_named_by", lambda self, deletes, surplus, outcome: surplus)


BUGS = {
    forget_incomplete_ranges: partial(right_results, range(40)),
    forget_refused_results: partial(right_results, range(40)),
    remove_any_surplus: partial(right_results, DELETE_SEEDS, steps=Story.steps_of_deletes),
}
"""Each planted bug, with the stories that must find it."""


@pytest.mark.parametrize("plant_bug", BUGS)
def test_a_planted_bug_still_applies(plant_bug):
    plant_bug(FitCheck())


@pytest.mark.long
@pytest.mark.parametrize("plant_bug", BUGS)
def test_a_planted_bug_is_found(plant_bug, monkeypatch):
    plant_bug(monkeypatch)
    with pytest.raises(AssertionError, match=GONE):
        BUGS[plant_bug]()
