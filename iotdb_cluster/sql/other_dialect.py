"""Tells the user if a statement that does not parse is valid in the other dialect, and how to choose that one."""

from collections.abc import Callable

from iotdb_cluster.errors import RequestError
from iotdb_cluster.sql.rules import CURRENT, V2020, Rules
from iotdb_cluster.sql.statements import NotSupported, Statement
from iotdb_cluster.types.dialect import DIALECT_VARIABLE, SQL, SqlDialect


def advice_on_dialect(parse_with: Callable[[Rules], Statement], rules: Rules, *, is_guarded: bool) -> str:
    """Return a sentence to append to the error of a statement that `rules` refuse, or "" if no other dialect helps.

    Only a guarded session, which is one of this project's own, is told of the 2020 dialect. The current clients of
    IoTDB cannot choose it.
    """
    if not (rules.has_2020_syntax or is_guarded):
        return ""
    try:
        if isinstance(parse_with(CURRENT if rules.has_2020_syntax else V2020), NotSupported):
            return ""
    except RequestError:
        return ""
    name = SqlDialect.CURRENT if rules.has_2020_syntax else SqlDialect.V2020
    if is_guarded:
        remedy = f"choose it with --dialect {name}, dialect='{name}' or {DIALECT_VARIABLE}={name}"
    else:
        remedy = f"a Thrift client chooses it with {SQL}={name} in the configuration of openSession"
    return f". Only the {name} dialect accepts this statement: {remedy}"
