"""Records the refused writes of sessions, and executes SHOW REFUSED WRITES."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import islice

from iotdb_cluster.errors import RequestError
from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.answer import Answer, table_answer
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.refusal_log import Writer
from iotdb_cluster.server.query.show.server import ALIVE_TIMEOUT_MS
from iotdb_cluster.server.requests.permissions import MAINTAIN, READ_TIMESERIES, Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.types.identity import Node, address_text
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.status.refused_writes import RefusedWrite, is_listed

CAUSES_OF_REQUEST_MAX_COUNT = 5

_COLUMNS = (
    ("User", DataType.TEXT),
    ("Client", DataType.TEXT),
    ("Requests", DataType.INT64),
    ("DurationSeconds", DataType.INT64),
    ("DataNodeId", DataType.INT32),
    ("Cause", DataType.TEXT),
)


def record_refusals(node: NodeParts, session: Session, errors: Iterable[RequestError | None]) -> None:
    """Record the errors of one request's rows or statements for SHOW REFUSED WRITES.

    Errors that clients retry are left out, and at most `CAUSES_OF_REQUEST_MAX_COUNT` distinct messages are recorded.
    """
    causes = dict.fromkeys(error.message for error in errors if error is not None and is_listed(error))
    record_causes(node, session, session.login.address, list(islice(causes, CAUSES_OF_REQUEST_MAX_COUNT)))


def record_causes(node: NodeParts, session: Session, address: str, causes: list[str]) -> None:
    now_ms = node.context.clock.wall_ns() // 1_000_000
    node.refusals.add(_writer_of(session), address, causes[:CAUSES_OF_REQUEST_MAX_COUNT], now_ms)


def record_failed_login(node: NodeParts, name: str, address: str) -> None:
    """Record a write whose login has failed, for SHOW REFUSED WRITES.

    The user name is left out if no such user exists, because it may be a password in the wrong field.
    """
    if name == node.context.settings.username or node.cluster.state.accounts.user(name) is not None:
        user, cause = name, "the login failed, because the password is wrong: give the writer the current one"
    elif name:
        user, cause = "", "the login failed, because there is no such user: correct the writer's user name"
    else:
        user, cause = "", "the request has no login: send a user and a password, or the token USER:PASSWORD"
    record_refused_login(node, user, address, cause)


def record_refused_login(node: NodeParts, user: str, address: str, cause: str) -> None:
    node.refusals.add(Writer.unproven(user), address, [cause], node.context.clock.wall_ns() // 1_000_000)


async def show_refused_writes(node: NodeParts, session: Session) -> Answer:
    """Execute SHOW REFUSED WRITES: list the refusals that all nodes have recorded, newest first.

    A user without MAINTAIN and the privilege to read all series sees only that user's own refusals. A warning names the
    nodes that could not be asked.
    """
    writer = None if _sees_all(Permissions(node, session)) else _writer_of(session)
    state = node.cluster.ready_state()

    async def ask(member: Node) -> Sequence[RefusedWrite] | None:
        if member.identifier == node.context.me.identifier:
            return node.refusals.entries(writer)
        try:
            return await node.calls.refused_writes(member, writer, ALIVE_TIMEOUT_MS)
        except RequestError:
            return None

    responses = list(zip(state.nodes, await gather([ask(member) for member in state.nodes]), strict=True))
    found = [(member, entry) for member, entries in responses if entries is not None for entry in entries]
    found.sort(key=lambda each: each[1].last_at_ms, reverse=True)
    rows = [
        (each.user, each.address, each.count, _duration_s(each), member.identifier, each.cause)
        for member, each in found
    ]
    times = [node.precision.from_ns(entry.last_at_ms * 1_000_000) for _, entry in found]
    answer = table_answer(_COLUMNS, rows, times=times)
    missing = ", ".join(address_text(member.meta_address) for member, entries in responses if entries is None)
    if not missing:
        return answer
    return replace(answer, warnings=[f"the refused writes of {missing} are missing, because no response came"])


def _writer_of(session: Session) -> Writer:
    return Writer(session.user, session.login.identity)


def _sees_all(permissions: Permissions) -> bool:
    """Return True if the user may see the refused writes of all users.

    The error message of a refused write may name any series and quote its values. So the user needs the privilege to
    read all series, as well as MAINTAIN.
    """
    if permissions.is_unlimited:
        return True
    return all(permissions.on_paths(privilege)(ROOT) for privilege in (MAINTAIN, READ_TIMESERIES))


def _duration_s(entry: RefusedWrite) -> int:
    return max(0, entry.last_at_ms - entry.first_at_ms) // 1_000
