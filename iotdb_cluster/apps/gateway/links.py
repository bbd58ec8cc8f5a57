"""Lends the connections of idle sessions to the event loop, for the writes that need no thread."""

from contextlib import ExitStack

from iotdb_cluster.apps.gateway.sessions import Account, Sessions
from iotdb_cluster.client.calls.loop_calls import LoopConnection

LIFETIME_S = 1.0
"""The time after which a session returns to its pool, which limits the age of its login."""


class Links:
    """The *links* of a gateway: the connections that its event loop has borrowed. Only that loop may use this class."""

    def __init__(self, sessions: Sessions, timeout_ms: int) -> None:
        self._sessions = sessions
        self._timeout_ms = timeout_ms
        self._idle: dict[Account, list[LoopConnection]] = {}

    def take(self, account: Account) -> LoopConnection | None:
        """Return a link for one request, or None if that would need a login. `give_back` must follow."""
        if idle := self._idle.get(account):
            return idle.pop()
        loan = ExitStack()
        login = loan.enter_context(self._sessions.idle_login(account, self._timeout_ms))
        if login is None or not login.client.is_usable:
            loan.close()
            return None
        link = LoopConnection(login, self._timeout_ms, LIFETIME_S, loan.close)
        loan.callback(self._forget, account, link)
        return link

    def give_back(self, account: Account, link: LoopConnection) -> None:
        if not link.has_ended:
            self._idle.setdefault(account, []).append(link)

    def end_idle(self) -> None:
        """Return the sessions of all idle links to their pool, so that a request in a thread can use them."""
        for link in [link for idle in self._idle.values() for link in idle]:
            link.end()

    def _forget(self, account: Account, link: LoopConnection) -> None:
        if others := [other for other in self._idle.pop(account, ()) if other is not link]:
            self._idle[account] = others
