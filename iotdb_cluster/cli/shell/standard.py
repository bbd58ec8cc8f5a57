"""What the command `sql` must know about standard SQL: its examples, and where a statement ends."""

from iotdb_cluster.apps.standard_sql.errors import PgError
from iotdb_cluster.apps.standard_sql.protocol.tokens import Kind, tokens_of
from iotdb_cluster.client.interactive.script import COMMAND

HELP = """\
A statement ends with ; and an empty line sends what is there.

  SELECT table_schema, table_name FROM information_schema.tables;    which tables there are
  SELECT * FROM plant.press WHERE time > now() - interval '1 day';   the rows of root.plant.press
  SELECT date_trunc('day', time), avg(temperature) FROM plant.press GROUP BY 1 ORDER BY 1;
  CREATE VIEW plant.hot AS SELECT * FROM press WHERE temperature > 80;
"""


def first_of(text: str, start: int = 0) -> tuple[str, int]:
    """Return the first statement or command from `start` on, and the position of its end. It is empty if there is none.

    A statement with a quote that never ends takes the rest of the text, so that the node refuses it.
    """
    rest = text[start:]
    first = last = None
    try:
        for token in tokens_of(rest):
            symbol = token.value if token.kind is Kind.SYMBOL else None
            if first is None and symbol == COMMAND:
                line = rest[token.start :].partition("\n")[0]
                return line.strip().rstrip(";").rstrip(), start + token.start + len(line)
            if symbol != ";":
                first, last = token.start if first is None else first, token.end
            elif first is not None:
                return rest[first:last], start + token.end
    except PgError:
        return rest[first:].strip(), len(text)
    return "" if first is None else rest[first:last], len(text)


def is_complete(text: str) -> bool:
    """True if Enter should run the text: it is a command, has no statement, or ends with a semicolon."""
    if text.lstrip().startswith(COMMAND):
        return True
    try:
        tokens = list(tokens_of(text))
    except PgError:
        return False
    return not tokens or (tokens[-1].kind, tokens[-1].value) == (Kind.SYMBOL, ";")
