"""Divides blocks of rows among the leaders of their devices' data groups, and calls these leaders in parallel."""

from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from itertools import chain
from threading import Event
from typing import NamedTuple

import numpy as np

from iotdb_cluster.client.connections.failover import Failover
from iotdb_cluster.client.connections.logins import Login, Logins
from iotdb_cluster.columns.block_rows import divided_by_device
from iotdb_cluster.columns.blocks import Positions
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.block import Block

SHARE_MIN_BYTES = 32 * 1024
"""Blocks are divided only if the leaders get this many bytes on average, which is about 300 rows of 10 numbers.

A small log entry costs nearly as much as a large one. A node joins small requests of many clients before it divides
them, which makes fewer entries than if each client divided its own.
"""

Attempt = Callable[[Login, int], None]
"""Sends a call over a login, with a timeout in milliseconds."""


class NumberedBlock(NamedTuple):
    """A block of rows, with the position that each row has in the caller's input."""

    block: Block
    rows: Positions
    """The number by which the caller knows each row."""


def by_leader(logins: Logins, blocks: Sequence[NumberedBlock]) -> dict[Failover[Login], list[NumberedBlock]]:
    """Divide blocks of rows among the connections to the leaders of their devices' data groups.

    A device's rows stay in one list, in their order. Without `direct`, or if the blocks are too small to be worth
    dividing, one connection gets all of them.
    """
    if not logins.is_direct:
        return {logins.failover_for(): list(blocks)}
    targets = logins.failovers_for([each.block.devices for each in blocks])
    failovers = list(dict.fromkeys(chain.from_iterable(targets)))
    if len(failovers) == 1:
        return {failovers[0]: list(blocks)}
    if sum([each.block.size_bytes for each in blocks]) < SHARE_MIN_BYTES * len(failovers):
        return {logins.failover_for(): list(blocks)}
    number_of = {failover: number for number, failover in enumerate(failovers)}
    shares: dict[Failover[Login], list[NumberedBlock]] = {failover: [] for failover in failovers}
    for each, own in zip(blocks, targets, strict=True):
        numbers = np.fromiter(map(number_of.__getitem__, own), np.intp, len(own))
        used = np.unique(numbers).tolist()
        pieces = divided_by_device(each.block, [np.flatnonzero(numbers == number) for number in used])
        for number, (block, rows) in zip(used, pieces, strict=True):
            shares[failovers[number]].append(NumberedBlock(block, each.rows[rows]))
    return shares


def run_in_parallel(attempts: Mapping[Failover[Login], Attempt], *, repeatable: bool) -> list[RequestError | None]:
    """Run each attempt as `Failover.run` does. Returns the error of each, or None, once all have ended.

    No call outlives this function, not even after Ctrl+C. Otherwise its rows could replace those of a later write.
    """
    is_interrupted = Event()

    def run(failover: Failover[Login], attempt: Attempt) -> RequestError | None:
        def unless_interrupted(login: Login, timeout_ms: int) -> None:
            if is_interrupted.is_set():
                raise InterruptedError
            attempt(login, timeout_ms)

        try:
            failover.run(unless_interrupted, repeatable=repeatable, is_given_up=is_interrupted.is_set)
        except RequestError as error:
            return error
        return None

    if len(attempts) == 1:
        return [run(failover, attempt) for failover, attempt in attempts.items()]

    # The pool does not wait for a thread whose start Ctrl+C has interrupted. So no call begins before all have started.
    may_begin = Event()

    def run_in_thread(failover: Failover[Login], attempt: Attempt) -> RequestError | None:
        may_begin.wait()
        if is_interrupted.is_set():
            raise InterruptedError
        return run(failover, attempt)

    with ThreadPoolExecutor(len(attempts), "leader") as threads:
        try:
            calls = [threads.submit(run_in_thread, failover, attempt) for failover, attempt in attempts.items()]
            may_begin.set()
            wait(calls)
        except BaseException:
            is_interrupted.set()
            may_begin.set()
            for login in [failover.connection for failover in attempts]:
                if login is not None:
                    login.client.interrupt()
            raise
    return [call.result() for call in calls]
