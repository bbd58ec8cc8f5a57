"""A server that is closed leaves no caller in doubt."""

import threading

import pytest

from iotdb_cluster.errors import RemoteError, StatusCode
from iotdb_cluster.pending import Pending
from tests.nodes.rig import wait_for
from tests.protocol.rpc.rig import ECHO, RawCaller, echo_call, framed, serving


def test_the_call_behind_a_last_answer_is_refused_as_not_begun() -> None:
    asked, pending = threading.Event(), Pending[int]()

    async def waits(number: int, connection: object) -> int:
        asked.set()
        return await pending

    # Connections are accepted in their order, so the idle one has been accepted once the busy one is served.
    with serving({ECHO: waits}) as server, RawCaller(server) as idle, RawCaller(server) as busy:
        busy.send(framed(echo_call(1)))
        assert asked.wait(10)
        closing = threading.Thread(target=server.close, args=(10,))
        closing.start()
        assert idle.receive() is None
        # The server ends its connections one after the other, and may have begun with the idle one.
        wait_for(lambda: all(each.closing for each in list(server._connections)), "the busy one is closing, too")
        busy.send(framed(echo_call(2, seqid=8)))
        pending.resolve(5)
        assert 5 == busy.answer()
        with pytest.raises(RemoteError, match="had no effect") as caught:
            busy.answer(seqid=8)
        assert StatusCode.NO_LEADER == caught.value.code
        closing.join(10)


def test_a_call_that_crosses_the_end_of_its_idle_connection_is_refused_as_not_begun() -> None:
    with serving({ECHO: lambda number, connection: number}) as server, RawCaller(server) as caller:
        caller.send(framed(echo_call(1)))
        assert 1 == caller.answer()
        (connection,) = server._connections
        connection.end(at_once=False)
        caller.send(framed(echo_call(2, seqid=8)))
        with pytest.raises(RemoteError, match="had no effect"):
            caller.answer(seqid=8)
