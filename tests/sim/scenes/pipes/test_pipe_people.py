"""People run a main site and its standby, and take their steps in any order. Three rules hold at each run of a pipe.

Each written value is the next number, so the larger of two values is the newer one. A tag counts as one more point.
"""

import os
import re
from contextlib import suppress
from random import Random

import pytest

from iotdb_cluster.apps.pipe import verification
from iotdb_cluster.apps.pipe.conflicts import Conflicts
from iotdb_cluster.apps.pipe.gaps import Gaps
from iotdb_cluster.apps.pipe.saved_values import LABELS_FILE, SavedValues
from iotdb_cluster.types.pipes import PipeRefused
from iotdb_cluster.types.spans import ALL_TIMES
from tests.sim.bugs.fit import FitCheck
from tests.sim.cluster.two_sites import TwoSites, saved_points

FIRST = int(os.environ.get("FIRST", "1"))
SERIES = ["d0.a", "d0.b", "d1.a"]
DAY_MS = 86_400_000
TTL_MS = 6 * DAY_MS
TAG = 0
"""The time that stands for the tag of a series."""
SETTLE_S = 11
"""Two rounds of the expiry."""

LAST_COPY = "the pipe has removed a last copy"
SILENT_GAP = "a gap is neither mended nor listed"
FALSE_PROOF = "the proof says more than it has compared"


def values_of(site):
    return site.content() | {(series, TAG): float(unit) for series, unit in site.tags().items()}


def has_ttl(site):
    return bool(site.leader().node.cluster.state.ttls)


