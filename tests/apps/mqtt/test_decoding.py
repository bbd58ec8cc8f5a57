"""What each kind of message becomes, as `--dry-run` prints it."""

import json
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.apps.mqtt.decoder import Decoder
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.message import PAYLOAD_MAX_BYTES
from iotdb_cluster.apps.mqtt.remarks import About
from iotdb_cluster.apps.mqtt.times import checked_time_format
from iotdb_cluster.apps.mqtt.topics import Template, check_filter, without_covered, without_share
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.precision import Precision
from tests.apps.mqtt.messages import NOW, NOW_NS, THEN, message, notices, printed


def times_of(decoder, *messages):
    decoded = decoder.decode(messages)
    assert {} == decoded.remarks.refused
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
        ('"none"', ["nothing: it has no value"]),
        ('{"v": "unavailable", "w": "", "x": 1}', [f"root.p.hall.a.x {NOW} DOUBLE 1.0"]),
        (
            '{"a": nan, "b": -nan, "c": -inf, "s": "nan inf"}',
            [f"root.p.hall.a.c {NOW} DOUBLE -inf", f"root.p.hall.a.s {NOW} TEXT nan inf"],
        ),
        ("21.5\0", [f"root.p.hall.a {NOW} DOUBLE 21.5"]),
        ("[1, 2]", [f"root.p.hall.a {NOW} TEXT [1, 2]"]),
        ("temp=21.5 hum=40", [f"root.p.hall.a {NOW} TEXT temp=21.5 hum=40"]),
        ("temp=21.5,hum=40 bat=3", [f"root.p.hall.a {NOW} TEXT temp=21.5,hum=40 bat=3"]),
        ("Wifi state=failed", [f"root.p.hall.a {NOW} TEXT Wifi state=failed"]),
        ("Error code=5 at boot", [f"root.p.hall.a {NOW} TEXT Error code=5 at boot"]),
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
            '[{"device":"root.p.d","timestamps":[1700000000000,1700000000001],"measurements":["a"],"values":[[1],[2]]}]',
            [f"root.p.d.a {THEN} DOUBLE 1.0", "root.p.d.a 2023-11-14T22:13:20.001Z DOUBLE 2.0"],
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
    + ["2023-11-14T22:13:20Z", "2023-11-14T23:13:20+01:00", "2023-11-14 23:13:20"]
    + ["20231114231320", 20231114231320, "20231114T221320Z"],
)
def test_times(time):
    other = message('{"ts": "2023-11-14T22:13:20Z", "v": 1}')
    found = printed(message(json.dumps({"time": time, "v": 1})), other, zone=ZoneInfo("Europe/Berlin"))
    assert 2 * [f"root.p.hall.a.v {THEN} DOUBLE 1.0"] == found


@pytest.mark.parametrize("kind", [int, str])
@pytest.mark.parametrize(
    ("digits", "time_ms"), [(202311142213, 0), (20231114221320123, 20_123), (20231114221359999, 59_999)]
)
def test_a_date_in_digits_keeps_all_of_them(kind, digits, time_ms):
    sent = message(json.dumps({"time": kind(digits), "v": 1}))
    assert [1_699_999_980_000 + time_ms] == times_of(Decoder(Mapping("root.p"), Precision.MS), sent)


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
def test_arrival_times_rise_strictly_even_if_the_clock_goes_back_by_seconds(payload):
    decoder, now_ms = Decoder(Mapping("root.p"), Precision.MS), NOW_NS // 10**6
    assert [now_ms, now_ms + 1] == times_of(decoder, message(payload), message(payload))
    assert [now_ms + 2] == times_of(decoder, message(payload, at_ns=NOW_NS - 5 * 10**9))
    assert [now_ms + 9] == times_of(decoder, message(payload, at_ns=NOW_NS + 9 * 10**6))


