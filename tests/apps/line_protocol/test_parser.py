"""Line protocol: valid lines as collectors write them, and invalid ones."""

import tracemalloc
from typing import Any, NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.apps.line_protocol import parser
from iotdb_cluster.apps.line_protocol.parser import Head, head_of, parse
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.paths import name_of
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType
from tests.counting import calls_in

NOW_MS = 1_700_000_000_000


class Line(NamedTuple):
    head: Head
    time: int
    fields: dict[str, Any]


def parsed(body: str | bytes, precision: str = "ms", **options: bool) -> tuple[dict[int, Line], dict[int, str]]:
    """The lines that have values, and the reasons for refusals, both by line number."""
    lines, refused = {}, {}
    for batch in parse(body if isinstance(body, bytes) else body.encode(), precision, NOW_MS * 1_000_000, **options):
        rows = batch.rows
        refused |= batch.refused
        for row, number in enumerate(batch.line_numbers):
            cells = zip(rows.shapes[rows.shape_of[row]], rows.numbers[rows.starts[row] :], strict=False)
            fields = {name_of(field.name): value_of(field, bits, rows.texts) for field, bits in cells if field}
            lines[number] = Line(head_of(rows.devices[row]), int(rows.times[row]), fields)
    return lines, refused


def value_of(field, bits, texts):
    if field.data_type is DataType.TEXT:
        return texts[bits].decode()
    if field.data_type is DataType.DOUBLE:
        return float(bits.view("f8"))
    return bool(bits) if field.data_type is DataType.BOOLEAN else int(bits)


def fields_by_line(body: str | bytes) -> tuple[dict[int, dict[str, Any]], set[int]]:
    lines, refused = parsed(body)
    return {number: line.fields for number, line in lines.items()}, set(refused)


def one(line: str, precision: str = "ns") -> Line:
    lines, refused = parsed(line, precision)
    assert ({1}, {}) == (set(lines), refused)
    return lines[1]


def why(line: str | bytes, precision: str = "ns") -> str:
    lines, refused = parsed(line, precision)
    assert ({}, {1}) == (lines, set(refused))
    return refused[1]


def test_a_line_has_a_measurement_tags_fields_and_a_time() -> None:
    line = one("cpu,host=a,core=0 usage=1.5,count=2i 1600000000123456789")
    assert (("cpu", ("core", "host"), ("0", "a")), 1_600_000_000_123, {"usage": 1.5, "count": 2}) == line


def test_lines_with_the_same_fields_share_a_shape_whatever_their_measurement_is() -> None:
    (batch,) = parse(b"m,a=x v=1,w=2 10\nn v=3.5,w=-4 20\n", "ms", 0)
    assert [0, 0] == batch.rows.shape_of.tolist()


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("1", 1.0),
        ("-1.5e-3", -0.0015),
        ("1.", 1.0),
        ("+2", 2.0),
        ("-7i", -7),
        ("9223372036854775807i", 2**63 - 1),
        ("7u", 7),
        ("0009223372036854775807i", 2**63 - 1),
        ("-9223372036854775808i", -(2**63)),
        ("1735689600000000t", 1_735_689_600_000),
        ("1735689600000000000n", 1_735_689_600_000),
        ("-Infinity", float("-inf")),
        ("t", True),
        ("True", True),
        ("FALSE", False),
        ('""', ""),
        (r'"a \"b\" \\ c, d=e"', r'a "b" \ c, d=e'),
        ('"two\nlines"', "two\nlines"),
        ('"°C"', "°C"),
    ],
)
def test_every_kind_of_value(text: str, value: object) -> None:
    found = one(f"m v={text} 1").fields["v"]
    assert (type(value), value) == (type(found), found)


@pytest.mark.parametrize(
    ("precision", "ms"),
    [
        ("ns", 0),
        ("n", 0),
        ("us", 5),
        ("u", 5),
        ("ms", 5_000),
        ("s", 5_000_000),
        ("m", 300_000_000),
        ("h", 18_000_000_000),
        ("nanosecond", 0),
        ("microsecond", 5),
        ("millisecond", 5_000),
        ("second", 5_000_000),
    ],
)
def test_every_precision(precision: str, ms: int) -> None:
    assert ms == one("m v=1 5000", precision).time


@pytest.mark.parametrize(
    ("time", "ms"),
    [
        (-1, -1_000),
        (4_999_999_999, 4_999_999_999_000),
        (5_000_000_000, 5_000_000_000),
        (4_999_999_999_999, 4_999_999_999_999),
        (5_000_000_000_000, 5_000_000_000),
        (4_999_999_999_999_999, 4_999_999_999_999),
        (5_000_000_000_000_000, 5_000_000_000),
    ],
)
def test_the_size_of_a_time_tells_its_unit_as_in_influxdb_3(time: int, ms: int) -> None:
    assert ms == one(f"m v=1 {time}", "auto").time