class People:
    def __init__(self, seed, directory):
        self.random = Random(f"people/{seed}")
        self.directory = directory
        self.sites = TwoSites()
        self.main, self.standby = self.sites.edge, self.sites.centre
        self.active = self.main
        # No wrong clock moves the border of the TTL across one of these times.
        self.recent_times = [self.main.start + 100 * number for number in range(4)]
        self.old_times = [time - 2 * TTL_MS for time in self.recent_times]
        self.true_offsets_ms = {site: site.nodes[0].clock.wall_offset_ms for site in (self.main, self.standby)}
        self.newest = 0.5
        self.deleted_until = {}
        """For each point, the newest value at the time of its last DELETE."""
        self.backups = {}
        self.restored = set()
        """The points and values that have come from a backup, which is another copy of them."""
        self.may_sender_stray = False

    def run(self, steps):
        for _ in range(5):
            self.write()
        self.send()
        for site in (self.main, self.standby):
            self.back_up(site)
        self.sites.fate = lambda method: self.random.choice([None] * 60 + ["request", "answer"])
        of_a_site = [self.back_up, self.restore, self.delete_series, self.change_ttl, self.change_clock]
        others = [self.write] * 5 + [self.send] * 3 + [self.tag, self.switch] * 2 + [self.delete, self.mend, self.prove]
        for _ in range(steps):
            step = self.random.choice(of_a_site + others)
            sites = [self.random.choice([self.main, self.standby])] if step in of_a_site else []
            print(step.__name__, *(site.database for site in sites))
            step(*sites)
            # Otherwise the next failover or restore would usually mend a gap before a rule has looked at it.
            if sites and self.random.random() < 0.5:
                self.send()

    # -- what people do to one site ------------------------------------------------------------------------------------

    def write(self):
        self.newest += 1
        times = self.recent_times + ([] if has_ttl(self.active) else self.old_times)
        self.active.put(self.random.choice(SERIES), self.random.sample(times, 3), self.newest)

    def tag(self):
        if series := self.some_series(self.active):
            self.newest += 1
            self.active.tag(series, self.newest)

    def delete(self):
        if series := self.some_series(self.active):
            time = self.random.choice(self.recent_times + self.old_times)
            self.active.delete(series, time, time)
            self.deleted_until[series, time] = self.newest

    def delete_series(self, site):
        if series := self.some_series(site):
            site.sql(f"DELETE TIMESERIES {site.database}.{series}")
            self.deleted_until[series, TAG] = self.newest

    def some_series(self, site):
        return self.random.choice(sorted({series for series, _ in site.content()}) or [None])

    def back_up(self, site):
        self.backups[site] = site.content(), site.tags(), site.disks()

    def restore(self, site):
        content, tags, disks = self.backups[site]
        if self.random.random() < 0.5:
            site.go_back_to(disks)
            self.sites.sleep(SETTLE_S)
        else:
            site.restore(content)
            for series in sorted(tags.keys() & {series for series, _ in content}):
                site.tag(series, tags[series])
        self.restored |= values_of(site).items()
        # A restored standby has forgotten the failover. The manual says to disable the sender.
        self.may_sender_stray &= site is self.main

    def change_ttl(self, site):
        """Half of the changes are mistakes, which are taken back at once."""
        for _ in range(self.random.choice([1, 2])):
            site.sql(f"UNSET TTL TO {site.database}" if has_ttl(site) else f"SET TTL TO {site.database} {TTL_MS}ms")
            self.sites.sleep(SETTLE_S)

    def change_clock(self, site):
        """A step of a day also starts the daily comparison."""
        site.nodes[0].clock.wall_offset_ms = self.true_offsets_ms[site] + self.random.choice(
            [-DAY_MS, 0, DAY_MS, 2 * DAY_MS]
        )
        self.sites.sleep(31)

    # -- the recipes of docs/pipes.md and docs/standby.md --------------------------------------------------------------

    def send(self, **options):
        if self.active is self.main:
            try:
                self.pipe(deletes=True, **options)
            except PipeRefused:
                self.pipe(deletes=True, may_adopt=True, **options)
        elif self.may_sender_stray:
            with suppress(PipeRefused):
                self.pipe(deletes=True)
            self.drop("ulm", self.standby)

    def mend(self):
        self.send(**self.random.choice([{"repairs": True}, {"overwrite": self.directory}]))

    def switch(self):
        if self.active is self.main:
            self.may_sender_stray = bool(self.standby.rows("SHOW PIPES"))
            self.drop("ulm", self.standby)
            self.active = self.standby
            return
        self.pipe(deletes=True, may_adopt=True)
        self.drop("ulm", self.standby, self.main)
        self.sites.turn_round()
        self.pipe(name="back", deletes=True, overwrite=self.directory)
        self.write()
        self.pipe(name="back", deletes=True)
        assert [] == self.sites.verify(), SILENT_GAP
        self.drop("back", self.standby, self.main)
        self.sites.turn_round()
        self.active = self.main

    def drop(self, name, *sites):
        for site in sites:
            site.sql(f"DROP PIPE IF EXISTS {name}")

    # -- the rules -----------------------------------------------------------------------------------------------------

    def pipe(self, **options):
        at_edge = values_of(self.sites.edge)
        before = values_of(self.sites.centre)
        losses = self.sites.once(**options).losses
        after = values_of(self.sites.centre)
        copies = self.restored | self.saved() | at_edge.items()
        for point, value in before.items() - copies:
            is_asked_for = value <= self.deleted_until.get(point, 0) or self.is_too_old(point)
            assert value <= after.get(point, 0) or is_asked_for, (LAST_COPY, point)
        for point, _ in at_edge.items() - after.items():
            series, time = point
            is_listed = any(loss.first <= time <= loss.last and series in loss.detail for loss in losses)
            assert (is_listed and point in after) or self.is_too_old(point), (SILENT_GAP, point)

    def prove(self):
        self.sites.sleep(SETTLE_S)
        at_edge = self.main.content()
        compared = {(point, value) for point, value in values_of(self.main).items() if not self.is_too_old(point)}
        skipped = sum(map(self.is_too_old, at_edge))
        verdict = self.sites.verdict()
        assert (len(at_edge) - skipped, skipped) == (verdict.points, verdict.skipped_points), FALSE_PROOF
        assert verdict.differences or compared <= values_of(self.standby).items(), FALSE_PROOF

    def is_too_old(self, point):
        return point[1] in self.old_times and has_ttl(self.sites.centre)

    def saved(self):
        points = {((series, time), value) for series, time, value in saved_points(self.directory)}
        statements = "".join(path.read_text() for path in self.directory.glob(LABELS_FILE))
        tags = re.findall(r"(d\d\.\w) UPSERT TAGS\('unit'='(.*)'\)", statements)
        return points | {((series, TAG), float(unit)) for series, unit in tags}


@pytest.mark.slow
@pytest.mark.long
def test_no_step_of_a_pipe_or_a_recipe_breaks_a_rule(tmp_path):
    People(1, tmp_path).run(steps=60)


@pytest.mark.long
@pytest.mark.parametrize(
    "seed", [2, 3, *(pytest.param(100 * FIRST + number, marks=pytest.mark.search) for number in range(18))]
)
def test_the_same_holds_for_longer_histories(seed, tmp_path):
    People(seed, tmp_path).run(steps=120)


BUGS = [
    (LAST_COPY, Conflicts, "protected_within", lambda self, key, times: []),
    (LAST_COPY, Conflicts, "_protects_labels", lambda self, key: False),
    (LAST_COPY, SavedValues, "add_rows", lambda self, rows: None),
    (SILENT_GAP, Gaps, "before_creating", lambda self, keys: None),
    (SILENT_GAP, Gaps, "follow_centre_expiry", lambda self: None),
    (FALSE_PROOF, verification, "_divided_by", lambda refused: [ALL_TIMES]),
]


@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug[2])
def test_a_planted_bug_still_applies(bug):
    FitCheck().setattr(*bug[1:])


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug[2])
def test_a_planted_bug_is_found(bug, tmp_path_factory, monkeypatch):
    def search():
        for seed in range(1, 10):
            People(seed, tmp_path_factory.mktemp("saved")).run(steps=120)

    monkeypatch.setattr(*bug[1:])
    with pytest.raises(AssertionError, match=bug[0]):
        search()
