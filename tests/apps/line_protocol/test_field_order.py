"""Telegraf writes the fields of each line in a random order, and other senders write only those that have changed."""

from random import Random

import pytest

from iotdb_cluster.apps.line_protocol.parser import parse
from iotdb_cluster.client.tables.mixed_rows import calls_of
from iotdb_cluster.columns.blocks import rows_of
from tests.counting import calls_in


def blocks_for(lines):
    (batch,) = parse("\n".join(lines).encode(), "ms", 0)
    (call,) = calls_of(batch.rows)
    return [each.block for each in call]


def test_lines_with_their_fields_in_another_order_share_a_block():
    (block,) = blocks_for(["m,dev=a y=2,x=1 5", "m,dev=b x=3,y=4 5"])
    columns = {name: column.values.tolist() for (name, _), column in rows_of(block).columns.items()}
    assert [("x", [1, 3]), ("y", [2, 4])] == list(columns.items())


def test_lines_that_agree_on_an_order_create_their_series_in_it():
    (block,) = blocks_for(["m,dev=a y=2,x=1 5", "m,dev=b y=4,x=3 5"])
    assert ["y", "x"] == [column.name for column in block.columns]


def test_each_table_of_a_request_keeps_the_order_of_its_own_lines():
    lines = [line for at in range(200) for line in (f"m,dev=d{at} y=2,x=1 5", f"n,dev=d{at} b=2,c=3,a=1 5")]
    assert [["b", "c", "a"], ["y", "x"]] == sorted([each.name for each in block.columns] for block in blocks_for(lines))


@pytest.mark.parametrize("fields", [10, 20], ids=["any order", "changed fields"])
def test_more_lines_that_differ_need_no_more_calls(fields):
    def calls_for(count):
        random = Random(count)
        lists = [",".join(f"s{field}=1.5" for field in random.sample(range(fields), 10)) for _ in range(count)]
        lines = [f"m,dev=d{at} {listed} 5" for at, listed in enumerate(lists)]
        assert 1 == len(blocks_for(lines))
        return calls_in(lambda: blocks_for(lines))

    assert calls_for(400) == calls_for(1_000)
