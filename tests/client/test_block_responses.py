"""What the response to `insertBlocks` means, for the calls from a thread and from an event loop alike."""

import pytest

from iotdb_cluster.client.calls.row_calls import TagKeysChanged, refusals_in
from iotdb_cluster.errors import NoLeader, WrongType
from iotdb_cluster.protocol.payloads.blocks import encode_positions
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.services.convert import status, status_of


def test_other_tag_keys_mean_that_nothing_was_written_whatever_the_status_says():
    with pytest.raises(TagKeysChanged):
        refusals_in(structs.InsertBlocksAnswer(status=status(), refused=[], hasOtherTagKeys=True))


def test_an_error_is_raised_only_if_it_concerns_the_whole_call():
    with pytest.raises(NoLeader):
        refusals_in(structs.InsertBlocksAnswer(status=status_of(NoLeader("nobody leads")), refused=[]))
    wrong = status_of(WrongType("not a number"))
    rows = structs.RefusedRows(plan=0, status=wrong, rows=encode_positions([1, 4]))
    refused = refusals_in(structs.InsertBlocksAnswer(status=wrong, refused=[rows]))
    assert {1: "not a number", 4: "not a number"} == {row: error.message for row, error in refused.items()}
