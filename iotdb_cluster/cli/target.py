"""Chooses the node that a command talks to, and logs in there."""

import os
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from iotdb_cluster.cli.local.single_node import configured_among
from iotdb_cluster.cli.options import complain
from iotdb_cluster.client.admin.calls import ask_health, ask_quorum
from iotdb_cluster.client.connections.cluster_secrets import remember_configuration
from iotdb_cluster.client.connections.failover import Address, parse_address, parse_addresses
from iotdb_cluster.client.connections.statuses import had_no_effect
from iotdb_cluster.errors import (
    CommandRefused,
    OutcomeUnknown,
    RemoteError,
    RequestError,
    StartRefused,
    StatusCode,
    TlsFailed,
    Unreachable,
)
from iotdb_cluster.health.cluster_checks import WAY_OUT
from iotdb_cluster.protocol.wire.codec import ApplicationError
from iotdb_cluster.server.node.configuration.config import load
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.option_defaults import CONFIGURED
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.identity import address_text

if TYPE_CHECKING:
    from iotdb_cluster.cli.local.cluster import LocalNode
    from iotdb_cluster.client.internal_session import InternalSession

CONF_DIRECTORIES = (Path("/etc/iotdb-cluster"), CONFIGURED)
"""Where this machine's node may have its configuration. The systemd unit uses the first one."""

LOGIN_MS = 3_000
"""The time that a login allows for each node before it tells the user that no node responds."""
SLOW_LOGIN_MS = 4_000
"""The extra time for one more login attempt, in case the link is slow."""
THIS_NODE = "--node or IOTDB_NODE names its local_client_port (55560 by default)"
NO_QUORUM = f"no majority of the nodes answers. {WAY_OUT}"
QUORUM_S = 4.0
"""How long to wait for a quorum before reporting that there is none. An election is over by then."""


def logged_in(
    node: Sequence[str] | None,
    user: str,
    password: str,
    *,
    needs_quorum: bool = False,
    dialect: str | None = "2020",
    transfers: bool = False,
    **more: Any,
) -> InternalSession:
    """Log in and return the session, or raise `CommandRefused` quickly if no node is serving.

    At a terminal, this prints the node's address. Reads with weak consistency work without a quorum, so once the
    login has succeeded, a missing quorum causes only a warning, unless `needs_quorum` is set.

    The commands' own statements are in the 2020 dialect, which is the default. Commands that run a user's statements
    pass their `--dialect` option instead. With `transfers`, which is for commands that transfer files, timeouts limit
    only how long the connection is silent.
    """
    nodes = client_nodes(node)
    session = _session_class(transfers=transfers)(nodes, user, password, dialect=dialect, kind=ClientKind.TOOL, **more)
    try:
        session.open(within_ms=LOGIN_MS * len(nodes) + SLOW_LOGIN_MS)
    except TlsFailed as error:
        raise CommandRefused(error.message) from error
    except Unreachable as error:
        raise CommandRefused(f"{error.message}; is a node running there? {THIS_NODE}") from error
    except RemoteError as error:
        if error.type == ApplicationError.UNKNOWN_METHOD:
            raise CommandRefused(f"{address_text(session.node)} is another port of a node. {THIS_NODE}") from error
        raise
    except RequestError as error:
        if error.code == StatusCode.WRONG_LOGIN_PASSWORD_ERROR:
            raise CommandRefused(f"{error}. --user and --password, or IOTDB_PASSWORD, name them") from error
        if isinstance(error, OutcomeUnknown) or had_no_effect(error):
            raise CommandRefused(f"{error}. Probably {NO_QUORUM}") from error
        raise
    if not _within_an_election(lambda: _confirms(session.node)):
        if needs_quorum:
            session.drop()
            raise CommandRefused(NO_QUORUM)
        complain(NO_QUORUM)
    if sys.stderr.isatty():
        print(f"connected to {address_text(session.node)}", file=sys.stderr)
    return session


def _session_class(*, transfers: bool) -> type[InternalSession]:
    """Import and return the session class.

    The import is deferred, because commands without a login do not need numpy and Arrow.
    """
    from iotdb_cluster.client.internal_session import InternalSession, TransferSession

    return TransferSession if transfers else InternalSession


