"""Executes the calls of a pipe's sender in the receiving cluster (the centre).

The calls store the pipe's checkpoint, and change the series and points of the database that the pipe writes to, which
is its *target*.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import repeat
from typing import NamedTuple

import numpy as np

from iotdb_cluster.cluster.controllers.retention.dependants import dependants_of
from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeView
from iotdb_cluster.cluster.metagroup.pipes.steps import PipeAccepted
from iotdb_cluster.cluster.metagroup.renames import Rename
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.columns.blocks import ColumnKey, DeviceRows
from iotdb_cluster.columns.expired_rows import count_expired_points
from iotdb_cluster.columns.rearrangement import blocks_without_empty_cells
from iotdb_cluster.columns.sparse import SparseColumns
from iotdb_cluster.columns.sparse_rows import series_of_points
from iotdb_cluster.errors import ChangeRunning, PathNotFound, TooManySeries
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.audit import audited
from iotdb_cluster.server.requests.deleted_times import delete_times
from iotdb_cluster.server.requests.guarded_deletions import GuardedDeletion
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, RowBlocks
from iotdb_cluster.server.requests.permissions import CREATE_TIMESERIES, INSERT_TIMESERIES, SET_STORAGE_GROUP
from iotdb_cluster.server.requests.pipes.call import PipeCall, check_inside, check_namesake
from iotdb_cluster.server.requests.pipes.contents import Columns, columns_of, schema_of
from iotdb_cluster.server.requests.pipes.edge import check_id
from iotdb_cluster.server.requests.regions import RegionPlan, to_regions
from iotdb_cluster.server.requests.series_copies import create_copies
from iotdb_cluster.server.requests.statements.float_constants import find_changed_comparison
from iotdb_cluster.server.requests.widening import TypeChange, Widening
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.sql.statements import DeleteData
from iotdb_cluster.types import paths
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.pipes import PipeRefused, PipeSchema, Sender, check_pipe_name
from iotdb_cluster.types.plans import ChangePropertiesPlan, CreateSeriesPlan
from iotdb_cluster.types.schema import ALIAS, DataType, Measurement
from iotdb_cluster.types.span_lists import DeletedTimes
from iotdb_cluster.types.status.jobs import safe_text
from iotdb_cluster.types.widening import can_widen

ORIGINS_MAX = 16


async def create_target(call: PipeCall, writes: Writes, path: str) -> None:
    """Create the database that a pipe writes to.

    The user needs the privilege to insert if an insert would create it as well, and otherwise that to create databases.
    """
    settings = call.node.context.settings
    is_automatic = settings.enable_auto_create_schema and len(paths.nodes_of(path)) == 2
    call.permissions.require(INSERT_TIMESERIES if is_automatic else SET_STORAGE_GROUP, [path])
    with audited("CreatePipeTarget", path, call.session.user, call.session.login.address):
        await writes.databases.create_copy(path, call.deadline)


async def accept_pipe(call: PipeCall, step: PipeAccepted) -> PipeView:
    pipe = step.pipe
    session = call.session
    check_pipe_name(pipe.name)
    if len(pipe.origins) > ORIGINS_MAX:
        raise PipeRefused(f"the points of {pipe.name} would pass more than {ORIGINS_MAX} pipes: shorten the chain")
    for identifier in (pipe.fencing_token, pipe.source.id, *pipe.origins):
        check_id(identifier)
    state = await call.state_with(pipe.target)
    call.permissions.require(INSERT_TIMESERIES, [pipe.target.path])
    if all(known.name != pipe.name for known in state.pipes.incoming):
        check_namesake(state, pipe.name, pipe.source)
    pipe = pipe._replace(
        source=pipe.source._replace(path=safe_text(pipe.source.path)),
        left_out=safe_text(pipe.left_out),
        user=session.user,
        address=session.login.address,
        at_ms=call.now_ms,
    )
    step = step._replace(pipe=pipe)
    if step.expected_source == pipe.source.id:
        state = await call.enter(state, step)
    else:
        with audited("AcceptPipe", f"{pipe.name} to {pipe.target.path}", session.user, session.login.address):
            state = await call.enter(state, step)
    return call.view(state, pipe.target.path, pipe.name)


async def write_schema(call: PipeCall, writes: Writes, sender: Sender, wanted: PipeSchema) -> None:
    """Update the schema of the database that a pipe writes to: add series and tag keys, set properties, widen types.

    Some impossible changes are skipped, such as a new series below another series, or tags for which the memory limit
    for series leaves no room. The sender notices that when it reads the schema again, and asks again later. Others
    raise an error, for example new series at that limit.
    """
    await _fenced_state(call, sender)
    target = sender.target.path
    call.permissions.require(CREATE_TIMESERIES, [target])
    for device in (*wanted.devices, *(path for path, _ in wanted.tag_keys)):
        check_inside(target, device)
    if wanted.tag_keys:
        for path, keys in wanted.tag_keys:
            paths.check_device(".".join((target + path, *map(paths.node_of, keys))))
        await writes.databases.claim_tag_keys([(target + path, keys) for path, keys in wanted.tag_keys], call.deadline)
    changes = _schema_changes(target, await schema_of(call, sender.target), wanted)
    await _to_devices(call, target, [(paths.split_series(plan.path)[0], encode_plan(plan)) for plan in changes.altered])
    if changes.created:
        await create_copies(call.node, target, changes.created, call.deadline)
    if changes.widened:
        await _widen(call, target, changes.widened)


async def _widen(call: PipeCall, target: str, changes: Sequence[TypeChange]) -> None:
    changes = await _without_compared_floats(call, target, changes)
    if not changes:
        return
    series = [change.path for change in changes]
    with audited("WidenByPipe", target, call.session.user, call.session.login.address, series):
        rounded = await Widening(call.node, changes).run(skips_rounded=True)
        series[:] = [path for path in series if path not in rounded]


async def _without_compared_floats(call: PipeCall, target: str, changes: Sequence[TypeChange]) -> Sequence[TypeChange]:
    """Return the type changes, but without any of FLOAT series if widening one would change a continuous query.

    That happens if the query compares the series with a constant, which is rounded for a FLOAT but not for a DOUBLE.
    The sender tries again later.
    """
    floats = {change.path for change in changes if change.old is DataType.FLOAT}
    if not floats:
        return changes
    dependants = dependants_of(await call.fresh_state(), [target + BELOW])
    found = await find_changed_comparison(dependants, floats, call.catalog, call.node.precision)
    return changes if found is None else [change for change in changes if change.path not in floats]


async def write_rows(call: PipeCall, writes: Writes, sender: Sender, rows: DeviceRows) -> int:
    """Write a sender's rows to the pipe's target database, and return how many points were refused as expired.

    Any other refusal is raised.
    """
    await _fenced_state(call, sender)
    _check_columns(rows, await columns_of(call, sender.target))
    rows = replace(rows, devices=tuple([sender.target.path + device for device in rows.devices])).with_values()
    # Packed rows that fit into a message may be many times too large for an entry of the log.
    parts = _parts_of(rows, call.node.context.settings.frame_max_mb * MIB // 2) if len(rows) else ()
    return sum([await _insert(call, writes, part) for part in parts])


def _parts_of(rows: DeviceRows, max_bytes: int) -> Iterator[DeviceRows]:
    if len(rows) == 1 or rows.size_bytes <= max_bytes:
        yield rows
        return
    for low, high in ((0, len(rows) // 2), (len(rows) // 2, len(rows))):
        yield from _parts_of(rows.slice(low, high).with_values(), max_bytes)


async def _insert(call: PipeCall, writes: Writes, rows: DeviceRows) -> int:
    blocks = RowBlocks(len(rows), [PlacedBlock(*each) for each in blocks_without_empty_cells(rows)], [])
    refused = await writes.insert_rows(blocks, call.deadline)
    return count_expired_points(rows, refused)


async def remove_points(call: PipeCall, sender: Sender, removals: Sequence[DeletedTimes]) -> None:
    await _fenced_state(call, sender)
    target = sender.target.path
    series: dict[str, None] = {}
    for device, names, _ in removals:
        check_inside(target, device)
        for name in names:
            paths.check_measurement(name)
            path = paths.series_path(target + device, name)
            paths.check_series(path)
            series[path] = None
    with audited("DeleteByPipe", target, call.session.user, call.session.login.address, list(series)):
        call.permissions.check(DeleteData((target,)))
        deleted = [each._replace(device=target + each.device) for each in removals]
        async with GuardedDeletion(call.node, list(series), CURRENT, _wait_for_rename).of_points():
            await delete_times(call.node, target, deleted)


def _wait_for_rename(rename: Rename, _: Sequence[str]) -> ChangeRunning:
    old, new = map(CURRENT.pattern_text, (rename.old, rename.new))
    return ChangeRunning(f"a DELETE waits until the rename of {old} to {new} at the centre has finished")


async def _fenced_state(call: PipeCall, sender: Sender) -> MetaState:
    """Return the up-to-date meta state, or raise if the sender's fencing token is no longer the pipe's.

    The token is a random value that each write of the sender carries. It keeps a delayed write of a former sender, or
    of a former connection of this sender, from putting back an outdated value.
    """
    state = await call.state_with(sender.target)
    call.permissions.require(INSERT_TIMESERIES, [sender.target.path])
    pipe = state.pipes.writer_of(sender.target.path)
    if pipe is None or pipe.fencing_token != sender.fencing_token:
        raise ChangeRunning(f"the pipe to {sender.target.path} was dropped at the centre, or has another sender")
    return state


def _check_columns(rows: DeviceRows, known: Columns) -> None:
    """Raise `ChangeRunning` if the rows have a value for a series that is missing or has another type.

    An insert would create a missing series without its properties, and would round values for another type.
    """
    for name, data_type in _unknown_columns(rows, known):
        raise ChangeRunning(f"a series {name} of the type {data_type.name} was deleted or widened at the centre")


def _unknown_columns(rows: DeviceRows, known: Columns) -> Iterator[ColumnKey]:
    kinds = [known.get(device, frozenset()) for device in rows.devices]
    if isinstance(rows.columns, SparseColumns):
        for data_type, cells in rows.columns.cells.items():
            places, names, _ = series_of_points(rows.ends, cells)
            keys = zip(names, repeat(data_type))
            yield from (key for place, key in zip(places, keys, strict=True) if key not in kinds[place])
        return
    starts = rows.ends - rows.counts
    numbers: dict[frozenset[ColumnKey], int] = {}
    kind_of = np.array([numbers.setdefault(kind, len(numbers)) for kind in kinds])
    for key, column in rows.columns.items():
        lacks = np.array([key not in kind for kind in numbers])[kind_of]
        if column.valid is not None:
            lacks &= np.logical_or.reduceat(column.valid, starts)
        if lacks.any():
            yield key


class _SchemaChanges(NamedTuple):
    created: list[CreateSeriesPlan]
    altered: list[ChangePropertiesPlan]
    widened: list[TypeChange]


def _schema_changes(target: str, present: PipeSchema, wanted: PipeSchema) -> _SchemaChanges:
    missing: dict[tuple[Measurement, ...], list[str]] = {}
    altered: list[ChangePropertiesPlan] = []
    widened: list[TypeChange] = []
    for device, measurements in sorted(wanted.devices.items()):
        existing = {series.name: series for series in present.devices.get(device, ())}
        if new := tuple([series for series in measurements if series.name not in existing]):
            missing.setdefault(new, []).append(target + device)
        altered += _altered(target + device, existing, [series for series in measurements if series.name in existing])
        for series in measurements:
            if (old := existing.get(series.name)) is not None and can_widen(old.sql_type, series.sql_type):
                widened.append(
                    TypeChange(paths.series_path(target + device, old.name), old.data_type, series.data_type)
                )
    for measurements in missing:
        for series in measurements:
            paths.check_measurement(series.name)
    created = [CreateSeriesPlan(target, tuple(devices), new) for new, devices in missing.items()]
    return _SchemaChanges(created, altered, widened)


def _altered(
    device: str, existing: dict[str, Measurement], wanted: Sequence[Measurement]
) -> Iterator[ChangePropertiesPlan]:
    """Yield the plans that give a device's existing series the wanted tags, attributes and alias.

    An alias that still belongs to another series is left out. The sender's next call sets it, if it is free by then. A
    series whose data type differs from the wanted one gets no plan.
    """
    aliases = {paths.node_of(value): name for name in existing for key, value in existing[name].props if key == ALIAS}
    for new in wanted:
        old = existing[new.name]
        props = new.props
        if (alias := dict(props).get(ALIAS)) is not None:
            node = paths.node_of(alias)
            if (node in existing and node != new.name) or aliases.setdefault(node, new.name) != new.name:
                props = tuple(pair for pair in props if pair[0] != ALIAS)
        if old.data_type == new.data_type and old.props != props:
            yield ChangePropertiesPlan(paths.series_path(device, new.name), old.props, props)


async def _to_devices(call: PipeCall, target: str, plans: Iterable[tuple[str, bytes]]) -> None:
    """Send each plan to the data group of its device.

    A plan has no effect if its series is gone, or if the tags that it sets would exceed the memory limit for series.
    """
    node = call.node
    incarnation = node.cluster.ready_state().incarnation_of(target)
    region_plans = [RegionPlan(target, incarnation, plan, device) for device, plan in plans]
    await to_regions(node.cluster, node.group_client, region_plans, call.deadline, (PathNotFound, TooManySeries))
