"""Health checks and metrics."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest

from iotdb_cluster.apps.gateway.health_checks import READY
from iotdb_cluster.client.admin.calls import ask_health
from iotdb_cluster.examples import EXAMPLES
from iotdb_cluster.types.status.report import Report
from tests.apps.gateway.rig import Http, gateway, metrics
from tests.nodes.rig import RunningNode, free_ports, new_nodes, wait_for


@pytest.fixture(scope="module")
def waiting(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Http]:
    """A gateway beside a node that waits for the other seed node."""
    node = new_nodes(tmp_path_factory.mktemp("two"), 2)[0].start()
    try:
        with gateway([node.client_address]) as started:
            yield started
    finally:
        node.stop()


def test_a_node_that_serves_is_live_and_ready(http: Http) -> None:
    for path in ("/livez", "/readyz", "/readyz/leaders"):
        assert (200, b"ok\n") == ((answer := http.get(path, headers={})).status, answer.body)
    lines = http.get("/readyz", headers={}, verbose="").body.decode().splitlines()
    assert [*(f"[+]{check.name} ok" for check in READY), "ok"] == lines
    assert 404 == http.get("/readyz/nothing", headers={}).status


def test_a_node_without_its_cluster_is_live_but_not_ready(waiting: Http) -> None:
    assert 200 == waiting.get("/livez", headers={}).status
    answer = waiting.get("/readyz", headers={})
    assert 503 == answer.status
    assert "[-]cluster_known failed: the node has not met its cluster yet" in answer.body.decode()
    most = [check.name for check in READY if check.name not in ("serializable_read", "disk_reserve", "leaders")]
    assert 200 == waiting.get(f"/readyz?exclude={'&exclude='.join(most)}", headers={}).status


@pytest.fixture
def report(node: RunningNode) -> Report:
    return ask_health(node.client_address, confirm=True)


def faults(report: Report) -> dict[str, str]:
    return {check.name: fault for check in READY if (fault := check.fault(report))}


def test_what_makes_a_node_unready(report: Report) -> None:
    assert {} == faults(report)
    assert {"not_stopping": "the node stops"} == faults(replace(report, is_stopping=True))
    full = replace(report, disk_free_bytes=1, disk_reserve_bytes=2)
    assert {"disk_reserve": "1 bytes are free, disk_reserve_mb keeps 2"} == faults(full)
    assert {"caught_up": "meta: 1 of 2"} == faults(replace(report, start_backlog="meta: 1 of 2"))


@pytest.mark.parametrize("leaderless_ms", [None, 3_600_000])
def test_a_node_without_a_leader_is_unready(report: Report, leaderless_ms: int | None) -> None:
    meta = replace(report.meta, leader=None, leaderless_ms=leaderless_ms)
    expected = {"leaders": "no leader: meta", "linearizable_read": "no majority of the meta group answers"}
    assert expected == faults(replace(report, groups=(meta,), quorum_ms=None))


def test_a_late_confirmation_counts_only_on_a_node_that_is_cut_off_or_takes_no_turns(report: Report) -> None:
    late = replace(report, quorum_ms=None, groups=(replace(report.meta, leaderless_ms=0),))
    assert {} == faults(late)
    assert ["linearizable_read"] == list(faults(replace(late, cut_off_from=(7,))))
    assert ["linearizable_read"] == list(faults(replace(late, groups=(replace(report.meta, leaderless_ms=60_000),))))


def test_the_port_for_probes_tells_only_whether_they_pass(node: RunningNode) -> None:
    port, nobody = free_ports(2)
    probes = Http(f"http://127.0.0.1:{port}")
    with gateway([node.client_address], probe_port=port):
        for path in ("/livez", "/readyz", "/readyz?verbose"):
            assert (200, b"ok\n") == ((answer := probes.get(path, headers={})).status, answer.body)
        for path in ("/", "/metrics", "/health", "/ping", "/readyz/leaders", "/api/cluster"):
            assert 404 == probes.get(path).status
    with gateway([("127.0.0.1", nobody)], probe_port=port):
        assert (503, b"failed\n") == ((answer := probes.get("/readyz", headers={})).status, answer.body)


def test_reports_contain_no_names_of_databases(report: Report) -> None:
    assert {} == report.storage_groups


def test_health_has_the_fields_of_etcd_and_of_influxdb(http: Http, node: RunningNode) -> None:
    influx = {"name": "influxdb", "status": "pass", "message": "ready for queries and writes"}
    assert {"health": "true", "reason": "", **influx}.items() <= http.get("/health", headers={}).json.items()
    nobody = ("127.0.0.1", free_ports(1)[0])
    with gateway([nobody]) as lonely:
        answer = lonely.get("/health", headers={})
        assert (503, "false", "fail") == (answer.status, answer.json["health"], answer.json["status"])
        assert 503 == lonely.get("/livez", headers={}).status
    with gateway([nobody, node.client_address]) as careful:
        assert 200 == careful.get("/health", headers={}).status


def test_metrics_of_the_node(http: Http, database: str) -> None:
    before = metrics(http)
    assert 204 == http.post("/write", "m v=1,w=2 1\nm v=3 2", db=database, precision="ms").status
    after = metrics(http)
    assert 1 == after[("iotdb_up",)] == after[("iotdb_ready",)] == after[("iotdb_has_leader", "meta")]
    for name in (("iotdb_log_sync_seconds_count",), ("iotdb_http_request_seconds_count", "/write", "204")):
        assert before.get(name, 0) < after[name]
    writes = ("iotdb_call_seconds_count", "insertBlocks", "ClientExtension")
    assert before.get(writes, 0) + 1 == after[writes]
    points = ("iotdb_points_applied_total",)
    assert before[points] + 3 == after[points]
    assert after[("process_resident_memory_bytes",)] > 1_000_000


def test_metrics_need_no_login_so_they_name_no_path_and_no_user(http: Http, database: str) -> None:
    assert 204 == http.post("/write", "secret_press,line=secret_line secret_field=1", db=database).status
    assert 400 == http.post("/write", 'secret_press,line=secret_line secret_field="secret"', db=database).status
    assert 401 == http.post("/write", "m v=1", headers={"Authorization": "Token secret_user:x"}, db=database).status
    shown = str(list(metrics(http)))
    assert ("secret" in shown, database in shown) == (False, False)


def test_refusals_are_counted_by_code(http: Http) -> None:
    name = ("iotdb_calls_refused_total", "600", "openSession", "ClientExtension")
    before = metrics(http).get(name, 0)
    assert 401 == http.post("/write", "m v=1", headers={"Authorization": "Token root:wrong"}, db="x").status
    assert before + 1 == metrics(http)[name]


def test_metrics_without_the_node_say_that_it_is_down() -> None:
    with gateway([("127.0.0.1", free_ports(1)[0])]) as lonely:
        found = metrics(lonely)
    assert 0 == found[("iotdb_up",)]
    assert ("iotdb_problems", "fault") not in found


def test_metrics_count_the_problems_and_name_each(http: Http, waiting: Http) -> None:
    assert 0 == metrics(http)["iotdb_problems", "fault"]
    found = {name: value for name, value in metrics(waiting).items() if name[0].startswith("iotdb_problem")}
    assert {
        ("iotdb_problems", "fault"): 1,
        ("iotdb_problems", "warning"): 0,
        ("iotdb_problem", "not_bootstrapped", "fault", "cluster"): 1,
    } == found


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("promtool") is None, reason="promtool comes with Debian's prometheus")
def test_prometheus_takes_the_metrics_and_the_alert_rules(http: Http) -> None:
    text = http.get("/metrics", headers={}).body
    checked = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, check=False)
    assert (0, b"") == (checked.returncode, checked.stderr)
    rules = subprocess.run(
        ["promtool", "test", "rules", "alerts_test.yml"],
        cwd=Path(__file__).parent,
        capture_output=True,
        text=True,
        check=False,
    )
    assert 0 == rules.returncode, rules.stdout + rules.stderr


SCRAPE = """\
global: {{scrape_interval: 200ms, scrape_timeout: 200ms}}
rule_files: [{rules}]
scrape_configs:
  - job_name: iotdb-cluster
    static_configs: [{{targets: ["{target}"]}}]