@pytest.mark.parametrize("payload", ["1", '{"v": 1}', "m v=1"])
@pytest.mark.parametrize("batch_size", [1, 4])
def test_arrival_times_follow_a_corrected_clock(payload, batch_size):
    decoder = Decoder(Mapping("root.p"), Precision.MS)
    sent = [message(payload, at_ns=NOW_NS + seconds * 10**9) for seconds in (1, 3_601, 2, 62)]
    times = [time for at in range(0, 4, batch_size) for time in times_of(decoder, *sent[at : at + batch_size])]
    assert [each.arrived_ns // 10**6 for each in sent] == times
    (notice,) = notices(*sent)
    assert "was set back by 59 minutes 59 seconds" in notice


def test_a_long_batch_of_mixed_formats_is_no_step_of_the_clock():
    sent = [message("m v=1"), message("1", at_ns=NOW_NS + 60 * 10**9)]
    times = times_of(Decoder(Mapping("root.p"), Precision.MS), *sent)
    assert ([each.arrived_ns // 10**6 for each in sent], []) == (sorted(times), notices(*sent))


def test_a_machine_that_boots_in_1970_keeps_the_times_of_its_devices():
    sent = message('{"ts": 1700000000, "v": 1}', at_ns=40 * 10**9)
    assert [f"root.p.hall.a.v {THEN} DOUBLE 1.0"] == printed(sent)
    (notice,) = notices(sent)
    assert "the clock of this machine is not set" in notice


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
        ("[" * 100_000, "is not JSON"),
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


@pytest.mark.parametrize("bad", ["5", '{"": 2}', '{"v": "\\ud800"}'])
def test_a_bad_object_leaves_the_others_of_its_list_alone(bad):
    *points, verdict = printed(message(f'[{{"ts": 1700000000, "v": 1}}, {bad}, {{"v": 3}}]'))
    assert [f"root.p.hall.a.v {THEN} DOUBLE 1.0", f"root.p.hall.a.v {NOW} DOUBLE 3.0"] == points
    assert verdict.startswith("bad: ")


@pytest.mark.parametrize(
    ("payload", "words"),
    [
        ('{"": 2, "a_b": 1}', "empty node"),
        ('{"s": "\\ud800", "a_b": 1}', "surrogate"),
        ('{"a": {"b": 1}, "a_b": 2}', "the measurement 'a_b'"),
        ('{"a_b": 2, "a_b": 1}', "the key 'a_b' twice"),
    ],
)
def test_a_bad_key_leaves_the_others_of_its_object_alone(payload, words):
    point, verdict = printed(message(payload))
    assert f"root.p.hall.a.a_b {NOW} DOUBLE 1.0" == point
    assert verdict.startswith("bad: ") and words in verdict


@pytest.mark.parametrize(
    ("payload", "words"),
    [
        ('{"Time": "1970-01-01T00:00:13", "v": 1}', "1970-01-01T00:00:13.000Z is unlikely"),
        ('{"Time": "2000-01-01T00:00:13", "v": 1}', "--any-time"),
        ('{"time": 186400123, "v": 1}', "1975"),
        ('{"timestamp": 2463457000, "v": 1}', "2048"),
        ('{"ts": 86400, "v": 1}', "--time-key"),
        ('{"ts": "01/02/2024", "v": 1}', "--time-format"),
        ('{"ts": "2024-02-30T10:00:00Z", "v": 1}', "cannot be read"),
        ('{"ts": 1e300, "v": 1}', "cannot be read"),
        ('{"device": "root.p.hall.a", "timestamp": 0, "measurements": ["v"], "values": [1]}', "1970"),
        ("hall,k=a v=1 13", "1970"),
    ],
)
def test_a_time_that_cannot_be_right_gives_way_to_the_arrival(payload, words):
    assert [f"root.p.hall.a.v {NOW} DOUBLE 1.0"] == printed(message(payload))
    (notice,) = notices(message(payload))
    assert words in notice
    assert ["nothing: it is retained, and has no time"] == printed(message(payload, is_retained=True))


def test_an_option_keeps_any_time():
    sent, options = message('{"ts": 13, "v": 1}'), {"time_format": "s", "takes_any_time": True}
    assert ["root.p.hall.a.v 1970-01-01T00:00:13.000Z DOUBLE 1.0"] == printed(sent, **options)
    assert [] == notices(sent, **options)


def test_a_time_that_is_some_hours_ahead_is_kept_with_a_notice():
    sent = message('{"ts": "2027-01-15T10:00:00", "v": 1}')
    assert ["root.p.hall.a.v 2027-01-15T10:00:00.000Z DOUBLE 1.0"] == printed(sent)
    assert "--time-zone" in notices(sent)[0]


@pytest.mark.parametrize("key", ["params.ts", "params_ts"])
def test_the_key_of_the_time_may_be_an_inner_one(key):
    sent = message('{"params": {"ts": 1700000000.0, "v": 1}}')
    assert [f"root.p.hall.a.params_v {THEN} DOUBLE 1.0"] == printed(sent, time_keys=[key])


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"time_keys": ["at"]}, "--time-key 'at'"),
        ({"device_keys": ["id"]}, "--device-key 'id'"),
        ({"measurement_key": "tag"}, "--measurement-key 'tag'"),
    ],
)
def test_a_missing_key_is_reported_and_costs_no_value(options, words):
    assert [f"root.p.hall.a.v {NOW} DOUBLE 1.0"] == printed(message('{"v": 1}'), **options)
    assert words in notices(message('{"v": 1}'), **options)[0]


