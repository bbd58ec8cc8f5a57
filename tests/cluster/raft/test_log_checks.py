"""A follower compares its log with the history of its leader. Only its own log can make it stop."""

import pytest

from iotdb_cluster.cluster.controllers.members.unfit import cause_and_remedy
from iotdb_cluster.cluster.raft.effects import PeerDiverged, ReadConfirmed
from iotdb_cluster.cluster.raft.events import CommitReported, SnapshotInstalled
from iotdb_cluster.cluster.raft.messages import AppendRequest, Heartbeat, LogCheck, Verdict
from iotdb_cluster.errors import EntriesContradicted, EntriesForgotten, MalformedInput
from iotdb_cluster.types.history import HISTORY_MAX_TERMS, CommittedHistory, TermStart, decode_history, encode_history
from iotdb_cluster.types.identity import EntryId, HardState, LeftMark, NodeId
from tests.cluster.raft.group import BOOTSTRAP, Group, entry


def checked_group() -> Group:
    """1 leads in term 1, and all have committed the entries up to 4."""
    group = Group(1, 2, 3)
    group.elect(1)
    group.propose(1, "a", "b")
    group.beat(1)
    group.beat(1)
    assert 4 == group[3].commit_index
    return group


def notice(group: Group, *, term: int = 1, follower: int = 3, forgotten: int = 0) -> Heartbeat:
    return Heartbeat(term, NodeId(1), 0, check=LogCheck(NodeId(follower), group[1].log.history, forgotten))


def test_a_notice_stops_only_the_member_whose_log_confirms_it() -> None:
    group = checked_group()
    assert Verdict.AGREE is group.receive(3, notice(group, forgotten=4)).verdict
    group.add(3, term=1)
    assert Verdict.STALE_TERM is group.receive(3, notice(group, term=0, forgotten=4)).verdict
    assert Verdict.NOT_IN_GROUP is group.receive(3, notice(group, follower=9, forgotten=4)).verdict
    with pytest.raises(EntriesForgotten, match="up to 4, but its log ends at 0"):
        group.receive(3, notice(group, forgotten=4))


@pytest.mark.parametrize(("reported", "expected"), [(3, 3), (4, 4), (9, 4)])
def test_a_restarted_member_commits_what_it_has_of_a_reported_commit(reported: int, expected: int) -> None:
    group = checked_group()
    group.restart(3)
    group.step(3, CommitReported(CommittedHistory(group[1].log.history, reported)))
    assert expected == group[3].commit_index


@pytest.mark.parametrize("change", [{"term": 2}, {"nonce": 77}, {"index": 5}], ids=str)
def test_a_reported_commit_counts_only_if_its_history_leads_to_the_same_entry(change: dict[str, int]) -> None:
    group = checked_group()
    group.restart(3)
    before, last = group[3].commit_index, group[1].log.history[-1]
    other = TermStart(**{"term": last.term, "index": last.index, "nonce": last.nonce, **change})
    group.step(3, CommitReported(CommittedHistory((other,), 9)))
    assert before == group[3].commit_index < 4


def test_a_replica_that_was_made_again_has_forgotten_nothing() -> None:
    group = checked_group()
    group.add(3, mark=LeftMark(HardState(1), EntryId(1, 4)))
    assert Verdict.AGREE is group.receive(3, notice(group, forgotten=4)).verdict


def test_a_leader_that_has_resumed_from_a_snapshot_of_its_memory_stops() -> None:
    group = checked_group()
    group.receive(2, AppendRequest(1, EntryId(1, 4), (entry(1, 5, "first"),)))
    group.propose(1, "second")
    with pytest.raises(EntriesForgotten, match="that it sent to node 2") as stop:
        group.deliver(1, 2, AppendRequest)
    assert "--from-dir /data" in cause_and_remedy(stop.value, "/data")


def test_a_resumed_leader_stops_before_it_confirms_a_read_even_if_the_follower_has_compacted_its_log() -> None:
    group = checked_group()
    group.receive(2, AppendRequest(1, EntryId(1, 4), tuple(entry(1, index) for index in range(5, 10))))
    group.receive(2, Heartbeat(1, NodeId(1), 9))
    group.compact(2, 8)
    group.read(1)
    with pytest.raises(EntriesForgotten, match="that it sent to node 2") as stop:
        group.deliver(1, 2, Heartbeat)
    assert [] == group.members[1].of(ReadConfirmed)
    assert "--from-dir /data" in cause_and_remedy(stop.value, "/data")


