"""The client tells errors apart by typed fields."""

import pytest

from iotdb_cluster.apps.standard_sql.errors import SqlState, pg_error_of
from iotdb_cluster.client.connections.statuses import check_query, error_of_rows
from iotdb_cluster.errors import BelowSeries, RequestError
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.query.context import QueryKilled
from iotdb_cluster.server.services.convert import refused_rows, status_of


def received(error, kind):
    answer = structs.TSExecuteStatementResp(status=status_of(error))
    with pytest.raises(RequestError) as raised:
        check_query(structs.QueryAnswer(answer=answer, isAll=False, errorKind=kind))
    return raised.value


def reworded(error):
    error.message = "in other words"
    return error


def test_a_killed_query_counts_as_canceled_on_the_postgresql_port():
    killed = reworded(QueryKilled())
    assert SqlState.QUERY_CANCELED == pg_error_of(received(killed, killed.kind)).state
    assert SqlState.SYSTEM_ERROR == pg_error_of(received(killed, None)).state


def test_the_series_above_a_device_is_known_by_its_field():
    (rows,) = refused_rows(0, {0: reworded(BelowSeries.of("root.a.`b c`.d", "root.a.`b c`"))})
    assert "root.a.`b c`" == error_of_rows(rows).series_above
