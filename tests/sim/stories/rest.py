"""The last step of a story. Without further changes, all work must end."""

from contextlib import suppress

from iotdb_cluster.server.node import summary_keeper
from tests.sim.cluster.work_meter import WorkMeter
from tests.sim.stories.background import Flush, Sweep
from tests.sim.stories.ordering import Order
from tests.sim.stories.step import Skipped, Step

ROUNDS_MAX = 8
"""One kind of work gives the next its input: a fold, tiles, their checksums, and a summary."""


class Restless(Exception):
    """The nodes keep working, although nothing changes."""


class ComeToRest(Step):
    """Each kind of background work gets its turn again and again, until none of them decodes a point."""

    def play(self, run):
        run.cluster.heal()
        for _ in range(ROUNDS_MAX):
            busy_kinds = _busy_in_a_round(run)
            if not busy_kinds:
                return
        raise Restless(f"after {ROUNDS_MAX} rounds, these are still busy: {', '.join(sorted(busy_kinds))}")


def _busy_in_a_round(run):
    """Each job decodes what it has written, but a summary may need only statistics."""
    with WorkMeter(run.cluster).counting() as work:
        Flush().play(run)
        Sweep().play(run)
        with suppress(Skipped):
            Order().play(run)
        run.cluster.run_ms(summary_keeper.IDLE_MS)
    kinds = work.decoded.keys() | (work.written.keys() & {"summaries"})
    # No checksum outlasts the next expiry, so comparisons and the step `Order` read the periods that are expiring.
    return kinds - {"comparisons", "others"} if run.model.ttls else kinds
