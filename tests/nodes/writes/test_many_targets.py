"""SELECT INTO finds the same targets whether it looks them up one by one, or lists their device."""

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.nodes.asking import rows


@pytest.mark.parametrize("width", [3, 40])
def test_targets_are_found_by_name_and_by_alias(node, database, width):
    names = [f"s{number:02}" for number in range(width)]
    copy = f"SELECT * INTO {database}.copy(::) FROM {database}.plc"
    with Session([node.client_address]) as session:
        session.insert_row(f"{database}.plc", 1_709_622_000_000, names, [1.5] * width)
        session.execute(f"CREATE TIMESERIES {database}.copy.`old.name`(s00) DOUBLE")
        session.insert_row(f"{database}.copy", 1_709_622_000_000, ["s01", "other"], [2.5, 1.0])
        counts = {path.rpartition(".")[2]: tuple(rest) for path, *rest in rows(session, f"EXPLAIN CHANGES {copy}")}
        assert dict.fromkeys(names, (1, 1, 0)) | {"s01": (1, 0, 1)} == counts

        session.execute(f"CREATE TIMESERIES {database}.copy.switch(s02) BOOLEAN")
        with pytest.raises(RequestError, match=r"copy\.s02\[BOOLEAN\]\) is not compatible"):
            session.execute(copy)
