"""Shortens the start of a new cluster whose nodes run in this process.

Left alone, the meta group waits for an election timeout, and then each data group does. If another member than its
header wins, the hand-over takes two more. The timeouts must stay long, because nodes that share an interpreter stall.
The simulator and the tests with real processes start their clusters without this help.
"""

from contextlib import contextmanager
from unittest.mock import patch

from iotdb_cluster.cluster.replication.raft_member import RaftMember

HEARTBEATS_UNTIL_CAMPAIGN = 4
"""By then, the other members usually exist. If they do not, the usual timeouts elect a leader."""


@contextmanager
def early_first_elections():
    """One member of each new group campaigns early. The election itself is the real one."""
    initialize = RaftMember.__init__

    def initialize_with_early_timer(member, context, group, header, raft):
        if raft.term == 0 and raft.membership is not None and raft.me == _first_candidate(header, raft):
            is_whole_cluster = header is None and len(raft.membership.voters) == 1
            wait_ms = 0 if is_whole_cluster else HEARTBEATS_UNTIL_CAMPAIGN * context.settings.heartbeat_interval_ms
            raft._election_deadline_ms = min(raft._election_deadline_ms, context.clock.now_ms() + wait_ms)
        initialize(member, context, group, header, raft)

    with patch.object(RaftMember, "__init__", initialize_with_early_timer):
        yield


def _first_candidate(header, raft):
    return min(raft.membership.voters) if header is None else header.identifier