def test_a_line_without_a_time_is_from_now() -> None:
    assert NOW_MS == one("m v=1").time


def test_a_time_in_the_wrong_unit_is_refused_and_the_right_unit_named() -> None:
    reason = why("m v=1 1700000000000000", "s")
    assert ("precision=s" in reason, "looks like microseconds" in reason) == (True, True)


def test_backslashes_escape_commas_spaces_and_equals_signs_only() -> None:
    line = one(r"my\ cpu\,x,t\=a\ g=a\,b\c f\ 1\,\==1 5")
    assert (("my cpu,x", ("t=a g",), (r"a,b\c",)), {"f 1,=": 1.0}) == (line.head, line.fields)


def test_empty_lines_and_comments_are_skipped_and_windows_line_ends_accepted() -> None:
    assert ({3: {"v": 1}, 5: {"v": 2}}, set()) == fields_by_line(b"\n# a comment\nm v=1 5\r\n  \r\nm v=2 6\r\n")


def test_windows_line_ends_are_kept_in_texts_only() -> None:
    lines, refused = parsed(b'a v=1\r\nb\\ b v=2\r\nc v="x\r\ny"\r\nd v="z\r"\r\ne v=t\r')
    values = {line.head.measurement: line.fields["v"] for line in lines.values()}
    assert ({"a": 1.0, "b b": 2.0, "c": "x\r\ny", "d": "z\r", "e": True}, {}) == (values, refused)


def test_nan_is_a_gap_and_the_last_of_two_fields_with_one_name_counts() -> None:
    assert ({1: {"b": 2}, 3: {"a": 3}}, set()) == fields_by_line("m a=NaN,b=2\nm a=NaN\nm a=1,a=3")


def test_a_value_out_of_range_costs_only_its_field() -> None:
    lines, refused = parsed("m a=18446744073709551615u,b=2,c=1e999")
    assert {"b": 2} == lines[1].fields
    assert ("field 'a'" in refused[1], "field 'c'" in refused[1]) == (True, True)


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("m", "has no fields"),
        ("m,host=a", "has no fields"),
        (",host=a v=1", "does not begin with a measurement"),
        ("m,host= v=1", "a tag is ,key=value"),
        ("m,a=1,a=2 v=1", "has the tag 'a' twice"),
        ("m v", "a field is name=value"),
        ("m v=1,,w=2", "a field is name=value"),
        ("m a,5=1=2", "a field is name=value"),
        ("m v=", "a field is name=value"),
        ("m v=abc", "write strings in double quotes"),
        ("m v=nan", "write strings in double quotes"),
        ("m v=1\r2", "follows a value"),
        ('m s="a"v=1,w=2 1', "separate fields by commas"),
        ('m s="a"1', "follows a value"),
        ("m v=1=2", "separate fields by commas"),
        ("m w=1,v=-5u", "is not a value"),
        ("m w=1,v=+5i", "is not a value"),
        ("m v=1_000", "is not a value"),
        ("m v=1e999", "too large for a DOUBLE"),
        ("m v=9223372036854775808i", "beyond the range of INT64"),
        (f"m v={'9' * 10_000}i", "beyond the range of INT64"),
        ("m v=1 soon", "is not a time"),
        ("m v=1 1.5", "is not a time"),
        (f"m v=1 {'9' * 40}", "a whole number of 64 bits"),
        (f"m v=1 {'9' * 10_000}", "a whole number of 64 bits"),
        (b'm v="\xff"', "is not UTF-8"),
        ("m v=1 9223372036854775808", "centuries away"),
    ],
)
def test_a_line_that_can_never_be_written_is_refused_with_its_reason(line: str | bytes, reason: str) -> None:
    assert reason in why(line)


def test_one_bad_line_or_another_type_does_not_spoil_the_others() -> None:
    found = fields_by_line(b'm v=1 1\nm s="a",v=x 2\nm v=3i 3\nm v,w=4 4\noops\nm s="b" 5')
    assert ({1: {"v": 1}, 3: {"v": 3}, 6: {"s": "b"}}, {2, 4, 5}) == found


@pytest.mark.parametrize("batch_characters", [1, 12, 1_000])
def test_texts_may_contain_line_breaks_and_tags_may_contain_quotes(monkeypatch, batch_characters: int) -> None:
    monkeypatch.setattr(parser, "BATCH_CHARACTERS", batch_characters)
    lines, refused = parsed(b'm,t=5" v="a\nb" 1\nm,t="6" v="c",w="d\ne" 2\nm,t=7 v="f g" 3')
    found = {number: (*line.head.tag_values, line.fields) for number, line in lines.items()}
    assert {1: ('5"', {"v": "a\nb"}), 3: ('"6"', {"v": "c", "w": "d\ne"}), 5: ("7", {"v": "f g"})} == found
    assert {} == refused