def test_an_empty_time_key_asks_for_the_arrival():
    assert [f"root.p.hall.a.time {NOW} DOUBLE 35.0"] == printed(message('{"time": 35}'), time_keys=[""])
    assert [] == notices(message('{"time": 35}'), time_keys=[""])


TAGS = '[{"id": "speed", "v": 7, "ts": 1700000000}, {"id": "load", "v": 3, "ts": 1700000000}]'


@pytest.mark.parametrize(
    ("payload", "options", "expected"),
    [
        (TAGS, {"device_keys": ["id"]}, [f"a.speed.v {THEN} DOUBLE 7.0", f"a.load.v {THEN} DOUBLE 3.0"]),
        (TAGS, {"measurement_key": "id"}, [f"a.speed {THEN} DOUBLE 7.0", f"a.load {THEN} DOUBLE 3.0"]),
        ('{"from": {"id": 5}, "t": 1}', {"device_keys": ["from.id"]}, [f"a.`5`.t {NOW} DOUBLE 1.0"]),
        (
            '{"dev": "x", "ts": 1700000000, "bat": 3, "data": [{"t": 1}, {"ts": 1800000000, "t": 2}]}',
            {"row_keys": ["data"], "device_keys": ["dev"]},
            [f"a.x.bat {THEN} DOUBLE 3.0", f"a.x.t {THEN} DOUBLE 1.0", f"a.x.t {NOW} DOUBLE 2.0"],
        ),
        (
            '{"p": [18, null, 22], "gw": [{"rssi": -7}]}',
            {"splits_lists": True},
            [f"a.p_0 {NOW} DOUBLE 18.0", f"a.p_2 {NOW} DOUBLE 22.0", f"a.gw_0_rssi {NOW} DOUBLE -7.0"],
        ),
        ("[1, 2]", {"splits_lists": True}, [f"a_0 {NOW} DOUBLE 1.0", f"a_1 {NOW} DOUBLE 2.0"]),
        (str(33 * [1]), {"splits_lists": True}, [f"a {NOW} TEXT {33 * [1]}"]),
        (
            'ts=1700000000 t=21.5,s="a b";on=true',
            {"splits_strings": True},
            [f"a.t {THEN} DOUBLE 21.5", f"a.s {THEN} TEXT a b", f"a.on {THEN} BOOLEAN true"],
        ),
        ("Battery level=85", {"reads_line_protocol": False}, [f"a {NOW} TEXT Battery level=85"]),
        (
            '{"volt": "236,8 V", "id": "007"}',
            {"numeric_names": ["v*"]},
            [f"a.volt {NOW} DOUBLE 236.8", f"a.id {NOW} TEXT 007"],
        ),
    ],
)
def test_options(payload, options, expected):
    assert [f"root.p.hall.{each}" for each in expected] == printed(message(payload), **options)


@pytest.mark.parametrize(
    ("payload", "option"),
    [
        ('{"volt": "236.8"}', "--numeric 'volt'"),
        ("21,5", "--numeric 'a'"),
        ("21.5 °C", "--numeric 'a'"),
        ('{"p": [18, 20]}', "--split-lists"),
        ('{"in": {"data": [{"t": 1}]}}', "--rows 'in_data'"),
        ("temp=21.5 hum=40", "--split-strings"),
    ],
)
def test_numbers_that_stay_in_a_string_get_a_notice_with_the_option(payload, option):
    (notice,) = notices(message(payload))
    assert option in notice


def test_a_message_with_several_readings_for_one_time_gets_a_notice_with_the_option():
    assert any("move to free timestamps" in each and "--device-key" in each for each in notices(message(TAGS)))
    assert not any(line.startswith("bad: ") for line in printed(message(TAGS)))


