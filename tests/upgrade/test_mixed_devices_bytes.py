"""The losses of format 9 about a query that mixes devices. Never change these bytes."""

import pytest

from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.protocol.payloads.reader import PayloadReader


@pytest.mark.parametrize(("cause", "number"), [(LossCause.DEVICES_MIXED, "46"), (LossCause.MIX_CONFIRMED, "47")])
def test_the_causes_keep_their_numbers(cause, number):
    data = bytes.fromhex(f"00000001 71 {number} 00000001 74 0000000000000001 0000000000000002")
    loss = Loss("q", cause, "t", 1, 2)
    assert (loss, data) == (Loss.read(PayloadReader(data, "a loss")), loss.encode())
