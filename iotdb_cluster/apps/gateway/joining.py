"""Combines concurrent requests into batches, so that they share a thread, the parsing and one call to the node."""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Sequence

HOLD_MAX_S = 0.25
"""The longest time in seconds that a batch of requests waits for the previous batch with the same key.

There is a limit because the previous batch may be stuck at a data group without a leader.
"""
BATCH_MAX_COUNT = 256

type RunBatch[R, T] = Callable[[Sequence[R]], Awaitable[Sequence[T]]]
"""A function that runs a batch, and returns one result for each request."""


class _Batch[R, T]:
    """Requests that run together. The batch accepts more requests while it waits for the previous batch to finish."""

    def __init__(self, run: RunBatch[R, T], before: asyncio.Future[Sequence[T]] | None) -> None:
        """Without a previous batch, there is nothing to wait for. The only request then runs in its own task."""
        self.requests: list[R] = []
        self.has_begun = before is None
        self.results: asyncio.Future[Sequence[T]] = (
            asyncio.Future() if before is None else asyncio.create_task(self._run(run, before))
        )
        if before is not None:
            # An event wakes each request with one callback, where `asyncio.shield` takes three.
            self._has_ended = asyncio.Event()
            self.results.add_done_callback(lambda _: self._has_ended.set())

    async def shared_results(self) -> Sequence[T]:
        """Wait for the results. If the caller is cancelled, the batch goes on, because the other requests need it."""
        await self._has_ended.wait()
        return self.results.result()

    async def _run(self, run: RunBatch[R, T], before: asyncio.Future[Sequence[T]]) -> Sequence[T]:
        await asyncio.wait([before], timeout=HOLD_MAX_S)
        self.has_begun = True
        return await run(self.requests)


class Joiner[R, T]:
    """Runs concurrent requests that have the same key in batches.

    A request waits only while an earlier one with its key is running. Only the thread of the event loop may use this
    class.
    """

    def __init__(self) -> None:
        self._newest: dict[Hashable, _Batch[R, T]] = {}

    async def result(self, key: Hashable, request: R, run: RunBatch[R, T]) -> T:
        """Add a request to a batch, and return its result.

        An error of `run` is raised for all requests of the batch.
        """
        batch = before = self._newest.get(key)
        if batch is None or batch.has_begun or len(batch.requests) >= BATCH_MAX_COUNT:
            batch = self._newest[key] = _Batch(run, None if before is None else before.results)
        position = len(batch.requests)
        batch.requests.append(request)
        try:
            return (await (run(batch.requests) if before is None else batch.shared_results()))[position]
        finally:
            if before is None:
                batch.results.set_result(())
            if self._newest.get(key) is batch:
                del self._newest[key]
