"""Computes results in batches that fit into memory, although the length of their strings is not known in advance."""

from collections.abc import Awaitable, Callable, Iterator
from functools import partial

from iotdb_cluster.server.query.context import BatchTooLarge, Guard
from iotdb_cluster.server.query.operators.streams import Step
from iotdb_cluster.server.query.rows import Rows, empty_rows

PARTS_OF_A_BATCH = 4
"""The number of parts into which a batch is divided if its strings are too long."""


def fitting_steps(guard: Guard, count: int, rows_of: Callable[[range], Awaitable[Rows]]) -> Iterator[Step]:
    """Yield async functions (steps) that together compute the rows of `count` windows or series, in order.

    Run each step before you take the next one. The first step tries all windows or series at once. A step whose strings
    grow too long gives no rows, and is followed by steps that each compute a share of its range. A step for a
    single window or series cannot be divided, so it raises `QueryTooLarge` if its strings exceed the memory limit.
    """
    waiting = [range(count)]

    async def step(numbers: range) -> Rows:
        try:
            with guard.batch(is_divisible=len(numbers) > 1):
                return await rows_of(numbers)
        except BatchTooLarge:
            size = -(-len(numbers) // PARTS_OF_A_BATCH)
            waiting.extend(numbers[low : low + size] for low in reversed(range(0, len(numbers), size)))
            return empty_rows(())

    while waiting:
        yield partial(step, waiting.pop())
