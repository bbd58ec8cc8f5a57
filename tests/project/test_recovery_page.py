"""The comparison of docs/recovery.md, "Replicas that differ", shows the rows in which two saved replicas differ."""

import pytest

from iotdb_cluster import Session
from tests.nodes.rig import one_node
from tests.project.pages import PROJECT, Reader
from tests.project.tagged_examples import tagged_examples


@pytest.mark.long
def test_only_the_differing_rows_of_the_time_range_are_shown(tmp_path):
    (compare,) = tagged_examples(PROJECT / "docs" / "recovery.md", "compare")
    with one_node(tmp_path, enable_auto_create_schema=True) as node, Session([node.client_address]) as session:
        times = {"FIRST": "1970-01-01T00:00:01+00:00", "LAST": "1970-01-01T00:00:02+00:00"}
        reader = Reader(tmp_path, times, {"IOTDB_NODE": "{}:{}".format(*node.client_address)})
        session.insert_row("root.plant.hall.press", 1000, ["bar"], [1.5])
        for copy, value in (("first", 2.5), ("second", 9.5)):
            session.insert_row("root.plant", 1000, ["bar"], [value])
            session.insert_rows([("root.plant.hall.press", time, ["bar"], [value]) for time in (2000, 3000)])
            reader.shell(f"iotdb-cluster backup {copy}")
        reader.run(compare)

    first, second = (set((tmp_path / name).read_text().splitlines()) for name in ("first.csv", "second.csv"))
    assert {
        '"1970-01-01T01:00:01.000+01:00","root.compared",9.5',
        '"1970-01-01T01:00:02.000+01:00","root.compared.hall.press",9.5',
    } == second - first
