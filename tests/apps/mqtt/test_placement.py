"""No order of ordinary messages loses a reading. A real node decides, and `--dry-run` must foresee what it does."""

import json
import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iotdb_cluster.apps.mqtt import sinks
from iotdb_cluster.apps.mqtt.decoder import Decoder
from iotdb_cluster.apps.mqtt.dry_run import printing_sink
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.topics import Template
from iotdb_cluster.client.connections.logins import Logins
from iotdb_cluster.client.session import Session
from iotdb_cluster.types.paths import MAX_LEVELS, MAX_PATH_CHARACTERS
from tests.apps.mqtt.plant import NOW_MS, Plant

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("sent", "expected"),
    [
        ([("r/0", "on"), ("r/0/power", "41.5")], {"r.0": {0: "on"}, "r.0_.power": {1: 41.5}}),
        ([("r/0/power", "41.5"), ("r/0", "on")], {"r.0.power": {0: 41.5}, "r.0__text": {1: "on"}}),
        ([("a", "online"), ("a", '{"state": "offline"}')], {"a": {0: "online"}, "a_.state": {1: "offline"}}),
        ([("t", "ERR"), ("t", "-3.50")], {"t": {0: "ERR", 1: "-3.50"}, "t__number": {1: -3.5}}),
        (
            [("t", "-3.5"), ("t", "ERR"), ("t", "true")],
            {"t": {0: -3.5}, "t__text": {1: "ERR"}, "t__boolean": {2: True}},
        ),
        ([("d", '{"v": "unavailable"}'), ("d", '{"v": ""}'), ("d", '{"v": 1}')], {"d.v": {2: 1}}),
        ([("d", '{"v": "236.8"}'), ("d", '{"v": 237}')], {"d.v": {0: "236.8", 1: "237"}, "d.v__number": {1: 237}}),
        (
            [("t", "1"), ("t", '"2.5"'), ("t", "3,5"), ("t", "4.5 °C"), ("t", "n/a"), ("t", "1,002")],
            {"t": {0: 1, 1: 2.5, 2: 3.5, 3: 4.5}, "t__text": {5: "1,002"}},
        ),
        ([("d", '{"fault": "hot"}'), ("d", '{"fault": "none"}')], {"d.fault": {0: "hot", 1: "none"}}),
        ([("d", "on"), ("d/fault", "hot"), ("d/fault", "none")], {"d": {0: "on"}, "d_.fault": {1: "hot", 2: "none"}}),
        ([("n", "1"), ("n", "9007199254740993")], {"n": {0: 1}, "n__integer": {1: 9007199254740993}}),
        (
            [("n", "true"), ("n", "9007199254740993"), ("n", "21.5")],
            {"n": {0: True}, "n__integer": {1: 9007199254740993}, "n__number": {2: 21.5}},
        ),
    ],
)
def test_a_value_that_its_series_cannot_take_gets_another_one(root, collector, sent, expected):
    plant = Plant(root, collector)
    assert not any(plant.store([each]).refused for each in plant.arrived(*sent))
    assert expected == plant.points()


def test_the_last_will_of_a_plug_does_not_take_the_path_of_its_readings(root, collector):
    plant = Plant(root, collector, mapping=Mapping("root.p", Template("{2}")))
    for each in plant.arrived(("tele/kettle/LWT", "Online"), ("tele/kettle/SENSOR", '{"ENERGY": {"Power": 18}}')):
        remarks = plant.store([each])
    assert {"kettle": {0: "Online"}, "kettle_.ENERGY_Power": {1: 18}} == plant.points()
    ((_, notice),) = remarks.notices.values()
    assert notice.startswith(f"{plant.prefix}.kettle_.ENERGY_Power takes values of {plant.prefix}.kettle.ENERGY_Power")