def test_a_longer_log_of_an_earlier_term_does_not_stop_a_leader() -> None:
    group = checked_group()
    group.receive(3, AppendRequest(1, EntryId(1, 4), tuple(entry(1, index) for index in range(5, 10))))
    group.restart(1, 2)
    group.wait(group[1].settings.election_timeout_min_ms, 2)
    group.elect(1, 1, 2)
    group.run(1_000)
    assert group[1].is_leader
    assert group[1].last_id == group[3].last_id


def test_a_leader_that_stood_still_while_the_majority_went_another_way_stops_nobody() -> None:
    group = checked_group()
    for number in (2, 3):
        group.add(
            number, snapshot=BOOTSTRAP, membership=group.membership, entries=[entry(1, 2), entry(1, 3), entry(1, 4)]
        )
    group[1].progress[NodeId(3)].require_check()
    for _ in range(9):
        group.beat(1)
    assert [] == group.members[1].of(PeerDiverged)


def test_a_snapshot_does_not_replace_entries_that_were_committed_before_the_start() -> None:
    group = checked_group()
    group.members[3].disk.commit_index = 4
    group.restart(3)
    with pytest.raises(EntriesContradicted):
        group.step(3, SnapshotInstalled(EntryId(2, 3), group.membership))


def test_a_member_that_is_filled_by_a_snapshot_takes_the_history_of_its_leader() -> None:
    group = checked_group()
    group.add(3)
    group.receive(3, notice(group))
    group.step(3, SnapshotInstalled(EntryId(1, 4), group.membership))
    assert group[1].log.history == group[3].log.history


def test_only_the_last_terms_are_sent() -> None:
    history = tuple(TermStart(term, term, 7) for term in range(1, 1_000))
    assert history[-HISTORY_MAX_TERMS:] == decode_history(encode_history(history))


@pytest.mark.parametrize("data", [b"x", bytes(48), bytes(24 * (HISTORY_MAX_TERMS + 1))], ids=["cut", "order", "long"])
def test_a_malformed_history_is_refused(data: bytes) -> None:
    with pytest.raises(MalformedInput):
        decode_history(data)


def with_uncommitted_entry() -> Group:
    """As `checked_group`; 3 also has the entry 5, and does not know whether it is committed."""
    group = checked_group()
    assert Verdict.AGREE is group.receive(3, AppendRequest(1, EntryId(1, 4), (entry(1, 5),))).verdict
    return group


@pytest.mark.parametrize(
    ("term", "other", "verdict"),
    [
        pytest.param(2, entry(2, 5), Verdict.AGREE, id="the first uncommitted entry is replaced"),
        pytest.param(2, entry(2, 4), Verdict.DIVERGED, id="the last committed entry is not"),
        pytest.param(2, entry(1, 5, "other"), Verdict.DIVERGED, id="an earlier term has two versions of an entry"),
        pytest.param(1, entry(1, 5, "other"), Verdict.WRITTEN_TWICE, id="this term has two versions of an entry"),
        pytest.param(1, entry(1, 5), Verdict.AGREE, id="the same entry comes again"),
    ],
)
def test_an_append_that_overlaps_the_log(term: int, other, verdict: Verdict) -> None:
    group = with_uncommitted_entry()
    before = group[3].log.entries(4, 5)
    assert verdict is group.receive(3, AppendRequest(term, EntryId(1, other.index - 1), (other,))).verdict
    assert ((before[0], other) if verdict is Verdict.AGREE else tuple(before)) == tuple(group[3].log.entries(4, 5))


def test_a_difference_after_equal_entries_counts_and_is_remembered_for_the_next_check() -> None:
    group = with_uncommitted_entry()
    entries = (*group[3].log.entries(4, 4), entry(1, 5, "other"))
    assert Verdict.DIVERGED is group.receive(3, AppendRequest(2, EntryId(1, 3), entries)).verdict
    assert Verdict.DIVERGED is group.receive(3, notice(group, term=2)).verdict
    told = Heartbeat(2, NodeId(1), 0, check=LogCheck(NodeId(3), group[1].log.history, 0, has_diverged=True))
    with pytest.raises(EntriesContradicted):
        group.receive(3, told)
