"""Sessions of the client port: who is logged in, and their time zones."""

import itertools
import secrets
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

from iotdb_cluster.clock import Clock
from iotdb_cluster.cluster.metagroup.accounts import Accounts
from iotdb_cluster.collisions.latest_values import LatestValues
from iotdb_cluster.errors import Busy, RequestError, StatusCode
from iotdb_cluster.sql.rules import PLAIN_2020, Rules
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.dialect import ClientProtocol

SESSIONS_MAX_COUNT = 100_000
"""The most sessions on a node. It limits the memory that clients can use by many logins without a logout."""
SESSION_ID_MAX = (1 << 63) - 1
"""The largest session id. The Thrift interface has signed 64-bit integers for them."""


class NotLoggedIn(RequestError):
    """The call has no usable session: its id or its connection has no open one, or `Sessions.check` has ended it."""

    code = StatusCode.NOT_LOGIN_ERROR


class Login(NamedTuple):
    """Who has logged in, and from where."""

    user: str
    identity: bytes
    """A value that distinguishes the user from a later one of the same name. Empty for the main account."""
    address: str

    def is_valid(self, accounts: Accounts) -> bool:
        return not self.identity or accounts.has_user(self.user, self.identity)


class Caller(Protocol):
    """The client connection on which a call has arrived."""

    name: str
    """The address and the port of the client."""
    reads_progress_notes: bool

    def add_close_callback(self, callback: Callable[[Any], None]) -> None:
        """Register a function to be called when the connection ends."""

    def is_from_this_machine(self) -> bool:
        """Return True if the client is on loopback, or at the address to which it has connected."""

    def has_hung_up(self) -> bool:
        """Return True if the client has closed the connection."""


@dataclass(slots=True)
class Session:
    """The state of one login to the client port. Several connections may use a session of the 2020 protocol."""

    id: int
    login: Login
    time_zone: str
    rules: Rules = PLAIN_2020
    """The SQL dialect of the session's statements and results."""
    protocol: ClientProtocol = ClientProtocol.V2020
    """The client's protocol.

    The session last opened on a connection ends with that connection. Sessions of the 2020 protocol also end after a
    long idle time.
    """
    last_used_ms: int = 0
    follows_redirects: bool = True
    """False if the client must not be redirected to the leaders of its devices."""
    is_before_0_8: bool = False
    """True unless the client is our own, of release 0.8.0 or later.

    Only those clients ask at the login to be notified of the progress of long calls, which is how they are recognized.
    """
    kind: ClientKind = ClientKind.INTERNAL
    """Who has logged in. Continuous queries run in sessions of the default kind."""
    is_of_gateway: bool = False
    """True if a process that this node has started, such as its gateway, has proved that it acts for the user."""
    checks_time_units: bool = False
    """True if a written timestamp is refused if it looks like one in another unit."""
    refuses_late_times: bool = False
    """True if a written timestamp after the year 2286 is refused, whatever the rules of its block say."""
    keeps_last: bool = False
    """True if an INSERT may replace a value with which it collides."""
    keeps_all: bool = False
    """True if the rows of an INSERT move to free timestamps instead of replacing other values."""
    latest_values: LatestValues | None = field(default=None, repr=False)
    """What the INSERTs have last written to each series, if collisions are refused. None before the first one."""
    reports_refusals: bool = False
    """True if the client itself reports its refused rows for SHOW REFUSED WRITES."""
    consistency: str | None = None
    """The read consistency; None for the setting `read_consistency`."""
    is_abandoned: Callable[[], bool] = lambda: False
    """A function that returns True if the client has closed the connection whose end also ends this session."""
    on_end: Callable[[], None] = lambda: None
    """Called when the session ends, in whatever thread ends it."""
    password: str = field(default="", repr=False)
    """The password of the login, or the one that this session has set since.

    The stored hash cannot tell whether the password has changed, because a login may renew the hash of an unchanged
    password.
    """
    has_current_password: Callable[[], bool] = lambda: True
    """A function that returns False if `password` is no longer the user's password."""
    ends_with_password: bool = False
    """True if the session ends when its password changes, because a gateway uses it in place of new logins."""
    is_confirmed: bool = True
    """False if the login was checked only against accounts of unknown age, until it has been checked again."""
    depends_on_accounts: bool = False
    """True if a change of accounts could end the session or change its rights.

    That is not so for an ordinary session of the main account, which can neither be dropped nor lose a right.
    """
    checked_accounts: Accounts | None = None
    """The accounts with which `Sessions.check` has last passed."""

    @property
    def is_guarded(self) -> bool:
        """True if the session's doubtful queries are refused, instead of getting IoTDB's result with a warning."""
        return self.kind.refuses_doubtful_queries

    def note_deletion(self) -> None:
        """Note that this session has deleted points, with which its later INSERTs must not collide."""
        if self.latest_values is not None:
            self.latest_values.note_deletion()

    @property
    def user(self) -> str:
        return self.login.user


