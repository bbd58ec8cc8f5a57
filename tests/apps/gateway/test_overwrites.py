"""Lines of one request that overwrite each other succeed, but the log, a metric and `status` report them."""

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.client.admin.status import ask_cluster
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.overwrite_log import WARNING_LASTS_MS, OverwriteLog
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.status.report import OverwriteReport
from tests.apps.gateway.rig import gateway, metrics
from tests.nodes.rig import one_node

T_NS = 1_709_622_000_000_000_000
METRIC = ("iotdb_http_overwritten_points_total",)


@pytest.fixture(autouse=True)
def no_lasting_warnings():
    """Replaces the fixture of this name in conftest.py, because these tests are about the warning."""


def test_events_a_nanosecond_apart_are_reported_everywhere(tmp_path):
    body = "".join(f'alarm text="event {number}" {T_NS + number}\n' for number in range(3))
    with one_node(tmp_path) as node, gateway([node.client_address]) as http, capture_logs() as logs:
        assert [204, 204] == [http.post("/write", body, db="plant").status for _ in range(2)]
        assert 4 == metrics(http)[METRIC]
        (problem,) = [each for each in ask_cluster(node.meta_address).problems if each.kind == "points_overwritten"]
    assert "warning" == problem.severity
    assert "4 points" in problem.message and "timestamp_precision: ns" in problem.message
    (entry,) = [each for each in logs if each["event"] == "points_overwritten"]
    assert (2, "root.plant.alarm.text", (1, 2)) == (entry["points"], entry["series"], entry["lines"])
    assert ("root", "127.0.0.1") == (entry["user"], entry["client"])
    assert entry["remedy"] in problem.message


@pytest.mark.parametrize(
    ("body", "status", "points"),
    [
        ("m,a=1,b=2 v=1 5\nm,b=2,a=1 v=2 5", 204, 1),
        ("m v=1\nm v=2", 204, 1),
        ("m v=1 5\nm v=1 5\nm w=2 5", 204, 0),
        ('m v="wrong type" 5\nm v=2 5', 400, 0),
        ('m v="wrong type",w=1 5\nm w=2 5', 400, 1),
    ],
)
def test_only_stored_values_that_differ_count(http, database, body, status, points):
    assert 204 == http.post("/write", "m v=0 1", db=database, precision="ms").status
    before = metrics(http)[METRIC]
    assert status == http.post("/write", body, db=database, precision="ms").status
    assert before + points == metrics(http)[METRIC]


def test_the_warning_ends_after_an_hour_without_overwrites():
    log = OverwriteLog()
    log.add(1, Precision.NS, 0)
    log.add(2, Precision.US, WARNING_LASTS_MS - 1)
    assert OverwriteReport(3, "ns") == log.report(2 * WARNING_LASTS_MS - 2)
    assert OverwriteReport() == log.report(2 * WARNING_LASTS_MS - 1)
    log.add(5, None, 2 * WARNING_LASTS_MS)
    assert OverwriteReport(5, "") == log.report(2 * WARNING_LASTS_MS)


@pytest.mark.parametrize(("points", "unit"), [(-1, ""), (1, "ms"), (1, "days")])
def test_a_node_refuses_a_report_that_status_could_not_word(node, points, unit):
    with InternalSession([node.client_address]) as session, pytest.raises(RequestError, match="a report needs"):
        session._call("reportOverwrites", lambda at: (at, points, unit), check_answer=lambda answer: None)
