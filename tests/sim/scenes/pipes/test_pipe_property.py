"""Whatever happens to a pipe, its sides end equal, or the loss is listed."""

import os
from contextlib import ExitStack
from random import Random

import pytest

from iotdb_cluster.cluster.metagroup.losses import LossCause
from tests.sim.cluster.two_sites import SOURCE, TARGET, Site, TwoSites

FIRST = int(os.environ.get("FIRST", "1"))
SERIES = [f"d{device}.{name}" for device in range(4) for name in "ab"]
TTL_MS, LATE_MS = 60_000, 20_000


class History:
    """Random writes, deletes and faults, and a model of what the centre must have afterwards."""

    def __init__(self, seed, nodes, steps):
        self.random = Random(f"pipe/{seed}")
        self.sites = TwoSites(Site(SOURCE, nodes, f"edge/{seed}"), Site(TARGET, nodes, f"centre/{seed}"))
        self.edge, self.steps_left = self.sites.edge, steps
        self.has_ttl, self.deletes = self.random.random() < 0.6, self.random.random() < 0.8
        self.may_lose = self.has_ttl and self.random.random() < 0.4
        self.values = {}
        """The last acknowledged value of each point that the edge has not lost by DELETE."""
        self.deleted = {}
        """For the points that it has lost so: whether they were about to expire instead."""
        self.ends = []
        """What ends each fault that lasts."""

    def run(self):
        for series in SERIES[:5]:
            self.write(series, range(self.edge.start, self.edge.now, 47_000))
        self.sites.fate = lambda method: self.random.choice([None] * 12 + ["request", "answer", "delays"])
        while self.steps_left:
            self.sites.play(self.life_of_sender(), deletes=self.deletes)
        self.end_faults()
        self.sites.fate = lambda method: None
        self.sites.once(deletes=self.deletes)
        self.sites.deliver_delayed()
        self.judge()

    def life_of_sender(self):
        yield 0.1  # Its first step creates the pipe.
        if self.has_ttl and not self.edge.leader().node.cluster.state.ttls:
            self.edge.sql(f"SET TTL TO {SOURCE} {TTL_MS}ms")
        while self.steps_left:
            self.steps_left -= 1
            actions = [self.write_some] * 6 + [self.delete_some] * 2 + [self.begin_fault, self.end_faults] * 2
            self.random.choice([*actions, self.move, self.sites.deliver_delayed])()
            yield self.random.choice([0.003, 0.02, 0.3, 2, 6])
            if self.random.random() < 0.04:
                return

    def write(self, series, times):
        value = self.random.randrange(10_000) / 100
        self.edge.put(series, times, value)
        for time in times:
            self.values[series, time] = value
            self.deleted.pop((series, time), None)

    def write_some(self):
        second = self.edge.now // 1_000 * 1_000
        times = range(second - LATE_MS if self.has_ttl else self.edge.start, second + 5_000, 1_000)
        self.write(self.random.choice(SERIES), self.random.sample(times, self.random.randint(1, 20)))

    def delete_some(self):
        series = self.random.choice(sorted({series for series, _ in self.values}))
        last = self.edge.now - self.random.choice([0, 5_000, 30_000])
        first = last - self.random.choice([3_000, 40_000, 3_600_000])
        device, _, name = series.partition(".")
        present = {time for time, _ in self.edge.rows(f"SELECT {name} FROM {SOURCE}.{device}")}
        self.edge.delete(series, first, last)
        for time in present.intersection(range(first, last + 1)):
            self.deleted[series, time] = self.has_ttl and time < self.edge.now - TTL_MS + 1_000

    def begin_fault(self):
        if self.ends:
            return
        site, fault = self.random.choice([self.edge, self.sites.centre]), self.random.choice(["link", "leader", "disk"])
        if fault == "leader" and site.knobs.nodes > 1:
            leader = site.leader(self.random.choice([site.member(site.leader()).group, site.owner(site.database)]))
            site.crash(leader)
            self.ends.append(leader.start)
            return
        self.sites.is_link_up = False
        self.ends.append(lambda: setattr(self.sites, "is_link_up", True))
        if fault == "disk" and self.may_lose:
            stack = ExitStack()
            stack.enter_context(self.edge.low_disk())
            self.ends.append(stack.close)

    def end_faults(self):
        while self.ends:
            self.ends.pop()()

    def move(self):
        site = self.random.choice([self.edge, self.sites.centre])
        if site.knobs.nodes > 1 and site.database in site.leader().node.cluster.state.databases:
            site.sql(f"ALTER DATABASE {site.database} WITH DATA_REGION_GROUP_NUM={self.random.randint(1, 3)}")

    def judge(self):
        at_centre, losses = self.sites.centre.content(), self.edge.losses()
        assert {loss.cause for loss in losses} <= ({LossCause.EXPIRED_UNSENT} if self.may_lose else set())
        assert at_centre.keys() <= self.values.keys()
        for point, value in self.values.items():
            if any(loss.first <= point[1] <= loss.last for loss in losses):
                continue
            if point not in self.deleted:
                assert value == at_centre.get(point), point
            elif self.deletes and not self.deleted[point]:
                assert point not in at_centre
        assert [] == self.sites.verify(deletes=self.deletes)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "nodes"), [(1, 1), *(pytest.param(*case, marks=pytest.mark.long) for case in ((2, 1), (3, 3)))]
)
def test_the_sides_end_equal_or_the_loss_is_listed(seed, nodes):
    History(seed, nodes, steps=50).run()


@pytest.mark.long
@pytest.mark.parametrize(
    "seed", [12, 19, *(pytest.param(100 * FIRST + number, marks=pytest.mark.search) for number in range(18))]
)
def test_the_same_holds_for_longer_histories(seed):
    History(seed, nodes=1 if seed % 3 == 0 else 3, steps=120).run()
