"""A few pumps with their halls and alarms, for the tests of the pushdown."""

import math

import pyarrow as pa

HOUR = 3_600_000
DAY = 24 * HOUR
START = 1_729_980_000_000
"""Midnight in Berlin before the clocks go back, on 27 October 2024."""
TWO = f"from {START + 2 * HOUR}"
LATE = "time >= '2024-10-27 00:00Z'"


def load(database):
    """Each pump has a row every half hour: a for six hours, b and c for less. One more has a row of the year 1900."""
    database.execute("CREATE DATABASE $")
    for table in ("pump", "site", "alarm"):
        database.session.tag_keys(f"root.plant.{table}", ["id"])
    for number, name in enumerate("abc"):
        steps = range(number, 12 - 2 * number)
        columns = {
            "time": [START + step * HOUR // 2 for step in steps],
            "flow": [math.nan if (name, step) == ("c", 5) else None if step > 7 else step / 2 for step in steps],
            "strokes": [2**53 + step if name == "b" else step for step in steps],
        }
        database.session.insert_tablet(f"root.plant.pump.{name}", pa.table(columns))
    database.execute("INSERT INTO $.pump.old(time, note) VALUES (-2208988800000, 'before time zones')")
    database.execute(
        # Pump b has moved, so it has two rows. Pump c has none, and there is no pump d.
        "INSERT INTO $.site.a(time, hall) VALUES (1, 'north')",
        "INSERT INTO $.site.b(time, hall) VALUES (1, 'north'), (2, 'south')",
        "INSERT INTO $.site.d(time, hall) VALUES (1, 'west')",
        f"INSERT INTO $.alarm.a(time, code) VALUES ({START + 5 * HOUR}, 1)",
        f"INSERT INTO $.alarm.b(time, code) VALUES ({START + HOUR}, 2)",
    )
    database.engine.time_zone = "Europe/Berlin"


def check(database, sql, *parts):
    """Each scan of the plan has its part, and pushdown does not change the answer."""
    plan = database.plan(sql)
    assert len(parts) == len(plan)
    assert [] == [part for part in parts if not any(part in line for line in plan)], plan
    check_answer(database, sql)


def check_answer(database, sql):
    """Pushdown does not change the answer."""
    pushed = database.rows(sql)
    database.engine.pushdown = False
    try:
        assert sorted(database.rows(sql), key=repr) == sorted(pushed, key=repr)
    finally:
        database.engine.pushdown = True
