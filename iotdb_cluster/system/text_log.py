"""The log as text, for nodes and gateways.

Events hold strings of strangers, such as the user name of a failed login. Unescaped, these could forge lines, or send
commands to the reader's terminal. The JSON format escapes them by itself.
"""

import traceback
from typing import TextIO

import structlog
from structlog.typing import EventDict, ExcInfo, Processor, WrappedLogger


def text_renderers(*, colors: bool) -> list[Processor]:
    """Return the last structlog processors of a log in text format."""
    return [_escape_strings, structlog.dev.ConsoleRenderer(colors=colors, exception_formatter=_write_traceback)]


def _escaped(text: str) -> str:
    """Write control characters and other invisible ones as Python does: `\\n`, `\\x1b`, `\\u202e`."""
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)


def _escape_strings(logger: WrappedLogger, method: str, event: EventDict) -> EventDict:
    """Escape the string values of a log event.

    The renderer shows other values by `repr`, which escapes. A stack has only lines of our own code.
    """
    return {key: _escaped(each) if isinstance(each, str) and key != "stack" else each for key, each in event.items()}


def _write_traceback(output: TextIO, error: ExcInfo) -> None:
    """Write a traceback without local variables.

    The default formatter shows them, but they are slow to format and may hold passwords.

    Each line is indented, so that no part of an error's message looks like an event.
    """
    text = "".join(traceback.format_exception(*error)).rstrip("\n")
    output.writelines(f"\n  {_escaped(line)}" for line in text.split("\n"))
