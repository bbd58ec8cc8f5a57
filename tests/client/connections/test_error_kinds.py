"""The client tells errors apart by typed fields. Words decide only if a node of 0.12.0 has sent nothing else."""

import pytest

from iotdb_cluster.apps.standard_sql.errors import SqlState, pg_error_of
from iotdb_cluster.client.connections.statuses import check_query, error_of_rows
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.query.context import QueryKilled
from iotdb_cluster.server.services.convert import refused_rows, status_of
from iotdb_cluster.types.messages.old_wording import below_series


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


def test_the_series_above_a_device_is_known_by_its_field_or_by_the_old_words():
    (new,) = refused_rows(0, {0: reworded(below_series("root.a.`b c`.d", "root.a.`b c`"))})
    (old,) = refused_rows(0, {0: below_series("root.a.`b c`.d", "root.a.`b c`")}, names_series=False)
    assert None is old.series_above
    assert ["root.a.`b c`"] * 2 == [error_of_rows(rows).series_above for rows in (new, old)]
