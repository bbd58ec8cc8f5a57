"""The header of a message: protocol, kind, method, sequence number."""

from enum import IntEnum
from typing import NamedTuple

from iotdb_cluster.errors import MalformedInput


class Protocol(IntEnum):
    """Supported protocols, numbered by the first byte of their messages."""

    BINARY = 0x80
    COMPACT = 0x82


class MessageKind(IntEnum):
    """The kinds of Thrift messages, Thrift's `TMessageType`."""

    CALL = 1
    REPLY = 2
    EXCEPTION = 3
    ONEWAY = 4


class Header(NamedTuple):
    """The part of a message before the arguments or the result."""

    protocol: Protocol
    kind: MessageKind
    method: str
    seqid: int


def kind_of_message(code: int) -> MessageKind:
    try:
        return MessageKind(code)
    except ValueError:
        raise MalformedInput(f"unknown kind of message {code}") from None
