"""The error that the parser raises. Its position becomes the line and column in the message to the client."""

from dataclasses import dataclass

from iotdb_cluster.errors import SqlError, SqlTreeRefused, StatusCode

SHOWN_CHARACTERS = 40


@dataclass(eq=False)
class ParseError(Exception):
    """An error in the characters from `start` to `end` of a statement. `to_error` converts it for the client.

    `is_semantic` is set only in the 2020 dialect, for a statement that follows the grammar but has a fault such as a
    wrong literal, DELETE condition or encoding.
    """

    problem: str
    start: int
    end: int
    expected: tuple[str, ...] = ()
    is_semantic: bool = False
    code: StatusCode | None = None

    def to_error(self, text: str) -> SqlError:
        """Convert this error to an `SqlError`, with the line and column in the statement `text`."""
        line = text.count("\n", 0, self.start) + 1
        column = self.start - text.rfind("\n", 0, self.start)
        kind = SqlTreeRefused if self.is_semantic else SqlError
        token = text[self.start : self.end]
        return kind(self.problem, line=line, column=column, token=token, expected=self.expected, code=self.code)


def shown(text: str) -> str:
    """Format a token for an error message: in quotes, and shortened if it is long."""
    return repr(text[:SHOWN_CHARACTERS] + ("..." if len(text) > SHOWN_CHARACTERS else ""))
