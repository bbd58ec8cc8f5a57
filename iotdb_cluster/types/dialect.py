"""The options that a client sends at login: its interface, its SQL dialect, and how long it is willing to wait."""

from enum import Enum, StrEnum

SQL = "sql"
"""The key in the configuration of `openSession` by which a client of `thrift/rpc.thrift` chooses a dialect.

Clients of IoTDB 0.10 send none.
"""
WAIT_MAX = "wait_max_ms"
"""The key by which our client says how long an overloaded node may let a request wait."""
NODE_FORMAT = "newest_format"
"""The key with which our client asks for the newest format (the version of files and calls) that the node reads."""
PROGRESS_NOTES = "progress_notes"
"""The key with which our client says that empty frames may precede a response while its request advances."""
KEEP_LAST = "keep_last"
"""The key with which a client lets its INSERTs replace values that have the same timestamp."""
KEEP_ALL = "keep_all"
"""The key with which a client lets the node move the colliding rows of its INSERTs to free timestamps."""
ENDS_WITH_PASSWORD = "ends_with_password"
"""The key with which a gateway asks the node to end the session when its password changes.

Each HTTP request stands for a login, but the gateway reuses its sessions.
"""
REMOTE_CLIENT = "remote_client"
"""The key with which a gateway or the PostgreSQL port says that its own client is on another machine.

The default password is then refused. The key needs no proof, because it only takes something away.
"""
DEFAULT_PASSWORD_REFUSED = "default_password_refused"
"""The key in the response to `openSession` that tells `DefaultPasswordRefused` from a wrong password."""
DIALECT_VARIABLE = "IOTDB_DIALECT"
STANDARD = "standard"
"""The name by which users choose standard SQL. It is no `SqlDialect`, because a node does not parse it."""


class SqlDialect(StrEnum):
    """The SQL dialects, as users name them."""

    V2020 = "2020"
    CURRENT = "current"

    @property
    def on_wire(self) -> str:
        """The name of this dialect as a client sends it at login, in the option "sql".

        The current dialect is sent as "today", because an outdated node would take any other name for 2020.
        """
        return "today" if self is SqlDialect.CURRENT else self.value


class ClientProtocol(Enum):
    """The interfaces of Apache IoTDB's clients. They differ in structs, status codes and SQL."""

    V2020 = "2020"
    """The interface of `thrift/rpc.thrift`. This project's own clients use it, too."""
    V0_13 = "0.13"
    V1 = "1"
    """The interface of IoTDB 1.x and 2.x."""
