"""The loop of the thread that runs continuous queries and expires points.

It is apart from the control loop, because its steps wait for other nodes.
"""

from iotdb_cluster.clock import Clock, Deadline
from iotdb_cluster.cluster.controllers.continuous.controller import ContinuousQueryController
from iotdb_cluster.cluster.controllers.retention.expiry import ExpiryController
from iotdb_cluster.cluster.controllers.retention.time_keeper import TimeKeeper
from iotdb_cluster.pending import Pending, pause

NOT_READY_PAUSE_MS = 200


async def run_retention(
    clock: Clock,
    time_keeper: TimeKeeper,
    queries: ContinuousQueryController,
    expiry: ExpiryController,
    end: Pending[None],
) -> None:
    """Run the time keeper, continuous queries and expiry whenever they are due, until `end` is done.

    `queries` also expires the databases whose expiry must wait for continuous queries or pipes, and `expiry` all
    others. A step of a query or a round of expiry may wait until its timeout, so `time_keeper` and `expiry` also run
    between these steps. Neither `queries` nor `expiry` runs before `time_keeper` is ready.
    """

    async def between_steps() -> None:
        await time_keeper.run()
        await expiry.run()

    while not end.done:
        await time_keeper.run()
        if not time_keeper.is_ready:
            await pause(Deadline.after(clock, NOT_READY_PAUSE_MS), end)
            continue
        await queries.run(after_step=between_steps)
        await expiry.run()
        await pause(Deadline.after(clock, min(queries.due_in_ms, expiry.due_in_ms)), end)