def test_series_that_a_user_has_created_take_what_they_can(root, collector):
    plant = Plant(root, collector)
    root.execute(f"CREATE TIMESERIES {plant.prefix}.d.code WITH DATATYPE=TEXT")
    root.execute(f"CREATE TIMESERIES {plant.prefix}.d.count WITH DATATYPE=INT32")
    remarks = plant.store(plant.arrived(("d/code", "5"), ("d", '{"count": "007"}'), ("d/count", "0.5")))
    expected = {"d.code": {0: "5"}, "d.code__number": {0: 5}, "d.count": {1: 7}, "d.count__number": {2: 0.5}}
    assert expected == plant.points()
    assert not any("--numeric" in text for _, text in remarks.notices.values())


def test_a_field_of_line_protocol_may_change_its_type(root, collector):
    plant = Plant(root, collector)
    for each in plant.arrived(("any", "m v=1i"), ("any", "m v=1.5,w=2")):
        plant.store([each])
    assert {"m.v": {0: 1}, "m.v__number": {1: 1.5}, "m.w": {1: 2}} == plant.points()


@pytest.mark.parametrize("short_by", [0, 1, 8, 30])
@pytest.mark.parametrize("limit", ["characters of a key", "characters of a topic", "levels"])
def test_a_path_at_its_limit_blocks_no_other_message(root, collector, limit, short_by):
    plant = Plant(root, collector)
    name = "k" * (MAX_PATH_CHARACTERS - len(f"{plant.prefix}.d.") - short_by)
    topic = {
        "characters of a key": "k" * (MAX_PATH_CHARACTERS - len("root.d.") - short_by),
        "characters of a topic": f"d/{name}",
        "levels": "/".join((MAX_LEVELS - 3 - short_by) * "d"),
    }[limit]
    for each in plant.arrived((topic, "1"), (topic, "ERR"), (f"{topic}/x", "2"), (f"{topic}/x", "n/a"), (topic, "n/a")):
        plant.store([each])
    plant.store(plant.arrived(("other", "3")))
    assert {5: 3} == plant.points()["other"]


def test_a_message_with_very_many_marks_is_probed_in_small_requests(root, collector, monkeypatch):
    monkeypatch.setattr(sinks, "PROBES_OF_REQUEST", 3)
    plant = Plant(root, collector)
    plant.store(plant.arrived(("d/k7", "hot")))
    plant.store(plant.arrived(("d", json.dumps({f"k{number}": "none" for number in range(10)}))))
    assert {"d.k7": {0: "hot", 1: "none"}} == plant.points()


def test_values_that_got_a_series_are_no_refused_writes(root, collector):
    plant, before = Plant(root, collector), list(root.query("SHOW REFUSED WRITES"))
    for each in plant.arrived(("t", "ERR"), ("t", "1"), ("u", "n/a")):
        plant.store([each])
    assert before == list(root.query("SHOW REFUSED WRITES"))


@pytest.mark.parametrize("count", [sinks.BACKLOG_MIN_MESSAGES - 1, sinks.BACKLOG_MIN_MESSAGES])
def test_only_a_backlog_looks_for_the_leaders(root, collector, monkeypatch, count):
    searches, search = [], Logins.failovers_for
    monkeypatch.setattr(Logins, "failovers_for", lambda *given: searches.append(given) or search(*given))
    plant = Plant(root, collector)
    plant.store(plant.arrived(*count * [("t", "1")]))
    assert (count >= sinks.BACKLOG_MIN_MESSAGES, count) == (bool(searches), len(plant.points()["t"]))


def test_a_dry_run_shows_the_clashes_with_existing_series(node, root, collector):
    plant, lines = Plant(root, collector), []
    plant.store(plant.arrived(("r/0", "on"), ("t", "1")))
    sent = plant.arrived(("r/0/power", "41.5"), ("t", "ERR"), ("t", '"2"'))
    sink = printing_sink(lambda: Session([node.client_address], dialect="2020"), plant.mapping, lines.append)
    sink.store(sent, Decoder(plant.mapping, sink.precision).decode(sent))
    found = [line.split(" -> ")[1].replace(f"{plant.prefix}.", "").split() for line in lines]
    expected = [["r.0_.power", "DOUBLE"], ["t__text", "TEXT"], ["t", "DOUBLE"]]
    assert expected == [each[::2] for each in found if each[0] != "note:"]
    assert 2 == sum(each[0] == "note:" for each in found)


