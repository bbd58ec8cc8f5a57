"""An error keeps its class on the way from one node to another."""

import pytest

from iotdb_cluster.errors import ErrorKind
from iotdb_cluster.server.services.peers.error_kinds import typed_error


def test_the_numbers_of_the_kinds_stay():
    sent = {"NO_REPLICA": 101, "SLOT_MOVED": 102, "QUERY_TIMED_OUT": 103, "BLOCK_MUST_BE_SPLIT": 104}
    assert sent.items() <= {kind.name: kind.value for kind in ErrorKind}.items()


@pytest.mark.parametrize("kind", [None, 999])
def test_an_error_without_a_known_kind_has_no_class(kind):
    assert typed_error(702, "slot 7 has left the data group of header 5", kind) is None


def test_each_kind_between_nodes_has_a_class():
    kinds = [kind for kind in ErrorKind if kind is not ErrorKind.QUERY_KILLED]
    assert kinds == [typed_error(400, "", kind).kind for kind in kinds]
