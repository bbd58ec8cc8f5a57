"""Sends rows, new series and deletes to the data groups that own them."""

from collections.abc import Container, Iterator, Sequence
from contextlib import nullcontext
from dataclasses import replace
from functools import cached_property, partial
from typing import cast

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import (
    MalformedInput,
    PathNotFound,
    RequestError,
    StorageGroupUnknown,
    Unsupported,
)
from iotdb_cluster.protocol.payloads.plans import decode_plan, encode_plan
from iotdb_cluster.server.requests.databases import Databases
from iotdb_cluster.server.requests.ingest.joining import RequestJoiner
from iotdb_cluster.server.requests.ingest.layout import RowBlocks
from iotdb_cluster.server.requests.ingest.router import Router
from iotdb_cluster.server.requests.regions import RegionPlan, to_regions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.types import paths
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.patterns import ANY_NODES, Pattern
from iotdb_cluster.types.plans import (
    CreateSeriesPlan,
    DeletePlan,
    DeleteTimeseriesPlan,
    InsertPlan,
    NamedSeries,
    PlanKind,
    start_recording_plan,
)
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.schema import Measurement, TimeseriesSchema

_Delete = DeletePlan | DeleteTimeseriesPlan

Target = str | NamedSeries
"""The series that a delete concerns.

A string is a pattern of the 2020 interface, which also matches all series below it. `NamedSeries` has the pattern as
the statement wrote it.
"""

Series = Container[str]
"""The patterns of a delete that stand for exactly one series each, and not for the paths below it.

In a spread (sharded) database, other devices may lie below the path of a series.
"""

_INSERTS = frozenset({PlanKind.INSERT, PlanKind.INSERT_PREFERRING_DOUBLE, PlanKind.BATCHINSERT})
_SERIES_KINDS = frozenset({PlanKind.CREATE_TIMESERIES, PlanKind.CHANGE_PROPERTIES})
_PATTERN_KINDS = frozenset({PlanKind.DELETE, PlanKind.DELETE_BETWEEN, PlanKind.DELETE_TIMESERIES})
_NAMED_KINDS = frozenset({PlanKind.DELETE_NAMED, PlanKind.DELETE_NAMED_TIMESERIES, PlanKind.DELETE_TIMES})
_WATCH_KINDS = frozenset(
    {PlanKind.WATCH, PlanKind.WATCHED_BLOCK, PlanKind.DELETE_WATCHED_TIMESERIES, PlanKind.DELETE_RENAMED_TIMESERIES}
)


