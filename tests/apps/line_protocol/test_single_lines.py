"""A single line gives the same rows without the general parser, or is left to it."""

from random import Random

import pytest

from iotdb_cluster.apps.line_protocol.parser import parse
from iotdb_cluster.apps.line_protocol.single_lines import DeviceLine, blocks_of_lines, single_line
from iotdb_cluster.client.tables.mixed_rows import calls_of
from iotdb_cluster.protocol.payloads.blocks import encode_block
from iotdb_cluster.protocol.payloads.plans import decode_plan
from iotdb_cluster.types.precision import Precision
from tests.storage.timeseries.timeseries_model import rows_in

NOW_NS = 1_700_000_000_123_456_789
HEADS = ["m", "m,k=v", "größe,k=ü", "#m", "m,k=a\\ b", 'm"']
NAMES = ["a", "b", "time", "a.b", "a-1", "1", "größe", "a\\ b", "a b", ""]
VALUES = [
    "1",
    "-0",
    "2.5",
    "1.",
    "-0.0",
    "7i",
    "-7i",
    "9" * 18 + "i",
    "9" * 19 + "i",
    "9" * 30,
    "1e3",
    "t",
    "7u",
    "-",
    "",
]
TIMES = ["", " 1700000000", " 1700000000123", " 1700000000123456789", " 5", " -5", " " + "9" * 19, "  1700000000", " "]
ENDS = ["", "", "\n", "\r\n", "\r", "\n\n", " "]


def random_body(random):
    def mostly_first(choices, count):
        return random.choice(choices[:count] if random.random() < 0.8 else choices)

    fields = ",".join(f"{mostly_first(NAMES, 7)}={mostly_first(VALUES, 8)}" for _ in range(random.randint(1, 3)))
    return f"{mostly_first(HEADS, 3)} {fields}{mostly_first(TIMES, 4)}{mostly_first(ENDS, 4)}".encode()


@pytest.mark.parametrize("cluster", Precision)
@pytest.mark.parametrize("precision", ["ns", "ms", "s", "auto"])
def test_a_line_becomes_the_block_that_the_parser_and_the_client_make(precision, cluster):
    random, taken = Random(f"{precision} {cluster}"), 0
    for body in [random_body(random) for _ in range(400)]:
        if (line := single_line(body, precision, NOW_NS)) is None:
            continue
        taken += 1
        (batch,) = parse(body, precision, NOW_NS, cluster, recent_ns=NOW_NS)
        ((expected,),) = calls_of(batch.rows)
        (block,), _ = blocks_of_lines([DeviceLine(line.head, line)], cluster)
        assert ({}, encode_block("root", expected.block)) == (batch.refused, encode_block("root", block)), body
    assert taken > 40


def test_lines_share_a_block_if_they_have_the_same_fields_and_keep_their_order_in_it():
    sent = [("e", "a=1"), ("d", "a=2i,b=3"), ("d", "a=4"), ("e", "a=5")]
    lines = [DeviceLine(f"root.p.{name}", single_line(f"m {fields}".encode(), "ns", NOW_NS)) for name, fields in sent]

    blocks, positions = blocks_of_lines(lines, Precision.MS)

    rows = [row for block in blocks for row in rows_in(decode_plan(encode_block("root", block)))]
    assert [1, 2, 0, 3] == positions
    assert [("d", [2, 3]), ("d", [4]), ("e", [1]), ("e", [5])] == [(row[0][-1], [*row[2].values()]) for row in rows]
