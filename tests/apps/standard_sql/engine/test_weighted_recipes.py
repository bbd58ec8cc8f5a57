"""The recipes of docs/standard-sql-recipes.md give the results of the time-weighted aggregates."""

from random import Random

import pytest

from tests.project.pages import PROJECT, ZONE, blocks_in
from tests.random_sql.weighted_oracle import Stretch, WeightedCall

PAGE = PROJECT / "docs" / "standard-sql-recipes.md"
MINUTE, DAY = 60_000, 86_400_000
START = 1_709_622_000_000
"""The recipes have three windows of half an hour from this time on."""
END = START + 90 * MINUTE

CALLS = {
    "A time-weighted mean": "time_weighted_avg(power)",
    "Energy from power": "time_weighted_sum(power, 'method'='linear', 'unit'='1h')",
    "A counter's increase": "increase(strokes, 'restarts'='true')",
    "Time in each state": "time_in_state(state, 'value'='run', 'unit'='1m')",
}
TIMES = {
    "points on and between the borders": [START - 7 * MINUTE, *range(START, END + 9 * MINUTE, 5 * MINUTE)][::3],
    "a window without points": [START - 3_000, START + 10 * MINUTE + 1, START + 70 * MINUTE, END + DAY // 2],
    "a value that ends in a window, and a gap": [START - DAY + 11 * MINUTE, START + 65 * MINUTE, START + 80 * MINUTE],
}


def recipe(heading):
    return blocks_in(PAGE.read_text().partition(f"## {heading}\n")[2])[0].code


@pytest.mark.parametrize("times", TIMES.values(), ids=TIMES)
def test_each_recipe_agrees_with_its_function(database, times):
    random, database.engine.time_zone = Random(len(times)), ZONE
    states = ["run", "idle", "run"] * len(times)
    values = [
        f"({time}, 'a', {random.uniform(-5, 50)}, {random.randrange(100)}, '{state}')"
        for time, state in zip(times, states, strict=False)
    ]
    database.execute(f"INSERT INTO $.press(time, line, power, strokes, state) VALUES {', '.join(values)}")
    for heading, call in CALLS.items():
        query = f"SELECT {call} FROM root.{database.name}.press GROUP BY ([{START}, {END}), 30m)"
        # The recipes for rises and states have no row where the function gives 0.
        expected = {time: value for time, value in database.session.query(query) if value}
        rows = [
            (round(start.timestamp() * 1_000), label, value) for label, start, value in database.rows(recipe(heading))
        ]
        found = {time: float(value) for time, label, value in rows if value and label != "idle" and START <= time < END}
        assert expected, heading
        assert pytest.approx(expected) == found, heading


def test_the_recipe_for_counters_agrees_with_the_oracle_at_each_kind_of_step(database):
    readings = [100, 170, 160, 144, 30, -9_999, 0, -20, 10, -1, -2, -900, -3, 40, 45]
    points = [(START + week * 7 * DAY, reading) for week, reading in enumerate(readings)]
    values = [f"({time}, 'a', {reading})" for time, reading in points]
    database.execute(f"INSERT INTO $.press(time, line, strokes) VALUES {', '.join(values)}")
    call = WeightedCall("increase", "strokes", accepts_restarts=True)
    expected = [call.result(points, Stretch.half_open(time, time + 1)) for time, _ in points]
    assert expected == [rise for _, _, rise in database.rows(recipe("A counter's increase"))]
