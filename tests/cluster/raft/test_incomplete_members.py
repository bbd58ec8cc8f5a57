"""A member with a part of a snapshot votes but never leads, and its leader needs no majority to serve it."""

from iotdb_cluster.cluster.raft.events import CommitReported
from iotdb_cluster.cluster.raft.messages import TimeoutNow, Verdict, VoteRequest
from iotdb_cluster.types.history import CommittedHistory, history_of_snapshot
from iotdb_cluster.types.identity import EntryId, NodeId
from tests.cluster.raft.test_log_checks import checked_group


def test_it_neither_campaigns_nor_takes_over_until_it_is_complete():
    group = checked_group()
    group[3].set_incomplete(True)
    assert Verdict.NOT_IN_GROUP is group.receive(3, TimeoutNow(1, NodeId(1), None)).verdict
    group.time_out(3)
    assert [] == group.under_way(3, 2, VoteRequest)
    group[3].set_incomplete(False)
    group.time_out(3)
    assert group.under_way(3, 2, VoteRequest)


def test_it_elects_a_restarted_survivor_which_commits_the_awaited_entry_but_none_of_its_own_term():
    group = checked_group()
    group[3].set_incomplete(True)
    group.crash(1)
    group.restart(2)
    group.time_out(2)
    while not group[2].is_leader:
        group.deliver(2, 3, VoteRequest)
    assert group[2].commit_index < 4
    for awaited in (EntryId(1, 4), EntryId(2, 5)):
        group.step(2, CommitReported(CommittedHistory(history_of_snapshot((), awaited), awaited.index)))
        assert 4 == group[2].commit_index
