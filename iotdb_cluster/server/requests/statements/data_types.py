"""Executes ALTER TIMESERIES ... SET DATA TYPE."""

from collections.abc import Mapping, Sequence

from iotdb_cluster.errors import ChangeRunning, MetadataRefused, PathNotFound, RequestError
from iotdb_cluster.server.query.scan.catalog import CatalogReader
from iotdb_cluster.server.requests.dependant_names import USE_CQ
from iotdb_cluster.server.requests.permissions import CREATE_TIMESERIES, READ_TIMESERIES, Permissions
from iotdb_cluster.server.requests.statements.dependants import find_dependants
from iotdb_cluster.server.requests.statements.float_constants import find_changed_comparison
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.server.requests.widening import RoundedPoint, TypeChange, Widening
from iotdb_cluster.sql.statements import SetDataType
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.schema import DataType, TimeseriesSchema
from iotdb_cluster.types.widening import can_widen

_ATTEMPTS = 3
_RECIPE = 'see "Change a type" in docs/corrections.md'


class DataTypeChange:
    """Executes one SET DATA TYPE.

    It checks all matching series before it changes any, and skips those that already have the new type.
    """

    def __init__(self, update: UpdateContext, statement: SetDataType) -> None:
        self._update = update
        self._statement = statement
        self._node = update.node
        self._rules = update.session.rules
        self._permissions = Permissions(update.node, update.session)
        self._needed: set[str] = set()
        """The series that needed the change in any attempt so far."""

    async def carry_out(self) -> None:
        """Widen the matching series. After a concurrent change or write, it checks them again and retries."""
        changes = await self._changes()
        for _ in range(_ATTEMPTS):
            try:
                rounded = await Widening(self._node, changes).run(skips_rounded=False)
            except ChangeRunning:
                changes = await self._changes()
                continue
            if rounded:
                raise self._refusal(self._why_rounded(rounded), changes)
            return
        raise self._refusal("somebody else changes these series at the same time: run the statement again", changes)

    async def _changes(self) -> list[TypeChange]:
        catalog = CatalogReader(self._node, self._node.strong_reads())
        pattern = self._statement.pattern
        # A widening cannot be undone. So a path never means the series below it, not even in the 2020 dialect.
        matches = [known.schema for known in (await catalog.named([pattern]))[pattern]]
        if not matches:
            raise PathNotFound(f"Path [{pattern}] does not exist")
        self._permissions.require(CREATE_TIMESERIES, [series.path for series in matches])
        changes = [self._change_of(series) for series in matches if series.type_name != self._statement.data_type]
        self._needed.update(change.path for change in changes)
        await self._check_comparisons(changes, catalog)
        self._update.affected += [change.path for change in changes]
        return changes

    async def _check_comparisons(self, changes: Sequence[TypeChange], catalog: CatalogReader) -> None:
        """Refuse to widen a FLOAT series to DOUBLE if that would change a comparison in a continuous query.

        A constant is rounded when it is compared with a FLOAT, but not with a DOUBLE. So the query would compute other
        results from the same points.
        """
        floats = {change.path for change in changes if change.old is DataType.FLOAT}
        if not floats:
            return
        cluster = self._node.cluster
        # A query that was just created at another node must count.
        await cluster.catch_up(self._update.deadline)
        dependants = await find_dependants(cluster.ready_state(), catalog, [self._statement.pattern])
        found = await find_changed_comparison(dependants, floats, catalog, self._node.precision)
        if found is None:
            return
        if self._update.permissions.has(USE_CQ, ROOT):
            cause = (
                f"the continuous query {found.query} compares {self._rules.path_text(found.series)} with "
                f"{found.constant}. As DOUBLE, the stored points would no longer equal that number, and the query "
                "would store wrong results. Drop the query, and at once create it again with "
                f"CAST({found.path} AS FLOAT) in that comparison, which means the same for both types. Then run this "
                "statement again"
            )
        else:
            cause = (
                "a continuous query that you may not list compares these values with a number, and would store wrong "
                f"results if they were DOUBLE. A user with {USE_CQ} gets its name and the remedy from this statement"
            )
        raise self._refusal(cause, changes)

    def _change_of(self, series: TimeseriesSchema) -> TypeChange:
        wanted = DataType.__members__.get(self._statement.data_type)
        if wanted is None or not can_widen(series.logical_type or series.data_type, wanted):
            raise MetadataRefused(
                f"{self._rules.path_text(series.path)} is {series.type_name}, and cannot become "
                f"{self._statement.data_type} in place. SET DATA TYPE only widens INT32 to INT64, and INT32, INT64 or "
                f"FLOAT to DOUBLE. For other types, {_RECIPE}"
            )
        return TypeChange(series.path, series.data_type, wanted)

    def _why_rounded(self, rounded: Mapping[str, RoundedPoint]) -> str:
        path, point = min(rounded.items())
        may_read = self._permissions.is_unlimited or self._permissions.on_paths(READ_TIMESERIES)(path)
        which = f"the integer {point.value} at time {point.time}" if may_read else "an integer beyond 2^53"
        others = f", and so have {len(rounded) - 1} more series" if len(rounded) > 1 else ""
        return f"{self._rules.path_text(path)} has {which}, which DOUBLE would round{others}. Keep INT64, or {_RECIPE}"

    def _refusal(self, cause: str, unchanged: Sequence[TypeChange]) -> RequestError:
        changed = len(self._needed) - len(unchanged)
        outcome = f"{changed} of the {len(self._needed)} series have the new type" if changed else "Nothing was changed"
        return MetadataRefused(f"{cause}. {outcome}")
