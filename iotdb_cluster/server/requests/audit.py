"""The log lines that say who has changed accounts, members or TTLs, and who has deleted or copied data."""

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import fields
from itertools import zip_longest

import structlog

from iotdb_cluster.errors import OutcomeUnknown, RequestError
from iotdb_cluster.sql.account_statements import AlterUser, CreateUser
from iotdb_cluster.sql.statements import Statement

log = structlog.get_logger()

PART_MAX_CHARACTERS = 2_000
"""The most characters that one audit log line has in each of its fields `details`, `statement` and `objects`.

System logs such as journald cut or split much longer lines. In `objects`, only the names count, and a single longer
name is not cut.
"""

_RELEASED_SPELLING = {
    "CreateDatabase": "SetStorageGroup",
    "DropDatabases": "DeleteStorageGroups",
    "database": "storage_group",
    "databases": "storage_groups",
}
"""The names under which renamed classes and fields appear in the audit log.

Programs read that log, so it keeps the names that were released.
"""


def audited_statement(
    statement: Statement, text: str, user: str, address: str, objects: Sequence[str]
) -> AbstractContextManager[None]:
    """Return a context manager that writes an audit line for a SQL statement, as `audited` does.

    The class of the statement is the action, and its fields are the details.

    `text` is the statement as it was sent. It is left out if it has a password.
    """
    if isinstance(statement, CreateUser | AlterUser):
        text = ""
    action = _released(type(statement).__name__)
    shown = [f"{_released(each.name)}={getattr(statement, each.name)!r}" for each in fields(statement) if each.repr]
    return audited(action, f"{action}({', '.join(shown)})", user, address, objects, statement=text)


def _released(name: str) -> str:
    return _RELEASED_SPELLING.get(name, name)


@contextmanager
def audited(
    action: str, details: object, user: str | None, address: str, objects: Sequence[str] = (), *, statement: str = ""
) -> Iterator[None]:
    """Log an `audit` line when the `with` block ends, and `audit_continued` lines for what does not fit into one.

    `details` must not show a password. `user` is None for calls on the meta and data ports, which have no login.
    `objects` names what the request affects, if the details do not. That list is read at the end, so the `with` block
    can add the paths that a pattern has matched. For a refused request, `details` and `statement` are cut to
    `PART_MAX_CHARACTERS`.
    """
    outcome, reason = "unknown", {}
    try:
        yield
        outcome = "done"
    except RequestError as error:
        outcome = "unknown" if isinstance(error, OutcomeUnknown) else "refused"
        reason = {"reason": error.message[:PART_MAX_CHARACTERS]}
        raise
    finally:
        text = str(details)
        if outcome == "refused":
            # Anybody with a login can send long statements that are refused. They must not fill the disk.
            text = text[:PART_MAX_CHARACTERS]
            statement = statement[:PART_MAX_CHARACTERS]
        parts = zip_longest(_text_in_parts(text), _text_in_parts(statement), _in_parts(objects))
        (first_text, first_sql, first_names), *rest = parts
        log.info(
            "audit",
            action=action,
            details=first_text,
            statement=first_sql,
            objects=first_names,
            user=user,
            address=address,
            outcome=outcome,
            **reason,
        )
        for more_text, more_sql, more_names in rest:
            log.info(
                "audit_continued",
                action=action,
                details=more_text or "",
                statement=more_sql or "",
                objects=more_names or [],
                user=user,
                address=address,
                outcome=outcome,
            )


def _text_in_parts(text: str) -> list[str]:
    return [text[start : start + PART_MAX_CHARACTERS] for start in range(0, len(text), PART_MAX_CHARACTERS)] or [""]


def _in_parts(names: Sequence[str]) -> list[list[str]]:
    """Divide the distinct names into one list for each log line. No name is cut, and there is always a first list."""
    parts: list[list[str]] = [[]]
    characters = 0
    for name in dict.fromkeys(names):
        if parts[-1] and characters + len(name) > PART_MAX_CHARACTERS:
            parts.append([])
            characters = 0
        parts[-1].append(name)
        characters += len(name)
    return parts
