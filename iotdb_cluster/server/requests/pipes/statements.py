"""Executes SHOW PIPES, SHOW PIPE LOSSES, ALTER PIPE and DROP PIPE."""

from collections.abc import Iterator, Sequence
from datetime import tzinfo
from functools import partial
from typing import NamedTuple

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.controllers.pipes.reports import holds_expiry
from iotdb_cluster.cluster.metagroup.jobs import Job
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.pipes.loss_texts import reason_of_loss
from iotdb_cluster.cluster.metagroup.pipes.pipe import IncomingPipe, Pipe
from iotdb_cluster.cluster.metagroup.pipes.steps import PipeDropped, PipeLossesCleared, pipe_payload
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.server.query.answer import Answer, Cell, table_answer
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.dependant_names import names_text
from iotdb_cluster.server.requests.permissions import MAINTAIN, READ_TIMESERIES, Permissions
from iotdb_cluster.server.requests.pipes.call import USE_PIPE, database_in
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.requests.ttl_changes import databases_of_rule
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.statements import ClearPipeLosses, DropPipe
from iotdb_cluster.types.dates.datetimes import exact_time_text, time_text
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.messages.wording import duration_literal
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.pipes import PIPE_JOB
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.status.jobs import JobState, JobTrouble

_NINE = (
    "ID", "CreationTime", "State", "PipeSource", "PipeProcessor", "PipeSink", "ExceptionMessage",
    "RemainingEventCount", "EstimatedRemainingSeconds",
)  # fmt: skip
"""The columns of SHOW PIPES in Apache IoTDB.

Our pipes have no queue of events. So the remaining events and seconds are known only if nothing remains to be sent.
"""
_DETAILS = (
    ("Direction", DataType.TEXT), ("LagSeconds", DataType.DOUBLE), ("DeliveredUntil", DataType.TEXT),
    ("OldestPending", DataType.TEXT), ("HoldsExpiry", DataType.BOOLEAN), ("Losses", DataType.INT32),
    ("User", DataType.TEXT),
)  # fmt: skip
_LOSS_COLUMNS = "ID", "From", "To", "Reason"


async def show_pipes(node: NodeParts, session: Session, deadline: Deadline, *, with_details: bool) -> Answer:
    """Execute SHOW PIPES. Users see the pipes of the databases that they may read."""
    await node.cluster.catch_up(deadline)
    state = node.cluster.ready_state()
    table = _PipeTable(state, node.agreed_time_ns(), zone_of(session.time_zone))
    rows = [table.of_outgoing(pipe) for pipe in _outgoing(node, session)]
    rows += [table.of_incoming(pipe) for pipe in state.pipes.incoming if _may_read(node, session, pipe.target.path)]
    columns = [*((name, DataType.TEXT) for name in _NINE), *(_DETAILS if with_details else ())]
    return table_answer(columns, [row[: len(columns)] for row in rows])


async def show_pipe_losses(node: NodeParts, session: Session, deadline: Deadline) -> Answer:
    await node.cluster.catch_up(deadline)
    text_of = partial(exact_time_text, zone=zone_of(session.time_zone), precision=node.precision)
    dropped_sources = node.cluster.ready_state().pipes.dropped_sources
    losses = [loss for pipe in _outgoing(node, session) for loss in pipe.losses]
    losses += [loss for loss in dropped_sources if _may_read(node, session, loss.detail)]
    rows: list[tuple[Cell, ...]] = [
        (loss.owner, text_of(loss.first), text_of(loss.last), reason_of_loss(loss))
        for loss in sorted(losses, key=lambda loss: (loss.owner, loss.first))
    ]
    return table_answer([(name, DataType.TEXT) for name in _LOSS_COLUMNS], rows)


async def change_pipe(
    node: NodeParts, session: Session, statement: DropPipe | ClearPipeLosses, deadline: Deadline
) -> str:
    """Drop a pipe, or clear its list of time ranges that may lack points. Return a warning, which may be empty."""
    await node.cluster.catch_up(deadline)
    state = node.cluster.ready_state()
    name = statement.name
    permissions = Permissions(node, session)
    is_drop = isinstance(statement, DropPipe)
    outgoing = state.pipes.find(name)
    permissions.require(USE_PIPE if is_drop else MAINTAIN, [ROOT])
    databases = [pipe.target.path for pipe in state.pipes.incoming if is_drop and pipe.name == name]
    databases += [] if outgoing is None else [outgoing.options.database]
    if dropped_source := state.pipes.dropped_source_of(name):
        databases.append(dropped_source)
    if not databases:
        if isinstance(statement, DropPipe) and statement.if_exists:
            return ""
        raise MetadataRefused(f"there is no {'' if is_drop else 'outgoing '}pipe {name}: SHOW PIPES lists the names")
    permissions.require(READ_TIMESERIES, databases)
    step = PipeDropped(name) if is_drop else PipeLossesCleared(name)
    await node.group_client.one(META_GROUP, plan_of(pipe_payload(step)), deadline)
    await node.cluster.catch_up(deadline)
    if not is_drop or outgoing is None:
        return ""
    return ". ".join(_warnings_of_drop(state, outgoing, node.agreed_time_ns()))


