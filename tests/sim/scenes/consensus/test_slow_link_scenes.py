"""A slow link makes a transfer slow, and nothing else (docs/internals/consensus.md, "Slow links")."""

from dataclasses import replace
from random import Random

import pytest

from iotdb_cluster.clock import RequestProgress
from iotdb_cluster.cluster.controllers.leaders.link_watch import LinkWatch
from iotdb_cluster.cluster.controllers.leaders.pause import FIRST_PAUSE_MS, GROWTH
from iotdb_cluster.cluster.controllers.moves.planner import MovePlanner
from iotdb_cluster.cluster.raft.progress import Progress
from iotdb_cluster.cluster.replication.raft_member import RaftMember
from iotdb_cluster.errors import RequestError
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.status.links import LARGE_PROBE_BYTES
from iotdb_cluster.types.status.report import Report
from tests.sim.cluster.calls import Connection
from tests.sim.cluster.scheduler import MS
from tests.sim.cluster.slow_disk_scene import SlowDiskScene

pytestmark = pytest.mark.slow
long = pytest.mark.long

KBIT = 400


class LinkScene(SlowDiskScene):
    """`header` leads the group of `database`, and `follower` and `third` are the other nodes."""

    def begin(self):
        super().begin()
        self.header, self.follower, self.third = self.nodes
        self.group = self.header.node.context.me.identifier
        self.database = next(path for path, group in self.owners().items() if group == self.group)
        self.text_count = 0
        assert self.write_text(self.header, 10) is None
        return self

    @property
    def now_ms(self):
        return self.scheduler.now_us // MS

    def limit(self, *nodes):
        for node in nodes:
            self.network.limit_rate(node.place, KBIT)

    def write_text(self, node, size_bytes, database=None):
        """The error of the write, or None."""
        self.text_count += 1
        text = Random(self.text_count).randbytes(size_bytes // 2).hex()
        device = f"{database or self.database}.camera"
        outcome = self.attempt(f"INSERT INTO {device}(time, picture) VALUES ({self.text_count}, '{text}')", node)
        return outcome if isinstance(outcome, RequestError) else None

    def problems(self, *nodes):
        reports = [Report.from_json(node.node.report().to_json()) for node in nodes]
        return {each.kind: each.message for each in find_problems(HealthSurvey(reports))}


def play_large_write():
    """Forwarding and replication each take longer than any timeout."""
    scene = LinkScene().begin()
    scene.limit(*scene.nodes)
    terms = scene.terms()
    assert scene.write_text(scene.follower, 700_000) is None, "the write fails"
    scene.settle()
    assert terms == scene.terms(), "there was an election"
    return scene


@pytest.mark.long
def test_a_large_write_crosses_each_slow_link_once_and_without_an_election():
    scene = play_large_write()
    heartbeat_bytes = 350_000
    probe_bytes = 12 * LARGE_PROBE_BYTES
    assert scene.network.downlinks[scene.third.place].carried_bytes < 1.1 * 700_000 + heartbeat_bytes + probe_bytes
    assert "0.7 MB of log took" in scene.problems(*scene.nodes)["link_slow"]


@long
@pytest.mark.parametrize(
    ("owner", "name"), [(Connection, "_progressed"), (Progress, "note_bytes_moved"), (RequestProgress, "note")]
)
def test_planted_bugs_are_found_if_progress_does_not_count(monkeypatch, owner, name):
    monkeypatch.setattr(owner, name, lambda *arguments: None)
    with pytest.raises(AssertionError, match=r"the write fails|there was an election"):
        play_large_write()


def test_a_leader_that_dies_in_a_slow_transfer_is_replaced_as_fast_as_ever():
    scene = LinkScene().begin()
    scene.limit(scene.header)
    scene.scheduler.after(7_000 * MS, lambda: scene.crash(scene.header))
    assert scene.write_text(scene.header, 700_000) is not None
    scene.until(lambda: scene.group in scene.led_by(scene.follower) + scene.led_by(scene.third), 2 * scene.short_ms)


def read_at_a_node_that_is_behind():
    scene = LinkScene().begin()
    scene.limit(scene.follower)
    assert scene.write_text(scene.header, 700_000) is None
    began_ms = scene.now_ms
    for expected in (3, 4):
        assert scene.write_text(scene.third, 10) is None
        counted = scene.attempt(f"SELECT count(picture) FROM {scene.database}.camera", scene.follower)
        assert [expected] == counted.columns[0].values.tolist(), "the read is stale"
    assert scene.now_ms - began_ms < 2_000, "the reads wait for the link"


def test_a_node_that_is_behind_answers_strong_reads_through_the_leader():
    read_at_a_node_that_is_behind()


@long
def test_a_planted_bug_is_found_if_such_a_node_reads_its_own_replica(monkeypatch):
    async def applies_soon(self, index, deadline):
        return True

    monkeypatch.setattr(RaftMember, "applies_soon", applies_soon)
    with pytest.raises(AssertionError, match="the read is stale"):
        read_at_a_node_that_is_behind()


def play_tunnel():
    scene = LinkScene().begin()
    scene.network.drops_large.add(scene.header.place)
    began_ms = scene.now_ms
    while scene.write_text(scene.follower, 3_000) is not None:
        assert scene.now_ms - began_ms < 30_000, "writes do not resume"
    scene.run_ms(10_000)
    terms = scene.terms()
    for _ in range(10):
        assert [None, None] == [scene.write_text(node, 3_000) for node in (scene.follower, scene.third)]
        scene.run_ms(5_000)
    assert (terms, []) == (scene.terms(), scene.led_by(scene.header))
    return scene


@pytest.mark.long
def test_a_header_whose_link_drops_large_packets_leads_nothing_until_the_link_is_repaired():
    scene = play_tunnel()
    for asked in ([scene.follower, scene.third], [scene.header], scene.nodes):
        problems = scene.problems(*asked)
        assert "10.0.0.1:9003 has a link to" in problems["link_drops_packets"]
        assert not {"node_silent", "partly_cut_off"} & problems.keys()
    for node in (scene.follower, scene.third):
        assert not node.node.parts().reachability.pause.is_running(node.clock.now_ms()), "a healthy node is blamed"
    scene.network.heal()
    scene.until(lambda: scene.group in scene.led_by(scene.header), FIRST_PAUSE_MS + 10_000)
    assert {} == scene.problems(*scene.nodes)


def test_a_link_that_drops_only_jumbo_frames_is_noticed(monkeypatch):
    monkeypatch.setattr("tests.sim.cluster.network.PACKET_BYTES", 8_900)
    scene = LinkScene().begin()
    scene.network.drops_large.add(scene.header.place)
    scene.run_ms(20_000)
    assert "10.0.0.1:9003 has a link to" in scene.problems(*scene.nodes)["link_drops_packets"]
    assert [] == scene.led_by(scene.header)


def test_such_a_header_gives_up_a_target_that_cannot_get_its_last_entry():
    """Nothing waits for a commit, so the leader sees no stall. It prefers the target with the lowest identifier."""
    scene = LinkScene().begin()
    behind, level = sorted([scene.follower, scene.third], key=lambda node: node.node.context.me.identifier)
    scene.network.drops_large.add(behind.place)
    assert scene.write_text(scene.header, 3_000) is None
    scene.network.drops_large.add(scene.header.place)
    scene.network.drops_large.remove(behind.place)
    scene.until(lambda: scene.group in scene.led_by(level), 30_000)
    assert scene.write_text(behind, 3_000) is None


@long
def test_a_planted_bug_is_found_if_all_probes_are_small(monkeypatch):
    monkeypatch.setattr(LinkWatch, "_send_large", lambda *arguments: None)
    with pytest.raises(AssertionError, match="writes do not resume"):
        play_tunnel()


@long
def test_a_header_that_loses_its_group_again_waits_longer_but_still_takes_a_group_that_needs_it():
    scene = LinkScene().begin()

    def lose_the_group():
        scene.header.pause()
        scene.run_ms(4_000)
        scene.header.resume()
        scene.run_ms(100)
        return scene.now_ms

    for pause_ms in (FIRST_PAUSE_MS, GROWTH * FIRST_PAUSE_MS):
        lost_at_ms = lose_the_group()
        scene.until(lambda: scene.group in scene.led_by(scene.header), pause_ms + 10_000)
        assert scene.now_ms - lost_at_ms >= pause_ms - 100
    lose_the_group()
    leader = scene.leader(scene.group)
    other = next(node for node in (scene.follower, scene.third) if node is not leader)
    scene.crash(other)
    assert scene.write_text(leader, 10) is None
    scene.crash(leader)
    other.start()  # It lacks the last write.
    scene.until(lambda: scene.group in scene.led_by(scene.header), 10_000)


def play_slow_move(monkeypatch):
    """The move takes far longer than its timeout. With one replica, no member of its target has the files already."""
    aborted = []
    abort = MovePlanner._abort
    monkeypatch.setattr(MovePlanner, "_abort", lambda *arguments: aborted.append(abort(*arguments)))
    scene = LinkScene(replica_num=1)
    scene.growing.moves = replace(scene.growing.moves, timeout_s=5)
    for node in scene.nodes:
        node.moves = scene.growing.moves
    scene.begin()
    monkeypatch.setattr("iotdb_cluster.cluster.controllers.moves.move_files.PULL_BYTES", 20_000)
    databases = [f"root.hall{number}" for number in range(8)]
    for database in databases:
        scene.write_until_taken(database)  # The databases of this client are not spread, so they move with their slots.
        assert scene.write_text(scene.header, 1_200_000, database) is None
    scene.sql("FLUSH")
    scene.limit(*scene.nodes)
    scene.add()
    scene.run_ms(5_000)
    scene.run_while(lambda: not aborted and scene._objection() is not None, 300_000)
    assert not aborted, "a move that advances was aborted"
    scene.balanced()
    assert sum(wire.carried_bytes for wire in scene.network.uplinks.values()) > 1_000_000, "too little has moved"
    for database in databases:
        assert 1 == len(scene.sql(f"SELECT picture FROM {database}.camera"))


@long
def test_a_move_is_not_aborted_while_its_files_arrive(monkeypatch):
    play_slow_move(monkeypatch)


@long
def test_a_planted_bug_is_found_if_the_age_of_a_move_counts(monkeypatch):
    monkeypatch.setattr(MovePlanner, "_is_advancing", lambda *arguments: False)
    with pytest.raises(AssertionError, match="was aborted"):
        play_slow_move(monkeypatch)
