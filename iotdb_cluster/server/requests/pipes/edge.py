"""Executes the calls of a pipe's sender in the source cluster (the edge).

The sender opens the pipe, fetches the time ranges that have changed, and reports those that it has replicated.
"""

from functools import partial

from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeOptions, PipeView
from iotdb_cluster.cluster.metagroup.pipes.steps import PipeAdvanced, PipeLinked, PipeOpened
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import PathNotFound, ValueRefused
from iotdb_cluster.server.requests.audit import audited
from iotdb_cluster.server.requests.continuous.guarded_expiry import GuardedExpiries
from iotdb_cluster.server.requests.lost_files import report_changes
from iotdb_cluster.server.requests.permissions import READ_TIMESERIES
from iotdb_cluster.server.requests.pipes.call import USE_PIPE, PipeCall, check_inside, check_namesake, database_in
from iotdb_cluster.types.helpers.sizes import CALL_BYTES
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.pipes import check_pipe_name
from iotdb_cluster.types.status.jobs import safe_text

_SPANS_MAX = 4_096
_ID_MAX_BYTES = 16


async def open_pipe(call: PipeCall, step: PipeOpened) -> PipeView:
    node = call.node
    options = _checked(step.options)
    check_id(step.lease_id)
    state = await _permitted_state(call, options.database, is_first=step.may_create)
    step = step._replace(options=options, user=call.session.user, at_ms=call.now_ms)
    known = state.pipes.find(options.name)
    if known is None:
        if step.may_create:
            check_namesake(state, options.name, database_in(state, options.database))
        with audited("CreatePipe", options, call.session.user, call.session.login.address):
            state = await call.enter(state, step)
    else:
        # If the pipe ignores deletes from this step on, those from before must become pending, to be listed.
        ends_deletes = known.options.carries_deletes and not options.carries_deletes
        # A sender with --once takes no changes after an error, but a node may have lost a file meanwhile.
        is_after_error = not step.may_create
        if ends_deletes or is_after_error:
            await node.group_client.retry_while_moving(partial(_collect, call, options.database), call.deadline)
        state = await call.enter(state, step)
    await GuardedExpiries(node.context, node.cluster, node.group_client).guard(options.database, call.deadline)
    return call.view(state, options.database, options.name)


async def advance_pipe(call: PipeCall, step: PipeAdvanced | PipeLinked) -> PipeView:
    state = await call.fresh_state()
    call.permissions.require(USE_PIPE, [ROOT])
    database = state.pipes.named(step.id.name).options.database
    call.permissions.require(READ_TIMESERIES, [database])
    if isinstance(step, PipeLinked):
        check_id(step.target_id)
    else:
        step = _bounded(step)._replace(at_ms=call.now_ms)
        for series in step.notes.left_out or ():
            check_inside(database, series.device)
        if step.takes:
            await call.node.group_client.retry_while_moving(partial(_collect, call, database), call.deadline)
    state = await call.enter(state, step)
    return call.view(state, database, step.id.name)


def check_id(identifier: bytes) -> None:
    if not 0 < len(identifier) <= _ID_MAX_BYTES:
        raise ValueRefused(f"an id in a pipe has 1 to {_ID_MAX_BYTES} bytes, not {len(identifier)}")


async def _permitted_state(call: PipeCall, path: str, *, is_first: bool) -> MetaState:
    """Return the up-to-date meta state, or raise if the database is missing or the user may not open a pipe from it.

    `is_first` is true if the sender has never opened its pipe.
    """
    state = await call.fresh_state()
    call.permissions.require(USE_PIPE, [ROOT])
    call.permissions.require(READ_TIMESERIES, [path])
    if is_first and path not in state.databases:
        # This error does not count as temporary, so it ends a sender with --once.
        raise PathNotFound(f"there is no database {path}; SHOW DATABASES lists those that exist")
    return await call.state_with(database_in(state, path))


def _checked(options: PipeOptions) -> PipeOptions:
    check_pipe_name(options.name)
    return options._replace(centre=safe_text(options.centre), target=safe_text(options.target))


def _bounded(step: PipeAdvanced) -> PipeAdvanced:
    count = sum(map(len, (step.sent, step.checked, step.without_surplus, step.losses, step.withdrawn)))
    if count > _SPANS_MAX:
        raise ValueRefused(f"a step of a pipe has {count} ranges of times, but the limit is {_SPANS_MAX}")
    if (size := len(step.notes.encode())) > CALL_BYTES:
        raise ValueRefused(f"the notes of a pipe have {size} bytes, but the limit is {CALL_BYTES}")
    losses = tuple(loss._replace(owner=step.id.name, detail=safe_text(loss.detail)) for loss in step.losses)
    return step._replace(losses=losses, left_out=safe_text(step.left_out))


async def _collect(call: PipeCall, database: str) -> None:
    await report_changes(call.node, call.catalog.finder.context, database, call.deadline, starts_recording=True)
