"""The context and the checks that all calls from the sender (the replication process) of a pipe share."""

from hashlib import blake2b

from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeView
from iotdb_cluster.cluster.metagroup.pipes.steps import PipeStep, feature_of_step, pipe_payload
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import ChangeRunning, ValueRefused
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.permissions import READ_TIMESERIES, Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.paths import check_device
from iotdb_cluster.types.pipes import Database, PipeRefused

USE_PIPE = "USE_PIPE"


class PipeCall:
    """The context of one call from a pipe's sender: its session, privileges and deadline, and access to the schema.

    All its reads are strongly consistent, whatever the session's level is. Otherwise a point could seem to be missing.
    """

    def __init__(self, node: NodeParts, session: Session) -> None:
        self.node = node
        self.session = session
        self.permissions = Permissions(node, session)
        self.deadline = node.context.write_deadline()
        context = node.strong_reads()
        context.is_abandoned = session.is_abandoned
        self.catalog = CatalogReader(node, context)

    @property
    def now_ms(self) -> int:
        return self.node.agreed_time_ns() // 1_000_000

    async def fresh_state(self) -> MetaState:
        await self.node.cluster.catch_up(self.node.context.write_deadline())
        return self.node.cluster.ready_state()

    async def state_with(self, database: Database) -> MetaState:
        """Return the up-to-date meta state. Raises if the database was dropped, or if the user may not read all of it.

        A scan silently leaves out the series that a user may not read, and the pipe would conclude that they do not
        exist.
        """
        state = await self.fresh_state()
        self.permissions.require(READ_TIMESERIES, [database.path])
        if database.path not in state.databases or database_in(state, database.path) != database:
            raise ChangeRunning(f"the database {database.path} was dropped meanwhile")
        return state

    async def enter(self, state: MetaState, step: PipeStep) -> MetaState:
        """Write a change of a pipe's state (a step) to the meta log, and return the meta state after it.

        The step is tried locally first, because a refusal by another node would arrive without its exception type.
        """
        state.require(feature_of_step(step))
        state.pipes.after(step)
        await self.node.group_client.one(META_GROUP, plan_of(pipe_payload(step)), self.node.context.write_deadline())
        return await self.fresh_state()

    def view(self, state: MetaState, path: str, name: str) -> PipeView:
        outgoing = next((pipe for pipe in state.pipes.readers_of(path) if pipe.name == name), None)
        return PipeView(
            database=database_in(state, path),
            now_ms=self.now_ms,
            outgoing=outgoing,
            incoming=state.pipes.writer_of(path),
            is_former_target=path in state.pipes.former_targets,
        )


def check_namesake(state: MetaState, name: str, source: Database) -> None:
    """Refuse a new pipe if a pipe in the other direction has the same name, but another source database.

    An incoming and an outgoing pipe with the same source are the two ends of one pipe. Any others need different names,
    because DROP PIPE and the sender's entry in SHOW JOBS identify a pipe only by its name.
    """
    sources = [pipe.source for pipe in state.pipes.incoming if pipe.name == name]
    sources += [database_in(state, pipe.options.database) for pipe in state.pipes.outgoing if pipe.name == name]
    if any(other.id != source.id for other in sources):
        raise PipeRefused(f"this cluster has a pipe {name} in the other direction: choose another name")


def check_inside(database: str, device: str) -> None:
    if device and not device.startswith("."):
        raise ValueRefused(f"{device[:80]!r} is no path within {database}")
    check_device(database + device)


def database_in(state: MetaState, path: str) -> Database:
    facts = state.cluster_id + f"{state.incarnation_of(path)} {path}".encode()
    return Database(path, blake2b(facts, digest_size=8).digest())
