"""Regular lines are split by array operations. That gives the batches of the parser for any lines, or none."""

from unittest.mock import patch

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from iotdb_cluster.apps.line_protocol import parser
from iotdb_cluster.apps.line_protocol.parser import PRECISIONS, parse
from iotdb_cluster.types.precision import Precision
from tests.counting import calls_in

NOW_NS = 1_700_000_000 * 10**9
GREATEST = 2**63 - 1

HEADS = ["m", "cpu,host=a,core=0", "a=b", "m,t=Süd", "m,t=1e5", "$", "~,t=#"]
ODD_HEADS = [
    "",
    "#m",
    "!m",
    ",t=a",
    "m,",
    "m,t",
    "m,t=",
    "m,t=a,t=b",
    "m,t=a=b",
    "m\\ n",
    'm,t="',
    "ä",
    "\xa0#",
    "\udcff",
]
NAMES = ["a", "b", "s1", "0", "-", "größe", "#", "a.b", "\x7f"]
ODD_NAMES = ["", "a=b", "a,b", "a b", "a\\,b", "a\tb", '"', "\udcc3", "\udcfe"]
VALUES = [
    *(
        "0",
        "-0",
        "+3",
        "1.",
        ".5",
        "-.5e-3",
        "1E+3",
        "007",
        "0.1",
        "9007199254740993",
        "1" * 400,
        "0." + "0" * 400 + "1",
    ),
    *("1.7976931348623157e308", "1.7976931348623159e308", "4.9e-324", "2e-324", "1e999", "1e", "e1", ".", "-", "1.2.3"),
    *(
        "0i",
        "-0i",
        "007i",
        "+1i",
        "--1i",
        "1.5i",
        "1e3i",
        "i",
        "u",
        "-1u",
        "0x10i",
        "0X1i",
        "-0x1i",
        "0x10",
        "1_000",
        "١",
    ),
    *(f"{number}{suffix}" for number in (GREATEST, GREATEST + 1, -GREATEST - 1, -GREATEST - 2) for suffix in "iun"),
    *("t", "F", "true", "tRue", "NaN", "nan", "inf", "Infinity", "-Infinity", "5t", "5n", "word"),
]
ODD_VALUES = ["", "=", "1=2", "1,", '"a"', '"a b"', '"a\nb"', '"', "1\r", "1\\"]
LIMITS = [limit // unit for limit in (GREATEST, 5 * 10**18) for unit in set(PRECISIONS.values())]
ODD_TIMES = ["", "0", "007", "-1", "+1", "1.5", "1e3", "0x10", "1i", "1,2", "1=2", "1 2", "1 ", "1\r", "١", "9" * 31]


def usually(common, odd):
    """One odd part makes a whole batch irregular, so odd parts must be rare."""
    return st.integers(0, 29).flatmap(lambda number: st.sampled_from(odd) if number == 13 else common)


DECIMALS = st.floats(allow_nan=False, allow_infinity=False).map(repr)
INTEGERS = st.integers(-(2**64), 2**64).map("{}i".format)
FIELDS = st.builds(
    "{}={}".format,
    usually(st.sampled_from(NAMES), ODD_NAMES),
    usually(st.sampled_from(VALUES) | DECIMALS | INTEGERS, ODD_VALUES),
)
TIMES = st.integers(1, 2_000_000) | st.builds(int.__add__, st.sampled_from(sorted(LIMITS)), st.integers(-1, 1))
LINES = st.builds(
    "{} {} {}".format,
    usually(st.sampled_from(HEADS), ODD_HEADS),
    st.lists(FIELDS, min_size=1, max_size=3).map(",".join),
    usually(TIMES, ODD_TIMES),
)
ODD_LINES = ["", " ", "# a=1 5", "m", "m 5", "m  5", "m a=1", " m a=1 5", "m  a=1 5", "m a=1  5", "m a=1 5 m", "a=1 5"]
BODIES = st.builds(
    lambda lines, end: "\n".join(lines) + end,
    st.lists(usually(LINES, ODD_LINES), min_size=1, max_size=4),
    st.sampled_from(["\n", ""]),
)


def results(body, precision, cluster):
    """All that the batches of a body say. Values are compared by their bits, and fields in any order."""
    rows, refused, count = [], {}, 0
    for batch in parse(body.encode(errors="surrogateescape"), precision, NOW_NS, cluster):
        own, refused, count = batch.rows, refused | batch.refused, count + batch.line_count
        for number, head, time, shape, start in zip(
            batch.line_numbers, own.devices, own.times.tolist(), own.shape_of, own.starts, strict=True
        ):
            cells = zip(own.shapes[shape], own.numbers[start:].tolist(), strict=False)
            values = [
                (field, own.texts[bits] if field.data_type.name == "TEXT" else bits) for field, bits in cells if field
            ]
            rows.append((number, head, time, sorted(values)))
    return rows, refused, count


def assert_both_agree(body, precision="ns", cluster=Precision.NS):
    """Lines are split one by one or by arrays, and so are their values. Small bodies usually need no arrays."""
    with patch.object(parser, "FEW_VALUES", 0):
        with patch.object(parser, "regular_lines", lambda text: None):
            expected = results(body, precision, cluster)
        assert expected == results(body, precision, cluster), body
    assert expected == results(body, precision, cluster), body


@settings(max_examples=2 * settings.default.max_examples)
@given(BODIES, st.sampled_from(sorted(PRECISIONS)), st.sampled_from(Precision), st.sampled_from([1, 30, 1_000]))
@example('m a=1 5\nm a="x\nm a=2 6\n" 7\nm a=3 8\n', "s", Precision.MS, 1)
def test_any_body_gives_the_same_rows_and_refusals_with_and_without_arrays(body, precision, cluster, batch_characters):
    with patch.object(parser, "BATCH_CHARACTERS", batch_characters):
        assert_both_agree(body, precision, cluster)


def test_each_listed_part_means_the_same_with_and_without_arrays():
    lines = [
        *(f"{head} a=1 5" for head in HEADS + ODD_HEADS),
        *(f"m a=1,{name}=2i 5" for name in NAMES + ODD_NAMES),
        *(f"m a={value},b=2i 5" for value in VALUES + ODD_VALUES),
        *(f"m a=1 {time}" for time in ODD_TIMES),
        *ODD_LINES,
    ]
    for line in lines:
        assert_both_agree(f"{line}\nm a=0.5,b=1i 4\n")


@pytest.mark.parametrize("precision", ["ns", "us", "ms", "s", "h", "auto"])
def test_times_at_each_limit_mean_the_same_with_and_without_arrays(precision):
    for limit in LIMITS:
        for time in (limit - 1, limit, limit + 1):
            assert_both_agree(f"m a=1 {time}", precision)


@pytest.mark.parametrize("precision", ["ms", "auto"])
def test_more_regular_lines_need_no_more_calls(precision):
    def calls_for(count):
        lines = [f"m{at % 5},place=Süd{at} a{at % 5}=-1.5e3,b={at}i {1_600_000_000_000 + at}" for at in range(count)]
        body = "\n".join(lines).encode()
        assert [count] == [len(batch.rows) for batch in parse(body, precision, NOW_NS)]
        return calls_in(lambda: list(parse(body, precision, NOW_NS)))

    assert calls_for(100) == calls_for(500)
