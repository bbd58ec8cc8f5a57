"""Continuous queries and a pipe with `--deletes`, which run beside a piece of advice."""

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.pace import Pace, Timer
from iotdb_cluster.apps.pipe.sender import PipeSender
from iotdb_cluster.cluster.metagroup.derived.pipe import PipeOptions


def send_once(address, name, source, target, *, may_adopt=False):
    """Run `pipe --once --deletes` between two databases of one cluster. Returns the losses of the pipe."""
    timer = Timer()
    with (
        PipeClient("at the edge", [address], "root", "root", source, Pace(timer)) as edge,
        PipeClient("at the centre", [address], "root", "root", target, Pace(timer)) as centre,
    ):
        options = PipeOptions(name, source, "here", target, 100, carries_deletes=True)
        sender = PipeSender(edge, centre, options, once=True, may_adopt=may_adopt)
        try:
            sender.run()
        finally:
            sender.end(None)
    return sender.pipe.losses