class Sessions:
    """The open sessions of a node. May be used from any thread: each change is one operation on a dictionary."""

    def __init__(self, clock: Clock, *, accounts: Callable[[], Accounts], time_zone: str, idle_ms: int) -> None:
        self._clock = clock
        self._accounts = accounts
        self._time_zone = time_zone
        self._idle_ms = idle_ms
        self._statement_ids = itertools.count(1)
        self._sessions: dict[int, Session] = {}
        self._last_of_connection: dict[Caller, int] = {}
        self.on_end: Callable[[int], None] = lambda session_id: None
        """Called with the id of each session that ends, in whatever thread ends it."""

    def __len__(self) -> int:
        return len(self._sessions)

    def open(
        self, caller: Caller, login: Login, rules: Rules = PLAIN_2020, protocol: ClientProtocol = ClientProtocol.V2020
    ) -> Session:
        """Open a session for a login on a connection. Raises `Busy` if there are too many sessions."""
        now_ms = self._clock.now_ms()
        self._expire(now_ms)
        if len(self._sessions) >= SESSIONS_MAX_COUNT:
            raise Busy(f"{SESSIONS_MAX_COUNT} sessions are open on this node: close those that are not needed")
        # Any connection may use a session of 2020 by its id, so nobody must be able to guess one.
        session_id = self._last_of_connection[caller] = secrets.randbelow(SESSION_ID_MAX) + 1
        session = self._sessions[session_id] = Session(session_id, login, self._time_zone, rules, protocol, now_ms)
        session.is_abandoned = lambda: self._last_of_connection.get(caller) == session_id and caller.has_hung_up()
        caller.add_close_callback(self.connection_closed)
        return session

    def find(self, session_id: int) -> Session:
        """Return the open session of the 2020 protocol with this id, and mark it as used. Raises `NotLoggedIn`."""
        now_ms = self._clock.now_ms()
        session = self._sessions.get(session_id)
        # Any connection may use a session of 2020 by its id. Other sessions belong to their connection.
        if (
            session is not None
            and session.protocol is ClientProtocol.V2020
            and now_ms - session.last_used_ms <= self._idle_ms
        ):
            session.last_used_ms = now_ms
            return session
        self._expire(now_ms)
        raise NotLoggedIn("")

    def of(self, caller: Caller) -> Session:
        """The session last opened on a connection; raises `NotLoggedIn`."""
        session = self._sessions.get(self._last_of_connection.get(caller, 0))
        if session is None:
            # Go's client shows only this if its login is refused.
            raise NotLoggedIn(
                "nobody is logged in on this connection: open a session with the right user name and password, and "
                "without sql_dialect=table"
            )
        return session

    def check(self, session: Session) -> None:
        """End the session and raise `NotLoggedIn` if its user was dropped, as far as this node knows.

        A new password ends only a session that `ends_with_password`, or whose login is not confirmed yet.
        """
        accounts = self._accounts()
        if accounts is session.checked_accounts:
            return
        if not session.login.is_valid(accounts):
            cause = f"the user {session.user} was dropped"
        elif (session.ends_with_password or not session.is_confirmed) and not session.has_current_password():
            cause = f"the password of {session.user} has changed"
        else:
            session.checked_accounts = accounts
            return
        self._end(session.id)
        raise NotLoggedIn(f"the session has ended, because {cause}")

    def close(self, session_id: int) -> None:
        """Log out; raises `NotLoggedIn`, also when closed twice."""
        if not self._end(session_id):
            raise NotLoggedIn("")

    def connection_closed(self, caller: Caller) -> None:
        """Close the session last opened on a connection that ends. Its other sessions stay open, as in IoTDB 0.10."""
        self._end(self._last_of_connection.pop(caller, 0))

    def is_open(self, session: Session) -> bool:
        return session.id in self._sessions

    def statement_id(self) -> int:
        return next(self._statement_ids)

    def _expire(self, now_ms: int) -> None:
        for each in self._sessions.copy().values():
            if each.protocol is ClientProtocol.V2020 and now_ms - each.last_used_ms > self._idle_ms:
                self._end(each.id)

    def _end(self, session_id: int) -> bool:
        """End a session and call `on_end`. Return False if there is no such session."""
        if (session := self._sessions.pop(session_id, None)) is None:
            return False
        session.on_end()
        self.on_end(session_id)
        return True
