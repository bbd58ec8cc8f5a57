"""Serves several versions of IoTDB's client interface (dialects) on one port.

The first `openSession` of a connection shows which one its client speaks.
"""

from collections.abc import Mapping
from typing import Any

from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.rpc.dispatch import Answer, Dispatcher
from iotdb_cluster.protocol.rpc.frames import HEAD_BYTES
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.protocol.wire.codec import Codec
from iotdb_cluster.types.dialect import ClientProtocol

OPENING = "ClientOpening"
"""The service in the IDL that reads the beginning of any client's `openSession`."""

_OPEN_SESSION = b"openSession"

_V0_13 = frozenset({"V_0_12", "V_0_13"})
"""The versions that clients up to 0.13 send in their configuration. Some later clients send none."""


def dialect_of(opening: structs.Opening) -> ClientProtocol:
    """Return the version of IoTDB's interface that a client speaks, judging by its `openSession` request."""
    if not opening.client_protocol:
        return ClientProtocol.V2020
    return ClientProtocol.V0_13 if (opening.configuration or {}).get("version") in _V0_13 else ClientProtocol.V1


class DialectDispatcher:
    """Serves a connection until its client opens a session. Then the dispatcher of its dialect takes over.

    Calls before that are read as calls of the 2020 interface, that of IoTDB 0.10.
    """

    def __init__(self, codec: Codec, dispatchers: Mapping[ClientProtocol, Dispatcher]) -> None:
        self._codec = codec
        self._dispatchers = dispatchers
        self._first = dispatchers[ClientProtocol.V2020]
        # Refusals are the same in all dialects.
        self.refuse, self.refuse_connection = self._first.refuse, self._first.refuse_connection
        self.refuse_unread = self._first.refuse_unread

    def refuse_last_call(self, message: bytes, error: RequestError) -> bytes:
        """Encode the refusal of a call, after which the connection ends.

        `openSession` gets an exception, which all clients can read, because its result differs between the dialects.
        """
        if _OPEN_SESSION in message[:HEAD_BYTES]:
            return self.refuse_connection(message, str(error))
        return self._first.refuse_last_call(message, error)

    def answer(self, message: bytes, connection: Any) -> Answer:
        """Serve one call."""
        if _OPEN_SESSION not in message[:HEAD_BYTES]:
            return self._first.answer(message, connection)  # perhaps with the session of another connection
        try:
            opening = self._codec.decode_call(message, OPENING).args[0]
        except RequestError:
            return self._first.answer(message, connection)  # another call, or none at all
        dispatcher = connection.dispatcher = self._dispatchers[dialect_of(opening)]
        return dispatcher.answer(message, connection)
