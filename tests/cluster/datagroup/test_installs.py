"""A member finds each install of its log, also if the log holds several of one move."""

from iotdb_cluster.cluster.datagroup.copies.installs import LoggedInstalls, digest_of
from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.protocol.payloads.moves import GroupStep, step_payload
from iotdb_cluster.topology.moves import MoveStep
from iotdb_cluster.types.entries import Entry

FIRST, SECOND = (GroupStep(MoveStep.INSTALL, 5, (1,), 9, content) for content in (b"files of a", b"files of b"))
OPEN = GroupStep(MoveStep.OPEN, 5, (1,))


def log_of(*steps: GroupStep) -> RaftLog:
    payloads = enumerate(map(step_payload, steps), 1)
    return RaftLog(entries=[Entry(1, index, payload.kind, payload.body) for index, payload in payloads])


def test_a_digest_chooses_the_install() -> None:
    installs = LoggedInstalls(log_of(FIRST, SECOND, OPEN))
    assert [SECOND, FIRST] == [installs.find(5, digest_of(step)) for step in (SECOND, FIRST)]
    assert installs.find(5, digest_of(OPEN)) is None
    assert installs.find(6, digest_of(FIRST)) is None


def test_a_caller_without_a_digest_gets_any_install_of_its_move() -> None:
    installs = LoggedInstalls(log_of(FIRST, SECOND))
    assert (FIRST, None) == (installs.find(5, None), installs.find(6, None))


def test_installs_that_have_left_the_log_are_forgotten() -> None:
    log = log_of(FIRST, SECOND, OPEN)
    installs = LoggedInstalls(log)
    assert [0, 1, 2] == [installs.last_up_to(index) for index in (0, 1, 3)]
    log.compact(1)
    installs.forget_dropped()
    assert installs.find(5, digest_of(FIRST)) is None and installs.has_move(5)
    log.truncate_from(2)
    installs.forget_dropped()
    assert not installs and not installs.has_move(5)
