"""The log lines that say who has changed accounts, members or TTLs, and who has deleted or copied data."""

from collections.abc import Iterator
from contextlib import contextmanager

import structlog

from iotdb_cluster.errors import OutcomeUnknown, RequestError

log = structlog.get_logger()

DETAILS_MAX_CHARACTERS = 2_000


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
