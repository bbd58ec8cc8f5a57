"""A small body gives the blocks of the general parser, whichever layouts earlier bodies have left in the caches."""

from random import Random
from unittest.mock import patch

import pytest

from iotdb_cluster.apps.line_protocol import parser
from iotdb_cluster.client.tables import mixed_rows
from iotdb_cluster.protocol.payloads.blocks import encode_block
from iotdb_cluster.storage.columns import cell_layouts

VALUES = [
    "1.5",
    "-0",
    "7.",
    "2e3",
    "-Infinity",
    "3i",
    "-4i",
    "5u",
    f"{2**63 - 1}i",
    "6t",
    "t",
    "False",
    '"x"',
    '"a, b"',
]
UNWRITTEN = ["NaN", "1e999", f"{2**63}i", "word", "", "1=2"]


def sent_for(body):
    """The bytes of each block with the lines of its rows, and the refusals."""
    (batch,) = parser.parse(body.encode(), "ms", 0)
    parts = [part for call in mixed_rows.calls_of(batch.rows) for part in call]
    blocks = [(encode_block("root", part.block), [batch.line_numbers[row] for row in part.rows]) for part in parts]
    return blocks, batch.refused


def random_body(random, values):
    """There are so few devices and names that many bodies differ in only one part of their layout."""
    lines = []
    for _ in range(random.randint(1, 3)):
        names = random.sample(["a", "a1", "b\\,ü"], random.randint(1, 3))
        names += random.choices([[], ["a"], [""]], [50, 1, 1])[0]
        fields = [f"{name}={random.choice(values if random.random() < 0.98 else UNWRITTEN)}" for name in names]
        lines.append(f"m,host={random.choice('xy')} {','.join(fields)} {random.randrange(3)}")
    return "\n".join(lines)


@pytest.mark.parametrize("values", [VALUES, ["1.5", "2.5"], ["1.5", "3i"]], ids=["all types", "one type", "numbers"])
def test_random_small_bodies_give_the_blocks_of_the_general_parser(values):
    random = Random(1)
    bodies = [random_body(random, values) for _ in range(250)]
    with (
        patch.object(parser, "FEW_VALUES", 0),
        patch.object(mixed_rows, "SHARED_MAX_VALUES", 0),
        patch.object(cell_layouts, "SHARED_MAX_VALUES", 0),
    ):
        expected = {body: sent_for(body) for body in bodies}

    with patch.object(parser, "values_of", wraps=parser.values_of) as general:
        for body in bodies:
            assert expected[body] == sent_for(body), body

    assert 0 < general.call_count < len(bodies) / 4


def test_a_collector_that_shuffles_its_fields_is_arranged_once():
    sent_for('cpu,host=a idle=1.5,user=2.5 1\nsystem,host=a up=3i,since="today" 1')

    with patch.object(mixed_rows, "arranged", wraps=mixed_rows.arranged) as arranged:
        sent_for('cpu,host=a user=0.5,idle=7 2\nsystem,host=a since="yesterday",up=40i 2')

    assert 0 == arranged.call_count