class Writes:
    """Executes writes and deletes on any node, by sending them to the groups that own their paths. Thread-safe."""

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        group_client: GroupClient,
        *,
        spreads: bool = True,
        limits_databases: bool = True,
    ) -> None:
        self._context = context
        self._cluster = cluster
        self._group_client = group_client
        self.databases = Databases(context, cluster, group_client, spreads=spreads, is_limited=limits_databases)
        self._router = Router(context, cluster, group_client, self.databases)
        frame_max_bytes = context.settings.frame_max_mb * MIB
        self._joiner = RequestJoiner(context.clock, cluster, self._router.insert, frame_max_bytes)
        self.insert_prepared = self._router.insert_prepared
        self._to_regions = partial(to_regions, cluster, group_client)

    @cached_property
    def plain(self) -> Writes:
        """The variant of this object for clients of IoTDB 0.10, which does not shard new databases by default.

        Such clients may hash the name of a database to a slot, and expect to find all its data there.
        """
        return Writes(self._context, self._cluster, self._group_client, spreads=False)

    def of(self, session: Session) -> Writes:
        return self.plain if session.rules.is_strict else self

    async def execute(self, kind: int, path: str, plan: bytes, deadline: Deadline) -> None:
        """Execute one encoded plan for the given path. Return when it is applied, or raise the error that refuses it.

        A plan that sets a time to live belongs to `TtlChanges` instead.
        """
        if kind in _INSERTS:
            await self._router.insert_plan(path, plan, deadline)
        elif kind == PlanKind.SET_STORAGE_GROUP:
            await self.databases.create(path, deadline)
        elif kind == PlanKind.DELETE_STORAGE_GROUP:
            await self.databases.drop([path], deadline)
        elif kind in _PATTERN_KINDS:
            await self._delete([cast(_Delete, decode_plan(plan))], deadline)
        elif kind == PlanKind.WIDEN:
            raise Unsupported("a plan WIDEN skips the check of the stored points: use ALTER TIMESERIES")
        elif kind == PlanKind.REFUSE_EARLIER_RUNS:
            raise Unsupported("only a continuous query makes a plan REFUSE_EARLIER_RUNS")
        elif kind in _WATCH_KINDS:
            raise Unsupported(f"only a statement makes a plan {PlanKind(kind).name}")
        elif kind in _NAMED_KINDS:
            raise Unsupported(f"only a statement makes a plan {PlanKind(kind).name}: use DELETE")
        elif kind in _SERIES_KINDS:
            may_create = kind == PlanKind.CREATE_TIMESERIES and self._context.settings.enable_auto_create_schema
            await self._router.to_device(paths.split_series(path)[0], plan, deadline, may_create=may_create)
        else:
            made_for = None if kind == PlanKind.EXPIRE else plan
            database = await self._router.database_of(path, deadline, made_for=made_for)
            if self._cluster.ready_state().slot_map.is_spread(database):
                raise Unsupported(f"{database} is spread, so it takes no plan {PlanKind(kind).name}: use INSERT")
            await self._router.to_device(path, plan, deadline, may_create=False)

    # -- rows --------------------------------------------------------------------------------------------------------

    async def insert_tablet(self, device: str, plan: bytes, deadline: Deadline, *, is_step: bool) -> None:
        """Write an encoded tablet of the 2020 interface, or raise its error. `is_step` marks a part of a larger one."""
        with self._context.admission.writing(self._group_client.note_progress, is_step=is_step):
            await self._router.insert_plan(device, plan, deadline)

    async def insert_rows(self, rows: RowBlocks, deadline: Deadline) -> dict[int, RequestError]:
        """Write rows of any devices. Returns the errors of refused rows by position."""
        return await self._joiner.insert(rows, deadline)

    async def create_series(self, schema: TimeseriesSchema, deadline: Deadline) -> None:
        """Create a series with its properties. If its path is taken, raises an error with the code of `PathExists`."""
        device, name = paths.split_series(schema.path)
        new = Measurement(name, schema.data_type, schema.encoding, schema.compression, schema.props)
        creation = CreateSeriesPlan("", (device,), (new,))
        owner = await self._router.database_of(device, deadline, made_for=encode_plan(creation))
        plan = encode_plan(replace(creation, database=owner))
        await self._router.to_device(device, plan, deadline, may_create=False)

    # -- deletes -----------------------------------------------------------------------------------------------------

    async def delete_points(
        self, patterns: Sequence[Target], last: int, deadline: Deadline, *, first: int = LEAST_TIME, series: Series = ()
    ) -> None:
        """Delete the points that the patterns match, with times from `first` to `last`, both included.

        A pattern without a match is ignored if another pattern has one. Raises `PathNotFound` if none has. `series` has
        the patterns that stand for exactly one series.
        """
        plans = [DeletePlan(last, path, first, named) for path, named in _checked(patterns)]
        await self._delete(plans, deadline, series)

    async def delete_series(self, patterns: Sequence[Target], deadline: Deadline, series: Series = ()) -> None:
        """Delete the series that the patterns match, with their points.

        A pattern without a match is ignored if another pattern has one. Raises `PathNotFound` if none has.
        """
        await self._delete([DeleteTimeseriesPlan(path, named) for path, named in _checked(patterns)], deadline, series)

    async def _delete(self, plans: Sequence[_Delete], deadline: Deadline, series: Series = ()) -> None:
        """Send delete plans to every data group with a database in which their patterns can match."""
        if any(self._cluster.ready_state().database_of(plan.path) is None for plan in plans):
            # It can meet several databases, and this node may not have heard yet of one that was written to.
            await self._cluster.catch_up(deadline)
        state = self._cluster.ready_state()
        region_plans = [each for plan in plans for each in _narrowed(plan, state, series)]
        if not region_plans:
            raise PathNotFound(f"{plans[0].path} matches no database")
        # A continuous query or a pipe may have passed on points of a database that records no changes yet.
        met = sorted({each.database for each in region_plans})
        watched = [path for path in met if state.is_watched(path)]
        starts = [
            RegionPlan(path, state.incarnation_of(path), encode_plan(start_recording_plan(path))) for path in watched
        ]
        await self._to_regions(starts, deadline, StorageGroupUnknown)

        def narrow_again(region_plan: RegionPlan, newer: MetaState) -> Iterator[RegionPlan]:
            """Plan a delete again for the databases of a newer state.

            This node's list of databases may have been outdated.
            """
            return _narrowed(cast(_Delete, decode_plan(region_plan.plan)), newer, series)

        # The replicas walk their schema for a wildcard such as `s1*`. Several walks must not add up in one turn.
        needs_walk = any(plan.named and Pattern.of_statement(plan.named.pattern).has_newer_wildcard for plan in plans)
        with self._context.admission.planning() if needs_walk else nullcontext():
            outcomes = await self._to_regions(region_plans, deadline, PathNotFound, if_dropped=narrow_again)
        # A part without a match is no error as long as another one had a match.
        if None not in outcomes:
            raise next(filter(None, outcomes), PathNotFound(f"{plans[0].path} matches no database"))


