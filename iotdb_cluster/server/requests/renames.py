"""Carries out the steps of `iotdb-cluster rename` that no statement offers (`apps/rename` has the whole procedure).

Each step may be repeated, also at another node: the only state between two steps is in the meta log and in the watches
of the data groups.
"""

from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from dataclasses import replace
from typing import assert_never

import numpy as np

from iotdb_cluster.cluster.controllers.clocks.guarded_time import guarded_time_ns
from iotdb_cluster.cluster.controllers.continuous.pending_windows import PendingWindows
from iotdb_cluster.cluster.metagroup.continuous.steps import PointsChanged
from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped
from iotdb_cluster.cluster.metagroup.expired_times import expiry_of
from iotdb_cluster.cluster.metagroup.member import continuous_query_plan
from iotdb_cluster.cluster.metagroup.renames import OldSeriesCopied, RenameBegun, RenameEnded
from iotdb_cluster.columns.blocks import DeviceRows, rows_of
from iotdb_cluster.errors import (
    ChangeRunning,
    MalformedInput,
    MetadataRefused,
    OutOfTtl,
    PathNotFound,
    RequestError,
    RowsNotWritten,
)
from iotdb_cluster.pending import gather
from iotdb_cluster.protocol.payloads.plans import decode_plan
from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest, RenameResponse
from iotdb_cluster.protocol.payloads.schemas import decode_schemas, encode_schemas
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.audit import audited
from iotdb_cluster.server.requests.continuous.result_columns import list_result_columns
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock
from iotdb_cluster.server.requests.owed_deletes import find_owed_deletes, report_all_changes
from iotdb_cluster.server.requests.rename_records import end_if_emptied, enter_change, fresh_renames
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.requests.ttl_changes import TtlChanges
from iotdb_cluster.server.requests.watches import DatabaseWatch
from iotdb_cluster.server.requests.writes import Writes
from iotdb_cluster.types.block import Block
from iotdb_cluster.types.buckets import buckets_of
from iotdb_cluster.types.formats import Feature
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.incarnations import OLD_INCARNATION
from iotdb_cluster.types.paths import check_database, check_device, check_series, is_prefix
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.plans import (
    BlockPlan,
    ChangePropertiesPlan,
    DeleteTimeseriesPlan,
    PlanKind,
    WatchedBlockPlan,
    WatchPlan,
    WatchStep,
    open_database_plan,
)
from iotdb_cluster.types.relations import RelationExists
from iotdb_cluster.types.spans import ALL_TIMES
from iotdb_cluster.types.ttl_rules import expired_for
from iotdb_cluster.types.write_rules import RESULT_WRITES

_AUDITED = {RenameAction.DELETE: "DeleteRenamed", RenameAction.DROP: "DropRenamed"}


