"""Known mistakes in checking accounts. Each breaks a rule of docs/guarantees.md, "Changes of accounts"."""

from collections.abc import Callable

from iotdb_cluster.cluster.metagroup.confirmations import Confirmations
from iotdb_cluster.server.requests.account_checks import AccountChecks, Freshness
from iotdb_cluster.server.requests.permissions import Permissions
from iotdb_cluster.server.requests.sessions import Session
from tests.sim.bugs.group.bugs import Bug
from tests.sim.cluster.access_scene import fault_of_grant, fault_of_shut_out

_before_request = AccountChecks.before_request


def confirmation_never_expires(self: Confirmations) -> bool:
    """A node that lags accepts the writes of a dropped user for ever."""
    return True


def prepared_rows_need_no_confirmation(self: AccountChecks, session: Session) -> bool:
    """Only the usual path of a write looks at the age of the accounts."""
    return True


async def deletions_are_checked_like_writes(self: AccountChecks, session: Session, freshness: Freshness) -> None:
    """For five seconds, a dropped user can still read and delete."""
    await _before_request(self, session, freshness if freshness is Freshness.ANY else Freshness.RECENT)


async def login_counts_as_confirmed(self: AccountChecks) -> bool:
    """An old password opens a session at a node that lags, and that session stays."""
    return True


async def refusal_is_not_confirmed(self: Permissions) -> None:
    """Right after a GRANT, a node that lags makes a collector drop its batch."""


def _bug(owner: type, attribute: str, replacement: Callable[..., object], budget: int) -> Bug:
    return Bug(replacement.__name__, owner, attribute, replacement, budget)


BUGS: list[tuple[Bug, Callable[[int], str | None]]] = [
    (_bug(Confirmations, "is_recent", confirmation_never_expires, 1), fault_of_shut_out),
    (_bug(AccountChecks, "allows_write_at_once", prepared_rows_need_no_confirmation, 1), fault_of_shut_out),
    (_bug(AccountChecks, "before_request", deletions_are_checked_like_writes, 5), fault_of_shut_out),
    (_bug(AccountChecks, "before_login", login_counts_as_confirmed, 1), fault_of_shut_out),
    (_bug(Permissions, "confirm", refusal_is_not_confirmed, 1), fault_of_grant),
]
"""Each with the scene that must find it."""
