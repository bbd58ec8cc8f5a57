"""Telegraf writes the fields of each line in a random order, and other senders write only those that have changed."""

from random import Random
from unittest.mock import patch

import pytest

from iotdb_cluster.apps.line_protocol.parser import parse
from iotdb_cluster.client.tables import mixed_rows
from iotdb_cluster.client.tables.mixed_rows import calls_of
from iotdb_cluster.protocol.payloads.blocks import encode_block
from iotdb_cluster.storage.columns.blocks import rows_of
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


def test_a_collector_that_shuffles_its_fields_is_arranged_once():
    blocks_for(["cpu,host=a idle=1.5,user=2.5 1", 'system,host=a up=3i,since="today" 1'])
    with patch.object(mixed_rows, "arranged", wraps=mixed_rows.arranged) as arranged:
        blocks_for(["cpu,host=a user=0.5,idle=7 2", 'system,host=a since="yesterday",up=40i 2'])
    assert 0 == arranged.call_count


@pytest.mark.parametrize("values", [["1.5", "3i", "t", "6t", '"x"', '"a, b"'], ["1.5", "2.5"], ["1.5", "3i"]])
def test_the_arrangements_of_earlier_bodies_do_not_change_the_blocks_of_a_later_one(values):
    random = Random(1)

    def random_line():
        """There are so few devices and names that many bodies differ in only one part of their layout."""
        names = random.sample(["a", "a1", "b\\,ü"], random.randint(1, 3))
        fields = ",".join(f"{name}={random.choice(values)}" for name in names)
        return f"m,host={random.choice('xy')} {fields} {random.randrange(3)}"

    def sent_for(bodies):
        return [[encode_block("root", block) for block in blocks_for(lines)] for lines in bodies]

    bodies = [[random_line() for _ in range(random.randint(1, 3))] for _ in range(250)]
    with patch.object(mixed_rows, "SHARED_MAX_VALUES", 0):
        expected = sent_for(bodies)
    assert expected == sent_for(bodies)


@pytest.mark.parametrize("fields", [10, 20], ids=["any order", "changed fields"])
def test_more_lines_that_differ_need_no_more_calls(fields):
    def calls_for(count):
        random = Random(count)
        lists = [",".join(f"s{field}=1.5" for field in random.sample(range(fields), 10)) for _ in range(count)]
        lines = [f"m,dev=d{at} {listed} 5" for at, listed in enumerate(lists)]
        assert 1 == len(blocks_for(lines))
        return calls_in(lambda: blocks_for(lines))

    assert calls_for(400) == calls_for(1_000)
