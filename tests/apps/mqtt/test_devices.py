"""The recipes of docs/mqtt-devices.md give the series that it shows, and odd payloads of real senders are read."""

import gzip
import json
import re
import shlex
import signal
from datetime import datetime

import pytest
from typer.testing import CliRunner

from iotdb_cluster.apps.mqtt import broker, subscriber
from iotdb_cluster.apps.mqtt.topics import covers
from iotdb_cluster.cli.main import app
from iotdb_cluster.server.node.host import logging
from iotdb_cluster.types.dates.time_zones import zone_of
from tests.apps.mqtt.messages import NOW, NOW_NS, THEN, message, notices, printed
from tests.apps.mqtt.plant import NOW_MS, Plant
from tests.project.pages import PROJECT

RECIPES = re.findall(
    r"```sh skip\n(.*?)```\n```text\n(.*?)```", (PROJECT / "docs/mqtt-devices.md").read_text(), re.DOTALL
)


def parsed(command, node, monkeypatch):
    """The broker's settings and the mapping that the command would run with. It connects to nothing."""
    found = []

    class Recorder:
        def __init__(self, settings, mapping, *_, **_options):
            found.extend([settings, mapping])

        def run(self):
            pass

    monkeypatch.setattr(broker, "Broker", lambda settings: settings)
    monkeypatch.setattr(subscriber, "Subscriber", Recorder)
    monkeypatch.setattr(logging, "set_up_logging", lambda _: None)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    arguments = shlex.split(re.sub(r"://\S+", "://127.0.0.1", command.replace("\\\n", "")))[1:]
    result = CliRunner().invoke(app, [*arguments, "--node", "{}:{}".format(*node.client_address)])
    assert 0 == result.exit_code, result.output
    return found


def test_the_page_has_a_recipe_for_each_family_and_two_for_shelly():
    assert 8 == len(RECIPES)


@pytest.mark.slow
@pytest.mark.parametrize(("command", "samples"), RECIPES, ids=[samples.split()[0] for _, samples in RECIPES])
def test_a_recipe_gives_the_series_that_it_shows(node, root, collector, monkeypatch, command, samples):
    settings, mapping = parsed(command, node, monkeypatch)
    plant, expected, number = Plant(root, collector, mapping=mapping), {}, -1
    for line in samples.splitlines():
        if shown := re.fullmatch(r"  -> (\S+) = (\S+)(?: at (\S+))?", line):
            series, value, time = shown.groups()
            at = number if time is None else round(datetime.fromisoformat(time).timestamp() * 1000) - NOW_MS
            expected[series] = {at: json.loads(value) if re.fullmatch(r"[-\d.]+|true|false", value) else value}
            continue
        topic, payload = line.split(" ", 1)
        assert any(covers(each, topic) for each in settings.topics)
        remarks, number = plant.store(plant.arrived((topic, payload))), number + 1
        assert {} == remarks.refused
        assert all("__text takes values" in text for _, text in remarks.notices.values())
    assert expected == plant.points()


@pytest.mark.parametrize(
    ("payload", "options", "expected"),
    [
        pytest.param('{"v": 15}\0', {}, [f".v {NOW} DOUBLE 15.0"], id="a zero byte after JSON"),
        pytest.param(
            '{"v": 15., "s": "15."}', {}, [f".v {NOW} DOUBLE 15.0", f".s {NOW} TEXT 15."], id="a last decimal point"
        ),
        pytest.param("2024,03,09,10,00,05", {}, [f" {NOW} TEXT 2024,03,09,10,00,05"], id="a date between commas"),
        pytest.param("?!", {}, [f" {NOW} TEXT ?!"], id="signs"),
        pytest.param("1700000000.000:3\0", {"splits_strings": True}, [f".value {THEN} DOUBLE 3.0"], id="collectd"),
        pytest.param(
            "1700000000.000:nan:U:7", {"splits_strings": True}, [f".value_2 {THEN} DOUBLE 7.0"], id="collectd with gaps"
        ),
        pytest.param(
            json.dumps({"body": json.dumps({"v": 4})}),
            {"splits_strings": True},
            [f".body_v {NOW} DOUBLE 4.0"],
            id="JSON in a string",
        ),
        pytest.param(
            json.dumps(json.dumps({"v": 4})), {"splits_strings": True}, [f".v {NOW} DOUBLE 4.0"], id="encoded twice"
        ),
        pytest.param(
            '{"id": 1811223344556677889}', {}, [f".id {NOW} INT64 1811223344556677889"], id="a number of 19 digits"
        ),
        pytest.param("OFF", {"numeric_names": ["a"]}, [f" {NOW} BOOLEAN false"], id="the state of a switch"),
        pytest.param(
            '{"device": "root.p.hall.a", "measurements": ["v"], "values": [1]}',
            {},
            [f".v {NOW} DOUBLE 1.0"],
            id="IoTDB's format without a time",
        ),
        pytest.param(
            '{"_type": "location", "in": ["Yard"], "tst": 1700000000}',
            {"time_keys": ["tst"]},
            [f"._type {THEN} TEXT location", f'.in {THEN} TEXT ["Yard"]'],
            id="a list of strings",
        ),
        pytest.param(
            '{"v": 4, "u": "°C"}'.encode("latin-1"),
            {"encoding": "cp1252"},
            [f".v {NOW} DOUBLE 4.0", f".u {NOW} TEXT °C"],
            id="Latin-1",
        ),
    ],
)
def test_odd_payloads(payload, options, expected):
    assert [f"root.p.hall.a{each}" for each in expected] == printed(message(payload), **options)


