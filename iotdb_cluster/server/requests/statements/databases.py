"""Executes the statements about whole databases: CREATE, ALTER and DROP DATABASE, the TTLs, and FLUSH."""

from collections.abc import Sequence

from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import (
    MetadataRefused,
    PathIllegal,
    PathNotFound,
    RequestError,
    StatusCode,
    StorageGroupExists,
    StorageGroupsBelow,
)
from iotdb_cluster.protocol.payloads.entries import encode_close_file
from iotdb_cluster.server.query.context import CONSISTENCY_STRONG
from iotdb_cluster.server.requests.pipes.statements import warning_of_dropped_sources, warning_of_holding_pipes
from iotdb_cluster.server.requests.statements.clock import warning_of_ignored_jump
from iotdb_cluster.server.requests.statements.continuous_queries import warning_of_waiting_expiry
from iotdb_cluster.server.requests.statements.schema_probe import SchemaProbe
from iotdb_cluster.server.requests.statements.short_ttls import TtlFit
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.server.requests.statements.wrong_units import check_ttl_unit, note_on_bare_ttl
from iotdb_cluster.server.requests.ttl_changes import TtlChanges, databases_of_rule
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.statements import SetTtl
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing
from iotdb_cluster.types import paths
from iotdb_cluster.types.entries import CloseFile
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import is_prefix, split_series
from iotdb_cluster.types.patterns import BELOW, Pattern
from iotdb_cluster.types.plans import FOR_EVER, PlanKind
from iotdb_cluster.types.ttl_rules import check_rule, rule_for

_LONGEST_DATABASE = 64
"""The longest path that Apache IoTDB 2 gives to a database."""


class DatabaseStatements:
    def __init__(self, update: UpdateContext) -> None:
        self._update = update
        self._node = update.node
        self._writes = update.writes
        self._rules = update.session.rules
        self._finder = update.finder
        self._deadline = update.deadline
        self._created: set[str] = set()
        """The databases that this object has created. SET TTL does not warn that they have no device yet."""

    async def create(self, statement: sql.CreateDatabase) -> None:
        self._check_attributes(statement.unknown_attributes)
        await self._create(statement.database, statement.groups)

    async def alter(self, statement: sql.AlterDatabase) -> None:
        self._check_attributes(statement.unknown_attributes)
        await self._spread(statement.database, statement.groups)

    async def _create(self, path: str, groups: int | None) -> None:
        if self._rules.refuses_existing:
            await self._check_new(path)
        paths.check_database(path)
        if groups is not None:
            state = await self._finder.sync_meta()
            if path in state.databases:
                self._update.warn(f"{path} exists already and stays as it is: ALTER DATABASE changes its data groups")
        await self._writes.databases.create(path, self._deadline, groups)
        self._created.add(path)

    async def _check_new(self, path: str) -> None:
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

    async def _spread(self, path: str, groups: int) -> None:
        state = await self._finder.sync_meta()
        if path not in state.databases:
            raise PathNotFound(f"{path} is not a database: SHOW DATABASES lists them")
        await self._writes.databases.spread(path, groups, self._deadline)
        if groups != 1 and state.placement.most_groups(path) == 1:
            self._update.warn(
                f"clients of IoTDB 0.10 that compute the slot of {path} from its name can still read and write it, "
                "but pullSnapshot of that slot fails from now on. Other clients need no change"
            )

    def _check_attributes(self, unknown: Sequence[str]) -> None:
        for name in unknown:
            self._update.doubt_effect(
                f"{name[:60]} is no attribute of a database, so correct or remove it. "
                "Only TTL and DATA_REGION_GROUP_NUM have an effect"
            )

    async def drop(self, patterns: Sequence[str]) -> None:
        """Delete databases with everything in them."""
        state = await self._finder.sync_meta()
        restoring = [each.path for each in state.backups.restores if not each.is_done]
        # A DROP that is repeated after a timeout waits for the purge of the first one.
        ended = state.unknown_databases.found.union(state.incarnations.purges)
        known = dict.fromkeys((*state.databases, *restoring, *sorted(each.database for each in ended)))
        if self._rules.drops_by_pattern:
            wanted = [Pattern.of_statement(pattern) for pattern in patterns]
            found = [path for path in known if any(each.matches(path) for each in wanted)]
            if not found:
                raise PathNotFound(f"Path [{', '.join(patterns)}] does not exist")
            for missing in [each for each in wanted if not any(map(each.matches, found))]:
                tell = self._update.warn if missing.has_wildcard else self._update.doubt
                tell(f"{self._rules.pattern_text(missing.path)} matches no database; SHOW DATABASES lists them")
        else:
            found = list(dict.fromkeys(patterns))
            for path in found:
                if path not in known:
                    raise MetadataRefused(f"{path} is not a database; nothing was deleted")
        self._update.affected += found
        await self._writes.databases.drop(found, self._deadline)
        self._update.warn(warning_of_dropped_sources(state, found, self._update.permissions))

    # -- times to live -----------------------------------------------------------------------------------------------

    async def check_ttl(self, statement: sql.SetTtl) -> None:
        """Raise what would refuse the TTL in CREATE or ALTER DATABASE, before the database is created or changed."""
        check_ttl_unit(self._update, statement)
        state, path = await self._finder.sync_meta(), statement.database
        await self._check_queries(state, path if path in state.databases else path + BELOW, statement.ttl_ms)

    async def set_ttl(self, statement: sql.SetTtl) -> None:
        check_ttl_unit(self._update, statement)
        await self._change_ttl(statement.database, statement.ttl_ms)
        self._update.warn(note_on_bare_ttl(self._update, statement))
        await self._warn_of_ttl(statement)

    async def unset_ttl(self, path: str) -> None:
        await self._change_ttl(path, None)

    async def _change_ttl(self, path: str, ttl_ms: int | None) -> None:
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
        await self._check_queries(state, path, ttl_ms)
        node, permissions = self._node, self._update.permissions
        await TtlChanges(node.context, node.cluster, node.group_client).set(path, ttl_ms, self._deadline)
        self._update.warn(warning_of_waiting_expiry(self._node.cluster.ready_state(), path, permissions))
        self._update.warn(warning_of_holding_pipes(self._node, path, permissions))
        after = node.cluster.ready_state()
        databases = databases_of_rule(after, path)
        for query in after.continuous_queries.queries:
            if any(map(query.reads_from, databases)):
                self._update.warn(TtlFit(node, query, after, permissions).warning())

    async def _check_queries(self, before: MetaState, path: str, ttl_ms: int | None) -> None:
        """Refuse a change of a TTL after which a continuous query is certain to lose results."""
        if self._rules.is_strict:
            return
        above = path.removesuffix(BELOW)
        after = before.with_ttl(above if above in before.databases else path, ttl_ms)
        for query in before.continuous_queries.queries:
            await TtlFit(self._node, query, after, self._update.permissions).check(self._finder, before)

    async def _warn_of_ttl(self, statement: sql.SetTtl) -> None:
        if statement.ttl_ms != FOR_EVER and statement.database not in self._created:
            self._update.warn(warning_of_ignored_jump(self._node, statement.ttl_ms))
        if statement.database not in self._created:
            state, probe = self._node.cluster.ready_state(), SchemaProbe(self._node, self._update.session)
            if warning := await _coverage_warning(statement, state, probe, self._rules):
                self._update.warn(warning)

    # -- flushing ----------------------------------------------------------------------------------------------------

    async def flush(self, databases: Sequence[str]) -> None:
        """Write the points in memory to files, for these databases or for all.

        Returns when the replicas on this node have done so. The replicas on other nodes begin their flush at the same
        log entry, but are not waited for.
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


def _close_file(database: str) -> bytes:
    """Encode the plan that makes a data group's leader log a CLOSE_FILE entry, which flushes a database."""
    return bytes((PlanKind.CLOSE_FILE,)) + encode_close_file(CloseFile(database, is_sequence=True))


