"""Handles the client calls with which the sender of a pipe replicates a database from one cluster to another.

They are our extension of the client interface.
"""

from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeView
from iotdb_cluster.cluster.metagroup.pipes.steps import (
    PipeAccepted,
    PipeAdvanced,
    PipeLinked,
    PipeOpened,
    read_pipe_step,
)
from iotdb_cluster.errors import MalformedInput, PathNotFound, RequestError
from iotdb_cluster.protocol.payloads import pipes as codec
from iotdb_cluster.protocol.payloads.packed_rows import unpack_rows
from iotdb_cluster.protocol.payloads.reader import i64, read_all
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.requests.permissions import READ_TIMESERIES
from iotdb_cluster.server.requests.pipes import centre, contents, edge
from iotdb_cluster.server.requests.pipes.call import PipeCall
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.services.convert import status, status_of
from iotdb_cluster.types.paths import check_database
from iotdb_cluster.types.pipes import PipeRefused, Sender


class PipeService:
    """Handles the calls of a pipe's sender, in the source cluster (edge) and in the receiving cluster (centre).

    Each call may be repeated safely.
    """

    def __init__(self, clients: Clients) -> None:
        self._node = clients.node
        self._writes = clients.writes

    async def view(self, session_id: int, path: str, name: str, creates: bool, session: Session) -> structs.PipeAnswer:
        call = self._call(session)
        state = await call.fresh_state()
        check_database(path)
        call.permissions.require(READ_TIMESERIES, [path])
        if path not in state.databases:
            above = state.database_of(path)
            below = state.databases_below(path)
            if above or below:
                raise PipeRefused(f"a pipe copies one whole database, but {path} overlaps with {above or below[0]}")
            if not creates:
                raise PathNotFound(f"there is no database {path}")
            await centre.create_target(call, self._writes, path)
            state = await call.fresh_state()
        return _view_answer(call.view(state, path, name))

    async def step(self, session_id: int, body: bytes, session: Session) -> structs.PipeAnswer:
        call = self._call(session)
        match step := read_all(read_pipe_step, "step of a pipe", body):
            case PipeOpened():
                view = await edge.open_pipe(call, step)
            case PipeAdvanced() | PipeLinked():
                view = await edge.advance_pipe(call, step)
            case PipeAccepted():
                view = await centre.accept_pipe(call, step)
            case _:
                raise MalformedInput("this step of a pipe belongs to a statement")
        return _view_answer(view)

    async def schema(self, session_id: int, database: bytes, known: bytes, session: Session) -> structs.PipeAnswer:
        call = self._call(session)
        schema = await contents.schema_of(call, read_all(codec.read_database, "database", database))
        return _answer(b"" if codec.schema_digest(schema) == known else codec.encode_schema(schema))

    async def digests(self, session_id: int, request: bytes, session: Session) -> structs.PipeAnswer:
        asked = read_all(codec.read_digest_request, "request for digests", request)
        return _answer(codec.encode_digests(await contents.digests(self._call(session), asked)))

    async def series(self, session_id: int, sender: bytes, schema: bytes, session: Session) -> structs.PipeAnswer:
        wanted = read_all(codec.read_schema, "schema", schema)
        await centre.write_schema(self._call(session), self._writes, _sender(sender), wanted)
        return _answer(b"")

    async def rows(self, session_id: int, sender: bytes, rows: bytes, session: Session) -> structs.PipeAnswer:
        call = self._call(session)
        return _answer(i64(await centre.write_rows(call, self._writes, _sender(sender), unpack_rows(rows))))

    async def removals(self, session_id: int, sender: bytes, removals: bytes, session: Session) -> structs.PipeAnswer:
        wanted = read_all(codec.read_removals, "removals", removals)
        await centre.remove_points(self._call(session), _sender(sender), wanted)
        return _answer(b"")

    def _call(self, session: Session) -> PipeCall:
        """Begin a call. A sender that is too old is refused before anything changes, so its pipe loses nothing."""
        if session.is_before_0_8:
            raise PipeRefused(
                "this sender runs a release before 0.8.0, which could delete or overwrite points that only the centre "
                "has. Upgrade iotdb-cluster on the sender's machine, and start it again: it continues where it stopped"
            )
        return PipeCall(self._node, session)


def pipe_refusal(error: RequestError) -> structs.PipeAnswer:
    return structs.PipeAnswer(status=status_of(error), isFinal=isinstance(error, PipeRefused))


def _answer(body: bytes) -> structs.PipeAnswer:
    return structs.PipeAnswer(status=status(), body=body)


def _view_answer(view: PipeView) -> structs.PipeAnswer:
    return structs.PipeAnswer(
        status=status(), body=view.encode(), notes=view.encode_notes(), deletes=view.encode_deletes()
    )


def _sender(data: bytes) -> Sender:
    return read_all(codec.read_sender, "sender", data)
