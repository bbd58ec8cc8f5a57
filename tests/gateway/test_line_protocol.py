"""Line protocol: valid lines as collectors write them, and invalid ones."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.gateway.line_protocol import Points, parse
from tests.counting import calls_in

NOW_MS = 1_700_000_000_000


def fields_of(points: Points) -> dict[str, list[Any]]:
    return {name: values if isinstance(values, list) else values.tolist() for name, values in points.fields.items()}


def one(line: str, precision: str = "ns") -> Points:
    parsed = parse(line.encode(), precision, NOW_MS * 1_000_000)
    assert {} == parsed.refused
    (points,) = parsed.points
    return points


def why(line: str | bytes) -> str:
    parsed = parse(line if isinstance(line, bytes) else line.encode(), "ns", NOW_MS * 1_000_000)
    assert [] == parsed.points
    ((number, reason),) = parsed.refused.items()
    assert 1 == number
    return reason


def test_a_line_has_a_measurement_tags_fields_and_a_time() -> None:
    points = one("cpu,host=a,core=0 usage=1.5,count=2i 1600000000123456789")
    assert ("cpu", ("core", "host"), [("0", "a")]) == (points.measurement, points.tag_keys, points.tag_values)
    assert [1_600_000_000_123] == points.times.tolist()
    assert {"usage": [1.5], "count": [2]} == fields_of(points)


def test_lines_of_one_kind_become_columns() -> None:
    parsed = parse(b"m,a=x v=1,w=2 10\nm,a=y v=3,w=4 20\nm,a=x w=5 30\n", "ms", NOW_MS * 1_000_000)
    together, alone = parsed.points
    assert [("x",), ("y",)] == together.tag_values
    assert {"v": [1.0, 3.0], "w": [2.0, 4.0]} == fields_of(together)
    assert ([3], {"w": [5.0]}) == (alone.line_numbers, fields_of(alone))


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
    ((found,),) = fields_of(one(f"m v={text} 1")).values()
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
    assert [ms] == one("m v=1 5000", precision).times.tolist()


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
    assert [ms] == one(f"m v=1 {time}", "auto").times.tolist()


def test_a_line_without_a_time_is_from_now() -> None:
    assert [NOW_MS] == one("m v=1").times.tolist()


def test_backslashes_escape_commas_spaces_and_equals_signs_only() -> None:
    points = one(r"my\ cpu\,x,t\=a\ g=a\,b\c f\ 1=1 5")
    assert ("my cpu,x", ("t=a g",), [(r"a,b\c",)]) == (points.measurement, points.tag_keys, points.tag_values)
    assert ["f 1"] == list(points.fields)


def test_empty_lines_and_comments_are_skipped_and_windows_line_ends_accepted() -> None:
    parsed = parse(b"\n# a comment\nm v=1 5\r\n  \r\nm v=2 6\r\n", "ms", NOW_MS * 1_000_000)
    assert ([[3, 5]], {}) == ([points.line_numbers for points in parsed.points], parsed.refused)


def test_windows_line_ends_are_kept_in_texts_only() -> None:
    parsed = parse(b'a v=1\r\nb\\ b v=2\r\nc v="x\r\ny"\r\nd v="z\r"\r\ne v=t\r', "ms", NOW_MS * 1_000_000)
    assert {} == parsed.refused
    values = {points.measurement: fields_of(points)["v"] for points in parsed.points}
    assert {"a": [1.0], "b b": [2.0], "c": ["x\r\ny"], "d": ["z\r"], "e": [True]} == values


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
        ("m v=abc", "write texts in double quotes"),
        ("m v=nan", "write texts in double quotes"),
        ("m v=1\r2", "is not a time"),
        ("m v=1_000", "is not a number"),
        ("m v=1e999", "too large for a DOUBLE"),
        ("m v=9223372036854775808i", "does not fit into 64 bits"),
        (f"m v={'9' * 10_000}i", "does not fit into 64 bits"),
        ("m v=1 soon", "is not a time"),
        ("m v=1 1.5", "is not a time"),
        (f"m v=1 {'9' * 40}", "does not fit into 64 bits"),
        (f"m v=1 {'9' * 10_000}", "does not fit into 64 bits"),
        (b'm v="\xff"', "is not UTF-8"),
    ],
)
def test_a_line_that_can_never_be_written_is_refused_with_its_reason(line: str | bytes, reason: str) -> None:
    assert reason in why(line)


def test_one_bad_line_or_another_type_does_not_spoil_the_others() -> None:
    parsed = parse(b"m v=1 1\nm v=x 2\nm v=3i 3\nm v=4 4\noops\nm v=5 5", "ms", NOW_MS * 1_000_000)
    assert {2, 5} == set(parsed.refused)
    assert {(1, 4, 6): [1.0, 4.0, 5.0], (3,): [3]} == {
        tuple(points.line_numbers): fields_of(points)["v"] for points in parsed.points
    }


def test_texts_may_contain_line_breaks_and_tags_may_contain_quotes() -> None:
    parsed = parse(b'm,t=5" v="a\nb" 1\nm,t="6" v="c",w="d\ne" 2\nm,t=7 v="f g" 3', "ms", NOW_MS * 1_000_000)
    assert {} == parsed.refused
    found = {points.tag_values[0][0]: fields_of(points) for points in parsed.points}
    assert {'5"': {"v": ["a\nb"]}, '"6"': {"v": ["c"], "w": ["d\ne"]}, "7": {"v": ["f g"]}} == found


def test_a_text_without_an_end_refuses_its_own_line_only() -> None:
    parsed = parse(b'm v="abc 1\nm v=2 2\nm w="x" 3', "ms", NOW_MS * 1_000_000)
    assert ({1}, [2, 3]) == (set(parsed.refused), [points.line_numbers[0] for points in parsed.points])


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
    def found(lines: dict[int, str]) -> dict[int, Any]:
        parsed = parse("\n".join(lines.values()).encode(), "ms", NOW_MS * 1_000_000)
        numbers = list(lines)
        written = {
            numbers[number - 1]: {name: column[row] for name, column in fields_of(points).items()}
            for points in parsed.points
            for row, number in enumerate(points.line_numbers)
        }
        return written | dict.fromkeys([numbers[number - 1] for number in parsed.refused])

    lines = {number: f"m a={a},b={b} 5" for number, (a, b) in enumerate(values)}
    alone = {number: row for number, line in lines.items() for row in [found({number: line})[number]]}
    assert repr(sorted(alone.items())) == repr(sorted(found(lines).items()))


TEXTS = st.text(st.characters(exclude_characters="\n\\", exclude_categories=["Cs"]), min_size=1, max_size=8)


def escaped(name: str) -> str:
    return name.replace(",", "\\,").replace(" ", "\\ ").replace("=", "\\=")


@given(TEXTS.filter(lambda name: name[0] != "#" and not name[0].isspace()), TEXTS, TEXTS, TEXTS, st.text())
def test_every_name_and_text_comes_back_as_it_was_written(m: str, key: str, tag: str, name: str, text: str) -> None:
    value = text.replace("\\", "\\\\").replace('"', '\\"')
    points = one(f'{escaped(m)},{escaped(key)}={escaped(tag)} {escaped(name)}="{value}",n=1 5')
    assert (m, (key,), [(tag,)]) == (points.measurement, points.tag_keys, points.tag_values)
    assert {name: [text], "n": [1.0]} | ({"n": [1.0]} if name == "n" else {}) == fields_of(points)


@given(st.binary(max_size=200) | st.text('m,=v1 "\\i\n', max_size=60).map(str.encode))
def test_any_bytes_are_parsed_or_refused(body: bytes) -> None:
    parsed = parse(body, "ns", NOW_MS * 1_000_000)
    written = [number for points in parsed.points for number in points.line_numbers]
    assert parsed.line_count == len(written) + len(parsed.refused)
    assert not set(written) & set(parsed.refused)
