"""Executes CREATE and ALTER TIMESERIES."""

from dataclasses import replace

from iotdb_cluster.errors import AliasExists, PathNotFound, RequestError, SeriesExists, StatusCode, StorageGroupUnknown
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.requests.statements.dependants import effect_of_lost_alias
from iotdb_cluster.server.requests.statements.tags import altered
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.types import paths
from iotdb_cluster.types.plans import ChangePropertiesPlan, CreateTimeseriesPlan, PlanKind
from iotdb_cluster.types.schema import ALIAS, TimeseriesSchema


class SeriesStatements:
    def __init__(self, update: UpdateContext) -> None:
        self._node = update.node
        self._writes = update.writes
        self._rules = update.session.rules
        self._finder = update.finder
        self._deadline = update.deadline
        self._permissions = update.permissions
        self._warn = update.warn

    async def create(self, statement: sql.CreateTimeseries) -> None:
        schema = statement.schema
        try:
            await self.check_creation(schema)
            if schema.props:
                await self._writes.create_series(schema, self._deadline)
            else:
                plan = CreateTimeseriesPlan(schema.path, schema.data_type, schema.encoding, schema.compression)
                await self._writes.execute(PlanKind.CREATE_TIMESERIES, schema.path, encode_plan(plan), self._deadline)
        except RequestError as error:
            if error.code is StatusCode.PATH_ALREADY_EXIST_ERROR:
                await self._check_new_series(schema.path)  # Another client may have been faster.
            raise
        if statement.has_dead_band:
            self._warn(
                f"the dead band of {self._rules.path_text(schema.path)} was ignored: every point is stored. "
                "Filter in the collector instead"
            )

    async def check_creation(self, schema: TimeseriesSchema) -> None:
        """Raise if the path or the alias of a new series is invalid or taken.

        An existing series at the same path is certain to be refused here only in a dialect with `refuses_existing`.
        """
        await self._check_new_series(schema.path)
        self._node.cluster.check_free(schema.path)
        paths.check_series(schema.path)
        await self._check_database_of(schema.path)
        await self._finder.check_place(schema.path)
        await self._check_alias(schema, "Alias [{}] for Path [{}] already exist")

    async def alter(self, statement: sql.AlterTimeseries) -> None:
        path = statement.path
        paths.check_series(path)
        before = await self._schema_of(path)
        if before is None:
            raise PathNotFound(f"Path [{path}] does not exist")
        after = replace(before, props=altered(before.props, statement))
        former_alias = dict(before.props).get(ALIAS)
        changes_alias = dict(after.props).get(ALIAS) != former_alias
        if changes_alias:
            await self._check_alias(after, "The alias is duplicated with the name or alias of other measurement")
        plan = ChangePropertiesPlan(path, before.props, after.props)
        await self._writes.execute(PlanKind.CHANGE_PROPERTIES, path, encode_plan(plan), self._deadline)
        if changes_alias and former_alias:
            state = self._node.cluster.ready_state()
            self._warn(effect_of_lost_alias(state, before.path, former_alias, self._permissions))

    async def _check_database_of(self, path: str) -> None:
        cluster = self._node.cluster
        if not self._node.context.settings.enable_auto_create_schema and cluster.group_of(path) is None:
            await cluster.catch_up(self._deadline)
            if cluster.group_of(path) is None:
                raise StorageGroupUnknown(
                    f"no database is a prefix of {path}, and enable_auto_create_schema is off: "
                    f"run CREATE DATABASE {self._rules.path_text('.'.join(paths.nodes_of(path)[:2]))} first"
                )

    async def _check_new_series(self, path: str) -> None:
        if self._rules.refuses_existing and await self._schema_of(path):
            raise SeriesExists(f"Path [{path}] already exist")

    async def _check_alias(self, schema: TimeseriesSchema, refusal: str) -> None:
        """Raise `AliasExists` if the alias of a series is already the name or alias of another series of its device."""
        alias = dict(schema.props).get(ALIAS)
        if alias is None:
            return
        other = await self._schema_of(paths.series_path(paths.split_series(schema.path)[0], paths.node_of(alias)))
        if other is not None and other.path != schema.path:
            raise AliasExists(refusal.format(alias, schema.path))

    async def _schema_of(self, path: str) -> TimeseriesSchema | None:
        """The series that has this path or alias."""
        return next((known.schema for known in (await self._finder.named([path]))[path]), None)
