"""Executes CREATE, DROP and SHOW of continuous queries."""

from iotdb_cluster.controllers.agreed_time import agreed_time_ns
from iotdb_cluster.errors import PathNotFound
from iotdb_cluster.metagroup.continuous_queries import ContinuousQuery, ContinuousQueryDropped, RulesAdded
from iotdb_cluster.metagroup.member import continuous_query_plan
from iotdb_cluster.metagroup.state import MetaState
from iotdb_cluster.query.answer import Answer, Cell, table_answer
from iotdb_cluster.query.functions.evaluation import needs_all_rows
from iotdb_cluster.query.functions.options import ExpressionRefused
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.query.plan.scope_binder import has_aggregate, patterns_below
from iotdb_cluster.requests.permissions import Permissions
from iotdb_cluster.requests.sessions import Session
from iotdb_cluster.requests.statements.continuous_query_run import ContinuousQueryRun
from iotdb_cluster.requests.statements.into_targets import target_patterns
from iotdb_cluster.sql.continuous import CreateContinuousQuery, DropContinuousQuery
from iotdb_cluster.sql.expressions import paths_in
from iotdb_cluster.types.backlog import ALL_TIMES
from iotdb_cluster.types.datetimes import to_datetime
from iotdb_cluster.types.formats import Feature
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.time_zones import zone_of

USE_CQ = "USE_CQ"


async def change_continuous_queries(
    statement: CreateContinuousQuery | DropContinuousQuery, node: NodeParts, session: Session
) -> None:
    deadline = node.context.write_deadline()
    await node.cluster.catch_up(deadline)
    Permissions(node, session).require(USE_CQ, [ROOT])
    state = node.cluster.ready_state()
    state.require(Feature.CONTINUOUS_QUERIES)
    step: RulesAdded | ContinuousQueryDropped = ContinuousQueryDropped(statement.name)
    if isinstance(statement, CreateContinuousQuery):
        created = node.precision.from_ns(await agreed_time_ns(node.context, node.cluster))
        step = RulesAdded((_new(statement, created, session, node),))
        bound, _ = await ContinuousQueryRun(node, step.queries[0]).bound(range(1))
        if session.rules.needs_match and not bound.scopes:
            raise PathNotFound(
                "the query finds no series. It is in the current dialect, where ** matches all below a path"
            )
    state.continuous_queries.after(step)  # Raised here, a refusal has the code that clients of IoTDB know.
    await node.group_client.one(META_GROUP, continuous_query_plan(step), deadline)


def _new(statement: CreateContinuousQuery, created: int, session: Session, node: NodeParts) -> ContinuousQuery:
    """`created` is the time of `now()` in each run of the query, and FILL begins there at the latest."""
    query, unit = statement.query, statement.schedule.unit
    selected = [item.expression for item in query.items]
    if needs_all_rows(*selected, query.where, query.having):
        raise ExpressionRefused("CQ: Functions such as diff depend on other windows. Apply them to the results.")
    if query.grouping is None and any(map(has_aggregate, selected)):
        raise ExpressionRefused("CQ: Aggregates need windows, such as GROUP BY(1h).")
    paths = paths_in(*selected, query.where, query.having)
    reads = tuple(pattern for path in paths for pattern in patterns_below(path, query.prefixes))
    longest = (31 * unit.months + unit.days + bool(unit.months or unit.days)) * node.precision.per_day + unit.fixed
    group_client = 0 if unit == statement.schedule.step else min(longest, ALL_TIMES.last)
    creator = session.user, session.login.identity, session.time_zone
    return ContinuousQuery(
        statement.name, statement.text, *creator, created, group_client, reads, target_patterns(query)
    )


def show_continuous_queries(state: MetaState, node: NodeParts, session: Session) -> Answer:
    Permissions(node, session).require(USE_CQ, [ROOT])
    rows: list[tuple[Cell, ...]] = []
    for each in state.continuous_queries.queries:
        until = None
        if each.computed_until != ALL_TIMES.first:
            until = to_datetime(each.computed_until, zone_of(session.time_zone), node.precision)[0].isoformat()
        rows.append((each.name, each.statement, "ACTIVE", until, each.error or None))
    names = "CQId", "Query", "State", "ComputedUntil", "LastError"
    return table_answer([(name, DataType.TEXT) for name in names], rows)
