"""Executes CREATE and ALTER TIMESERIES."""

from collections.abc import Sequence
from dataclasses import replace

from iotdb_cluster.errors import (
    NO_EFFECT_CODES,
    AliasExists,
    MetadataRefused,
    OutcomeUnknown,
    PathNotFound,
    RequestError,
    SeriesExists,
    StatusCode,
    StorageGroupUnknown,
)
from iotdb_cluster.pending import gather
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.statements.dependants import effect_of_lost_alias
from iotdb_cluster.server.requests.statements.tags import altered, check_path_tags
from iotdb_cluster.server.requests.statements.unmatched_paths import UnmatchedPaths
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.types import paths
from iotdb_cluster.types.patterns import is_wildcard
from iotdb_cluster.types.plans import ChangePropertiesPlan, CreateTimeseriesPlan, PlanKind
from iotdb_cluster.types.schema import ALIAS, Properties, TimeseriesSchema

_CHANGES_AT_ONCE = 200
"""How many series ALTER TIMESERIES changes concurrently, so that their log entries share a sync."""
_ATTEMPTS = 20
"""How often the change of a series is tried while others change its labels, too."""


class SeriesStatements:
    def __init__(self, update: UpdateContext) -> None:
        self._session = update.session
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
        check_path_tags(schema.path, schema.props, self._path_tags(schema.path))
        await self._check_database_of(schema.path)
        await self._finder.check_place(schema.path)
        await self._check_aliases([schema], "Alias [{}] for Path [{}] already exist")

    async def alter(self, statement: sql.AlterTimeseries) -> None:
        """Change the tags, attributes or alias of all series that a path or pattern matches.

        If the checks refuse the change for one of them, none is changed. Each series is a log entry of its own, so a
        later error can leave some unchanged, and then says so.
        """
        path = statement.path
        if not any(map(is_wildcard, paths.nodes_of(path))):
            paths.check_series(path)
        matches = [known.schema for known in (await self._finder.named([path]))[path]]
        if not matches:
            refusal = await UnmatchedPaths(self._node, self._session, self._finder).refusal_of_change([path])
            raise PathNotFound(refusal or f"Path [{path}] does not exist")
        changes = [(each, replace(each, props=self._altered(each, statement))) for each in matches]
        realiased = [(before, after) for before, after in changes if _alias_of(before) != _alias_of(after)]
        refusal = "The alias is duplicated with the name or alias of other measurement"
        await self._check_aliases([after for _, after in realiased], refusal)
        plans = [ChangePropertiesPlan(old.path, old.props, new.props) for old, new in changes]
        for begin in range(0, len(plans), _CHANGES_AT_ONCE):
            outcomes = await gather([self._change(plan, statement) for plan in plans[begin : begin + _CHANGES_AT_ONCE]])
            if error := next(filter(None, outcomes), None):
                raise _after_some_changes(error, begin + outcomes.count(None), len(plans))
        state = self._node.cluster.ready_state()
        lost = [(before.path, alias) for before, _ in realiased if (alias := _alias_of(before))]
        for warning in dict.fromkeys(effect_of_lost_alias(state, *each, self._permissions) for each in lost):
            self._warn(warning)

    def _path_tags(self, path: str) -> dict[str, str]:
        return self._node.cluster.ready_state().tag_keys.tags_of(paths.split_series(path)[0])

    def _altered(self, series: TimeseriesSchema, statement: sql.AlterTimeseries) -> Properties:
        return altered(series, statement, self._path_tags(series.path))

    async def _change(self, plan: ChangePropertiesPlan, statement: sql.AlterTimeseries) -> RequestError | None:
        """Change one series, and return the error if that fails.

        If somebody else has changed its labels since they were read, the statement is applied to the new ones.
        """
        try:
            for _ in range(_ATTEMPTS - 1):
                try:
                    await self._send(plan)
                    return None
                except RequestError as error:
                    if error.code != MetadataRefused.code:
                        raise
                # A reader catches up with the data groups only once, so each attempt needs a new one.
                reader = CatalogReader(self._node, self._node.strong_reads())
                for known in (await reader.named([plan.path]))[plan.path]:
                    plan = replace(plan, before=known.schema.props, after=self._altered(known.schema, statement))
            await self._send(plan)
        except RequestError as error:
            return error
        return None

    async def _send(self, plan: ChangePropertiesPlan) -> None:
        deadline = self._node.context.write_deadline()
        await self._writes.execute(PlanKind.CHANGE_PROPERTIES, plan.path, encode_plan(plan), deadline)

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

    async def _check_aliases(self, schemas: Sequence[TimeseriesSchema], refusal: str) -> None:
        """Raise `AliasExists` if the alias of a series is also the name or alias of another series of its device."""
        claims: dict[str, TimeseriesSchema] = {}
        for schema in schemas:
            if (alias := _alias_of(schema)) is not None:
                alias_path = paths.series_path(paths.split_series(schema.path)[0], paths.node_of(alias))
                if claims.setdefault(alias_path, schema) is not schema:
                    raise AliasExists(refusal.format(alias, schema.path))
        owners = await self._finder.named(list(claims)) if claims else {}
        for alias_path, schema in claims.items():
            if any(owner.path != schema.path for owner in owners[alias_path]):
                raise AliasExists(refusal.format(_alias_of(schema), schema.path))

    async def _schema_of(self, path: str) -> TimeseriesSchema | None:
        """The series that has this path or alias."""
        return next((known.schema for known in (await self._finder.named([path]))[path]), None)


def _after_some_changes(error: RequestError, changed: int, total: int) -> RequestError:
    """Return the error of an ALTER that has changed some series. Its code must not promise that nothing happened."""
    if not changed:
        return error
    message = f"{error.message.rstrip('.')}. The statement has changed at least {changed:,} of its {total:,} series"
    return OutcomeUnknown(message) if error.code in NO_EFFECT_CODES else RequestError(message, code=error.code)


def _alias_of(schema: TimeseriesSchema) -> str | None:
    return dict(schema.props).get(ALIAS)
