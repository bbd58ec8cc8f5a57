"""A function such as `time_difference` returns the value that the condition has tested."""

import pytest

from iotdb_cluster.client.session import Session
from tests.nodes.asking import rows

TIMES, VALUES = [0, 10, 50, 60, 100], [1.0, 2.0, 7.0, 8.0, 15.0]
GAPS = "WHERE time_difference(v) > 10"


@pytest.fixture(scope="module")
def db(node):
    with Session([node.client_address]) as session:
        yield session


@pytest.mark.parametrize(
    ("selected", "clauses", "expected"),
    [
        ("time_difference(v)", GAPS, [(50, 40), (100, 40)]),
        ("TIME_DIFFERENCE(v) / 10, v", GAPS, [(50, 4, 7), (100, 4, 15)]),
        ("difference(v), derivative(v)", GAPS, [(50, 5, 0.125), (100, 7, 0.175)]),
        ("difference(v)", "WHERE difference(v) > 1", [(50, 5), (100, 7)]),
        ("diff(v)", "WHERE diff(v) > 1 ORDER BY diff(v) DESC LIMIT 1", [(100, 7)]),
        ("v", f"{GAPS} ORDER BY diff(v) DESC", [(100, 15), (50, 7)]),
        ("diff(v)", "WHERE diff(v) > 100", []),
        ("bottom_k(v, 'k'='1')", GAPS, [(50, 7)]),
        ("sum(time_difference(v)), count(v)", GAPS, [(80, 2)]),
        ("sum(time_difference(v))", f"{GAPS} GROUP BY ([0, 120), 60ms)", [(0, 40), (60, 40)]),
        ("sum(diff(v))", f"{GAPS} GROUP BY SESSION(20ms)", [(50, 5), (100, 7)]),
        ("diff(max_value(v))", "GROUP BY ([0, 120), 40ms) HAVING diff(max_value(v)) > 6", [(80, 7)]),
        ("difference(v)", "WHERE v != 7", [(10, 1), (60, 6), (100, 7)]),
    ],
)
def test_steps_are_computed_before_a_condition_that_has_one(db, database, selected, clauses, expected):
    devices = [f"{database}.d{number:02}" for number in range(70)]
    db.insert_rows([(device, time, ["v"], [v]) for device in devices for time, v in zip(TIMES, VALUES, strict=True)])
    assert expected == rows(db, f"SELECT {selected} FROM {devices[0]} {clauses}")
    if "ORDER BY" not in clauses:
        found = rows(db, f"SELECT {selected} FROM {database}.* {clauses} ALIGN BY DEVICE")
        assert expected * len(devices) == [tuple(cell for cell in row if cell not in devices) for row in found]