@pytest.mark.parametrize("payload", ['{"v": 4, "u": "°C"}', '{"Čas": 1, "v": 4}', '{"u": ["°C"], "v": 4}'])
def test_bytes_of_another_encoding_cost_only_their_value(payload):
    stored, bad = printed(message(payload.encode("cp1250")))
    assert (f"root.p.hall.a.v {NOW} DOUBLE 4.0", True) == (stored, bad.startswith("bad: ") and "--encoding" in bad)


def test_bytes_of_another_encoding_cost_only_their_line():
    payload = 'a u="°C"\nb v=4'.encode("cp1252")
    stored, bad = printed(message(payload))
    assert (f"root.p.b.v {NOW} DOUBLE 4.0", True) == (stored, bad.startswith("bad: "))
    assert f"root.p.a.u {NOW} TEXT °C" in printed(message(payload), encoding="cp1252")


@pytest.mark.parametrize(
    ("value", "option"), [('"1.5"', "--numeric"), ('[{"a": 1}]', "--rows"), ('"2024-03-14T10:00Z"', "--time-key")]
)
def test_advice_can_be_pasted_into_a_shell(value, option):
    key = "a'$(touch made)'_time"
    (notice,) = notices(message(f'{{"{key}": {value}, "v": 1}}'))
    assert [option, key] == shlex.split(notice[notice.index(option) :])[:2]


@pytest.mark.parametrize("payload", ["1700000000.000:3\0", json.dumps({"body": json.dumps({"v": 4})})])
def test_values_inside_a_string_get_a_notice_with_the_option(payload):
    (notice,) = notices(message(payload))
    assert "--split-strings" in notice


def test_a_compressed_map_is_bad_until_its_topic_is_skipped():
    sent = [message(gzip.compress(b"map"), "robot/map"), message("80", "robot/battery")]
    bad, battery = printed(*sent)
    assert bad.startswith("bad: ") and "--skip-topic" in bad
    assert ["nothing: --skip-topic leaves it out", battery] == printed(*sent, skipped_topics=["+/map"])


def test_a_plain_word_below_a_topic_with_json_is_stored():
    sent = [message('{"v": 1}', "bulb"), message("online", "bulb/availability")]
    assert [f"root.p.bulb.v {NOW} DOUBLE 1.0", f"root.p.bulb.availability {NOW} TEXT online"] == printed(*sent)


@pytest.mark.parametrize(
    ("time", "options"),
    [
        ("2023-11-14T22:13:20Z", {"time_format": "%Y-%m-%dT%H:%M:%SZ"}),
        ("14 11 2023 22:13:20 UTC", {"time_format": "%d %m %Y %H:%M:%S %Z"}),
        ("2023-11-14 16:13:20 CST", {}),
        ("14.11.2023-16:13:20", {}),
        ("14-Nov-23 4:13:20 PM CST", {}),
    ],
)
def test_times_follow_the_rules_of_the_import(time, options):
    payload = message(json.dumps({"time": time, "v": 1}))
    assert [f"root.p.hall.a.v {THEN} DOUBLE 1.0"] == printed(payload, zone=zone_of("America/Chicago"), **options)


@pytest.mark.parametrize(
    ("record", "key"),
    [
        ({"date": "2024-03-14T10:00:00Z", "m": [{"E": 1.5}]}, "date"),
        ({"datetime": "14.03.2024 10:00:00"}, "datetime"),
        ({"when": "3/4/2024 10:00 PM"}, "when"),
        ({"t": NOW_NS // 10**9 - 60}, "t"),
        ({"m": [{"t": NOW_NS // 10**6}]}, "t"),
    ],
)
def test_an_unused_time_is_named(record, key):
    payload = message(json.dumps({**record, "v": 1}))
    (notice,) = [each for each in notices(payload, row_keys=["m"]) if "arrival" in each]
    assert f"--time-key '{key}'" in notice
    assert not [each for each in notices(payload, row_keys=["m"], time_keys=[""]) if "arrival" in each]


@pytest.mark.parametrize(
    "record",
    [
        {"last_seen": "2024-03-14T10:00:00Z", "occupancy": False},
        {"energy": 1_234_567_890, "mac": "00:11:22:33:44:55", "version": "1.2.3-10.15", "up": "10:00:00"},
        {"date": "2024-03-14T10:00:00Z", "m": [{"ts": 1_700_000_000, "E": 1.5}]},
    ],
)
def test_other_values_are_not_named_as_times(record):
    assert [] == notices(message(json.dumps(record)), row_keys=["m"])


@pytest.mark.parametrize(
    ("key", "slip"),
    [("measurements", "measurments"), ("values", "value"), ("device", "Device"), ("timestamp", "timestmap")],
)
def test_a_misspelt_key_of_iotdbs_format_is_a_bad_message(key, slip):
    record = {"device": "root.p.d", "timestamp": 1_700_000_000_000, "measurements": ["s"], "values": [1]}
    payload = message(json.dumps(record).replace(key, slip))
    assert [f"bad: it has the format of IoTDB, but the key '{slip}' instead of '{key}'"] == printed(payload)


def test_an_object_with_a_device_and_values_need_not_be_of_iotdb():
    assert 3 == len(printed(message('{"device": "d1", "measurement": "temp", "values": [1]}')))