# -- the property ------------------------------------------------------------------------------------------------------

READINGS = {
    "21.5": 21.5,
    "0": 0,
    "-7": -7,
    "9007199254740993": 9007199254740993,
    "true": True,
    '"offline"': "offline",
    '"ERR"': "ERR",
    '"--.-"': None,
    '"236.8"': 236.8,
    '"21,5"': 21.5,
    '"3 kWh"': 3,
    '"unavailable"': None,
    "null": None,
}
"""What each JSON value means. None is a gap."""

PATHS = st.lists(st.sampled_from(["a", "b", "0"]), min_size=1, max_size=3).map(tuple)
SENT = st.tuples(PATHS, st.sampled_from(list(READINGS)), st.sampled_from(["bare", "object", "timed"]))
AFTERWARDS = st.sampled_from(["same batch", "same batch", "next batch", "restart", "kill"])


def pair_of(number, levels, value, form):
    if form == "bare":
        return "/".join(levels), value if value[1:2].isdigit() else value.strip('"')
    time = f'"ts": {NOW_MS + number}, ' if form == "timed" else ""
    return "/".join(levels[:-1]), f'{{{time}"{levels[-1]}": {value}}}'


def levels_of(series):
    return tuple(re.sub(r"(__number|__integer|__text|__boolean|_+)$", "", level) for level in series.split("."))


def check_nothing_is_lost(plant, script):
    """A kill comes after the write and before the acknowledgement, so its batch is stored again."""
    batch = []
    for number, (sent, afterwards) in enumerate(script):
        topic, payload = pair_of(number, *sent)
        batch += plant.arrived((topic, payload))
        if afterwards == "same batch" and number < len(script) - 1:
            continue
        assert {} == plant.store(batch).refused
        if afterwards in ("restart", "kill"):
            plant.restart()
        if afterwards == "kill":
            assert {} == plant.store(batch).refused
        batch = []

    points = plant.points()
    for number, ((levels, value, _), _) in enumerate(script):
        stored = {series: values[number] for series, values in points.items() if number in values}
        assert all(levels == levels_of(series) for series in stored)
        meant, sent = READINGS[value], json.loads(value)
        assert all(each in (meant, sent, value) for each in stored.values())
        if isinstance(sent, str) and meant is not None:
            assert meant in stored.values() or sent in stored.values()
        elif meant is not None:
            assert meant in stored.values()


SCRIPTS = st.lists(st.tuples(SENT, AFTERWARDS), min_size=6, max_size=16).flatmap(st.permutations)


@settings(max_examples=15)
@given(script=SCRIPTS, database=st.sampled_from(["root.p", "root.spread"]))
def test_no_order_of_messages_and_restarts_loses_a_reading(root, collector, script, database):
    check_nothing_is_lost(Plant(root, collector, database), script)


@pytest.mark.long
@settings(max_examples=400)
@given(script=SCRIPTS, database=st.sampled_from(["root.p", "root.spread"]))
def test_no_order_of_many_more_loses_a_reading(root, collector, script, database):
    check_nothing_is_lost(Plant(root, collector, database), script)


def test_a_widened_series_takes_the_values_that_went_to_its_second_series(root, collector):
    plant = Plant(root, collector)
    root.execute(f"CREATE TIMESERIES {plant.prefix}.d.v INT32")
    messages = plant.arrived(*[("d/v", text) for text in ("1", "1.5", "2", "2.5", "n/a", str(2**53 + 1))])
    assert not plant.store(messages[:2]).refused
    root.execute(f"ALTER TIMESERIES {plant.prefix}.d.v SET DATA TYPE DOUBLE")
    assert not plant.store(messages[2:]).refused
    assert {"d.v": {0: 1, 2: 2, 3: 2.5}, "d.v__number": {1: 1.5}, "d.v__integer": {5: 2**53 + 1}} == plant.points()
