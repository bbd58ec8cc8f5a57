"""A small body means what the plain reference says, or is left to the parser for large bodies."""

import struct
from random import Random
from unittest.mock import patch

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from iotdb_cluster.apps.line_protocol import small_blocks, small_bodies
from iotdb_cluster.apps.line_protocol.parser import head_of, parse
from iotdb_cluster.apps.line_protocol.small_blocks import block_of_rows
from iotdb_cluster.apps.line_protocol.small_bodies import small_body
from iotdb_cluster.apps.line_protocol.values import LineRefused
from iotdb_cluster.client.tables.mixed_rows import calls_of
from iotdb_cluster.protocol.payloads.blocks import encode_block
from iotdb_cluster.protocol.payloads.plans import decode_plan
from iotdb_cluster.types.paths import name_of
from iotdb_cluster.types.precision import Precision
from tests.apps.line_protocol import test_regular_lines as large
from tests.apps.line_protocol.reference import reference_of
from tests.apps.line_protocol.test_regular_lines import NOW_NS, usually
from tests.storage.timeseries.timeseries_model import rows_in

NAMES = ["a", "b", "a1", "time", "a.b", "0", "größe", "#", "\x7f", "*", "a`b", "t"]
WORDS = ["t", "T", "true", "True", "TRUE", "f", "F", "false", "False", "FALSE"]
ODD_VALUES = [*large.VALUES, *large.ODD_VALUES, "1?", '0"', "TRUe", "tt", "1.5u", "1e5i", '"a"1', "1 2"]
VALUES = (
    st.floats(-1e15, 1e15).map(repr)
    | st.builds("{}{}".format, st.integers(-(10**18), 10**18), st.sampled_from(["i", "u", ""]))
    | st.sampled_from(WORDS)
    | large.STRINGS
)
FIELD_LISTS = st.dictionaries(
    usually(st.sampled_from(NAMES), [*large.NAMES, *large.ODD_NAMES, "a?"]),
    usually(VALUES, ODD_VALUES),
    min_size=1,
    max_size=3,
).map(lambda fields: ",".join(map("=".join, fields.items())))
TIMES = usually(
    st.integers(NOW_NS, NOW_NS + 9).map(" {}".format), ["", " 5", " " + "9" * 19, *map(" {}".format, large.ODD_TIMES)]
)
HEADS = usually(st.sampled_from([*large.HEADS, "m,t=true", "m,t=1"]), large.ODD_HEADS)


def bodies(times):
    lines = st.builds("{} {}{}{}".format, HEADS, FIELD_LISTS, times, usually(st.sampled_from(["", "\r"]), [" ", "\n"]))
    texts = st.lists(usually(lines, large.ODD_LINES), min_size=1, max_size=3).map("\n".join)
    return st.builds(str.__add__, texts, st.sampled_from(["", "\n"]))


def in_form_of_reference(body):
    """Raises `LineRefused` for a measurement or tags that no gateway would know as a device."""
    lines = {}
    for number, (head, own, values, time_ns) in enumerate(zip(*body[:4], strict=True), 1):
        measurement, keys, tags = head_of(head)
        cells = [(name_of(field.name), typed(field, value)) for field, value in zip(own.fields, values, strict=True)]
        lines[number] = (
            measurement,
            dict(zip(keys, tags, strict=True)),
            sorted(cells),
            time_ns if body.has_times else None,
        )
    return lines, set(), len(lines)


def typed(field, value):
    kind = field.data_type.name
    if kind == "DOUBLE":
        return kind, struct.unpack("q", struct.pack("d", value))[0]
    return kind, value.decode() if kind == "TEXT" else value


@settings(max_examples=300, deadline=None)
@given(bodies(TIMES) | bodies(st.just("")))
@example('m,t=0" a="x"')
@example('m a="x",b=0"')
@example('m\\="x" a=1')
@example("m a=1?")
@example("m a=-0u")
@example("m a=1,a=2")
@example(f"m a=1\nm a=1 {NOW_NS}")
def test_a_small_body_means_what_the_reference_says(text):
    data = text.encode(errors="surrogateescape")
    if (body := small_body(data, "ns", NOW_NS)) is not None:
        expected = reference_of(data, "ns", Precision.NS)
        try:
            assert expected == in_form_of_reference(body)
        except LineRefused:
            assert expected[1]


@pytest.mark.parametrize(
    ("text", "precision"),
    [
        ("m v=1", "ns"),
        ("m,k=a\\ b v=-1.5e-7,n=7u,on=t,off=FALSE 1700000000\r\n", "s"),
        ('system,host=a uptime_format=" 3 days,  1:07",note="a \\"b\\"" 1700000000000\nmem free=5i 1700000000', "auto"),
    ],
)
def test_ordinary_bodies_are_small(text, precision):
    assert reference_of(text.encode(), precision, Precision.NS) == in_form_of_reference(
        small_body(text.encode(), precision, NOW_NS)
    )


def block_for(lines):
    body = small_body("\n".join(lines).encode(), "ns", NOW_NS)
    rows = zip(body.heads, body.times_ns, body.fields, body.values, strict=True)
    return block_of_rows(sorted(rows, key=lambda row: row[0]))


def decoded_rows(block):
    return rows_in(decode_plan(encode_block("root", block)))


@pytest.mark.parametrize("values", [["1.5", "t", '"x"', '"a, ü"'], ["3i", "f"], ["1.5"]])
def test_both_ways_give_the_same_rows_and_the_same_order_of_columns(values):
    random = Random(1)
    for _ in range(100):
        lists = [[(name, random.choice(values)) for name in random.sample("abc", random.randint(1, 3))] for _ in "12"]
        lines = [
            f"root.{random.choice('de')} {','.join(map('='.join, random.choice(lists)))} {NOW_NS + number}"
            for number in range(random.randint(1, 3))
        ]
        (batch,) = parse("\n".join(lines).encode(), "ns", NOW_NS, Precision.NS)
        ((expected,),) = calls_of(batch.rows)
        block = block_for(lines)
        assert decoded_rows(expected.block) == decoded_rows(block), lines
        assert block.is_sparse or expected.block.heads == block.heads, lines


def test_a_series_with_both_types_of_number_is_left_to_the_arrays():
    assert block_for(["root.d v=1i", "root.d v=2.5"]) is None
    assert block_for(["root.d v=1i", "root.e v=2.5"]) is not None


def test_a_collector_that_shuffles_its_fields_and_lines_is_parsed_and_arranged_once():
    block_for(["cpu idle=1.5,user=2.5", 'system up=3i,since="today"'])
    with (
        patch.object(small_bodies, "_new_fields", side_effect=AssertionError),
        patch.object(small_blocks, "_new_sparse_form", side_effect=AssertionError),
    ):
        assert 2 == block_for(['system since="yesterday",up=40i', "cpu user=0.5,idle=7"]).rows
