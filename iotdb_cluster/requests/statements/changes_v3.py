"""Executes statements of current clients that change something. Their patterns match only what they name."""

from collections.abc import Sequence
from dataclasses import replace

from iotdb_cluster.errors import (
    AliasExists,
    PathIllegal,
    PathNotFound,
    RequestError,
    SeriesExists,
    StatusCode,
    StorageGroupExists,
    StorageGroupsBelow,
)
from iotdb_cluster.payloads.plans import encode_plan
from iotdb_cluster.replication.waiting import Outcome
from iotdb_cluster.requests.literal_rows import LiteralRow, LiteralRows, blocks_of_literals
from iotdb_cluster.requests.statements.changes import DataStatements
from iotdb_cluster.requests.statements.tags import altered
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.tree import AlterTimeseries, InsertRows, KillQueries, StatementSequence
from iotdb_cluster.types.node_patterns import NodePattern
from iotdb_cluster.types.paths import ROOT, check_series, check_storage_group, node_of, series_path, split_series
from iotdb_cluster.types.plans import ChangePropertiesPlan, PlanKind
from iotdb_cluster.types.schema import ALIAS, TimeseriesSchema

_LONGEST_DATABASE = 64
"""The longest path that Apache IoTDB gives to a database."""


class CurrentStatements(DataStatements):
    """Executes one statement. Returns when it is applied, or raises why not."""

    async def carry_out(self, statement: sql.Statement) -> None:
        self.check(statement)
        match statement:
            case sql.DeleteData(patterns, first, last):
                if named := await self._named(patterns):
                    await super().carry_out(sql.DeleteData(named, first, last))
            case sql.DeleteTimeseries(patterns):
                named = await self._named(patterns)
                if not named:
                    raise PathNotFound(
                        f"Timeseries [{', '.join(patterns)}] does not exist or is represented by device template"
                    )
                await super().carry_out(sql.DeleteTimeseries(named))
            case sql.SetStorageGroup(path):
                if len(path) > _LONGEST_DATABASE:
                    raise PathIllegal(
                        f"{path} is not a legal path, because the length of database name shall not exceed "
                        f"{_LONGEST_DATABASE}"
                    )
                if path == ROOT:
                    raise PathIllegal(
                        "root is not a legal path, because the database name in tree model must start with 'root.'."
                    )
                check_storage_group(path)
                state = await self._finder.level_with_meta()
                above = state.storage_group_of(path)
                if above is not None:
                    raise StorageGroupExists(f"{above} has already been created as database")
                if state.storage_groups_below(path):
                    raise StorageGroupsBelow(f"some children of {path} have already been created as database")
                await super().carry_out(statement)
            case sql.DeleteStorageGroups(patterns):
                wanted = [NodePattern.parse(pattern) for pattern in patterns]
                state = await self._finder.level_with_meta()
                found = tuple(path for path in state.storage_groups if any(each.matches(path) for each in wanted))
                if not found:
                    raise PathNotFound(f"Path [{', '.join(patterns)}] does not exist")
                await super().carry_out(sql.DeleteStorageGroups(found))
            case InsertRows():
                (outcome,) = await self.insert([statement])
                if outcome is not None:
                    raise outcome
            case StatementSequence(statements):
                for each in statements:
                    await self.carry_out(each)
            case KillQueries(query_id):
                await self._running.kill(self._session, query_id)
            case AlterTimeseries():
                await self._alter(statement)
            case sql.CreateTimeseries(schema):
                try:
                    await super().carry_out(statement)
                except RequestError as error:
                    if error.code is StatusCode.PATH_ALREADY_EXIST_ERROR and await self._named([schema.path]):
                        raise SeriesExists(f"Path [{schema.path}] already exist") from error
                    raise
            case _:
                await super().carry_out(statement)

    async def insert(self, statements: Sequence[sql.Statement]) -> list[Outcome]:
        """Write the rows of permitted INSERT statements together; an outcome for each."""
        literals = LiteralRows(self._node.now())
        inserts = [each for each in statements if isinstance(each, InsertRows)]
        await literals.read_types(inserts, self._finder)
        outcomes: list[Outcome] = [None] * len(statements)
        rows: list[LiteralRow] = []
        owners: list[int] = []
        for number, statement in enumerate(inserts):
            try:
                found = literals.rows_of(statement)
            except RequestError as refusal:
                outcomes[number] = refusal
                continue
            rows += found
            owners += [number] * len(found)
        refused = await self._writes.insert_rows(blocks_of_literals(rows), self._deadline)
        for row, error in refused.items():
            outcomes[owners[row]] = outcomes[owners[row]] or error
        return outcomes

    async def _create(self, statement: sql.CreateTimeseries) -> None:
        schema = statement.schema
        if (await self._finder.named([schema.path]))[schema.path]:
            raise SeriesExists(f"Path [{schema.path}] already exist")
        if not schema.props:
            return await super()._create(statement)
        self._node.cluster.check_free(schema.path)
        check_series(schema.path)
        await self._check_alias(schema, "Alias [{}] for Path [{}] already exist")
        return await self._writes.create_series(schema, self._deadline)

    async def _alter(self, statement: AlterTimeseries) -> None:
        path = statement.path
        check_series(path)
        found = (await self._finder.named([path]))[path]
        if not found:
            raise PathNotFound(f"Path [{path}] does not exist")
        before = found[0].schema
        after = replace(before, props=altered(before.props, statement))
        if dict(after.props).get(ALIAS) != dict(before.props).get(ALIAS):
            taken = "The alias is duplicated with the name or alias of other measurement"
            await self._check_alias(after, taken)
        plan = ChangePropertiesPlan(path, before.props, after.props)
        await self._writes.execute(PlanKind.CHANGE_PROPERTIES, path, encode_plan(plan), self._deadline)

    async def _check_alias(self, schema: TimeseriesSchema, refusal: str) -> None:
        """Raise `AliasExists` if the alias of a series already means another one."""
        alias = dict(schema.props).get(ALIAS)
        if alias is None:
            return
        wanted = series_path(split_series(schema.path)[0], node_of(alias))
        if any(other.path != schema.path for other in (await self._finder.named([wanted]))[wanted]):
            raise AliasExists(refusal.format(alias, schema.path))

    async def _named(self, patterns: Sequence[str]) -> tuple[str, ...]:
        """The patterns for `Writes`, where a pattern also matches everything below it. Empty if nothing is named."""
        parsed = [NodePattern.parse(pattern) for pattern in patterns]
        catalog = await self._finder.find([each.wide for each in parsed])
        named: dict[str, None] = {}
        for pattern, each in zip(patterns, parsed, strict=True):
            below = catalog[each.wide]
            series = [known.path for known in below if each.matches(known.named_as(pattern))]
            is_all = len(series) == len(below) and all(map(each.matches, series))
            named |= dict.fromkeys([each.wide] if series and is_all else series)
        return tuple(named)
