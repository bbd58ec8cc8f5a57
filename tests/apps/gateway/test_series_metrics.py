"""`/metrics/series`, and the alarms that Prometheus raises from it."""

import re
import subprocess
from contextlib import suppress
from pathlib import Path
from time import time_ns

import pytest
from prometheus_client.parser import text_string_to_metric_families

from iotdb_cluster.apps.gateway import series_metrics
from iotdb_cluster.client.jobs import JobReporter
from iotdb_cluster.client.session import Session
from iotdb_cluster.examples import EXAMPLES
from tests.apps.gateway.rig import ROOT, Http
from tests.client.internal import internal
from tests.nodes.rig import free_ports, wait_for
from tests.project.installing import PROJECT


def samples_of(http, path, headers=ROOT):
    answer = http.get("/metrics/series", headers=headers, path=path)
    assert 200 == answer.status, answer.body
    return [each for family in text_string_to_metric_families(answer.body.decode()) for each in family.samples]


def scraped(http, path, headers=ROOT):
    """The labels and the number of each sample of a series, by metric and measurement."""
    samples = [each for each in samples_of(http, path, headers) if each.name != "iotdb_series_matched"]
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


def numbers(found, metric):
    return {measurement: value for (name, measurement), (_, value) in found.items() if name == f"iotdb_series_{metric}"}


@pytest.mark.parametrize("others", [0, 70])  # Many series take another way through SELECT LAST.
def test_a_point_in_the_future_hides_no_present_value_and_is_shown(http, database, others):
    now = time_ns() // 1_000_000
    lines = [f"m both=-20,only_ahead=1 {now + 7_200_000}", f"m both=5 {now}", f"m nearly=3 {now + 50_000}"]
    write(http, database, "\n".join(lines + [f"other{number} other=1 1" for number in range(others)]))
    found = scraped(http, f"root.{database}.**")
    assert {"both": 5, "nearly": 3} | ({"other": 1} if others else {}) == numbers(found, "value")
    assert (now / 1000, {"only_ahead": 1}) == (numbers(found, "time_seconds")["both"], numbers(found, "empty"))
    assert pytest.approx({"both": 7_200, "only_ahead": 7_200}, abs=600) == numbers(found, "ahead_seconds")


@pytest.mark.parametrize("path", ["**", "m.t", "*.t*"])
def test_the_numbers_of_a_second_series_count_for_the_first_one(http, database, path):
    write(http, database, 'm t="ERR" 1000\nm t__number=-3.5 2000\nm t="ERR" 3000')
    found = scraped(http, f"root.{database}.{path}")
    assert (-3.5, 2) == (numbers(found, "value")["t"], numbers(found, "time_seconds")["t"])


def test_the_newest_value_of_a_series_and_its_second_ones_counts(http, database):
    lines = ["m a=1i,b__number=1.5,0__boolean=t 1000", "m a__number=2.5,b__integer=2i 2000"]
    write(http, database, "\n".join(lines))
    values = numbers(scraped(http, f"root.{database}.**"), "value")
    assert {"a": 2.5, "a__number": 2.5, "b": 2, "b__integer": 2, "b__number": 1.5, "0": 1, "0__boolean": 1} == values
    assert {"0": 1} == numbers(scraped(http, f"root.{database}.m.`0`"), "value")


def test_a_series_whose_points_have_expired_is_empty(http, session, database):
    write(http, database, "kiln-1 gone.1=1 1000\nkiln-1 fresh=2")
    session.execute(f"SET TTL TO root.{database} 3600000ms")
    found = scraped(http, f"root.{database}.**")
    assert ({"fresh": 2}, {"gone.1": 1}) == (numbers(found, "value"), numbers(found, "empty"))


def test_an_empty_series_is_found_by_its_alias(http, session, database):
    session.execute(f"CREATE TIMESERIES root.{database}.d.s1(temperature) DOUBLE")
    assert {"s1": 1} == numbers(scraped(http, f"root.{database}.*.temperature"), "empty")


def test_each_path_has_the_number_of_its_series(http, database):
    write(http, database, "m a=1,b=2 1")
    for path, count in ((f"root.{database}.**", 2), (f"root.{database}.none.*", 0)):
        matched = [(each.labels, each.value) for each in samples_of(http, path) if each.name == "iotdb_series_matched"]
        assert [({"path": path}, count)] == matched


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


