"""Before a replica is dropped, the majority of its group decides which history counts."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.controllers.members.replica_check import ReplicaCheck
from iotdb_cluster.errors import EntriesContradicted
from iotdb_cluster.types.formats import FORMAT_5
from iotdb_cluster.types.history import CommittedHistory, TermStart
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.membership import Membership

ME = NodeId(100)
HEARTBEAT_MS = 100
FIRST_TERM = TermStart(1, 1, 11)
SAME = CommittedHistory((FIRST_TERM, TermStart(2, 5, 22)), 9)
BEHIND = CommittedHistory(SAME.history, 7)
OTHER = CommittedHistory((FIRST_TERM, TermStart(3, 5, 33)), 9)
BEFORE_THE_SPLIT = CommittedHistory((FIRST_TERM,), 4)
EMPTY = CommittedHistory((), 0)


class Scene:
    """A replica with the history `SAME`, and one witness for each answer. Its last membership had three voters."""

    def __init__(self, answers: list[CommittedHistory | None], *, has_ended: bool = False) -> None:
        self.answers = answers
        self.now_ms = 0
        self._has_ended = has_ended
        context = SimpleNamespace(
            me=SimpleNamespace(identifier=ME),
            runtime=SimpleNamespace(journal=SimpleNamespace(format=FORMAT_5)),
            clock=SimpleNamespace(now_ms=lambda: self.now_ms),
            settings=SimpleNamespace(heartbeat_interval_ms=HEARTBEAT_MS),
            address_book=SimpleNamespace(find=lambda identifier: identifier),
            peers=SimpleNamespace(ask_history=lambda node, group, on_done: on_done(self.answers[node])),
        )
        self.check = ReplicaCheck(context)

    def allows(self) -> bool:
        membership = Membership(frozenset({ME, NodeId(0), NodeId(1)}))
        member = SimpleNamespace(group=1, raft=SimpleNamespace(committed_history=SAME, membership=membership))
        return self.check.allows(member, range(len(self.answers)), has_ended=self._has_ended)


@pytest.mark.parametrize(
    ("answers", "has_ended", "expected"),
    [
        ([SAME, None, None, None, None], False, True),
        ([BEHIND, EMPTY, None], False, False),
        ([BEHIND, EMPTY, None], True, True),
    ],
)
def test_no_majority_is_needed_without_a_contradiction(answers: list, has_ended: bool, expected: bool) -> None:
    assert expected is Scene(answers, has_ended=has_ended).allows()


@pytest.mark.parametrize(
    ("answers", "has_ended"),
    [
        ([OTHER, SAME, SAME], False),
        ([OTHER, SAME, None], False),
        ([OTHER, SAME], False),
        ([OTHER, BEHIND, EMPTY, EMPTY, EMPTY], True),
    ],
)
def test_one_diverged_witness_does_not_stop_a_node_of_the_majority(answers: list, has_ended: bool) -> None:
    assert Scene(answers, has_ended=has_ended).allows()


@pytest.mark.parametrize(
    ("answers", "has_ended"),
    [
        ([OTHER, OTHER, SAME], False),
        ([OTHER, OTHER, None], False),
        ([OTHER], False),
        ([OTHER, OTHER, EMPTY, EMPTY, EMPTY], True),
    ],
)
def test_a_node_stops_if_the_majority_contradicts_it(answers: list, has_ended: bool) -> None:
    with pytest.raises(EntriesContradicted):
        Scene(answers, has_ended=has_ended).allows()


@pytest.mark.parametrize(
    ("answers", "has_ended"),
    [
        ([OTHER, None, None], False),
        ([OTHER, BEHIND, BEHIND], False),
        ([OTHER, SAME, EMPTY, None, None], False),
        ([OTHER, BEFORE_THE_SPLIT, EMPTY, EMPTY], True),
    ],
)
def test_an_undecided_replica_is_kept_and_its_node_asks_again(answers: list, has_ended: bool) -> None:
    scene = Scene(answers, has_ended=has_ended)
    assert not scene.allows()
    scene.now_ms += HEARTBEAT_MS
    assert not scene.allows()
    scene.answers = [OTHER] + [SAME] * (len(answers) - 1)
    assert scene.allows()
    assert set() == scene.check.disputed


@pytest.mark.parametrize(
    ("answers", "disputed"),
    [([OTHER, None, None], {1}), ([OTHER, BEHIND, BEHIND], set()), ([BEHIND, EMPTY, None], set())],
)
def test_a_kept_replica_is_disputed_only_while_neither_history_has_a_majority(answers: list, disputed: set) -> None:
    scene = Scene(answers)
    assert (False, disputed) == (scene.allows(), scene.check.disputed)
