"""Keeps a terminal from executing control characters in stored values, names and messages.

Whoever may write a string to the database could otherwise clear the screen of its reader, or overwrite a line there.
"""

import io
import re
import sys
from typing import BinaryIO, TextIO, cast

_CONTROLS = r"\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff"
"""Control characters except tab and line feed, those that reverse the direction of text, and undecodable bytes."""
_IN_TEXT = re.compile(f"[{_CONTROLS}]")
_IN_LINE = re.compile(rf"[\t\n{_CONTROLS}]")


def escaped_text(text: str) -> str:
    """Write control characters as Python does, such as `\\x1b` and `\\r`. Tabs and line feeds stay."""
    return _IN_TEXT.sub(_escape, text)


def escaped_line(text: str) -> str:
    """Escape control characters as `escaped_text` does, and also tabs and line feeds."""
    return _IN_LINE.sub(_escape, text)


def _escape(match: re.Match[str]) -> str:
    return ascii(match[0])[1:-1]


class _EscapingStream(io.TextIOWrapper):
    """A text stream that writes to the same terminal as `original`, but escapes control characters."""

    def __init__(self, original: TextIO) -> None:
        super().__init__(original.buffer, original.encoding, original.errors, line_buffering=True)
        self.original = original

    def write(self, text: str) -> int:
        super().write(escaped_text(text))
        return len(text)


class _Utf8Adapter(io.RawIOBase):
    """A binary stream that passes its bytes on to standard output as text. Each write must be complete UTF-8."""

    def write(self, data: bytes) -> int:  # type: ignore[override]
        sys.stdout.write(data.decode())
        return len(data)


def protect_terminal() -> None:
    """From now on, escape control characters on standard output and standard error, where these are a terminal."""
    if sys.stdout is not None and sys.stdout.isatty():
        sys.stdout = _EscapingStream(sys.stdout)
    if sys.stderr is not None and sys.stderr.isatty():
        sys.stderr = _EscapingStream(sys.stderr)


def unprotected(stream: TextIO) -> TextIO:
    """Return a stream without the escaping of `protect_terminal`.

    This is for a writer that needs control characters for its colours, and that escapes its text by itself.
    """
    return stream.original if isinstance(stream, _EscapingStream) else stream


def utf_8_output() -> BinaryIO:
    """Return standard output for text that is already encoded. A pipe or a file gets the bytes unchanged."""
    sys.stdout.flush()
    return cast(BinaryIO, _Utf8Adapter()) if sys.stdout.isatty() else sys.stdout.buffer
