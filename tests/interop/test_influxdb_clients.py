"""Unmodified clients of InfluxDB and QuestDB write through the gateway."""

import os
import shutil
import subprocess
from datetime import UTC, datetime

import pytest
from influxdb import InfluxDBClient as Influx1
from influxdb.exceptions import InfluxDBClientError
from influxdb_client import InfluxDBClient as Influx2
from influxdb_client import Point, WriteOptions, WritePrecision
from influxdb_client.client.write_api import SYNCHRONOUS
from influxdb_client_3 import InfluxDBClient3 as Influx3
from influxdb_client_3 import Point as Point3
from questdb import Sender, TimestampNanos

from iotdb_cluster.client.session import Session
from tests.apps.gateway.rig import Http

pytestmark = [pytest.mark.process, pytest.mark.filterwarnings("ignore::DeprecationWarning")]

NEW_YEAR = datetime(2024, 1, 1, tzinfo=UTC)
NEW_YEAR_MS = 1_704_067_200_000


def test_influxdb_1(http: Http, session: Session) -> None:
    host, port = http.address
    client = Influx1(host, port, "root", "root", "one", gzip=True)
    assert "1.8.10" == client.ping()
    client.create_database("one")
    assert {"name": "one"} in client.get_list_database()
    point = {"measurement": "cpu load", "tags": {"host": "a b", "region": "eu,west"}, "time": "2024-01-01T00:00:00Z"}
    fields = {"value": 0.64, "n": 3, "text": 'te"x\\t', "on": True}
    assert client.write_points([{**point, "fields": fields}])
    found = session.query("SELECT value, n, text, `on` FROM root.one.`cpu load`.`a b`.`eu,west`")
    assert [(NEW_YEAR_MS, *fields.values())] == list(found)
    with pytest.raises(InfluxDBClientError, match="partial write"):
        client.write_points([{**point, "fields": {"value": "text"}}])


def test_influxdb_2(http: Http, session: Session) -> None:
    with Influx2(url=http.url, token="root:root", org="any", enable_gzip=True) as client:
        assert (True, "pass") == (client.ping(), client.health().status)
        point = Point("m").tag("k", "v").field("x", 1.5).time(NEW_YEAR, WritePrecision.S)
        client.write_api(write_options=SYNCHRONOUS).write(bucket="two", record=point)
        errors: list[Exception] = []
        with client.write_api(
            write_options=WriteOptions(batch_size=500), error_callback=lambda *failed: errors.append(failed[-1])
        ) as batching:
            for number in range(2_000):
                batching.write("two", "any", f"batch v={number} {number}", write_precision="s")
    assert [] == errors
    assert [(NEW_YEAR_MS, 1.5)] == list(session.query("SELECT x FROM root.two.m.v"))
    assert [(2_000,)] == list(session.query("SELECT count(v) FROM root.two.batch"))


def test_influxdb_3(http: Http, session: Session) -> None:
    client = Influx3(host=http.url, token="root:root", database="three", org="any")
    client.write(Point3("m").tag("k", "v").field("x", 1.5).time(NEW_YEAR))
    client.close()
    assert [(NEW_YEAR_MS, 1.5)] == list(session.query("SELECT x FROM root.three.m.v"))


def test_questdb(http: Http, session: Session) -> None:
    host, port = http.address
    with Sender.from_conf(f"http::addr={host}:{port};username=root;password=root;") as sender:
        at = TimestampNanos(NEW_YEAR_MS * 1_000_000)
        sender.row("trades", symbols={"pair": "ETH USD"}, columns={"price": 2615.54, "n": 7, "ok": True}, at=at)
    found = session.query("SELECT price, n, ok FROM root.metrics.trades.`ETH USD`")
    assert [(NEW_YEAR_MS, 2615.54, 7, True)] == list(found)


@pytest.mark.parametrize("text", ["a\nb", "a\r\nb", "C:\\dir", "C:\\", 'a\\, ="b'])
def test_questdb_gets_its_tags_and_strings_back(http: Http, session: Session, text: str) -> None:
    host, port = http.address
    tag = repr(text) if "\n" in text else text  # No path can contain a line break.
    with Sender.from_conf(f"http::addr={host}:{port};username=root;password=root;") as sender:
        sender.row("notes", symbols={"tag": tag}, columns={"s": text}, at=TimestampNanos(NEW_YEAR_MS * 1_000_000))
    assert [(NEW_YEAR_MS, text)] == list(session.query(f"SELECT s FROM root.metrics.notes.`{tag}`"))


def test_the_shell_of_influxdb(http: Http, session: Session) -> None:
    assert shutil.which("influx"), "influx is missing: install Debian's influxdb-client"
    host, port = http.address
    command = ["influx", "-host", host, "-port", str(port), "-username", "root", "-password", "root", "-database", "sh"]
    for statement in ("CREATE DATABASE sh", f"INSERT weather,city=ulm temp=12.5 {NEW_YEAR_MS * 1_000_000}"):
        subprocess.run([*command, "-execute", statement], check=True, env=os.environ | {"HOME": "/nonexistent"})
    assert [(NEW_YEAR_MS, 12.5)] == list(session.query("SELECT temp FROM root.sh.weather.ulm"))
