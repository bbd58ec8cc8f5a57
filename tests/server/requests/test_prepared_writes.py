"""A prepared write belongs to one user, and to the version of the meta state that its request was checked against."""

from dataclasses import fields, replace
from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.metagroup.accounts import Accounts
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.server.requests.ingest.prepared_writes import UNREAD_PARTS, PreparedWrite, PreparedWrites
from iotdb_cluster.server.requests.sessions import Login, Session

ANNA, BERT = (Session(1, Login(name, b"identity", "address"), "UTC") for name in ("anna", "bert"))


class Node:
    def __init__(self):
        self.cluster = SimpleNamespace(state=MetaState(databases=("root.a",)))
        self.writes = PreparedWrites(self.cluster, lambda session: True)

    def prepare(self, checked):
        write = PreparedWrite(1, b"", b"", lambda *_: (b"time", b"values"))
        self.writes.prepare(ANNA, checked, lambda: (b"head", write, 0))

    def is_prepared(self, session=ANNA):
        return self.writes.plan_of(session, self.cluster.state, b"head", b"") is not None


def test_a_write_is_prepared_only_for_its_user():
    node = Node()
    node.prepare(node.cluster.state)
    assert (True, False) == (node.is_prepared(), node.is_prepared(BERT))


@pytest.mark.parametrize("part", [each.name for each in fields(MetaState)])
def test_any_change_expires_a_write_unless_its_part_is_listed_as_unread(part):
    node = Node()
    node.prepare(node.cluster.state)
    node.cluster.state = replace(node.cluster.state, **{part: object()})
    assert (part in UNREAD_PARTS) == node.is_prepared()


def test_a_request_prepares_nothing_if_the_rights_have_changed_since_it_was_checked():
    node = Node()
    checked, node.cluster.state = node.cluster.state, replace(node.cluster.state, accounts=Accounts())
    node.prepare(checked)
    assert not node.is_prepared()