def test_a_message_with_the_time_of_the_one_before_it_gets_a_notice_unless_it_is_equal():
    decoder = Decoder(Mapping("root.p"), Precision.MS)
    sent = [message(json.dumps({"ts": 1700000000, "id": number})) for number in (5, 5, 9)]
    found = [list(decoder.decode([each]).remarks.notices) for each in sent]
    assert [[], [], [(About.SAME_TIME, "root.p.hall.a")]] == found


KEYS = st.sampled_from(["ts", "v", "device", "measurements", "values", "timestamp", "timestamps"]) | st.text(max_size=3)
ATOMS = st.none() | st.booleans() | st.integers() | st.floats() | st.text() | st.sampled_from(["root.p.d", "1e999"])
VALUES = st.recursive(ATOMS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(KEYS, inner), max_leaves=12)
PAYLOADS = VALUES.map(json.dumps) | st.binary() | st.text('m ,=v1.+-ei"\\\n%$')
OPTIONS = st.fixed_dictionaries(
    {},
    optional={
        "device_keys": st.lists(KEYS, max_size=2),
        "measurement_key": KEYS,
        "row_keys": st.lists(KEYS, max_size=2),
        "numeric_names": st.just(["*"]),
        "splits_lists": st.booleans(),
        "splits_strings": st.booleans(),
        "takes_any_time": st.booleans(),
        "time_format": st.sampled_from(["s", "ns", "dmy", "excel", "%Y %j"]),
        "zone": st.just(ZoneInfo("Europe/Berlin")),
    },
)


@given(st.lists(st.builds(message, PAYLOADS, st.text("a/.`*\0", max_size=6)), max_size=4), OPTIONS)
def test_every_message_gets_a_verdict(messages, options):
    assert len(printed(*messages, **options)) >= len(messages)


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


def test_a_time_format_may_give_the_digits_of_the_fraction():
    sent, options = message('{"ts": "20240314 13000500", "v": 1}'), {"takes_any_time": True}
    padded = printed(message('{"ts": "2024-03-14T01:30:00.500", "v": 1}'), **options)
    assert padded == printed(sent, time_format="%Y%m%d %H%M%S%3f", **options)


def test_a_time_format_without_a_year_is_refused():
    with pytest.raises(CommandRefused, match="has no year"):
        checked_time_format("%d %b %H:%M")


def test_a_time_format_with_short_codes_keeps_the_afternoon():
    sent = message('{"ts": "11/14/2023 10:13:20 PM", "v": 1}')
    expected = printed(message('{"ts": "2023-11-14T22:13:20Z", "v": 1}'))
    assert expected == printed(sent, time_format=checked_time_format("%m/%d/%Y %T %p"))


@pytest.mark.parametrize("text", ["", "a/#/b", "a#", "a/b+"])
def test_a_wrong_filter_is_refused(text):
    with pytest.raises(CommandRefused, match="one whole level"):
        check_filter(text)


def test_a_shared_filter_without_its_group():
    assert ["hall/#", "hall/#"] == [without_share("$share/g/hall/#"), without_share("hall/#")]


@pytest.mark.parametrize(
    ("filters", "kept"),
    [
        (["a/+/t", "a/#", "a", "a/#"], ["a/#"]),
        (["a/+", "a/b", "a/b/c", "+/b"], ["a/+", "a/b/c", "+/b"]),
        (["a/+", "a/#"], ["a/#"]),
        (["#", "$SYS/load", "$share/g/a"], ["#", "$SYS/load", "$share/g/a"]),
    ],
)
def test_a_filter_that_another_one_covers_is_left_out(filters, kept):
    assert kept == without_covered(filters)


@pytest.mark.parametrize("payload", ["21.5", '{"v": 1}', "m v=1"])
def test_skipped_retained_messages_get_one_notice(payload):
    (notice,) = notices(*(message(payload, f"hall/{number}", is_retained=True) for number in range(100)))
    assert "retained messages without a time are skipped" in notice


@pytest.mark.parametrize(("key", "time"), [("timestamp_ms", 1700000000000), ("received_at", THEN), ("eventTime", THEN)])
def test_a_key_that_looks_like_the_time_gets_a_notice(key, time):
    sent = message(json.dumps({key: time, "uptime": 1700000000, "cycle_time": 12}))
    (notice,) = notices(sent)
    assert f"--time-key '{key}'" in notice
    assert [] == notices(sent, time_keys=[key])
