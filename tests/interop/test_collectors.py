"""Unmodified collectors write through the gateway. Telegraf is built; the others run if they are on the PATH."""

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from paho.mqtt import publish

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.apps.gateway.rig import Http
from tests.apps.mqtt.mosquitto import Mosquitto
from tests.interop.current_clients import TELEGRAF_INSTALL_S, telegraf
from tests.nodes.rig import free_ports, wait_for
from tests.project.pages import PROJECT, blocks_in

pytestmark = pytest.mark.process


def tool(name: str, source: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(shutil.which(name) is None, reason=f"{name} is not installed: {source}")


@contextmanager
def running(command: Sequence[str], log: Path, **variables: str) -> Iterator[subprocess.Popen[bytes]]:
    """A process until the end of the block; what it says goes to `log`."""
    with log.open("wb") as said:
        process = subprocess.Popen(command, stdout=said, stderr=said, env=os.environ | variables)
    try:
        yield process
    finally:
        process.terminate()
        process.wait(20)


def rows(session: Session, sql: str) -> list[tuple[object, ...]]:
    """The rows of a query; none while its series do not exist yet."""
    with suppress(RequestError):
        return list(session.query(sql))
    return []


NODE_RED = {"type": "influxdb", "hostname": "127.0.0.1", "database": "red", "name": "cluster", "usetls": False}


@pytest.mark.may_skip
@tool("node-red", "npm install -g node-red node-red-contrib-influxdb")
@pytest.mark.parametrize("version", ["1.x", "2.0"])
def test_node_red(http: Http, session: Session, tmp_path: Path, version: str) -> None:
    _host, port = http.address
    measurement = f"press{version[0]}"
    server = {**NODE_RED, "id": "server", "port": str(port), "influxdbVersion": version, "url": http.url}
    inject = {
        "type": "inject",
        "id": "inject",
        "z": "tab",
        "x": 1,
        "y": 1,
        "topic": "",
        "wires": [["out"]],
        "once": True,
        "onceDelay": 0.1,
        "repeat": "0.2",
        "props": [{"p": "payload"}],
        "payloadType": "json",
        "payload": '[{"temperature": 21.5, "count": 7}, {"line": "a"}]',
    }
    out = {
        "type": "influxdb out",
        "id": "out",
        "z": "tab",
        "x": 2,
        "y": 1,
        "influxdb": "server",
        "wires": [],
        "measurement": measurement,
        "precision": "",
        "precisionV18FluxV20": "ms",
        "database": "red",
        "org": "any",
        "bucket": "red",
    }
    (tmp_path / "flows.json").write_text(json.dumps([{"id": "tab", "type": "tab", "label": "t"}, server, inject, out]))
    secrets = {"server": {"username": "root", "password": "root", "token": "root:root"}}
    (tmp_path / "flows_cred.json").write_text(json.dumps(secrets))
    settings = 'module.exports = {flowFile: "flows.json", credentialSecret: false}'
    (tmp_path / "settings.js").write_text(settings)
    (tmp_path / "node_modules").symlink_to(Path(str(shutil.which("node-red"))).resolve().parents[1])
    written = f"SELECT temperature, count FROM root.red.{measurement}.a"
    command = ["node-red", "--userDir", str(tmp_path), "--port", str(free_ports(1)[0])]
    with running(command, tmp_path / "log"):
        wait_for(lambda: len(rows(session, written)) >= 2, "Node-RED writes")
    assert (21.5, 7.0) == rows(session, written)[0][1:]


TELEGRAF = """\
[agent]
  interval = "200ms"
  flush_interval = "200ms"
  omit_hostname = true
[[inputs.mock]]
  metric_name = "machine"
  [inputs.mock.tags]
    "line" = "press 1"
  [[inputs.mock.sine_wave]]
    name = "temperature"
    amplitude = 1.5
    period = 0.5
  [[inputs.mock.constant]]
    name = "state"
    value = "it's \\"fine\\""
"""
OUTPUTS = {
    "influxdb": 'urls = ["{url}"]\n  database = "telegraf"\n  username = "root"\n  password = "root"',
    "influxdb_v2": 'urls = ["{url}"]\n  bucket = "telegraf2"\n  organization = "any"\n  token = "root:root"',
}


@pytest.mark.long
@pytest.mark.timeout(TELEGRAF_INSTALL_S + 60)
@pytest.mark.parametrize(("output", "database"), [("influxdb", "telegraf"), ("influxdb_v2", "telegraf2")])
def test_telegraf(http: Http, session: Session, tmp_path: Path, output: str, database: str) -> None:
    config = tmp_path / "telegraf.conf"
    config.write_text(f"{TELEGRAF}[[outputs.{output}]]\n  {OUTPUTS[output].format(url=http.url)}\n")
    written = f"SELECT state, temperature FROM root.{database}.machine.`press 1`"
    with running([str(telegraf()), "--config", str(config)], tmp_path / "log"):
        wait_for(lambda: len(rows(session, written)) >= 3, "Telegraf writes")
    assert 'it\'s "fine"' == rows(session, written)[0][1]
    assert " E! " not in (tmp_path / "log").read_text()


MQTT_TO_CLUSTER = """\
[[inputs.mqtt_consumer]]
  servers = ["tcp://127.0.0.1:{port}"]
  topics = ["lines"]
  topic_tag = ""
  qos = 1
  persistent_session = true
  client_id = "telegraf"
  data_format = "influx"
[[outputs.influxdb_v2]]
  urls = ["{url}", "http://127.0.0.1:{silent}"]
  organization = "any"
  bucket = "backlog"
  token = "root:root"
"""


@pytest.mark.long
@pytest.mark.timeout(TELEGRAF_INSTALL_S + 180)
def test_telegraf_delivers_a_backlog_with_bad_lines_while_a_node_is_down(
    http: Http, session: Session, tmp_path: Path
) -> None:
    """Telegraf has the agent settings of the guide, and the broker has its default limit on unacknowledged messages."""
    (recipe,) = [
        each.code for each in blocks_in((PROJECT / "docs/guide/write.md").read_text()) if "[agent]" in each.code
    ]
    port, silent = free_ports(2)
    config, log = tmp_path / "telegraf.conf", tmp_path / "log"
    config.write_text(recipe.partition("[[")[0] + MQTT_TO_CLUSTER.format(port=port, url=http.url, silent=silent))
    command = [str(telegraf()), "--config", str(config)]
    session.execute("CREATE TIMESERIES root.backlog.bad.v DOUBLE")
    lines = [f"good v={number}.5 {1_700_000_000 + number}000000000" for number in range(10_000)]
    for position in range(250, 10_000, 500):
        lines.insert(position, 'bad v="ERR"')
    broker = Mosquitto(tmp_path / "broker", port)
    broker.start()
    try:
        with running([*command, "--debug"], log):  # From now on, the broker keeps the messages for this session.
            wait_for(lambda: "Buffer fullness" in log.read_text(), "Telegraf has subscribed, and runs")
        publish.multiple([("lines", line, 1, False) for line in lines], "127.0.0.1", port)
        with running(command, log):
            wait_for(lambda: len(rows(session, "SELECT v FROM root.backlog.good")) == 10_000, "all lines arrive", 150)
    finally:
        broker.stop()
    assert "root.backlog.bad.v is DOUBLE" in str(rows(session, "SHOW REFUSED WRITES"))


@pytest.mark.long
@pytest.mark.timeout(TELEGRAF_INSTALL_S + 180)
def test_telegraf_delivers_a_backlog_without_times_and_loses_no_value(
    http: Http, session: Session, tmp_path: Path
) -> None:
    """Telegraf gives each message the time of its arrival, so those of a backlog are microseconds apart."""
    (recipe,) = [
        each.code for each in blocks_in((PROJECT / "docs/guide/write.md").read_text()) if "[agent]" in each.code
    ]
    port, silent = free_ports(2)
    config, log = tmp_path / "telegraf.conf", tmp_path / "log"
    config.write_text(recipe.partition("[[")[0] + MQTT_TO_CLUSTER.format(port=port, url=http.url, silent=silent))
    command = [str(telegraf()), "--config", str(config)]
    # Each series sends several values in a row, as a device does that has buffered them.
    lines = [f"burst{series} v={first + n}" for first in range(0, 500, 10) for series in range(20) for n in range(10)]
    broker = Mosquitto(tmp_path / "broker", port, "allow_anonymous true", "max_inflight_messages 0")
    broker.start()
    try:
        with running([*command, "--debug"], log):
            wait_for(lambda: "Buffer fullness" in log.read_text(), "Telegraf has subscribed, and runs")
        publish.multiple([("lines", line, 1, False) for line in lines], "127.0.0.1", port)
        with running(command, log):
            counts = "SELECT count(v) FROM root.backlog.burst*"
            wait_for(lambda: [(500,) * 20] == rows(session, counts), "all values arrive", 150)
    finally:
        broker.stop()
    for series in range(20):
        assert list(range(500)) == [value for _, value in rows(session, f"SELECT v FROM root.backlog.burst{series}")]
    assert session.report().moved_values.count > 0


COUNTER = """\
[agent]
  interval = "100ms"
  flush_interval = "200ms"
  metric_batch_size = 4
  precision = "1ms"
  omit_hostname = true
[[inputs.mock]]
  metric_name = "press"
  interval = "500ms"
  [[inputs.mock.step]]
    name = "n"
    start = 1.0
    step = 1.0
[[inputs.mock]]
  metric_name = "oven"
  [[inputs.mock.constant]]
    name = "forbidden"
    value = 1
[[outputs.influxdb_v2]]
  urls = ["{url}"]
  organization = "any"
  bucket = "rotation"
  token = "{user}:first"
"""


@pytest.mark.long
@pytest.mark.timeout(TELEGRAF_INSTALL_S + 120)
def test_telegraf_loses_no_permitted_point_in_a_change_of_passwords(
    http: Http, session: Session, tmp_path: Path
) -> None:
    """The steps of docs/security.md, "An account for a collector". Most batches have only forbidden lines."""
    config = tmp_path / "telegraf.conf"

    def create(user: str) -> None:
        session.execute(f"CREATE USER {user} 'first'")
        session.execute(f"GRANT USER {user} PRIVILEGES INSERT_TIMESERIES ON root.rotation.press")
        config.write_text(COUNTER.format(url=http.url, user=user))

    def points() -> list[tuple[Any, ...]]:
        return rows(session, "SELECT n FROM root.rotation.press")

    def wait_for_more_points() -> None:
        count = len(points())
        wait_for(lambda: len(points()) >= count + 4, "Telegraf writes")

    def failed_logins() -> int:
        return sum(row[3] for row in session.query("SHOW REFUSED WRITES") if "the password is wrong" in row[-1])

    create("telegraf")
    with running([str(telegraf()), "--config", str(config)], tmp_path / "log") as process:
        wait_for_more_points()
        session.execute("ALTER USER telegraf SET PASSWORD 'second'")
        wait_for(lambda: failed_logins() >= 8, "the failed logins are listed")
        session.execute("ALTER USER telegraf SET PASSWORD 'first'")
        wait_for_more_points()
        create("telegraf2")
        process.send_signal(signal.SIGHUP)
        wait_for(lambda: [value for _, value in points()].count(1.0) == 2, "the counter begins again after the reload")
        session.execute("DROP USER telegraf")
        wait_for_more_points()
    values = [value for _, value in points()]
    assert 1.0 == values[0]
    assert [1.0] == [after for before, after in pairwise(values) if after != before + 1]


HOME_ASSISTANT = """\
http: {{server_host: 127.0.0.1, server_port: {own_port}}}
influxdb:
  host: {host}
  port: {port}
  database: home
  username: root
  password: root
  max_retries: 1000
  override_measurement: states
template:
  - trigger: {{platform: time_pattern, seconds: "/1"}}
    sensor: {{name: Kitchen, unit_of_measurement: "°C", state: "{{{{ 20 + now().second / 10 }}}}"}}
"""


@pytest.mark.may_skip
@tool("hass", "pip install homeassistant")
def test_home_assistant(http: Http, session: Session, tmp_path: Path) -> None:
    host, port = http.address
    text = HOME_ASSISTANT.format(host=host, port=port, own_port=free_ports(1)[0])
    (tmp_path / "configuration.yaml").write_text(text)
    written = "SELECT unit_of_measurement_str, value FROM root.home.states.sensor.kitchen"
    with running(["hass", "--config", str(tmp_path)], tmp_path / "log"):
        # At its first start it installs what its integrations need.
        wait_for(lambda: len(rows(session, written)) >= 3, "Home Assistant writes", 240)
    assert "°C" == rows(session, written)[0][1]


@pytest.mark.may_skip
@tool("tsbs_load_influx", "https://github.com/timescale/tsbs")
def test_the_loader_of_the_time_series_benchmark_suite(http: Http, session: Session, tmp_path: Path) -> None:
    span: Mapping[str, str] = {"timestamp-start": "2024-01-01T00:00:00Z", "timestamp-end": "2024-01-01T00:10:00Z"}
    options = {"use-case": "cpu-only", "scale": "100", "log-interval": "10s", "format": "influx", "seed": "1", **span}
    with (tmp_path / "data").open("wb") as data:
        command = ["tsbs_generate_data", *(f"--{name}={value}" for name, value in options.items())]
        subprocess.run(command, stdout=data, check=True)
    # The loader knows no account, but takes one in the URL.
    url = http.url.replace("://", "://root:root@")
    arguments = [f"--urls={url}", "--db-name=tsbs", f"--file={tmp_path / 'data'}", "--workers=2"]
    done = subprocess.run(["tsbs_load_influx", *arguments], capture_output=True, text=True, timeout=60, check=False)
    assert 0 == done.returncode, done.stdout + done.stderr
    (counts,) = session.query("SELECT count(**) FROM root.tsbs")
    hosts, fields, times = 100, 10, 60
    assert [times] * hosts * fields == list(counts)
