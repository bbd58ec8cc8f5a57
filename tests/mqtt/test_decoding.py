"""What each kind of message becomes, as `--dry-run` prints it."""

import json
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.mqtt.decoder import Decoder, Mapping
from iotdb_cluster.mqtt.message import PAYLOAD_MAX_BYTES, Message
from iotdb_cluster.mqtt.sinks import PrintingSink
from iotdb_cluster.mqtt.topics import Template, check_filter, without_share
from iotdb_cluster.types.precision import Precision

NOW_NS = 1_800_000_000 * 10**9
NOW = "2027-01-15T08:00:00.000Z"
THEN = "2023-11-14T22:13:20.000Z"
"""The second 1,700,000,000."""


def message(payload, topic="hall/a", *, at_ns=NOW_NS, is_retained=False):
    data = payload if isinstance(payload, bytes) else payload.encode()
    return Message(topic, data, at_ns, is_retained)


def printed(*messages, prefix="root.p", **mapping):
    lines = []
    decoded = Decoder(Mapping(prefix, **mapping), Precision.MS).decode(messages)
    PrintingSink(prefix, UTC, lines.append).store(messages, decoded)
    return [" ".join(line.partition(" -> ")[2].split()) for line in lines]


def times_of(decoder, *messages):
    decoded = decoder.decode(messages)
    assert {} == decoded.refused
    return [time for batch in (*decoded.records, *decoded.lines) for time in batch.rows.times.tolist()]


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        ('{"t": 70, "h": 0.5}', [f"root.p.hall.a.t {NOW} DOUBLE 70.0", f"root.p.hall.a.h {NOW} DOUBLE 0.5"]),
        ('{"ts": 1700000000, "in": {"on": true}, "gap": null}', [f"root.p.hall.a.in_on {THEN} BOOLEAN true"]),
        ('{"n": 9007199254740993}', [f"root.p.hall.a.n {NOW} INT64 9007199254740993"]),
        ('{"n": 18446744073709551615}', [f"root.p.hall.a.n {NOW} TEXT 18446744073709551615"]),
        ('{"s": "21.5", "v": NaN}', [f"root.p.hall.a.s {NOW} TEXT 21.5"]),
        ('{"a.b": [1, 2]}', [f"root.p.hall.a.`a.b` {NOW} TEXT [1, 2]"]),
        (
            '[{"ts": 1700000000, "v": 1}, {"v": 2}]',
            [f"root.p.hall.a.v {THEN} DOUBLE 1.0", f"root.p.hall.a.v {NOW} DOUBLE 2.0"],
        ),
        ('{"timestamp": null, "ts": 1700000000, "v": 1}', [f"root.p.hall.a.v {THEN} DOUBLE 1.0"]),
        ("21", [f"root.p.hall.a {NOW} DOUBLE 21.0"]),
        (" +21.5\n", [f"root.p.hall.a {NOW} DOUBLE 21.5"]),
        ("True", [f"root.p.hall.a {NOW} BOOLEAN true"]),
        ("door open", [f"root.p.hall.a {NOW} TEXT door open"]),
        ('"none"', [f"root.p.hall.a {NOW} TEXT none"]),
        ("007", [f"root.p.hall.a {NOW} TEXT 007"]),
        ("1,002", [f"root.p.hall.a {NOW} TEXT 1,002"]),
        ("unavailable", ["nothing: it has no value"]),
        ("", ["nothing: it has no value"]),
        ("{}", ["nothing: it has no value"]),
        (
            '{"device": "root.p.d", "timestamp": 1700000000000, "measurements": ["a", "b"], "values": ["1.5", "x"]}',
            [f"root.p.d.a {THEN} DOUBLE 1.5", f"root.p.d.b {THEN} TEXT x"],
        ),
        (
            '[{"device": "root.p.d", "timestamps": [1700000000000, 0], "measurements": ["a"], "values": [[1], [2]]}]',
            [f"root.p.d.a {THEN} DOUBLE 1.0", "root.p.d.a 1970-01-01T00:00:00.000Z DOUBLE 2.0"],
        ),
        (
            "press,line=a n=7i 1700000000000000000\npress,line=b n=8i",
            [f"root.p.press.a.n {THEN} INT64 7", f"root.p.press.b.n {NOW} INT64 8"],
        ),
    ],
)
def test_payloads(payload, expected):
    assert expected == printed(message(payload))


