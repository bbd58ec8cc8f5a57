"""Decides what happens to a statement that is valid, but whose result is probably not what its user has meant.

A *doubt* is a message that names such a place in a statement, and shows how to say what is meant. A *guarded* session
gets a refusal. IoTDB's own client libraries get IoTDB's result with the doubt as a warning, except for a statement that
deletes data or writes a timestamp (`types/client_kinds.py`). So a statement never has two different results, whichever
way it comes in.
"""

from collections.abc import Sequence

from iotdb_cluster.errors import RequestError, StatusCode


class DoubtfulStatement(RequestError):
    """The refusal of a statement whose result would probably be wrong. It has a line for each doubt."""

    code = StatusCode.SQL_PARSE_ERROR


def warn_or_refuse(doubts: Sequence[str], *, is_guarded: bool) -> Sequence[str]:
    """Return the doubts about a statement as its warnings, or raise `DoubtfulStatement` for a guarded session."""
    if doubts and is_guarded:
        raise DoubtfulStatement("\n".join(doubts))
    return doubts