def warn_without_quorum(meta: Address) -> None:
    """Print a warning if the cluster has no quorum. This is for commands that wait until a majority is back."""
    if not _within_an_election(lambda: ask_quorum(meta) is not None):
        complain(NO_QUORUM)


def _within_an_election(has_quorum: Callable[[], bool]) -> bool:
    ends_at_s = time.monotonic() + QUORUM_S
    while not has_quorum():
        if time.monotonic() >= ends_at_s:
            return False
        time.sleep(0.2)
    return True


def _confirms(client_port: Address) -> bool:
    try:
        return ask_health(client_port, confirm=True).quorum_ms is not None
    except RequestError:
        return True  # another server, or a node that has just failed; the command's own call finds out


def client_nodes(node: Sequence[str] | None) -> list[Address]:
    """Return the client addresses to connect to.

    They are those given, or else those of the running local cluster, or else that of the configured node.
    """
    settings, local = _this_machine()
    if node:
        return addresses_of(node)
    if local:
        return [(each.ip, each.client_port) for each in local]
    return [(settings.local_ip, settings.local_client_port)]


def meta_node(meta: Sequence[str] | None) -> Address:
    """Return the meta address of the node that an admin command should contact.

    The first choice is `meta`, from the option or IOTDB_META. Then come the nodes of IOTDB_NODE, the running local
    cluster, and the configured node. Of several named addresses, one that responds is chosen. Raises `CommandRefused`
    if there is none.
    """
    from iotdb_cluster.client.admin.status import first_responding, meta_port_behind

    _, local = _this_machine()
    if meta:
        named = addresses_of(meta)
        return named[0] if len(named) == 1 else first_responding(named)
    if nodes := os.environ.get("IOTDB_NODE", "").split():
        return meta_port_behind(addresses_of(nodes))
    if local:
        return local[0].ip, local[0].meta_port
    try:
        settings = configured_node()
    except StartRefused as error:
        raise CommandRefused(f"{error}; --meta or IOTDB_META names a node without this file") from error
    return settings.local_ip, settings.local_meta_port


def _this_machine() -> tuple[Settings, list[LocalNode]]:
    """Return the settings of the configured node, and the nodes of the running local cluster.

    Without a readable configuration, the settings are the defaults. As a side effect, later connections use the
    secrets and certificates of these nodes.
    """
    if sys.platform != "linux":
        return Settings(), []
    from iotdb_cluster.cli.local.running_clusters import running_nodes  # Other systems cannot import this.

    settings, local = Settings(), []
    # Users of the data often may not read the configuration, which holds secrets.
    with suppress(StartRefused, OSError):
        settings = configured_node()
    with suppress(OSError):
        local = running_nodes()
    return settings, local


def configured_node() -> Settings:
    """Return the settings of this machine's node, or the defaults. Raises `StartRefused` for a bad file."""
    directory = next(iter(configured_among(*CONF_DIRECTORIES)), None)
    if directory is None:
        return Settings()
    settings = load(directory, to_start=False).settings
    remember_configuration(settings)
    return settings


def address_of(text: str) -> Address:
    """Parse `HOST:PORT` into an address. Raises `CommandRefused`."""
    try:
        return parse_address(text)
    except ValueError as error:
        raise CommandRefused(str(error)) from error


def member_address(asked: Address, text: str) -> Address:
    """Parse `HOST:META_PORT`, or find the cluster's only node on `HOST`. Raises `CommandRefused`."""
    from iotdb_cluster.client.admin.status import only_node_on

    host = host_without_port(text)
    return address_of(text) if host is None else only_node_on(asked, host)


def host_without_port(text: str) -> str | None:
    """Return the host that `text` names, or None if `text` also has a port."""
    host = text.strip().removeprefix("[").removesuffix("]")
    return None if host.count(":") == 1 or "]" in host else host


def addresses_of(texts: Sequence[str]) -> list[Address]:
    """Parse the addresses of an option that may be repeated and may contain commas. Raises `CommandRefused`."""
    try:
        return parse_addresses(texts)
    except ValueError as error:
        raise CommandRefused(str(error)) from error
