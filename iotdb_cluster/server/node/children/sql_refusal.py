"""Tells a client of the PostgreSQL port why no process serves it."""

import struct
import time
from contextlib import closing, suppress

from iotdb_cluster.protocol.rpc.stream import Stream
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.processes.sql_process import GSS_REQUEST, TLS_REQUEST

TIMEOUT_S = 2.0
"""The time limit for refusing one client. Clients are refused in sequence, so a silent one delays the next this long.
"""

_HEAD = struct.Struct("!II")
"""The length and the code with which a client's first messages begin."""
_CONNECTION_FAILURE = "08006"


def refuse(stream: Stream, tls: Tls | None, reason: str) -> None:
    """Send a fatal error in place of the request for a password, and close the connection."""
    ends_at_s = time.monotonic() + TIMEOUT_S
    fields = f"SFATAL\0VFATAL\0C{_CONNECTION_FAILURE}\0M{reason}\0\0".encode()
    with closing(stream), suppress(OSError):  # The client has left, or is silent.
        _agree_on_encryption(stream, tls, ends_at_s)
        stream.end_send(stream.begin_send(b"E" + struct.pack("!I", 4 + len(fields)), fields), ends_at_s)
        stream.linger(ends_at_s)


def _agree_on_encryption(stream: Stream, tls: Tls | None, ends_at_s: float) -> None:
    """Answer the client's requests for TLS and GSS encryption.

    Clients do not display an error that the server sends before these responses.
    """
    unasked = {TLS_REQUEST, GSS_REQUEST}
    while (code := _next_code(stream, ends_at_s)) in unasked:
        unasked.remove(code)
        if code == TLS_REQUEST and tls is not None:
            stream.end_send(b"S", ends_at_s)
            stream.start_tls(tls.listener_context(), None, ends_at_s)
            return
        stream.end_send(b"N", ends_at_s)


def _next_code(stream: Stream, ends_at_s: float) -> int:
    head = stream.receive(_HEAD.size, ends_at_s, expects_all=True)
    if len(head) < _HEAD.size:
        raise ConnectionAbortedError("the client has sent no whole message")
    return int(_HEAD.unpack(head)[1])
