"""The loss of format 14 about the steps that `increase` has left out. Never change these bytes."""

from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.protocol.payloads.reader import PayloadReader


def test_the_cause_keeps_its_number():
    data = bytes.fromhex("00000001 71 2e 00000001 74 0000000000000001 0000000000000002")
    loss = Loss("q", LossCause.DOUBTFUL_STEP, "t", 1, 2)
    assert (loss, data) == (Loss.read(PayloadReader(data, "a loss")), loss.encode())