def test_a_text_without_an_end_refuses_its_own_line_only() -> None:
    assert ({2: {"v": 2}, 3: {"w": "x"}}, {1}) == fields_by_line(b'm v="abc 1\nm v=2 2\nm w="x" 3')


@pytest.mark.parametrize(
    "line",
    [
        'm v="' + "a" * 5_000_000,
        "m," + "a" * 5_000_000,
        "m\\" * 2_000_000,
        "m v=" + "1" * 5_000_000,
        " " * 5_000_000 + "m",
    ],
    ids=["text", "tag", "backslashes", "number", "spaces"],
)
def test_a_line_of_megabytes_is_refused_without_a_call_for_each_character(line: str) -> None:
    assert calls_in(lambda: why(line)) < 1_000


@pytest.mark.parametrize("character", ' ,"')
def test_a_line_of_megabytes_takes_little_more_memory_than_its_text(character: str) -> None:
    line = f"m v=1{character * 5_000_000}x".encode()
    tracemalloc.start()
    try:
        why(line)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 6 * len(line)


def test_long_names_do_not_stay_in_the_caches(monkeypatch) -> None:
    monkeypatch.setattr(parser, "_HEADS", BoundedCache(100_000))
    heads = [f"m,t={number}{'x' * 20_000}" for number in range(10)]
    parsed("\n".join(f"{head} v=1" for head in heads))
    assert 0 < sum(parser._HEADS.get(head) is not None for head in heads) < 3


VALUES = [
    '"a"',
    '"b, c=d e"',
    '""',
    '"x"y',
    'x"y"',
    '"\\""',
    "1",
    "-2.5",
    "+3",
    "1e3",
    "4i",
    "-5i",
    "6u",
    "0x1i",
    "0X1i",
    "-0x1i",
    "-1u",
    "+1i",
    "NaN",
    "5t",
    "18446744073709551615u",
    "-",
    "i",
    "1e999",
    "nan",
    "t",
    "",
    "=",
    "\u0661",
]


@given(st.lists(st.tuples(*[st.sampled_from(VALUES)] * 2), min_size=1, max_size=6))
def test_lines_in_one_body_mean_the_same_as_single_lines(values: list[tuple[str, str]]) -> None:
    lines = [f"m a={a},b={b} 5" for a, b in values]
    together, refused = fields_by_line("\n".join(lines))
    for number, line in enumerate(lines, 1):
        alone, refused_alone = fields_by_line(line)
        assert (repr(alone.get(1)), bool(refused_alone)) == (repr(together.get(number)), number in refused)


TEXTS = st.text(st.characters(exclude_characters="\n\\", exclude_categories=["Cs"]), min_size=1, max_size=8)


def escaped(name: str) -> str:
    return name.replace(",", "\\,").replace(" ", "\\ ").replace("=", "\\=")


@pytest.mark.slow
@given(TEXTS.filter(lambda name: name[0] != "#" and not name[0].isspace()), TEXTS, TEXTS, TEXTS, st.text())
def test_every_name_and_text_comes_back_as_it_was_written(m: str, key: str, tag: str, name: str, text: str) -> None:
    value = text.replace("\\", "\\\\").replace('"', '\\"')
    line = one(f'{escaped(m)},{escaped(key)}={escaped(tag)} {escaped(name)}="{value}",n=1 5')
    assert ((m, (key,), (tag,)), {name: text} | {"n": 1.0}) == (line.head, line.fields)


@given(st.binary(max_size=200) | st.text('m,=v1 "\\i\n', max_size=60).map(str.encode))
def test_any_bytes_are_parsed_or_refused(body: bytes) -> None:
    for batch in parse(body, "ns", NOW_MS * 1_000_000):
        assert batch.line_count == len({*batch.line_numbers, *batch.refused})


