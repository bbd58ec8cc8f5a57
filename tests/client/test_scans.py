"""The paths that a program passes to `Session.scan`."""

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import PathIllegal, ValueRefused


@pytest.fixture(scope="module")
def session(node):
    with Session([node.client_address]) as session:
        session.insert_row("root.scans.mill", 1, ["speed", "load"], [1.5, 2.5])
        session.insert_row("root.scans.press", 2, ["speed"], [3.5])
        yield session


def test_names_may_have_needless_quotes_and_devices_keep_their_spelling(session):
    (block,) = session.scan(["root.scans.`mill`"], ["`speed`"])
    assert (("root.scans.`mill`",), ["speed"]) == (block.devices, [key[0] for key in block.columns])


def test_two_spellings_of_one_device_are_refused(session):
    with pytest.raises(ValueRefused, match="twice"):
        list(session.scan(["root.scans.`mill`", "root.scans.mill"]))


def test_a_line_break_does_not_make_two_devices_of_one(session):
    with pytest.raises(PathIllegal, match="contains the character"):
        list(session.scan(["root.scans.mill\nroot.scans.press"]))
