"""The log lines that say who has changed accounts, members or TTLs, and who has deleted or copied data."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import fields

import structlog

from iotdb_cluster.errors import OutcomeUnknown, RequestError
from iotdb_cluster.sql.statements import Statement

log = structlog.get_logger()

DETAILS_MAX_CHARACTERS = 2_000

_RELEASED_SPELLING = {
    "CreateDatabase": "SetStorageGroup",
    "DropDatabases": "DeleteStorageGroups",
    "database": "storage_group",
    "databases": "storage_groups",
}
"""Programs read the audit log. So classes and fields that were renamed after a release keep their old names there."""


def audited_statement(statement: Statement, user: str, address: str) -> AbstractContextManager[None]:
    """Like `audited`, with the class of the statement as the action, and its fields as the details."""
    action = _released(type(statement).__name__)
    shown = [f"{_released(each.name)}={getattr(statement, each.name)!r}" for each in fields(statement) if each.repr]
    return audited(action, f"{action}({', '.join(shown)})", user, address)


def _released(name: str) -> str:
    return _RELEASED_SPELLING.get(name, name)


@contextmanager
def audited(action: str, details: object, user: str | None, address: str) -> Iterator[None]:
    """Log one line when the block ends. `details` must not show a password. Cluster ports have no `user`."""
    outcome, reason = "unknown", {}
    try:
        yield
        outcome = "done"
    except RequestError as error:
        outcome, reason = "unknown" if isinstance(error, OutcomeUnknown) else "refused", {"reason": error.message}
        raise
    finally:
        text = str(details)[:DETAILS_MAX_CHARACTERS]
        log.info("audit", action=action, details=text, user=user, address=address, outcome=outcome, **reason)
