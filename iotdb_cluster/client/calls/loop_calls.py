"""Sends rows from an asyncio event loop, which saves a small write the switches to a thread and back.

Nothing here logs in, retries or waits for anything but the response. `row_calls` does all that for the rows that are
not written.
"""

import asyncio
from collections.abc import Sequence
from typing import Any

from iotdb_cluster.client.calls.row_calls import Refused, refusals_in
from iotdb_cluster.client.connections.logins import Login
from iotdb_cluster.client.connections.statuses import typed
from iotdb_cluster.errors import OutcomeUnknown, RemoteError
from iotdb_cluster.protocol.payloads.blocks import encode_block
from iotdb_cluster.protocol.rpc.caller import ThriftClient
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.paths import ROOT


async def try_blocks(login: Login, blocks: Sequence[Block], tag_keys_version: int | None, timeout_ms: int) -> Refused:
    """Send small blocks once, and return the refused rows with their errors. Rows are numbered through all blocks.

    An error that concerns the whole call is raised. Unless it is `OutcomeUnknown`, no row was written.
    """
    plans = [encode_block(ROOT, block) for block in blocks]
    request = structs.InsertBlocksRequest(sessionId=login.session_id, blocks=plans, tagKeysVersion=tag_keys_version)
    try:
        answer = await _call(login.client, "insertBlocks", (request,), timeout_ms)
    except RemoteError as error:
        raise OutcomeUnknown(f"{login.client.name} failed on the call: {typed(error).message}") from error
    return refusals_in(answer)


async def _call(client: ThriftClient, method: str, arguments: Sequence[Any], timeout_ms: int) -> Any:
    """Make a call like `ThriftClient.call`, but let the event loop run while the response is missing."""
    loop = asyncio.get_running_loop()
    client.check_open()
    begun = client.begin_call(method, arguments)
    if begun.unsent:
        return await asyncio.to_thread(client.end_call, begun, timeout_ms)
    ends_at_s = loop.time() + timeout_ms / 1000
    while True:
        await _until_readable(loop, client.descriptor, ends_at_s)
        if (message := client.poll_frame()) is not None:
            return client.result_in(message, method, begun.seqid)
        if loop.time() >= ends_at_s:
            client.close()
            raise OutcomeUnknown(f"{client.name} gave no answer within {timeout_ms} ms")


async def _until_readable(loop: asyncio.AbstractEventLoop, descriptor: int, ends_at_s: float) -> None:
    woken = loop.create_future()

    def wake() -> None:
        if not woken.done():
            woken.set_result(None)

    timer = loop.call_at(ends_at_s, wake)
    loop.add_reader(descriptor, wake)
    try:
        await woken
    finally:
        loop.remove_reader(descriptor)
        timer.cancel()