@pytest.mark.parametrize("fields", ["v=1", ' v="not regular"'])
@pytest.mark.parametrize(
    ("time", "precision", "cluster", "fitting"),
    [
        (1_790_000_000, "ns", "ms", "s"),
        (1_790_000_000_000, "ns", "ms", "ms"),
        (1_790_000_000_000_000, "n", "ms", "us"),
        (1_790_000_000, "us", "ms", "s"),
        (1_790_000_000_123, "u", "ms", "ms"),
        (1_790_000_000_123, "ns", "us", "ms"),
        # The cluster keeps all digits of these.
        (1_790_000_000_123, "ns", "ns", None),
        (1_790_000_000, "ms", "ms", None),
        (1_790_000_000_000, "auto", "ms", None),
        # These are recent in no coarser unit.
        (1_000, "ns", "ms", None),
        (10**9, "ns", "ms", None),
        (3 * 10**9, "ns", "ms", None),
        (1_790_000_000_000_000, "us", "ms", None),
    ],
)
def test_a_recent_time_in_a_coarser_unit_is_refused(fields, time, precision, cluster, fitting) -> None:
    present = 1_800_000_000 * 10**9 // parser.PRECISIONS[precision]
    body = f"m {fields} {present}\nm {fields} {time}\n".encode()
    (batch,) = parse(body * 100, precision, 0, Precision(cluster), recent_ns=1_800_000_000 * 10**9)
    reason = f"the time {time} is in January 1970 with precision={precision}: set precision={fitting}"
    reason += ". If the times count from the start of a recording, begin it with a point at the time 0"
    assert (dict.fromkeys(range(2, 201, 2), reason) if fitting else {}) == batch.refused
    assert 200 == len(batch.rows) + len(batch.refused)


SECOND_NS = 10**9
NOW_NS = 1_800_000_000 * SECOND_NS


def refused_times(lines, fields="v=1", precision="ns"):
    """Parse lines that are pairs of a head and a time."""
    body = "".join(f"{head} {fields} {time}\n" for head, time in lines).encode()
    batches = list(parse(body, precision, NOW_NS, recent_ns=NOW_NS))
    refused = [lines[number - 1][1] for batch in batches for number in batch.refused]
    assert len(lines) == len(refused) + sum(len(batch.rows) for batch in batches)
    return refused


@pytest.mark.parametrize("fields", ["v=1", 'v="text"'])
@pytest.mark.parametrize(
    "times",
    [
        range(0, 3_600 * SECOND_NS, SECOND_NS),
        range(-SECOND_NS, 3 * SECOND_NS // 2, 10_000_123),
        range(1_500 * SECOND_NS, 2_000 * SECOND_NS, SECOND_NS),
        [0, 14 * 86_400 * SECOND_NS],
    ],
    ids=["an hour", "around a trigger", "a later part", "a fortnight"],
)
def test_elapsed_times_arrive_whole_although_a_batch_has_only_doubtful_ones(times, fields, monkeypatch):
    monkeypatch.setattr(parser, "BATCH_CHARACTERS", 4_000)
    assert [] == refused_times([("run", time) for time in times], fields)


def test_a_rare_event_belongs_to_the_recording_around_it():
    assert [] == refused_times([("run", 0), ("valve", 1_200 * SECOND_NS), ("run", 2_400 * SECOND_NS)])


def test_among_present_times_a_recording_excuses_only_its_own_lines():
    in_ms = NOW_NS // 10**6
    recording = [("run", seconds * SECOND_NS) for seconds in (0, 1_200, 2_400)]
    assert [in_ms] == refused_times([*recording, ("cpu", NOW_NS), ("oven", in_ms)])


@pytest.mark.parametrize("unset_ms", [0, 946_684_800_000], ids=["1970", "2000"])
def test_a_device_with_an_unset_clock_does_not_hide_a_forgotten_precision(unset_ms):
    in_ms = NOW_NS // 10**6
    assert [in_ms] == refused_times([("oven,id=1", unset_ms), ("oven,id=2", in_ms)])


def test_a_single_elapsed_time_is_left_to_the_node_if_it_keeps_all_digits():
    assert [1_200 * SECOND_NS] == refused_times([("run", 1_200 * SECOND_NS)])
    assert [] == refused_times([("run", 1_200_000)], precision="ms")


def as_questdb_sends(text, special):
    return "".join(f"\\{each}" if each in f"{special}\\\r\n" else each for each in text)


@given(st.lists(st.text('\\\n\r", =an#ä', min_size=1, max_size=5), min_size=3, max_size=3))
def test_the_tags_and_strings_of_questdb_arrive_unchanged(texts):
    first, last, string = texts
    head = f"m,a={as_questdb_sends(first, ', =')},b={as_questdb_sends(last, ', =')}"
    line = '{} s="{}",v=1 5\n'.format(head, as_questdb_sends(string, '"'))
    expected = Line(Head("m", ("a", "b"), (first, last)), 5, {"s": string, "v": 1.0})
    assert ({1: expected, 2: expected}, {}) == parsed(2 * line, is_of_questdb=True)


@pytest.mark.parametrize("fields", ["a\\\nb=1", "a\\\\b=1", "a=1\\\n2", 'a=1,b="\\\n'])
def test_an_escape_of_questdb_outside_tags_and_strings_refuses_only_its_line(fields):
    lines, refused = parsed(f"m {fields} 5\nm v=1 6", is_of_questdb=True)
    assert ({2}, {1}) == (set(lines), set(refused))
