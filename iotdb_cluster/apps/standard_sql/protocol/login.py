"""Turns a login request into a session: the node checks the password, and the connection gets its engine."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from iotdb_cluster.apps.standard_sql.engine import Engine, Limits
from iotdb_cluster.apps.standard_sql.engine.listings import ListingCache
from iotdb_cluster.apps.standard_sql.engine.workspaces import Workspaces
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState, pg_error_of
from iotdb_cluster.apps.standard_sql.node_address import NodeAddress
from iotdb_cluster.apps.standard_sql.protocol.startup import LoginRequest
from iotdb_cluster.apps.standard_sql.protocol.variables import Variables
from iotdb_cluster.client.connections.cluster_secrets import tls_for
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.dates.posix_zones import posix_name
from iotdb_cluster.types.dialect import REMOTE_CLIENT
from iotdb_cluster.types.processes.gateway_proof import forwarded_for
from iotdb_cluster.types.processes.sql_process import ARROW_OPTION, BROWSER_OPTION

_DEFAULT_DATABASES = ("postgres", "root")
"""The database names that put all databases on the search path. Tools use `postgres` if the user names none."""
_NO_VARIABLES = (ARROW_OPTION, BROWSER_OPTION, REMOTE_CLIENT, *forwarded_for("", ""), "client_encoding")
"""The startup options that are not applied as session variables.

A `client_encoding` is ignored, because the port reports UTF8 to the client after the login, and the client then
switches to that."""
_NAMES_SHOWN = 10


def open_node_session(
    request: LoginRequest, client: str, key: str, node: NodeAddress, settings: Settings
) -> InternalSession:
    """Log in at the node, which throttles wrong passwords by the address of the `client`. Raises `PgError`."""
    session = InternalSession(
        [(ip, node.port) for ip in node.ips],
        request.user,
        request.password,
        timeout_ms=settings.query_timeout_ms,
        time_zone="UTC",
        dialect="current",
    )
    try:
        session.set_login_options(
            forwarded=forwarded_for(client, key) if key else {}, is_remote=REMOTE_CLIENT in request.options
        )
        session.default_route.waits_for_quorum = BROWSER_OPTION not in request.options
        tls = tls_for((node.name, node.port))
        session.set_tls(tls and replace(tls, host=node.name))
        session.open()
    except ClusterError as error:
        session.drop()
        raise pg_error_of(error) from error
    return session


def refuse_unconfined(user: str, settings: Settings) -> None:
    """Raise `PgError` unless the user is the main account (`settings.username`) or `pg_allow_unconfined` is set. Call
    this only on a kernel without the Landlock sandbox.

    Without Landlock, a flaw in the engine could give a user the node's files. The main account may read them all
    anyway.
    """
    if user != settings.username and not settings.pg_allow_unconfined:
        text = (
            f"only {settings.username} may use this port, because the node's kernel has no Landlock to confine "
            "queries: use Linux 5.13 or later with Landlock enabled, or set pg_allow_unconfined"
        )
        raise PgError(SqlState.INVALID_AUTHORIZATION_SPECIFICATION, text)


def engine_limits(settings: Settings, spill_directory: Path) -> Limits:
    return Limits(
        memory_mb=settings.query_memory_limit_mb,
        spill_directory=spill_directory,
        shares_memory=settings.pg_share_memory,
    )


def open_engine(
    session: InternalSession,
    request: LoginRequest,
    listings: ListingCache,
    workspaces: Workspaces,
    held: ExitStack,
    time_zone: str,
) -> tuple[Engine, Variables]:
    """Create the engine and the variables of a connection. The engine lasts until `held` closes. Raises `PgError`."""
    engine = Engine(session, user=request.user, listings=listings, workspaces=workspaces)
    held.callback(engine.close)
    variables = Variables(engine, request.user, _search_path(request, engine.schemas()), posix_name(time_zone))
    return engine, variables


def apply_options(options: Mapping[str, str], variables: Variables, warn: Callable[[str], None]) -> None:
    """Make the options of the startup message the defaults of the session. An unknown option only gives a warning.

    The options in `_NO_VARIABLES`, such as `client_encoding`, are skipped. Raises `PgError` for an invalid value of any
    other known option."""
    for name, value in options.items():
        if name in _NO_VARIABLES:
            continue
        if name in variables.values:
            variables.set_default(name, value)
        else:
            warn(f'the option "{name}" has no effect on this port')


def _search_path(request: LoginRequest, schemas: Sequence[str]) -> Sequence[str]:
    name = request.database if request.database in schemas else request.database.removeprefix("root.")
    # A new database with one of the default names must not replace all the others. Its path reaches it.
    if name in schemas and request.database not in _DEFAULT_DATABASES:
        return [name]
    if name in (request.user, *_DEFAULT_DATABASES):
        return schemas
    names = ", ".join([*schemas[:_NAMES_SHOWN], "or root for all" if schemas else "root"])
    raise PgError(SqlState.INVALID_CATALOG_NAME, f'database "{request.database}" does not exist: connect to {names}')