@pytest.mark.parametrize(
    "time",
    [1700000000, 1700000000.0, 1700000000000, 1700000000000000, 1700000000000000000, "1700000000"]
    + ["2023-11-14T22:13:20Z", "2023-11-14T23:13:20+01:00", "2023-11-14 23:13:20"],
)
def test_times(time):
    other = message('{"ts": "2023-11-14T22:13:20Z", "v": 1}')
    found = printed(message(json.dumps({"time": time, "v": 1})), other, zone=ZoneInfo("Europe/Berlin"))
    assert 2 * [f"root.p.hall.a.v {THEN} DOUBLE 1.0"] == found


def test_the_fraction_of_a_second_is_exact():
    decoder = Decoder(Mapping("root.p"), Precision.US)
    assert [1_700_000_000_123_000] == times_of(decoder, message('{"ts": 1700000000.123, "v": 1}'))


def test_the_repeated_autumn_hour_is_told_by_the_arrival():
    decoder = Decoder(Mapping("root.p", zone=ZoneInfo("Europe/Berlin")), Precision.MS)
    summer_ms, winter_ms = (int(datetime(2026, 10, 25, hour, 30, tzinfo=UTC).timestamp()) * 1000 for hour in (0, 1))
    for expected in (winter_ms, summer_ms):
        sent = message('{"Time": "2026-10-25T02:30:00", "v": 1}', at_ns=(expected + 5_000) * 10**6)
        assert [expected] == times_of(decoder, sent)


def test_the_key_and_the_format_of_the_time_can_be_chosen():
    sent = message('{"at": "14/11/2023 22:13:20", "ts": 5}')
    found = printed(sent, time_keys=["at"], time_format="%d/%m/%Y %H:%M:%S")
    assert [f"root.p.hall.a.ts {THEN} DOUBLE 5.0"] == found


@pytest.mark.parametrize("payload", ["1", '{"v": 1}', "m v=1"])
def test_arrival_times_rise_strictly_even_if_the_clock_goes_back(payload):
    decoder, now_ms = Decoder(Mapping("root.p"), Precision.MS), NOW_NS // 10**6
    assert [now_ms, now_ms + 1] == times_of(decoder, message(payload), message(payload))
    assert [now_ms + 2] == times_of(decoder, message(payload, at_ns=NOW_NS - 10**12))
    assert [now_ms + 9] == times_of(decoder, message(payload, at_ns=NOW_NS + 9 * 10**6))


def test_a_busy_series_does_not_delay_the_others_of_its_device():
    decoder, now_ms = Decoder(Mapping("root.p"), Precision.MS), NOW_NS // 10**6
    assert [now_ms, now_ms + 1, now_ms] == times_of(decoder, message("1"), message("2"), message("3", "hall/b"))


def test_a_retained_message_counts_only_with_a_time():
    payloads = ["1", '{"v": 1}', "m v=1", '{"ts": 1700000000, "v": 1}', "m v=2 1700000000"]
    assert [
        *3 * ["nothing: it is retained, and has no time"],
        f"root.p.hall.a.v {THEN} DOUBLE 1.0",
        f"root.p.m.v {THEN} DOUBLE 2.0",
    ] == printed(*(message(each, is_retained=True) for each in payloads))