async def _coverage_warning(statement: SetTtl, state: MetaState, probe: SchemaProbe, rules: Rules) -> str | None:
    """Return a warning if a TTL rule applies to no device, or not to the device that it names, and otherwise None.

    A named device that has a TTL rule of its own is no reason for a warning.

    The result may also be None because a lookup of the schema has failed.
    """
    above = statement.database.removesuffix(BELOW)
    is_database, is_pattern = above in state.databases, statement.database != above
    shown = rules.path_text(statement.database)
    ttl = statement.written

    is_device = await probe.first(Listing(above, False, Kind.DEVICE, limit=1))
    if is_device is None or (is_device and (is_database or not is_pattern)):
        return None
    if is_device and above not in state.ttl_rules:
        device = rules.path_text(above)
        return (
            f"the TTL of {shown} governs only devices below {device}, and not that device itself. "
            f"For its own series, run SET TTL TO {device} {ttl}"
        )
    if is_database or is_pattern:
        rule = above + BELOW
        # Only a more specific rule can take a device away from this one. Without any, the first device decides.
        has_exceptions = any(is_prefix(above, other) and other not in (above, rule) for other in state.ttl_rules)
        devices = Listing(rule, False, Kind.DEVICE, limit=None if has_exceptions else 1)
        known = {*state.ttl_rules, rule}  # This node may not have applied the new rule yet.
        if await probe.first(devices, lambda device: rule_for(device, known) == rule) != "":
            return None
    problem = f"the TTL of {shown} governs no device"
    if await probe.first(Listing(above, False, Kind.SERIES, limit=1)):
        device = rules.path_text(split_series(above)[0])
        return f"{problem}, because {rules.path_text(above)} is a series. For its device, run SET TTL TO {device} {ttl}"
    return f"{problem} now, and applies only to later ones. SHOW DEVICES and SHOW ALL TTL list the devices and rules"
