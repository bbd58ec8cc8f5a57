"""The beginning of a connection: TLS, and then a cancel request, or a login with its options."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.protocol.postgres.channel import Channel
from iotdb_cluster.protocol.postgres.messages import (
    CANCEL_REQUEST,
    CLEAR_TEXT_PASSWORD,
    VERSION_3_0,
    Body,
    FromClient,
    FromServer,
    int32,
    string,
)
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.processes.sql_process import GSS_REQUEST, TLS_REQUEST

STARTUP_MAX_BYTES = 10_000
"""The size limit for the messages of a client that has not logged in."""

_PROTOCOL_OPTION = "_pq_."
_COMMAND_LINE_OPTION = re.compile(r"(?:-c\s*|--)([\w.-]+)=((?:\\.|\S)*)")


@dataclass(frozen=True, slots=True)
class CancelRequest:
    key: bytes


@dataclass(frozen=True, slots=True)
class LoginRequest:
    user: str
    password: str = field(repr=False)
    database: str
    options: Mapping[str, str]
    """The other options of the startup message, by their names in lower case."""


def receive_startup(channel: Channel, tls: Tls | None, ends_at_s: float) -> CancelRequest | LoginRequest:
    """Negotiate TLS, and read the client's cancel or login request. Raises `OSError`, or a `PgError` for the client."""
    body = channel.receive_body(STARTUP_MAX_BYTES, ends_at_s)
    code = body.int32()
    is_encrypted = False
    unasked = {TLS_REQUEST, GSS_REQUEST}
    while code in unasked:
        unasked.remove(code)
        accepts = code == TLS_REQUEST and tls is not None
        channel.send_bytes(b"S" if accepts else b"N")
        channel.flush()
        if accepts and tls is not None:
            channel.start_tls(tls.listener_context(), None, ends_at_s)
            is_encrypted = True
        body = channel.receive_body(STARTUP_MAX_BYTES, ends_at_s)
        code = body.int32()
    # Most clients send this one without TLS. It has no password.
    if code == CANCEL_REQUEST:
        return CancelRequest(body.rest())
    if code >> 16 != VERSION_3_0 >> 16:
        text = f"unsupported protocol {code >> 16}.{code & 0xFFFF}: this port speaks PostgreSQL's protocol 3.0"
        raise PgError(SqlState.FEATURE_NOT_SUPPORTED, text)
    if tls is not None and tls.is_required and not is_encrypted:
        text = "this port requires TLS: connect with sslmode=verify-full, and the cluster's ca.pem as sslrootcert"
        raise PgError(SqlState.INVALID_AUTHORIZATION_SPECIFICATION, text)
    options = _options(channel, body, code)
    user = options.pop("user", "")
    if not user:
        raise PgError(SqlState.INVALID_AUTHORIZATION_SPECIFICATION, "the startup message names no user")
    return LoginRequest(user, _password(channel, ends_at_s), options.pop("database", "") or user, options)


def _options(channel: Channel, body: Body, version: int) -> dict[str, str]:
    """Read the options of the startup message.

    A client with a later minor protocol version is told the version of this port, and which of its protocol options the
    port lacks.
    """
    options = {name.lower(): body.string() for name in iter(body.string, "")}
    unknown = [name for name in options if name.startswith(_PROTOCOL_OPTION)]
    if unknown or version != VERSION_3_0:
        names = b"".join(map(string, unknown))
        channel.send(FromServer.NEGOTIATE_VERSION, int32(VERSION_3_0) + int32(len(unknown)) + names)
    for name, value in _COMMAND_LINE_OPTION.findall(options.pop("options", "")):
        options.setdefault(name.lower().replace("-", "_"), re.sub(r"\\(.)", r"\1", value))
    return {name: value for name, value in options.items() if name not in unknown}


def _password(channel: Channel, ends_at_s: float) -> str:
    """Ask the client for its password in clear text, and return it.

    The nodes keep scrypt hashes, with which PostgreSQL's SCRAM and MD5 methods cannot work.
    """
    channel.send(FromServer.AUTHENTICATION, int32(CLEAR_TEXT_PASSWORD))
    channel.flush()
    message = channel.receive(STARTUP_MAX_BYTES, ends_at_s)
    if message.kind != FromClient.PASSWORD:
        raise PgError(SqlState.PROTOCOL_VIOLATION, f"expected a password, but got a message {message.kind!r}")
    return message.body.string()
