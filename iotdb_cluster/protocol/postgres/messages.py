"""The messages of PostgreSQL's protocol: their kinds, and how their fields are read and written."""

import struct
from enum import Enum

from iotdb_cluster.protocol.postgres.errors import PgError, SqlState

# The first message of a connection has no kind. It begins with one of these numbers.
VERSION_3_0 = 3 << 16
CANCEL_REQUEST = 80_877_102

AUTHENTICATION_OK = 0
CLEAR_TEXT_PASSWORD = 3


class FromClient(bytes, Enum):
    BIND = b"B"
    CLOSE = b"C"
    DESCRIBE = b"D"
    EXECUTE = b"E"
    FLUSH = b"H"
    PARSE = b"P"
    PASSWORD = b"p"
    QUERY = b"Q"
    SYNC = b"S"
    TERMINATE = b"X"


class FromServer(bytes, Enum):
    AUTHENTICATION = b"R"
    BACKEND_KEY = b"K"
    BIND_COMPLETE = b"2"
    CLOSE_COMPLETE = b"3"
    COMMAND_COMPLETE = b"C"
    COPY_DATA = b"d"
    COPY_DONE = b"c"
    COPY_OUT = b"H"
    DATA_ROW = b"D"
    EMPTY_QUERY = b"I"
    ERROR = b"E"
    NEGOTIATE_VERSION = b"v"
    NO_DATA = b"n"
    NOTICE = b"N"
    PARAMETER_DESCRIPTION = b"t"
    PARAMETER_STATUS = b"S"
    PARSE_COMPLETE = b"1"
    PORTAL_SUSPENDED = b"s"
    READY = b"Z"
    ROW_DESCRIPTION = b"T"


class Body:
    """Reads the fields of a message in order. Raises `PgError` if the message ends early."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def take(self, size: int) -> bytes:
        if not 0 <= size <= len(self._data) - self._at:
            raise PgError(SqlState.PROTOCOL_VIOLATION, "a message ends in the middle of a field")
        self._at += size
        return self._data[self._at - size : self._at]

    def rest(self) -> bytes:
        return self.take(len(self._data) - self._at)

    def int16(self) -> int:
        return int.from_bytes(self.take(2), signed=True)

    def int32(self) -> int:
        return int.from_bytes(self.take(4), signed=True)

    def count(self) -> int:
        """Read the number of items in the list that follows."""
        return int.from_bytes(self.take(2))

    def string(self) -> str:
        text = self.take(self._data.find(0, self._at) - self._at)
        self._at += 1
        return decoded_text(text)

    def value(self) -> bytes | None:
        """Read a value that is prefixed with its length. None stands for NULL."""
        size = self.int32()
        return None if size == -1 else self.take(size)


def decoded_text(data: bytes) -> str:
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        text = f"invalid byte 0x{data[error.start]:02x} for the encoding UTF8: set the client's encoding to UTF8"
        raise PgError(SqlState.CHARACTER_NOT_IN_REPERTOIRE, text) from None


def string(text: str) -> bytes:
    """Encode a string with a terminating zero byte. Zero bytes inside the text are removed."""
    return text.replace("\0", "").encode(errors="replace") + b"\0"


def int32(number: int) -> bytes:
    return struct.pack("!i", number)


def error_body(severity: str, state: SqlState, message: str, *, routine: str = "") -> bytes:
    """Return the body of an error or notice message.

    `routine` names the function of PostgreSQL that would raise the error, which some drivers act on.
    """
    fields = {"S": severity, "V": severity, "C": state.value, "M": message, "R": routine}
    return b"".join(string(letter + text) for letter, text in fields.items() if text) + b"\0"


def error_in(body: Body) -> PgError:
    """Decode the body of an error or notice message, as `error_body` encodes it."""
    fields = {field[0]: field[1:] for field in iter(body.string, "")}
    # A node of a later release may have more codes.
    states = {state.value: state for state in SqlState}
    return PgError(states.get(fields.get("C", ""), SqlState.SYSTEM_ERROR), fields.get("M", ""))
