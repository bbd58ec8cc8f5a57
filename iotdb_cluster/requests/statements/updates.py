"""Executes statements that change something."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from typing import TypeVar

import structlog

from iotdb_cluster.columns.values import is_large_integer
from iotdb_cluster.errors import (
    AliasExists,
    MetadataRefused,
    PathIllegal,
    PathNotFound,
    RequestError,
    SeriesExists,
    StatusCode,
    StorageGroupExists,
    StorageGroupsBelow,
    StorageGroupUnknown,
    Unsupported,
)
from iotdb_cluster.payloads.entries import encode_close_file
from iotdb_cluster.payloads.plans import encode_plan
from iotdb_cluster.query.context import CONSISTENCY_STRONG, QueryContext
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.scan.catalog import CatalogReader
from iotdb_cluster.replication.waiting import Outcome
from iotdb_cluster.requests.audit import audited_statement
from iotdb_cluster.requests.ingest.layout import RowBlocks, blocks_of_plans, with_exact_texts
from iotdb_cluster.requests.ingest.literals import LiteralRows
from iotdb_cluster.requests.ingest.time_units import with_likely_times
from iotdb_cluster.requests.ingest.typed_rows import blocks_of_typed_rows
from iotdb_cluster.requests.permissions import Permissions
from iotdb_cluster.requests.refusals import record_refusals
from iotdb_cluster.requests.sessions import Session
from iotdb_cluster.requests.statements.accounts import AccountStatements, check_privileges
from iotdb_cluster.requests.statements.continuous_queries import (
    ContinuousQueryChanges,
    warning_of_dropped_user,
    warning_of_waiting_expiry,
)
from iotdb_cluster.requests.statements.running_queries import RunningQueries
from iotdb_cluster.requests.statements.schema_probe import SchemaProbe
from iotdb_cluster.requests.statements.tags import altered
from iotdb_cluster.requests.statements.ttl_warnings import coverage_warning, unit_warning
from iotdb_cluster.requests.writes import Writes, row_plan
from iotdb_cluster.sql import account_statements as account_sql
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.continuous import ContinuousQueryChange
from iotdb_cluster.timeseries.schema.listing import Kind, Listing
from iotdb_cluster.types import paths
from iotdb_cluster.types.entries import CloseFile
from iotdb_cluster.types.formats import Feature, supports
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.patterns import ANY_NODES, BELOW, Pattern
from iotdb_cluster.types.plans import (
    ChangePropertiesPlan,
    CreateTimeseriesPlan,
    InsertPlan,
    PlanKind,
)
from iotdb_cluster.types.schema import ALIAS, TimeseriesSchema
from iotdb_cluster.types.time_zones import normalised
from iotdb_cluster.types.ttl_rules import check_rule

log = structlog.get_logger()

Row = TypeVar("Row")

_AUDITED = (
    account_sql.AccountChange
    | sql.DeleteData
    | sql.DeleteTimeseries
    | sql.CreateDatabase
    | sql.AlterDatabase
    | sql.DropDatabases
    | sql.SetTtl
    | sql.UnsetTtl
    | ContinuousQueryChange
)
_LONGEST_DATABASE = 64
"""The longest path that Apache IoTDB 2 gives to a database."""


class UpdateExecutor:
    """Executes one statement that is not a query. Returns when it is applied, or raises why not."""

    def __init__(
        self, node: NodeParts, writes: Writes, context: QueryContext, session: Session, running: RunningQueries
    ) -> None:
        self.id = context.id
        self._node = node
        self._writes = writes.of(session)
        self._session = session
        self._rules = session.rules
        self._running = running
        self._permissions = Permissions(node, session)
        self._finder = CatalogReader(node, context)
        self._deadline = node.context.write_deadline()
        self._series: set[str] = set()
        """The results of `_targets` that mean one series."""
        self._affected: list[str] = []
        """For the audit log: the paths that the patterns of the running statement have matched."""
        self.has_begun = False
        """False while the statement is checked. Clients of 2020 get no id with such a refusal."""
        self._created: set[str] = set()
        """The databases of CREATE DATABASE. That they have no device yet needs no warning."""
        self.warnings: list[str] = []
        """What the user should know about a statement that has succeeded."""

    async def carry_out(self, statement: sql.Statement) -> None:
        """Execute a statement. Raises `NotPermitted`, and `Unsupported` for an unknown one."""
        try:
            await self._check_and_execute(statement)
        except RequestError as error:
            if isinstance(statement, sql.InsertRows):
                record_refusals(self._node, self._session, [error])
            raise

    async def _check_and_execute(self, statement: sql.Statement) -> None:
        with self._audit(statement):
            if isinstance(statement, account_sql.AccountChange):
                # On a node that is behind, a dropped user could change the password of a new user of that name.
                await self._node.cluster.catch_up(self._deadline)
            self._permissions.check(statement)
            if isinstance(statement, account_sql.GrantPrivileges | account_sql.RevokePrivileges):
                check_privileges(statement.privileges)
            self.has_begun = True
            await self._execute(statement)

    async def delete_up_to(self, patterns: tuple[str, ...], last: int) -> None:
        """`deleteData` of 2020. Its patterns have the meaning of 2020 in every dialect."""
        statement = sql.DeleteData(patterns, last=last)
        with self._audit(statement):
            self._permissions.check(statement)
            series = await self._finder.spread_series(patterns)
            self._affected += patterns
            await self._writes.delete_points(patterns, last, self._deadline, series=series)

    def _audit(self, statement: sql.Statement) -> AbstractContextManager[None]:
        if not isinstance(statement, _AUDITED):
            return nullcontext()
        self._affected = []
        return audited_statement(statement, self._session.user, self._session.login.address, self._affected)

    async def _execute(self, statement: sql.Statement) -> None:
        match statement:
            case sql.InsertRows():
                await self._insert_one(statement)
            case sql.DeleteData():
                await self._delete_points(statement)
            case sql.CreateDatabase(path, groups):
                await self._create_database(path, groups)
                self._warn_of_attributes(statement.unknown_attributes)
            case sql.AlterDatabase(path, groups):
                await self._spread(path, groups)
                self._warn_of_attributes(statement.unknown_attributes)
            case sql.SetTtl(path, ttl_ms):
                await self._set_ttl(path, ttl_ms)
                await self._warn_of_ttl(statement)
            case sql.UnsetTtl(path):
                await self._set_ttl(path, None)
            case sql.DropDatabases(patterns):
                await self._delete_databases(patterns)
            case sql.CreateTimeseries(schema):
                await self._create_series(schema)
            case sql.AlterTimeseries():
                await self._alter(statement)
            case sql.DeleteTimeseries(patterns):
                await self._delete_series(patterns)
            case sql.StatementSequence(statements):
                for each in statements:
                    await self.carry_out(each)
            case _ if isinstance(statement, ContinuousQueryChange):
                self._warn(await ContinuousQueryChanges(self._node, self._session).carry_out(statement))
            case account_sql.DropUser(user):
                warning = warning_of_dropped_user(self._node.cluster.ready_state(), user)
                await AccountStatements(self._node).carry_out(statement, self._deadline)
                self._warn(warning)
            case sql.Flush(databases):
                await self._flush(databases)
            case sql.KillQueries(query_id):
                await self._running.kill(self._session, query_id)
            case sql.SetTimeZone(time_zone):
                self._session.time_zone = normalised(time_zone)
            case sql.SetConsistencyLevel(level):
                self._session.consistency = level.value
            case sql.Maintenance() | sql.NoEffect():
                return
            case sql.NotSupported(message):
                raise Unsupported(message)
            case _:
                await AccountStatements(self._node).carry_out(statement, self._deadline)

    # ---- rows

    async def insert(self, statements: Sequence[sql.InsertRows]) -> list[Outcome]:
        """Write the rows of permitted INSERT statements together; an outcome for each."""
        if self._rules.inserts_texts:
            return await self._write(statements, self._text_rows, blocks_of_plans)
        literals = LiteralRows(self._node.now())
        await literals.read_types(statements, self._finder)
        return await self._write(statements, literals.rows_of, blocks_of_typed_rows)

    async def _insert_one(self, statement: sql.InsertRows) -> None:
        first, *others = statement.rows
        needs_no_check = self._rules.rounds_integers or not any(is_large_integer(each.text) for each in first)
        if self._rules.inserts_texts and needs_no_check and not others:
            for plan in self._text_rows(statement):
                await self._writes.execute(PlanKind.INSERT, statement.device, encode_plan(plan), self._deadline)
            return
        (outcome,) = await self.insert([statement])
        if outcome is not None:
            raise outcome

    async def _write(
        self,
        statements: Sequence[sql.InsertRows],
        rows_of: Callable[[sql.InsertRows], Sequence[Row]],
        blocks_of: Callable[[Sequence[Row]], RowBlocks],
    ) -> list[Outcome]:
        outcomes: list[Outcome] = [None] * len(statements)
        rows: list[Row] = []
        owners: list[int] = []
        for number, statement in enumerate(statements):
            try:
                rows += rows_of(statement)
            except RequestError as refusal:
                outcomes[number] = refusal
            owners += [number] * (len(rows) - len(owners))
        blocks = with_likely_times(blocks_of(rows), self._node.precision)
        blocks = with_exact_texts(blocks, self._rules, self._node.cluster.state.format)
        refused = await self._writes.insert_rows(blocks, self._deadline)
        for row, error in refused.items():
            outcomes[owners[row]] = outcomes[owners[row]] or error
        return outcomes

    def _text_rows(self, statement: sql.InsertRows) -> list[InsertPlan]:
        """The rows that have a value, with the values as they are written."""
        plans: list[InsertPlan] = []
        for time, row in zip(statement.times or (self._node.now(),), statement.rows, strict=True):
            places = [place for place, constant in enumerate(row) if constant.value is not None]
            if places:
                names, texts = [statement.measurements[at] for at in places], [row[at].text for at in places]
                plans.append(row_plan(statement.device, time, names, texts))
        return plans

    # ---- deletes

    async def _delete_points(self, statement: sql.DeleteData) -> None:
        if statement.first > statement.last:
            self._warn("no time fulfils the condition, so nothing was deleted")
            return
        by_pattern = {pattern: await self._targets(pattern) for pattern in statement.patterns}
        targets = [target for each in by_pattern.values() for target in each]
        if targets:
            first, last = statement.first, statement.last
            self._affected += targets
            await self._writes.delete_points(targets, last, self._deadline, first=first, series=self._series)
        elif self._rules.needs_match:
            raise PathNotFound(f"{statement.patterns[0]} matches no time series")
        self._warn_of_unmatched(await self._unmatched(by_pattern), "series")

    async def _unmatched(self, targets: Mapping[str, Sequence[str]]) -> list[str]:
        """The patterns of a successful DELETE that match no series."""
        unmatched = [pattern for pattern, own in targets.items() if not own]
        if self._rules.matches_below and len(targets) > 1:
            # Such patterns go to the data groups as they are, and those only refuse a DELETE without any match.
            probe = SchemaProbe(self._node, self._session)
            for pattern, own in targets.items():
                if pattern in own and await probe.first(Listing(pattern, True, Kind.SERIES, limit=1)) == "":
                    unmatched.append(pattern)
        return unmatched

    def _warn_of_unmatched(self, patterns: Sequence[str], kind: str) -> None:
        for pattern in patterns:
            self._warn(f"{self._rules.pattern_text(pattern)} matches no {kind}, so nothing was deleted there")

    async def _delete_series(self, patterns: Sequence[str]) -> None:
        """Delete series with their points. If the rules need a match for each pattern, one without deletes nothing."""
        targets = {pattern: await self._targets(pattern) for pattern in patterns}
        distinct = list(dict.fromkeys(target for each in targets.values() for target in each))
        if self._rules.needs_match:
            found = await self._finder.find(distinct)
            for pattern in patterns:
                if not any(found[target] for target in targets[pattern]):
                    raise PathNotFound(f"{pattern} matches no time series; nothing was deleted")
        elif not distinct:
            raise PathNotFound(
                f"Timeseries [{', '.join(patterns)}] does not exist or is represented by device template"
            )
        self._affected += distinct
        await self._writes.delete_series(distinct, self._deadline, self._series)
        self._warn_of_unmatched([pattern for pattern in targets if not targets[pattern]], "series")

    async def _targets(self, pattern: str) -> Sequence[str]:
        """A pattern as patterns for `Writes`, which match all series below them, and have no `**`."""
        if self._rules.is_strict or (self._rules.matches_below and ANY_NODES not in pattern):
            self._series.update(await self._finder.spread_series([pattern]))
            return [pattern]
        series = [known.path for known in (await self._finder.matching([pattern], self._rules))[pattern]]
        parsed = Pattern.of_statement(pattern, matches_below=self._rules.matches_below)
        # One plan with the wider pattern replaces a plan for each series, if it means the same. Plans know no aliases.
        if series and parsed.wide not in series and all(map(parsed.matches, series)):
            below = (await self._finder.find([parsed.wide]))[parsed.wide]
            if {known.path for known in below} == set(series):
                return [parsed.wide]
        self._series.update(series)
        return series

    async def _delete_databases(self, patterns: Sequence[str]) -> None:
        """Delete databases with everything in them."""
        state = await self._finder.sync_meta()
        restoring = [each.path for each in state.backups.restores if not each.is_done]
        # A DROP that is repeated after a timeout waits for the purge of the first one.
        known = (*state.databases, *restoring, *sorted(each.database for each in state.generations.purges))
        if self._rules.drops_by_pattern:
            wanted = [Pattern.of_statement(pattern) for pattern in patterns]
            found = [path for path in known if any(each.matches(path) for each in wanted)]
            if not found:
                raise PathNotFound(f"Path [{', '.join(patterns)}] does not exist")
            self._warn_of_unmatched([each.path for each in wanted if not any(map(each.matches, found))], "database")
        else:
            found = list(dict.fromkeys(patterns))
            for path in found:
                if path not in known:
                    raise MetadataRefused(f"{path} is not a database; nothing was deleted")
        self._affected += found
        await self._writes.databases.drop(found, self._deadline)

    # ---- databases

    async def _create_database(self, path: str, groups: int | None) -> None:
        if self._rules.refuses_existing:
            await self._check_new_database(path)
        paths.check_database(path)
        if groups is not None:
            state = await self._finder.sync_meta()
            if path in state.databases:
                self._warn(f"{path} exists already and stays as it is: ALTER DATABASE changes its data groups")
            elif not supports(state.format, Feature.SPREAD_DATABASES) and groups != 1:
                self._warn(f"{path} is not spread, because the upgrade is not finished: run ALTER DATABASE afterwards")
                groups = None
        await self._writes.databases.create(path, self._deadline, groups)
        self._created.add(path)

    async def _spread(self, path: str, groups: int) -> None:
        state = await self._finder.sync_meta()
        if path not in state.databases:
            raise PathNotFound(f"{path} is not a database: SHOW DATABASES lists them")
        await self._writes.databases.spread(path, groups, self._deadline)
        if groups != 1 and state.placement.most_groups(path) == 1:
            self._warn(
                f"clients of 2020 that compute the slot of {path} from its name can still read and write it, but "
                "pullSnapshot of that slot fails from now on. Other clients need no change"
            )

    def _warn(self, text: str) -> None:
        if text:
            self.warnings.append(text)
            log.warning(text, user=self._session.user)

    def _warn_of_attributes(self, unknown: Sequence[str]) -> None:
        for name in unknown:
            self._warn(
                f"{name[:60]} is no attribute of a database, and was ignored. "
                "Only TTL and DATA_REGION_GROUP_NUM have an effect"
            )

    async def _warn_of_ttl(self, statement: sql.SetTtl) -> None:
        if warning := unit_warning(statement, self._rules):
            self._warn(warning)
        if statement.database not in self._created:
            state, probe = self._node.cluster.ready_state(), SchemaProbe(self._node, self._session)
            if warning := await coverage_warning(statement, state, probe, self._rules):
                self._warn(warning)

    async def _check_new_database(self, path: str) -> None:
        if len(path) > _LONGEST_DATABASE:
            raise PathIllegal(
                f"{path} is not a legal path, because the length of database name shall not exceed {_LONGEST_DATABASE}"
            )
        if path == paths.ROOT:
            raise PathIllegal(
                "root is not a legal path, because the database name in tree model must start with 'root.'."
            )
        paths.check_database(path)
        state = await self._finder.sync_meta()
        above = state.database_of(path)
        if above is not None:
            raise StorageGroupExists(f"{above} has already been created as database")
        if state.databases_below(path):
            raise StorageGroupsBelow(f"some children of {path} have already been created as database")

    async def _set_ttl(self, path: str, ttl_ms: int | None) -> None:
        state = await self._finder.sync_meta()
        if self._rules.is_strict:
            paths.check_database(path)
            if path not in state.databases:
                raise MetadataRefused(f"{path} is not a database")
        check_rule(path)
        if ttl_ms is not None and not path.endswith(BELOW) and state.database_of(path) not in (None, path):
            series = {each.path for each in (await self._finder.find([path]))[path]}
            devices = {paths.split_series(each)[0] for each in series}
            parent = paths.split_series(path)[0]
            if parent in devices and path not in devices:
                raise MetadataRefused(
                    f"{path} is not a device, but a series. A TTL governs all series of a device: "
                    f"set it to {self._rules.path_text(parent)}"
                )
            if devices and path not in devices:
                raise MetadataRefused(f"{path} is not a device. A TTL needs one, or a pattern such as {path}{BELOW}")
        await self._writes.databases.set_ttl(path, ttl_ms, self._deadline)
        self._warn(warning_of_waiting_expiry(self._node.cluster.ready_state(), path))

    async def _flush(self, databases: Sequence[str]) -> None:
        """Write the points in memory to files, for these databases or for all.

        Returns when the replicas of this node have done so. The others begin at the same entry of their log.
        """
        state = await self._finder.sync_meta()
        for path in databases:
            if path not in state.databases:
                raise RequestError(f"{path} is not a database", code=StatusCode.NOT_STORAGE_GROUP_ERROR)
        by_group: dict[GroupId, list[bytes]] = {}
        for path in databases or state.databases:
            for region in self._node.cluster.ready_table().regions_of(path):
                by_group.setdefault(region.group, []).append(_close_file(path))
        for group, plans in sorted(by_group.items()):
            for outcome in await self._node.group_client.leader(group, plans, self._deadline):
                # A data group learns of a database with its first series. Without series, there is nothing to
                # write.
                if outcome is not None and outcome.code != StatusCode.STORAGE_GROUP_ERROR:
                    raise outcome
        for group in by_group:
            member = self._node.groups.serving(group)
            if member is not None:
                await member.catch_up(self._deadline, CONSISTENCY_STRONG)
                await member.flushing.flush_up_to(member.applied.index, self._deadline)

    # ---- series

    async def _create_series(self, schema: TimeseriesSchema) -> None:
        await self._check_new_series(schema.path)
        try:
            self._node.cluster.check_free(schema.path)
            paths.check_series(schema.path)
            await self._check_database_of(schema.path)
            await self._finder.check_place(schema.path)
            if schema.props:
                await self._check_alias(schema, "Alias [{}] for Path [{}] already exist")
                await self._writes.create_series(schema, self._deadline)
            else:
                plan = CreateTimeseriesPlan(schema.path, schema.data_type, schema.encoding, schema.compression)
                await self._writes.execute(PlanKind.CREATE_TIMESERIES, schema.path, encode_plan(plan), self._deadline)
        except RequestError as error:
            if error.code is StatusCode.PATH_ALREADY_EXIST_ERROR:
                await self._check_new_series(schema.path)  # Another client may have been faster.
            raise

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

    async def _alter(self, statement: sql.AlterTimeseries) -> None:
        path = statement.path
        paths.check_series(path)
        before = await self._schema_of(path)
        if before is None:
            raise PathNotFound(f"Path [{path}] does not exist")
        after = replace(before, props=altered(before.props, statement))
        if dict(after.props).get(ALIAS) != dict(before.props).get(ALIAS):
            await self._check_alias(after, "The alias is duplicated with the name or alias of other measurement")
        plan = ChangePropertiesPlan(path, before.props, after.props)
        await self._writes.execute(PlanKind.CHANGE_PROPERTIES, path, encode_plan(plan), self._deadline)

    async def _check_alias(self, schema: TimeseriesSchema, refusal: str) -> None:
        """Raise `AliasExists` if the alias of a series already means another one."""
        alias = dict(schema.props).get(ALIAS)
        if alias is None:
            return
        other = await self._schema_of(paths.series_path(paths.split_series(schema.path)[0], paths.node_of(alias)))
        if other is not None and other.path != schema.path:
            raise AliasExists(refusal.format(alias, schema.path))

    async def _schema_of(self, path: str) -> TimeseriesSchema | None:
        """The series that has this path or alias."""
        return next((known.schema for known in (await self._finder.named([path]))[path]), None)


def _close_file(database: str) -> bytes:
    """The plan by which a data group's leader enters a CLOSE_FILE."""
    return bytes((PlanKind.CLOSE_FILE,)) + encode_close_file(CloseFile(database, is_sequence=True))
