"""Makes sure that a request is judged by accounts that are new enough (docs/guarantees.md, "Changes of accounts").

`Permissions` and `Sessions.check` read this node's copy of the accounts, which may be outdated. So before a request
reaches them, it waits here for as fresh a copy as its kind needs.
"""

from enum import Enum, auto

from iotdb_cluster.errors import NoLeader
from iotdb_cluster.server.query.context import CONSISTENCY_STRONG
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.sessions import Session, Sessions

LOGIN_TIMEOUT_MS = 1_000
"""How long a login waits for its confirmation. Clients give up a login after 2 s."""


class Freshness(Enum):
    """Which changes of accounts a request must see."""

    ANY = auto()
    """None in particular: the request concerns only its session, or the status of the cluster."""
    RECENT = auto()
    """Those that were acknowledged more than five seconds ago. This is for writes, and rarely needs a round trip."""
    LATEST = auto()
    """All that were acknowledged before the request."""
    OF_READS = auto()
    """One of the others, depending on the session's consistency level."""


_FRESHNESS_OF_LEVEL = {CONSISTENCY_STRONG: Freshness.LATEST, "mid": Freshness.RECENT, "weak": Freshness.ANY}


class AccountChecks:
    """Confirms the accounts for the logins and requests of a node. Any thread may call it."""

    def __init__(self, node: NodeParts, sessions: Sessions) -> None:
        self._settings = node.context.settings
        self._confirmations = node.confirmations
        self._sessions = sessions

    async def before_login(self) -> bool:
        """Try to catch up with all changes of accounts, and tell whether that has succeeded.

        A failure does not refuse the login, because operators need the status most when the majority is lost.
        """
        try:
            await self._confirmations.confirm(timeout_ms=LOGIN_TIMEOUT_MS)
        except NoLeader:
            return False
        return True

    async def before_request(self, session: Session, freshness: Freshness) -> None:
        """Wait until the accounts are fresh enough for a request, and check the session against them.

        Raises `NotLoggedIn` if that ends the session, and `NoLeader` if the accounts cannot be confirmed.
        """
        if freshness is Freshness.OF_READS:
            freshness = _FRESHNESS_OF_LEVEL[session.consistency or self._settings.read_consistency]
        if freshness is Freshness.ANY or not session.depends_on_accounts:
            return
        accepts_recent = freshness is Freshness.RECENT and session.is_confirmed
        if not (accepts_recent and self._confirmations.is_recent()):
            await self._confirmations.confirm(accepts_recent=accepts_recent)
        self._sessions.check(session)
        session.is_confirmed = True

    def allows_write_at_once(self, session: Session) -> bool:
        """Tell whether the accounts are fresh enough for a write, so that `before_request` would not wait."""
        return session.is_confirmed and self._confirmations.is_recent()
