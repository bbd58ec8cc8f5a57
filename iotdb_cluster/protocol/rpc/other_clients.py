"""Recognises clients that are set up for another kind of server or another port, and words the advice for them."""

from iotdb_cluster.protocol.wire.header import Protocol, has_old_header
from iotdb_cluster.protocol.wire.idl import SERVICES

_HTTP_METHODS = (b"GET ", b"POST", b"HEAD", b"PUT ")
"""The first four bytes of HTTP requests. Read as the length of a frame, each of these is above every limit."""

NOT_HTTP = (
    "this port speaks Thrift over TCP, but got HTTP. The console, REST and line protocol are on http_port, 18080 by "
    "default. Thrift clients need a socket transport"
)

HTTP_REFUSAL = (
    # Collectors drop their batch after a status of 4xx, and keep it after 503.
    "HTTP/1.1 503 Service Unavailable\r\n"
    "Content-Type: text/plain\r\n"
    f"Content-Length: {len(NOT_HTTP) + 1}\r\n"
    "Connection: close\r\n"
    f"\r\n{NOT_HTTP}\n"
).encode()

_WHAT_WORKS = "use the binary or the compact protocol, with the framed or the buffered transport"

_THEADER_MAGIC = b"\x0f\xff"
_THEADER_SIZE = slice(8, 10)
"""Where a THeader frame has the size of its headers, in words of four bytes. The headers follow, and then the call."""

_PORTS = {"TSMetaService": "meta", "TSDataService": "data", "TSIService": "client"}

_PROOF_OF_SECRET = ("hello", "prove")

SERVICE_SEPARATOR = ":"
"""The character that TMultiplexedProtocol puts between the service and the method."""


def is_http(first_bytes: bytes) -> bool:
    return first_bytes.startswith(_HTTP_METHODS)


def call_inside(frame: bytes) -> bytes:
    """Return the call in a THeader frame. Any other frame is a call itself."""
    if not frame.startswith(_THEADER_MAGIC):
        return frame
    return frame[_THEADER_SIZE.stop + 4 * int.from_bytes(frame[_THEADER_SIZE], "big") :]


def with_protocol_advice(refusal: str, message: bytes) -> str:
    """Return the error text `refusal`, with advice on what works if `message` begins like no supported protocol.

    For a THeader message, a text that names THeader as unsupported takes the place of `refusal`.
    """
    if message.startswith(_THEADER_MAGIC):
        return f"THeader is not supported; {_WHAT_WORKS}"
    if message and message[0] not in (Protocol.BINARY, Protocol.COMPACT) and not has_old_header(message):
        return f"{refusal}; {_WHAT_WORKS}"
    return refusal


def unknown_method(service: str, method: str) -> str:
    """Return the message that refuses a method which a port does not serve."""
    refusal = f"{service} has no method {method!r}"
    if SERVICE_SEPARATOR in method:
        return f"{refusal}; each port has one service, so call it without TMultiplexedProtocol"
    if service in SERVICES and method in SERVICES[service].methods:
        return refusal  # The port is right, but its server has only a part of the service.
    if method in _PROOF_OF_SECRET:
        return f"{refusal}; it belongs to MetaExtension, on the meta and data ports"
    for other, port in _PORTS.items():
        if method in SERVICES[other].methods:
            return f"{refusal}; it belongs to {other}, on the {port} port"
    return refusal