def _warnings_of_drop(state: MetaState, pipe: Pipe, time_ns: int) -> Iterator[str]:
    name = pipe.name
    database = current_path_text(pipe.options.database)
    if holds_expiry(state, pipe, time_ns):
        yield f"expired points of {database} have waited for the pipe {name}. They are deleted now, without being sent"
    for incoming in state.pipes.incoming:
        # Release 0.5.0 has allowed two pipes of one name in a chain.
        if incoming.name == name and incoming.source.id != database_in(state, pipe.options.database).id:
            target = current_path_text(incoming.target.path)
            yield f"DROP PIPE has dropped two pipes {name}: the incoming one to {target}, and the one from {database}"


def warning_of_dropped_sources(state: MetaState, databases: Sequence[str], permissions: Permissions) -> str:
    """Return the warning of DROP DATABASE about the pipes that end with these databases, or "" if there are none.

    `state` is the meta state before the DROP.
    """
    names = names_text([pipe for database in databases for pipe in state.pipes.readers_of(database)], permissions)
    if not names:
        return ""
    return (
        f"these pipes have ended with their database: {names}. Their centres keep what was sent, and get "
        "no new points until you start the sender once with --adopt"
    )


def warning_of_holding_pipes(node: NodeParts, rule: str, permissions: Permissions) -> str:
    """Return the warning of SET TTL that expired points stay until some pipes have sent them, or "" if none do.

    `rule` is the path or pattern whose TTL was set. Call this after the change.
    """
    state = node.cluster.ready_state()
    pipes = [pipe for database in databases_of_rule(state, rule) for pipe in state.pipes.readers_of(database)]
    names = names_text([pipe for pipe in pipes if holds_expiry(state, pipe, node.agreed_time_ns())], permissions)
    return f"expired points stay until these pipes have sent them: {names}" if names else ""


def _outgoing(node: NodeParts, session: Session) -> Iterator[Pipe]:
    pipes = node.cluster.ready_state().pipes.outgoing
    return (pipe for pipe in pipes if _may_read(node, session, pipe.options.database))


def _may_read(node: NodeParts, session: Session, database: str) -> bool:
    return Permissions(node, session).has(READ_TIMESERIES, database)


class _PipeTable(NamedTuple):
    """Makes the rows of SHOW PIPES DETAILS."""

    state: MetaState
    time_ns: int
    zone: tzinfo

    @property
    def now_ms(self) -> int:
        return self.time_ns // 1_000_000

    def of_outgoing(self, pipe: Pipe) -> tuple[Cell, ...]:
        options = pipe.options
        job = self._job_of(pipe)
        is_running = pipe.has_sender(self.now_ms)
        oldest = min((span.first for span in pipe.pending), default=None)
        is_idle = is_running and oldest is None
        return (
            *(pipe.name, self._clock_text(pipe.created_ms), "RUNNING" if is_running else "STOPPED"),
            f"{{database={current_path_text(options.database)}, deletes={str(options.carries_deletes).lower()}}}",
            f"{{every={duration_literal(options.interval_ms)}}}",
            f"{{to={options.centre}, database={current_path_text(options.target)}}}",
            _trouble_of(pipe, job),
            *(("0", "0.00") if is_idle else ("Unknown", "Unknown")),
            *("outgoing", pipe.lag_ms(self.now_ms) / 1_000),
            self._clock_text(pipe.delivered_ms) if pipe.delivered_ms else None,
            None if oldest is None else time_text(oldest, self.zone, self.state.precision) or "the beginning",
            *(holds_expiry(self.state, pipe, self.time_ns), len(pipe.losses), pipe.user),
        )

    def of_incoming(self, pipe: IncomingPipe) -> tuple[Cell, ...]:
        job = self._job_of(pipe)
        lag_ms = pipe.lag_ms(self.now_ms)
        has_ended = job is None or job.status.state in (JobState.STOPPED, JobState.FINISHED)
        is_running = job is not None and not has_ended and JobTrouble.SILENT not in job.troubles(self.now_ms)
        return (
            *(pipe.name, self._clock_text(pipe.created_ms), "RUNNING" if is_running else "STOPPED"),
            f"{{from={pipe.address}, database={pipe.source.path}}}",
            f"{{every={duration_literal(pipe.interval_ms)}}}",
            f"{{database={current_path_text(pipe.target.path)}}}",
            *(_trouble_of(pipe, job), "Unknown", "Unknown"),
            *("incoming", lag_ms / 1_000, None, None, None, pipe.loss_count, pipe.user),
        )

    def _job_of(self, pipe: Pipe | IncomingPipe) -> Job | None:
        return next((job for job in self.state.jobs.jobs if job.key == (PIPE_JOB, pipe.name, pipe.user)), None)

    def _clock_text(self, time_ms: int) -> str | None:
        return time_text(time_ms * self.state.precision.per_ms, self.zone, self.state.precision)


def _trouble_of(pipe: Pipe | IncomingPipe, job: Job | None) -> str:
    reasons = ("" if job is None else job.status.reason, pipe.left_out and f"left out: {pipe.left_out}")
    return "; ".join(filter(None, reasons))
