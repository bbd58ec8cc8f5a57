"""With GROUP BY LEVEL or TAGS, `increase` and `time_weighted_sum` add up the results of the single series."""

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.nodes.asking import rows
from tests.nodes.queries.sensor import HOUR, Sensor

HOURLY = f"GROUP BY ([0, {3 * HOUR}), 1h)"
ENERGY = "time_weighted_sum(s, 'unit'='1h', 'max_gap'='1h')"


@pytest.fixture(scope="module")
def db(node):
    with Session([node.client_address]) as session:
        yield session


@pytest.fixture
def plants(db, database):
    """Two plants. The meters of the first report at different times, and have different types."""
    Sensor(db, f"{database}.p1.a").reports({0: 1_000, HOUR // 2: 1_010, HOUR: 1_030})
    Sensor(db, f"{database}.p1.b").reports({HOUR // 4: 4, HOUR // 2: 8}, "INT32")
    Sensor(db, f"{database}.p2.a").reports({0: 50, HOUR // 2: 52})
    for device, roof in (("p1.a", "east"), ("p1.b", "west"), ("p2.a", "east")):
        db.execute(f"ALTER TIMESERIES {database}.{device}.s ADD TAGS roof={roof}")
    return database


def test_a_level_has_the_sum_of_its_series(db, plants):
    level = len(plants.split("."))
    assert [(34, 2)] == rows(db, f"SELECT increase(s) FROM {plants}.** GROUP BY LEVEL = {level}")
    assert [(0, 1_010, 14, 4), (HOUR, 1_034, 20, 1), (2 * HOUR, None, 0, 0)] == rows(
        db, f"SELECT {ENERGY}, increase(s), count(s) FROM {plants}.p1.* {HOURLY}, LEVEL = {level}"
    )


def test_tags_have_the_sum_of_their_series(db, plants):
    found = rows(db, f"SELECT increase(s), {ENERGY} FROM {plants}.** WHERE time < {HOUR} GROUP BY TAGS(roof)")
    assert [("east", 12, 1_056), ("west", 4, 5)] == sorted(found)


def test_bad_readings_are_left_out_in_each_series(db, plants):
    Sensor(db, f"{plants}.p1.a").reports({HOUR // 4: 0})
    query = f"SELECT increase(CASE WHEN s > 0 THEN s END) FROM {plants}.** GROUP BY"
    assert [(34, 2)] == rows(db, f"{query} LEVEL = {len(plants.split('.'))}")
    assert [("east", 32), ("west", 4)] == sorted(rows(db, f"{query} TAGS(roof)"))


def test_many_similar_devices_all_count(db, database):
    db.insert_rows([(f"{database}.d{n}", time, ["s"], [float(n * time)]) for n in range(100) for time in (1, 2)])
    assert [(4_950,)] == rows(db, f"SELECT increase(s) FROM {database}.* GROUP BY LEVEL = 1")


def test_a_total_needs_one_series_of_numbers_in_each_device(db, plants):
    db.insert_row(f"{plants}.p1.c", 0, ["s", "t"], ["text", 1.0])
    with pytest.raises(RequestError, match="needs numbers, not TEXT"):
        rows(db, f"SELECT increase(s) FROM {plants}.** GROUP BY LEVEL = 1")
    with pytest.raises(RequestError, match="has 2 series, but needs one"):
        rows(db, f"SELECT increase(a.s + c.t) FROM {plants}.p1 GROUP BY LEVEL = 1")


def test_stored_results_of_single_series_add_up_to_the_same_total(db, plants):
    db.execute(f"SELECT increase(s) INTO {plants}.hourly.a(s), {plants}.hourly.b(s) FROM {plants}.p1.* {HOURLY}")
    assert [(34,)] == rows(db, f"SELECT sum(s) FROM {plants}.hourly.* GROUP BY LEVEL = 1")
