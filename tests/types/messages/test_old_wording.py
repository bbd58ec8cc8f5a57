"""Released nodes and clients recognise some errors by their words, so these words never change."""

from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.replication.runtime import unknown_group
from iotdb_cluster.errors import WARNING, BlockMustBeSplit, ErrorKind, NoReplica, SlotMoving
from iotdb_cluster.server.query.context import QueryTooLong
from iotdb_cluster.server.query.scan.slot_checks import check_held
from iotdb_cluster.server.services.peers.error_kinds import typed_error
from iotdb_cluster.types.block import must_be_divided
from iotdb_cluster.types.messages import old_wording
from iotdb_cluster.types.status.report import NO_ANSWER_YET

MESSAGES_OF_FORMAT_4 = [
    (702, "slot 7 is not read in the data group of header 5", SlotMoving),
    (702, "slot 7 has left the data group of header 5", SlotMoving),
    (702, "move 3 took slots from the data group of header 5", SlotMoving),
    (400, "root.a.d.s is not held by the data group of header 5 but by that of 6", SlotMoving),
    (400, "this node is not a member of the data group of header 5", NoReplica),
    (312, "this block must be divided by storage groups; it had no effect", BlockMustBeSplit),
    (701, "no rows within 9 ms (query_timeout_ms or the client's timeout): ask for less at once", QueryTooLong),
]


def test_the_words_are_those_of_the_releases():
    assert {
        "SLOT": "slot",
        "MOVE": "move",
        "NOT_HELD": "is not held by the data group",
        "NOT_A_MEMBER": "this node is not a member of",
        "MUST_BE_DIVIDED": "this block must be divided",
        "QUERY_TIMEOUT": "query_timeout_ms",
        "QUERY_KILLED": "KILL QUERY stopped this query",
        "BELOW_SERIES": "lies below the series",
        "NEEDS_QUOTES": "is not a valid TEXT value",
    } == {name: words for name, words in vars(old_wording).items() if name.isupper()}
    assert ("warning: ", "no answer yet") == (WARNING, NO_ANSWER_YET)


def test_the_numbers_of_the_kinds_stay():
    sent = {"NO_REPLICA": 101, "SLOT_MOVED": 102, "QUERY_TIMED_OUT": 103, "BLOCK_MUST_BE_SPLIT": 104}
    assert sent.items() <= {kind.name: kind.value for kind in ErrorKind}.items()


@pytest.mark.parametrize(("code", "message", "expected"), MESSAGES_OF_FORMAT_4)
def test_an_error_is_recognised_by_its_old_words_or_by_its_kind(code, message, expected):
    assert expected is type(typed_error(code, message, None))
    assert expected is type(typed_error(code, "in other words", expected.kind))


def test_this_release_sends_the_old_words_and_codes():
    released = SimpleNamespace(state_of=lambda slot: SimpleNamespace(is_held=False))
    with pytest.raises(SlotMoving) as moved:
        check_held(SimpleNamespace(group=5, slots=SimpleNamespace(states=released)), [7])
    for error in (moved.value, unknown_group(5), must_be_divided()):
        assert (error.code, error.message, type(error)) in MESSAGES_OF_FORMAT_4


@pytest.mark.parametrize(
    ("code", "message", "kind"),
    [(702, "1000 readers are open", None), (303, "slot 7 is no type", None), (400, "of a later release", 999)],
)
def test_other_errors_have_no_class(code, message, kind):
    assert typed_error(code, message, kind) is None


def test_each_kind_between_nodes_has_a_class():
    kinds = [kind for kind in ErrorKind if kind is not ErrorKind.QUERY_KILLED]
    assert kinds == [typed_error(400, "", kind).kind for kind in kinds]