def row_plan(
    device: str, time: int, measurements: Sequence[str], values: Sequence[str], *, prefers_double: bool = False
) -> InsertPlan:
    """Build the insert plan for one row, or raise `RequestError` if the row is invalid. `device` is in stored form."""
    paths.check_device(device)
    if len(measurements) != len(values):
        raise MalformedInput(f"{len(measurements)} measurements and {len(values)} values")
    if not measurements:
        raise MalformedInput("a row without values")
    return InsertPlan(time, device, paths.stored_nodes(measurements), tuple(values), prefers_double)


def _checked(targets: Sequence[Target]) -> Sequence[tuple[str, NamedSeries | None]]:
    """Validate the patterns of a delete, and return the fields `path` and `named` of the delete plan for each."""
    found = [(target, None) if isinstance(target, str) else (_path_for(target), target) for target in targets]
    for path, _ in found:
        paths.check_pattern(path)
    if not found:
        raise PathNotFound("no path was given")
    return found


def _path_for(named: NamedSeries) -> str:
    """Return a pattern of the 2020 interface that matches at least the series of a statement's pattern.

    That holds even if the last node of the statement's pattern is an alias.
    """
    pattern = Pattern.of_statement(named.pattern)
    if ANY_NODES in pattern.nodes:
        return pattern.wide
    return paths.series_path(paths.split_series(pattern.wide)[0], paths.WILDCARD)


def _narrowed(plan: _Delete, state: MetaState, series: Series) -> Iterator[RegionPlan]:
    """Yield a copy of a delete plan for each database in which its pattern can match, limited to that database.

    So a plan that is sent to one data group again does not repeat the delete in other databases.
    """
    pattern, nodes = Pattern.parse(plan.path), paths.nodes_of(plan.path)
    meant = plan.path if plan.named is None else plan.named.pattern
    device = paths.split_series(meant)[0] if meant in series else None
    for each in state.databases:
        if pattern.may_match_below(own := paths.nodes_of(each)):
            narrow = replace(plan, path=".".join((each, *nodes[len(own) :])))
            yield RegionPlan(each, state.incarnation_of(each), encode_plan(narrow), device)
