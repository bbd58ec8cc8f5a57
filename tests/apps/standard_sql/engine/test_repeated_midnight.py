"""A day whose midnight comes twice has 25 hours, in a condition as in GROUP BY."""

import pytest

FIRST_S = 1_729_814_400
"""2024-10-25 00:00 UTC."""


@pytest.mark.parametrize("pushdown", [True, False])
@pytest.mark.parametrize(("zone", "day"), [("America/Havana", "2024-11-03"), ("Atlantic/Azores", "2024-10-27")])
def test_a_condition_on_the_day_has_its_first_hour(database, zone, day, pushdown):
    values = ", ".join(f"({(FIRST_S + hour * 3_600) * 1_000}, 1.0)" for hour in range(15 * 24))
    database.execute(f"INSERT INTO $.meter(time, v) VALUES {values}")
    database.engine.time_zone, database.engine.pushdown = zone, pushdown
    for start in ("date_trunc('day', time)", "time::date"):
        conditions = [f"{start} = '{day}'", f"{start} >= '{day}' AND {start} <= '{day}'", f"{start} IN ('{day}')"]
        for condition in conditions:
            assert [(25,)] == database.rows(f"SELECT count(*) FROM meter WHERE {condition}"), condition
