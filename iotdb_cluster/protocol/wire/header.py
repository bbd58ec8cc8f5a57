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


OLD_HEADER_START = bytes(3)
"""The first bytes of the binary protocol's old header, which has no version and begins with the length of the method.

Clients with `strictWrite=False` send it. They all read the usual header, so responses never have the old one.
"""
OLD_HEADER_PROOF_BYTES = 5
"""How many bytes `has_old_header` needs."""


def has_old_header(message: bytes | bytearray) -> bool:
    """Tell whether a message begins with the old header of the binary protocol.

    A short frame begins with such a length, too. But a method's name begins with a letter, and no message does.
    """
    return message.startswith(OLD_HEADER_START) and message[3:4] != b"\0" and message[4:5].isalpha()


def kind_of_message(code: int) -> MessageKind:
    try:
        return MessageKind(code)
    except ValueError:
        raise MalformedInput(f"unknown kind of message {code}") from None