class RenameStep:
    """Executes one request of a rename. The caller has checked that the session is that of the main account."""

    def __init__(self, node: NodeParts, writes: Writes, request: RenameRequest) -> None:
        self._node = node
        self._writes = writes
        self._request = request

    async def respond(self, session: Session) -> RenameResponse:
        node, request = self._node, self._request
        await node.cluster.catch_up(node.context.write_deadline())
        action, login = _AUDITED.get(request.action), session.login
        try:
            with (
                audited(action, request.database, login.user, login.address, request.paths) if action else nullcontext()
            ):
                return await self._execute() or RenameResponse()
        except ChangeRunning as refusal:
            # As an error, it would make the client repeat the call, although only a new watch can help.
            is_outdated = bool(request.revision) and not (await fresh_renames(node)).is_current(request.revision)
            return RenameResponse(refusal=refusal.message, is_outdated=is_outdated)

    async def _execute(self) -> RenameResponse | None:
        node, request = self._node, self._request
        match request.action:
            case RenameAction.LIST:
                catalog = await CatalogReader(node, node.strong_reads()).named(request.paths)
                schemas = {series.path: series.schema for found in catalog.values() for series in found}
                return RenameResponse(schemas=encode_schemas(schemas.values()))
            case RenameAction.WATCH:
                watch = self._watch()
                await watch.begin(request.paths, request.first, request.last, is_exclusive=request.is_exclusive)
                return RenameResponse(token=watch.token)
            case RenameAction.WRITE:
                return await self._write()
            case RenameAction.DELETE:
                await self._delete()
            case RenameAction.END:
                await self._watch().end()
            case RenameAction.CHANGE_PROPERTIES:
                await gather([self._change_properties(data) for data in request.plans])
            case RenameAction.DROP:
                await self._drop_if_empty()
            case RenameAction.RECOMPUTE:
                check_database(request.database)
                report = continuous_query_plan(PointsChanged(request.database, (ALL_TIMES,)))
                await node.group_client.one(META_GROUP, report, node.context.write_deadline())
            case RenameAction.LIST_BUSY_QUERIES:
                return RenameResponse(names=await self._busy_queries())
            case RenameAction.RECORD_EXPIRY:
                await self._writes.databases.record_expiry(node.context.write_deadline())
            case RenameAction.BEGIN:
                return await self._begin()
            case RenameAction.FINISH:
                await enter_change(node, RenameEnded(request.rename_id))
            case RenameAction.LIST_OWED_DELETES:
                renames = node.cluster.ready_state().renames.unfinished
                recorded = [pair for rename in renames if rename.id == request.rename_id for pair in rename.pairs]
                return await find_owed_deletes(node, [*recorded, *request.pairs])
            case RenameAction.LIST_RESULT_COLUMNS:
                return list_result_columns(node.cluster.ready_state(), request.query, decode_schemas(request.schemas))
            case _:
                assert_never(request.action)
        return None

    async def _change_properties(self, data: bytes) -> None:
        path = _decoded(data, ChangePropertiesPlan).path
        check_series(path)
        await self._writes.execute(PlanKind.CHANGE_PROPERTIES, path, data, self._node.context.write_deadline())

    async def _begin(self) -> RenameResponse:
        node, request = self._node, self._request
        if len(request.paths) != 2:
            raise MalformedInput("a rename begins with its old and its new path")
        old, new = request.paths
        begun = RenameBegun(old, new, node.context.clock.wall_ns() // 1_000_000, request.pairs, request.rename_id)
        renames = node.cluster.ready_state().renames
        # A command that waits for a DELETE asks again and again, which must not fill the log.
        if renames.after(begun) != renames:
            await enter_change(node, begun)
            renames = await fresh_renames(node)
        rename = renames.named(old, new)
        if rename is None or request.rename_id not in (0, rename.id):
            return RenameResponse()
        return RenameResponse(rename_id=rename.id, revision=0 if rename.holds else rename.revision)

    async def _delete(self) -> None:
        node, request = self._node, self._request
        node.cluster.ready_state().require(Feature.RECORDED_RENAMES)
        watch = self._watch()
        others = [one for one in node.cluster.ready_state().renames.unfinished if one.revision != request.revision]
        await enter_change(node, OldSeriesCopied(request.revision))
        plans = [DeleteTimeseriesPlan(path, watch=watch.token, is_renamed=True) for path in request.paths]
        await watch.send_all([watch.region_plan(plan) for plan in plans], PathNotFound)
        for rename in others:
            await end_if_emptied(node, rename, [*request.paths, *(path + BELOW for path in request.paths)])

    async def _busy_queries(self) -> tuple[str, ...]:
        node = self._node
        await report_all_changes(node, self._request.paths)
        queries = node.cluster.ready_state().continuous_queries
        pending = PendingWindows(queries, node.precision, node.now())
        return tuple(query.name for query in queries.queries if pending.is_behind(query))

    def _watch(self) -> DatabaseWatch:
        """Return the watch that the request names, or else a new one. Check that its paths lie in its database."""
        database = self._request.database
        if database not in self._node.cluster.ready_state().databases:
            raise ChangeRunning(f"{database} was dropped meanwhile")
        for path in self._request.paths:
            check_device(path)
            if not is_prefix(database, path):
                raise MalformedInput(f"{path} does not lie in {database}")
        # The token of a new watch is never the caller's, so a repeated request cannot revive a watch that has ended.
        is_new = self._request.action in (RenameAction.WATCH, RenameAction.DROP)
        if not (is_new or self._request.token):
            raise MalformedInput(f"{self._request.action.name} needs the token of a watch")
        return DatabaseWatch(self._node, database, None if is_new else self._request.token)

    async def _write(self) -> RenameResponse:
        watch = self._watch()
        blocks = [_decoded(data, BlockPlan) for data in self._request.plans]
        if [plan.database for plan in blocks] != [watch.database]:
            raise MalformedInput(f"a write needs one block of {watch.database}")
        # Expired points that wait for a continuous query must arrive, or it would compute their windows without them.
        block = replace(blocks[0].block, rules=RESULT_WRITES)
        # Each bucket gets a plan, because the database may be spread, or its buckets may move, at any time.
        places_by_bucket: dict[int, list[int]] = {}
        for place, bucket in enumerate(buckets_of(block.devices)):
            places_by_bucket.setdefault(bucket, []).append(place)
        whole = PlacedBlock(block, np.arange(block.rows))
        parts = [whole.of_devices(places).block for places in places_by_bucket.values()]
        plans = [
            watch.region_plan(WatchedBlockPlan(watch.database, part, watch.token), part.devices[0]) for part in parts
        ]
        async with watch.ending():
            if self._request.revision:
                # The watch began before this check. So a DELETE that holds the rename afterwards ends the watch.
                self._node.cluster.ready_state().renames.check_current(self._request.revision)
            outcomes = await gather([watch.send_all([plan], RowsNotWritten) for plan in plans])
        expired = [rows for part, errors in zip(parts, outcomes, strict=True) for rows in _expired_rows(part, errors)]
        if expired:
            await self._check_expired(watch.database, expired)
        return RenameResponse(has_expired_rows=bool(expired))

    async def _check_expired(self, database: str, refused: Sequence[DeviceRows]) -> None:
        """Raise `ChangeRunning` unless rows that were refused as expired are older than their present TTL.

        A data group may still follow a shorter TTL, as after a SET TTL that has timed out. The old series would then be
        deleted with the only copy of these rows. So the group is told the present TTL, and the rows are sent again.
        """
        node = self._node
        time_ns = await guarded_time_ns(node.context, node.cluster)
        expiry = expiry_of(node.cluster.ready_state(), time_ns)
        for rows in refused:
            limits = np.repeat([expired_for(device, expiry) for device in rows.devices], rows.counts)
            if (rows.times > limits).any():
                ttls = TtlChanges(node.context, node.cluster, node.group_client)
                await ttls.expire(database, node.context.write_deadline())
                raise ChangeRunning(f"{database} followed an earlier TTL")

    async def _drop_if_empty(self) -> None:
        """Drop the database unless it has a series. It is sealed first, so that it cannot get one before the DROP."""
        database = self._request.database
        if database not in self._node.cluster.ready_state().databases:
            return
        watch = self._watch()
        # A group that has never had a series of the database must refuse the first one, too.
        await watch.send(open_database_plan(database))
        try:
            await watch.send(WatchPlan(database, WatchStep.SEAL, watch.token))
        except ChangeRunning:
            await watch.end()
            raise
        sealed = Dropped(database, watch.incarnation or OLD_INCARNATION)
        deadline = self._node.context.write_deadline()
        try:
            await self._writes.databases.drop_incarnations([sealed], deadline, heir=self._request.heir)
        except RequestError as error:
            if error.code == RelationExists.code:
                await watch.end()
            if error.code == MetadataRefused.code:
                raise ChangeRunning(f"{database} was dropped meanwhile") from error
            raise


def _expired_rows(block: Block, errors: Sequence[RequestError]) -> Iterator[DeviceRows]:
    """Yield the rows of a block that its data group has refused as expired, and raise any other refusal."""
    for error, positions in (pair for each in errors if isinstance(each, RowsNotWritten) for pair in each.refusals):
        if error.code != OutOfTtl.code:
            raise error
        yield rows_of(block).where(np.isin(np.arange(block.rows), positions))


def _decoded[Plan: (BlockPlan, ChangePropertiesPlan)](data: bytes, kind: type[Plan]) -> Plan:
    plan = decode_plan(data)
    if not isinstance(plan, kind):
        raise MalformedInput(f"this step of a rename needs a {kind.__name__}")
    return plan
