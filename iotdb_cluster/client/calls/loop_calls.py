"""Sends rows from an asyncio event loop, which saves a small write the switches to a thread and back.

Nothing here logs in, retries or waits for anything but the response. `row_calls` does all that for the rows that are
not written.
"""

import asyncio
from collections.abc import Callable, Sequence

from iotdb_cluster.client.calls.row_calls import Refused, refusals_in
from iotdb_cluster.client.connections.logins import Login
from iotdb_cluster.client.connections.statuses import typed
from iotdb_cluster.errors import OutcomeUnknown, RemoteError, RequestError
from iotdb_cluster.protocol.payloads.blocks import encode_block
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.binary_writers import write_head
from iotdb_cluster.protocol.wire.header import MessageKind
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.paths import ROOT

_METHOD = "insertBlocks"
_BEFORE_SEQID = write_head(MessageKind.REPLY, _METHOD, 0)[:-4]


class LoopConnection:
    """The connection of a login while the event loop watches it. Only the thread of that loop may use it.

    Registering a socket and starting a timer would cost a small call as much as its own work. So the connection stays
    registered from call to call, until its time is over, a call has failed, or `end` is called. Then it calls
    `on_end`.
    """

    def __init__(self, login: Login, timeout_ms: int, lifetime_s: float, on_end: Callable[[], object]) -> None:
        self.login = login
        self.has_ended = False
        self._client = login.client
        self._descriptor = login.client.descriptor
        self._timeout_ms = timeout_ms
        self._on_end = on_end
        self._loop = asyncio.get_running_loop()
        self._response: asyncio.Future[bytes] | None = None
        """The response to the call in flight."""
        self._sent_at_s = 0.0
        self._is_over = False
        self._success = b""
        """What follows the header in a response that refuses nothing, once there has been one."""
        self._loop.add_reader(self._descriptor, self._receive)
        # No call can time out before this timer has fired.
        self._timer = self._loop.call_later(min(lifetime_s, timeout_ms / 1000), self._check_time)

    async def try_blocks(self, blocks: Sequence[Block], tag_keys_version: int | None) -> Refused:
        """Send blocks once, and return the refused rows with their errors. Rows are numbered through all blocks.

        An error that concerns the whole call is raised. Unless it is `OutcomeUnknown`, no row was written.
        """
        plans = [encode_block(ROOT, block) for block in blocks]
        request = structs.InsertBlocksRequest(
            sessionId=self.login.session_id, blocks=plans, tagKeysVersion=tag_keys_version
        )
        begun = self._client.begin_call(_METHOD, (request,))
        is_written = False
        try:
            if begun.unsent:
                self._unwatch()
                return refusals_in(await asyncio.to_thread(self._client.end_call, begun, self._timeout_ms))
            self._response, self._sent_at_s = self._loop.create_future(), self._loop.time()
            refused = self._refusals_in(await self._response, begun.seqid)
            is_written = not refused
        except RemoteError as error:
            raise OutcomeUnknown(f"{self._client.name} failed on the call: {typed(error).message}") from error
        except asyncio.CancelledError:
            self._close()  # The next call would get the response to this one.
            raise
        finally:
            self._response = None
            if self._is_over or not is_written:
                self.end()
        return refused

    def end(self) -> None:
        """Stop using the connection. No call may be in flight."""
        if not self.has_ended:
            self.has_ended = True
            self._unwatch()
            self._on_end()

    def _refusals_in(self, message: bytes, seqid: int) -> Refused:
        head = _BEFORE_SEQID + seqid.to_bytes(4)
        if self._success and message == head + self._success:
            return {}
        refused = refusals_in(self._client.result_in(message, _METHOD, seqid))
        if not refused:
            self._success = message[len(head) :]
        return refused

    def _receive(self) -> None:
        if self._response is None:  # The node has closed the connection.
            self._close()
            self.end()
        elif not self._response.done():
            try:
                if (message := self._client.poll_frame()) is not None:
                    self._response.set_result(message)
            except RequestError as error:
                self._unwatch()
                self._response.set_exception(error)

    def _check_time(self) -> None:
        self._is_over = True
        if self._response is None:
            self.end()
        elif self._loop.time() < (ends_at_s := self._sent_at_s + self._timeout_ms / 1000):
            self._timer = self._loop.call_at(ends_at_s, self._check_time)
        elif not self._response.done():
            self._close()
            self._response.set_exception(
                OutcomeUnknown(f"{self._client.name} gave no answer within {self._timeout_ms} ms")
            )

    def _unwatch(self) -> None:
        """Unregister the socket, but only once, because another socket may get its number after it is closed."""
        self._timer.cancel()
        if self._descriptor >= 0:
            self._loop.remove_reader(self._descriptor)
            self._descriptor = -1

    def _close(self) -> None:
        self._unwatch()
        self._client.close()
