"""`/metrics/series`, and the alarms that Prometheus raises from it."""

import re
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from iotdb_cluster.client.session import Session
from iotdb_cluster.examples import EXAMPLES
from iotdb_cluster.gateway import series_metrics
from tests.gateway.rig import ROOT, Http, gateway
from tests.nodes.rig import free_ports, one_node, wait_for
from tests.project.installing import PROJECT


def scraped(http, path, headers=ROOT):
    """The labels and the number of each sample, by metric and measurement."""
    answer = http.get("/metrics/series", headers=headers, path=path)
    assert 200 == answer.status, answer.body
    samples = [each for family in text_string_to_metric_families(answer.body.decode()) for each in family.samples]
    return {(each.name, each.labels["measurement"]): (each.labels, each.value) for each in samples}


def write(http, database, lines):
    assert 204 == http.post("/write", lines, db=database, precision="ms").status


def test_each_series_has_its_newest_value_and_time(http, database):
    write(http, database, 'kiln-1,hall=a t=1,n=7i,on=t,state="hot" 1000\nkiln-1,hall=a t=-0.1,on=f 2500')
    found = scraped(http, f"root.{database}.**")
    values = {key[1]: value for key, (_, value) in found.items() if key[0] == "iotdb_series_value"}
    times = {key[1]: value for key, (_, value) in found.items() if key[0] == "iotdb_series_time_seconds"}
    assert ({"t": -0.1, "n": 7, "on": 0}, {"t": 2.5, "n": 1, "on": 2.5, "state": 1}) == (values, times)
    expected = {
        "database": f"root.{database}",
        "device": f"root.{database}.`kiln-1`.a",
        "measurement": "t",
        "hall": "a",
    }
    assert expected == found["iotdb_series_value", "t"][0]
    assert 2 == len(scraped(http, f"root.{database}.`kiln-1`.*.n"))
    assert 2 == len(scraped(http, f"root.{database}.kiln*.*.n"))
    assert {} == scraped(http, f"root.{database}.none.*")


def test_any_tag_becomes_a_label_of_its_own(http, database):
    write(http, database, 'm,device=a,job=b,x-y=c,x.y=d,9=e"f v.1=1 1')
    labels, _ = scraped(http, f"root.{database}.**")["iotdb_series_value", "v.1"]
    expected = {"tag_device": "a", "tag_job": "b", "x_y": "c", "tag_x_y": "d", "tag_9": 'e"f'}
    assert expected.items() <= labels.items()


def test_it_needs_a_login_and_obeys_grants(http, session, database):
    write(http, database, "open a=1 1\nsecret b=2 1")
    session.execute(f"CREATE USER {database}user 'a-password'")
    session.execute(f"GRANT READ ON root.{database}.open.** TO USER {database}user")
    login = {"Authorization": f"Token {database}user:a-password"}
    assert {"a"} == {measurement for _, measurement in scraped(http, "root.**", login)}
    assert 401 == http.get("/metrics/series", headers={}, path="root.**").status


def test_a_readable_series_with_a_hidden_name_is_refused_and_not_left_out(tmp_path):
    with (
        one_node(tmp_path, require_read_schema=True) as node,
        gateway([node.client_address]) as http,
        Session([node.client_address], dialect="current") as root,
    ):
        write(http, "plant", "freezer t=1 1")
        root.execute("CREATE USER prometheus 'a-password'")
        root.execute("GRANT READ_DATA ON root.plant.** TO USER prometheus")
        login = {"Authorization": "Token prometheus:a-password"}
        answer = http.get("/metrics/series", headers=login, path="root.plant.**")
        assert (403, True) == (answer.status, b"READ_SCHEMA" in answer.body)
        root.execute("GRANT READ_SCHEMA ON root.plant.** TO USER prometheus")
        assert 2 == len(scraped(http, "root.plant.**", login))


def test_a_series_that_is_created_during_the_request_is_in_it(http, database, monkeypatch):
    listed = series_metrics._labels_by_series

    def list_and_create(session, pattern):
        labels = listed(session, pattern)
        write(http, database, "m b=2 1")
        return labels

    write(http, database, "m a=1 1")
    monkeypatch.setattr(series_metrics, "_labels_by_series", list_and_create)
    assert {"a", "b"} == {measurement for _, measurement in scraped(http, f"root.{database}.**")}


def test_too_many_series_are_refused_and_not_cut_off(http, database, monkeypatch):
    monkeypatch.setattr(series_metrics, "SERIES_MAX_COUNT", 2)
    write(http, database, "m a=1,b=2,c=3 1")
    answer = http.get("/metrics/series", path=f"root.{database}.**")
    assert (400, True) == (answer.status, "more than 2 series" in answer.json["error"])


@pytest.mark.parametrize("path", ["", "root", "plant.**", "root.`open", "root..a"])
def test_a_wrong_path_is_refused(http, path):
    assert 400 == http.get("/metrics/series", path=path).status


def test_a_path_stays_a_path(http, database):
    write(http, database, "m a=1 1")
    assert {} == scraped(http, f"root.{database}.m.a LIMIT 1 --")


@pytest.mark.process
def test_promtool_tests_the_example_rules():
    command = ["promtool", "test", "rules", "alarms_test.yml"]
    done = subprocess.run(command, cwd=Path(__file__).parent, capture_output=True, text=True, check=False)
    assert 0 == done.returncode, done.stdout + done.stderr


@pytest.mark.process
@pytest.mark.long
def test_prometheus_raises_both_alarms_with_the_configuration_of_the_manual(http, session, tmp_path):
    write(http, "plant", "freezer1 temperature=-9\nfreezer2 temperature=-18\nkiln temperature=800 1000")
    page = (PROJECT / "docs" / "alarms.md").read_text()
    for statement in re.findall(r"(?m)^(?:CREATE USER|GRANT) .*", page):
        session.execute(statement)
    (tmp_path / "password").write_text("change-me")
    (tmp_path / "alarms.yml").write_text((EXAMPLES / "alarms.yml").read_text().replace("for: 5m", "for: 1s"))
    config = re.search(r"(?s)```yaml\n(.*?)```", page)[1].partition("alerting:")[0]
    config = re.sub(r"targets: \[.*?\]", f'targets: ["{http.url.removeprefix("http://")}"]', config)
    config = config.replace("/etc/prometheus/iotdb-password", str(tmp_path / "password")).replace("15s", "1s")
    (tmp_path / "prometheus.yml").write_text(config)
    (port,) = free_ports(1)
    options = ["--storage.tsdb.path=data", f"--web.listen-address=127.0.0.1:{port}", "--config.file=prometheus.yml"]

    def firing():
        with suppress(OSError):
            answer = Http(f"http://127.0.0.1:{port}").get("/api/v1/alerts", headers={})
            alerts = answer.json["data"]["alerts"] if answer.status == 200 else []
            return {
                (each["labels"]["alertname"], each["labels"].get("device"))
                for each in alerts
                if each["state"] == "firing"
            }
        return set()

    expected = {("FreezerTooWarm", "root.plant.freezer1"), ("SensorSilent", "root.plant.kiln")}
    with (tmp_path / "log").open("w") as log:
        process = subprocess.Popen(["prometheus", *options], cwd=tmp_path, stdout=log, stderr=log)
    try:
        assert wait_for(lambda: firing() == expected, "both alarms fire, and no other")
    finally:
        process.terminate()
        process.wait()
