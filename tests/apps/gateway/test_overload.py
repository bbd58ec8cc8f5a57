"""Slow queries over HTTP hold up neither writes nor the operator, and stop when their client leaves."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from unittest.mock import Mock

import pytest
from starlette.responses import Response

from iotdb_cluster.apps.gateway.influx.calls import Collectors
from iotdb_cluster.apps.gateway.sessions import Departure
from iotdb_cluster.errors import Busy
from tests.apps.gateway.rig import ROOT, gateway
from tests.nodes.rig import one_node, wait_for

ENDLESS = f"SELECT count(s) FROM root.busy.d GROUP BY ([0, {10**18}), 1ms) HAVING count(s) > 1"


@pytest.fixture(scope="module")
def busy_node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("busy"), query_running_max_count=1, query_timeout_ms=600_000) as node:
        yield node


def statements(http):
    return http.post("/api/sql", "SHOW QUERIES").json["columns"][3]


@contextmanager
def endless_query(http):
    assert {} == http.post("/api/sql", "INSERT INTO root.busy.d(time, s) VALUES (1, 1)").json
    with closing(HTTPConnection(*http.address)) as connection:
        connection.request("POST", "/api/sql", ENDLESS, ROOT)
        wait_for(lambda: ENDLESS in statements(http), "the query runs")
        yield


def test_queries_that_fill_their_threads_hold_up_nothing_else_and_end_with_their_client(busy_node):
    with gateway([busy_node.client_address], threads=1, queue_max_count=0, query_timeout_ms=600_000) as http:
        with endless_query(http):
            assert 503 == http.post("/rest/v2/query", {"sql": "SELECT s FROM root.busy.d"}).status
            assert 204 == http.post("/write", "m x=1", db="busy").status
            assert 200 == http.get("/readyz").status
            assert 200 == http.post("/rest/v2/query", {"sql": "show queries"}).status
        wait_for(lambda: ENDLESS not in statements(http), "the query has stopped")


def test_probes_do_not_wait_behind_writes(busy_node, monkeypatch):
    has_begun, may_end = threading.Event(), threading.Event()

    def slow_write(collectors, api, call):
        has_begun.set()
        may_end.wait(60)
        return Response(status_code=204)

    monkeypatch.setattr(Collectors, "_write", slow_write)
    with gateway([busy_node.client_address], threads=1, queue_max_count=0) as http, ThreadPoolExecutor() as pool:
        write = pool.submit(http.post, "/write", "m x=1", db="busy")
        assert has_begun.wait(60)
        statuses = [http.get(path).status for path in ("/ping", "/livez", "/readyz")]
        may_end.set()
        assert ([503, 200, 200], 204) == (statuses, write.result().status)


def test_a_request_that_gets_no_thread_in_time_is_refused(busy_node, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.apps.gateway.threads.WAIT_SHARE", 0.0001)
    with gateway([busy_node.client_address], threads=1) as http, endless_query(http):
        answer = http.post("/api/sql", "DELETE FROM root.busy.d.s")
    assert (503, True) == (answer.status, "had no effect" in answer.json["message"])


def test_the_refusal_of_an_overloaded_node_is_503(busy_node):
    rows = ", ".join(f"({time}, 1)" for time in range(1_500))
    permit = busy_node.admission.client_permits.take("other", lambda: False)
    try:
        with gateway([busy_node.client_address], query_timeout_ms=3_000) as http:
            answer = http.post("/rest/v2/nonQuery", {"sql": f"INSERT INTO root.busy.e(time, s) VALUES {rows}"})
    finally:
        busy_node.admission.client_permits.free(permit)
    assert (503, True) == (answer.status, "the node is overloaded" in answer.json["message"])


def test_a_departure_cancels_no_statement_that_writes_and_lets_no_further_one_begin():
    departure, session = Departure(), Mock()
    departure.begin_statement(session)
    departure.begin_statement(None)
    departure.leave()
    session.cancel.assert_not_called()
    with pytest.raises(Busy):
        departure.begin_statement(None)
