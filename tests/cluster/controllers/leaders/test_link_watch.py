"""Which probes a node sends over a link, and what it makes of their fate."""

from types import SimpleNamespace

from iotdb_cluster.cluster.controllers.leaders.link_watch import LinkWatch
from iotdb_cluster.types.status.links import Links


class Link:
    def __init__(self):
        self.now_ms = 0
        self.round_trip_ms = 5
        self.carries_small = True
        self.carries_large = True
        self.large_count = 0
        clock = SimpleNamespace(now_ms=lambda: self.now_ms)
        context = SimpleNamespace(me=SimpleNamespace(identifier=1), clock=clock, peers=self)
        self.watch = LinkWatch(context, 2, lambda links: None)

    def probe(self, node, own, timeout_ms, on_done):
        self.now_ms += self.round_trip_ms
        on_done(Links() if self.carries_small else None)

    def probe_large(self, node, own, timeout_ms, on_done):
        self.large_count += 1
        on_done(self.carries_large)

    def run(self, rounds, *, is_suspect=False):
        """Returns whether the peer answers, and whether it is silent."""
        for _ in range(rounds):
            self.watch.begin_round(None, Links(), 1_000, is_suspect=is_suspect)
        return self.watch.is_answering, self.watch.is_silent


def test_few_probes_are_large_and_none_goes_to_a_dead_node():
    link = Link()
    assert (False, False) == link.run(0)
    link.carries_small = False
    assert (False, True) == link.run(30, is_suspect=True)
    assert 0 == link.large_count
    link.carries_small = True
    link.run(30)
    assert 3 == link.large_count


def test_the_second_lost_large_probe_makes_a_peer_silent_until_one_passes():
    link = Link()
    link.carries_large = False
    assert [(False, False), (False, True)] == [link.run(1, is_suspect=True), link.run(1)]
    link.carries_large = True
    assert (True, False) == link.run(1)


def test_a_node_that_dies_no_longer_counts_as_one_behind_a_bad_tunnel():
    link = Link()
    link.carries_large = False
    link.run(20)
    link.carries_small = False
    link.run(1)
    assert 1 == link.watch.lost_large_count


def test_the_round_trip_is_the_least_of_ten():
    link = Link()
    link.round_trip_ms = 200
    link.run(9)
    assert 0 == link.watch.round_trip_ms
    link.round_trip_ms = 900
    link.run(1)
    assert 200 == link.watch.round_trip_ms