@pytest.mark.parametrize(
    ("payload", "words"),
    [
        ('{"v": ', "is not JSON"),
        (b"\xff\x00", "not UTF-8"),
        (b" " * (PAYLOAD_MAX_BYTES + 1), "more than 1,048,576 bytes"),
        ("[1, 2]", "other things than objects"),
        ("[" * 100_000, "is not JSON"),
        ('{"ts": 86400, "v": 1}', "--time-key"),
        ('{"ts": "01/02/2024", "v": 1}', "--time-format"),
        ('{"ts": "2024-02-30T10:00:00Z", "v": 1}', "is not a time"),
        ('{"ts": 1e300, "v": 1}', "is not a time"),
        ('{"a": {"b": 1}, "a_b": 2}', "the measurement 'a_b'"),
        ('{"": 1}', "empty node"),
        ('{"v": "\\ud800"}', "surrogate"),
        (json.dumps({str(key): 1 for key in range(10_001)}), "at most 10,000"),
        ('{"device": "root.other.d", "timestamp": 1, "measurements": ["a"], "values": [1]}', "not below --prefix"),
        ('{"device": "root.p.d", "timestamp": 1, "measurements": ["a"], "values": [1, 2]}', "1 values for each time"),
        ('m v="not closed', "v="),
    ],
    ids=lambda each: repr(each[:30]),
)
def test_a_bad_message_is_named_and_leaves_the_others_alone(payload, words):
    bad, *others = printed(message(payload), message('m v="x" 1700000000'), message('{"ts": 1700000000, "v": 1}'))
    assert bad.startswith("bad: ") and words in bad
    assert [f"root.p.m.v {THEN} TEXT x", f"root.p.hall.a.v {THEN} DOUBLE 1.0"] == others


@pytest.mark.parametrize("bad", ['{"ts": 5, "v": 2}', '{"": 2}', '{"v": "\\ud800"}'])
def test_a_bad_object_leaves_the_others_of_its_list_alone(bad):
    *points, verdict = printed(message(f'[{{"ts": 1700000000, "v": 1}}, {bad}, {{"v": 3}}]'))
    assert [f"root.p.hall.a.v {THEN} DOUBLE 1.0", f"root.p.hall.a.v {NOW} DOUBLE 3.0"] == points
    assert verdict.startswith("bad: ")


KEYS = st.sampled_from(["ts", "v", "device", "measurements", "values", "timestamp", "timestamps"]) | st.text(max_size=3)
ATOMS = st.none() | st.booleans() | st.integers() | st.floats() | st.text() | st.sampled_from(["root.p.d", "1e999"])
VALUES = st.recursive(ATOMS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(KEYS, inner), max_leaves=12)
PAYLOADS = VALUES.map(json.dumps) | st.binary() | st.text('m ,=v1.+-ei"\\\n%$')


@given(st.lists(st.builds(message, PAYLOADS, st.text("a/.`*\0", max_size=6)), max_size=4))
def test_every_message_gets_a_verdict(messages):
    assert len(printed(*messages)) >= len(messages)


@pytest.mark.parametrize(
    ("template", "topic", "device"),
    [
        ("", "hall/kiln-1", "root.p.hall.`kiln-1`"),
        ("", "/hall//a.b", "root.p.hall.`a.b`"),
        ("{2}", "tele/plug/SENSOR", "root.p.plug"),
        ("ulm/{3}_{1}/{4...}", "a/b/c/d/e", "root.p.ulm.c_a.d.e"),
    ],
)
def test_the_levels_of_a_topic_become_the_device(template, topic, device):
    assert [f"{device}.v {NOW} DOUBLE 1.0"] == printed(message('{"v": 1}', topic), template=Template(template))


def test_a_topic_without_a_level_of_the_template_is_bad():
    expected = ["bad: the topic has no level 3, which --template needs"]
    assert expected == printed(message("1"), template=Template("{3}"))


@pytest.mark.parametrize("text", ["{0}", "{name}", "{1"])
def test_a_wrong_template_is_refused(text):
    with pytest.raises(CommandRefused, match="second level"):
        Template(text)


def test_a_time_format_without_a_year_is_refused():
    with pytest.raises(CommandRefused, match="has no year"):
        Mapping("root.p", time_format="%d %b %H:%M")


@pytest.mark.parametrize("text", ["", "a/#/b", "a#", "a/b+"])
def test_a_wrong_filter_is_refused(text):
    with pytest.raises(CommandRefused, match="one whole level"):
        check_filter(text)


def test_a_shared_filter_without_its_group():
    assert ["hall/#", "hall/#"] == [without_share("$share/g/hall/#"), without_share("hall/#")]
