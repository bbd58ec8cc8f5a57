"""How the methods that take values as texts read the quotes inside a string."""

import pytest

from iotdb_cluster.client.session import Session
from tests.nodes.rig import RPC, code, stock


@pytest.mark.parametrize(("dialect", "stored"), [("current", 'it\'s ""'), ("2020", "it''s \"\"")])
def test_with_the_current_dialect_insert_reads_quotes_as_sql_does(node, new_name, dialect, stored):
    device, doubled = f"{new_name()}.d", "'it''s \"\"'"
    with stock("TSIService", node.client_address) as client, Session([node.client_address]) as ours:
        opened = client.openSession(RPC.TSOpenSessionReq(0, "root", "root", {"sql": dialect})).sessionId
        # The first rows prepare a faster path, and other characters than ASCII make a batch take a slower one.
        for time, text in enumerate(["'plain'", "'plain'", "'plain'", "''", doubled, doubled]):
            assert 200 == code(client.insert(RPC.TSInsertReq(opened, device, ["s"], [text], time)))
        for time, other in ((6, "'e'"), (7, "'\u00e9'")):
            batch = RPC.TSInsertInBatchReq(opened, [device], [["s", "t"]], [[doubled, other]], [time])
            assert [200] == [code(status) for status in client.insertRowInBatch(batch).statusList]
        ours.insert_row(device, 8, ["s"], ["a''b"])
        assert ["", *[stored] * 4, "a''b"] == [row[1] for row in ours.query(f"SELECT s FROM {device}")][3:]
        assert [(6, "e"), (7, "\u00e9")] == list(ours.query(f"SELECT t FROM {device}"))