"""


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("prometheus") is None, reason="Debian's package prometheus is not installed")
def test_prometheus_scrapes_a_gateway_and_loads_the_alert_rules(http: Http, tmp_path: Path) -> None:
    config = tmp_path / "prometheus.yml"
    config.write_text(SCRAPE.format(target=http.url.removeprefix("http://"), rules=EXAMPLES / "alerts.yml"))
    (port,) = free_ports(1)
    options = [f"--config.file={config}", f"--storage.tsdb.path={tmp_path}", f"--web.listen-address=127.0.0.1:{port}"]
    prometheus = Http(f"http://127.0.0.1:{port}")

    def scraped() -> list[str]:
        with suppress(OSError):
            answer = prometheus.get("/api/v1/query", headers={}, query="iotdb_ready")
            return [found["value"][1] for found in answer.json["data"]["result"]] if answer.status == 200 else []
        return []

    with (tmp_path / "log").open("w") as log:
        process = subprocess.Popen(["prometheus", *options], stdout=log, stderr=log)
    try:
        assert ["1"] == wait_for(scraped, "Prometheus has metrics of the node")
        (group,) = prometheus.get("/api/v1/rules", headers={}).json["data"]["groups"]
        assert {"alerting"} == {rule["type"] for rule in group["rules"]}
    finally:
        process.terminate()
        process.wait()


def test_the_dashboard_uses_only_existing_metrics(http: Http, database: str) -> None:
    assert 401 == http.post("/write", "m v=1", headers={}, db=database).status
    assert 401 == http.post("/write", "m v=1", headers={"Authorization": "Token root:wrong"}, db=database).status
    there = {name for name, *_ in metrics(http)}
    dashboard = (EXAMPLES / "grafana-cluster.json").read_text()
    asked = set(re.findall(r"\b(?:iotdb|process)_[a-z_]+", dashboard))
    # A node alone has no other one to answer its heartbeats, and a healthy one has no problem.
    assert {"iotdb_peer_round_trip_seconds_bucket", "iotdb_problem"} == asked - there
