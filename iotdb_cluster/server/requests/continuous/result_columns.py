"""Tells a rename where a continuous query would store its results if certain series existed.

The query is bound with the code that its runs use, so the answer cannot differ from what a run would do.
"""

from collections.abc import Sequence
from dataclasses import replace

from iotdb_cluster.cluster.metagroup.query_statements import statement_of
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.protocol.payloads.renames import RenameResponse, ResultColumn
from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.plan.binder import Binder, StatementCache
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.server.requests.continuous.parts import RULES, Part, SourceParts, patterns_of
from iotdb_cluster.server.requests.into.targets import Copy, columns_of
from iotdb_cluster.sql.tree import TimeGroups
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.schema import TimeseriesSchema


def list_result_columns(state: MetaState, name: str, schemas: Sequence[TimeseriesSchema]) -> RenameResponse:
    """Return the result columns that the query `name` has if exactly these series exist."""
    query = next((query for query in state.continuous_queries.queries if query.name == name), None)
    if query is None:
        raise MetadataRefused(f"the continuous query {name} was dropped meanwhile")
    statement = statement_of(query, state.precision)
    select, schedule = statement.query, statement.schedule
    if isinstance(select.grouping, TimeGroups):
        select = replace(select, grouping=schedule.groups_of(range(1)))
    known = [KnownSeries(schema, META_GROUP) for schema in sorted(schemas, key=lambda schema: schema.path)]
    matchers = {pattern: RULES.matcher(pattern) for pattern in patterns_of(select)}
    catalog = {
        pattern: [one for one in known if matches(one.named_as(pattern))] for pattern, matches in matchers.items()
    }
    parts = SourceParts(select, catalog)
    copies = (copy for part in parts.parts() for copy in _columns_in(parts, part))
    return RenameResponse(
        columns=tuple(ResultColumn(copy.path, copy.reads, copy.selected) for copy in copies),
        keeps_devices_apart=parts.is_divided and (select.by_device or (select.where is None and select.having is None)),
    )


def _columns_in(parts: SourceParts, part: Part) -> list[Copy]:
    narrowed, catalog = parts.query_of(part)
    try:
        columns = columns_of(Binder(narrowed, RULES, StatementCache()).bind(catalog))
    except ExpressionRefused:
        # A run leaves out the series at fault, so these have no results.
        return [copy for source in part for copy in _columns_in(parts, [source])] if len(part) > 1 else []
    own = {series.path for source in part for series in source}
    return [copy for copy in columns if not parts.is_divided or copy.selected[0] in own]