def test_read_data_is_enough_to_scrape_a_series(node, http, database):
    write(http, database, "freezer t=1 1")
    with Session([node.client_address], dialect="current") as root:
        root.execute(f"CREATE USER {database}reader 'a-password'")
        root.execute(f"GRANT READ_DATA ON root.{database}.** TO USER {database}reader")
    login = {"Authorization": f"Token {database}reader:a-password"}
    assert 2 == len(scraped(http, f"root.{database}.**", login))


def test_a_series_that_is_deleted_during_the_request_is_left_out(http, database, monkeypatch):
    listed = series_metrics._labels_by_series

    def list_without_b(session, pattern):
        return {path: labels for path, labels in listed(session, pattern).items() if not path.endswith(".b")}

    write(http, database, "m a=1,b=2 1")
    monkeypatch.setattr(series_metrics, "_labels_by_series", list_without_b)
    assert {"a"} == {measurement for _, measurement in scraped(http, f"root.{database}.**")}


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
def test_prometheus_raises_the_alarms_with_the_configuration_of_the_manual(http, session, tmp_path):
    next_year = time_ns() // 1_000_000 + 365 * 86_400_000
    write(http, "plant", "freezer1 temperature=-9\nfreezer2 temperature=-18\nkiln temperature=800 1000")
    write(http, "plant", f"freezer1 temperature=-20 {next_year}\nfreezer2 temperature=20 {next_year}")
    write(http, "plant", "expired temperature=20 1000")
    session.execute("SET TTL TO root.plant.expired 3600000ms")
    subscriber = JobReporter(internal(session), "mqtt", "hall")
    subscriber.note_drop("not JSON")
    subscriber.note_waiting("no privilege")
    assert subscriber.report_now()
    assert JobReporter(internal(session), "mqtt", "cellar", interval_s=0.001).report_now()
    page = (PROJECT / "docs" / "alarms.md").read_text()
    for statement in re.findall(r"(?m)^(?:CREATE USER|GRANT) .*", page):
        session.execute(statement)
    (tmp_path / "password").write_text("change-me")
    for name in ("alarms.yml", "alerts.yml"):
        (tmp_path / name).write_text(re.sub(r"for: (5|15)m", "for: 1s", (EXAMPLES / name).read_text()))
    config = "".join(re.findall(r"(?s)# /etc/prometheus/prometheus.yml\n(.*?)```", page))
    config = re.sub(r"(?m)^ *(scheme|tls_config|alerting|alertmanagers):.*\n", "", config)
    config = config.replace("iotdb/*.yml", "al*.yml")
    config += "  - {job_name: plant-without-login, metrics_path: /metrics/series, static_configs: [{targets: []}]}\n"
    config = re.sub(r"targets: \[.*?\]", f'targets: ["{http.url.removeprefix("http://")}"]', config)
    config = config.replace("/etc/prometheus/iotdb-password", str(tmp_path / "password")).replace("15s", "1s")
    (tmp_path / "prometheus.yml").write_text(config)
    (port,) = free_ports(1)
    options = ["--storage.tsdb.path=data", f"--web.listen-address=127.0.0.1:{port}", "--config.file=prometheus.yml"]

    def firing():
        with suppress(OSError):
            answer = Http(f"http://127.0.0.1:{port}").get("/api/v1/alerts", headers={})
            alerts = answer.json["data"]["alerts"] if answer.status == 200 else []
            labels = [each["labels"] for each in alerts if each["state"] == "firing"]
            return {
                (each.get("kind", each["alertname"]), each.get("device") or each.get("subject") or each.get("job"))
                for each in labels
            }
        return set()

    expected = {
        ("FreezerTooWarm", "root.plant.freezer1"),
        ("SensorSilent", "root.plant.kiln"),
        ("SensorSilent", "root.plant.expired"),
        ("SensorAhead", "root.plant.freezer1"),
        ("SensorAhead", "root.plant.freezer2"),
        ("SeriesMissing", "plant-without-login"),
        ("ScrapeFailed", "plant-without-login"),
        ("job_waiting", "job mqtt hall"),
        ("job_dropping", "job mqtt hall"),
        ("job_silent", "job mqtt cellar"),
    }
    with (tmp_path / "log").open("w") as log:
        process = subprocess.Popen(["prometheus", *options], cwd=tmp_path, stdout=log, stderr=log)
    try:
        assert wait_for(lambda: firing() == expected, "these alarms fire, and no other")
    finally:
        process.terminate()
        process.wait()
        for name in ("hall", "cellar"):
            session.execute(f"DROP JOB mqtt {name}")
