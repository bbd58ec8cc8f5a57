"""`read` prints a BLOB as its text, or else as its digits."""

import pytest

from tests.apps.backup.conftest import Server
from tests.nodes.rig import one_node

pytestmark = pytest.mark.slow


def test_the_guard_covers_the_texts_beside_a_value_that_is_not_utf_8(tmp_path):
    with one_node(tmp_path) as node:
        server = Server(node.client_address)
        server.sql(f"INSERT INTO root.a.d(time, raw) VALUES (1, X'{b'=1+1'.hex()}'), (2, X'01ff')")
        lines = server.run("read", "root.a.d.raw", "--guard").splitlines()
    assert ["'=1+1", "0x01ff"] == [line.split(",")[1] for line in lines[1:]]
