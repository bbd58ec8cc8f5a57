"""The verdict on a counter's steps does not depend on the pieces in which its readings arrive."""

import random
from itertools import pairwise

import numpy as np
import pytest

from iotdb_cluster.server.query.functions import large_steps
from iotdb_cluster.server.query.functions.large_steps import LargeSteps, is_large
from tests.random_sql.weighted_oracle import doubtful_steps

COUNT = 40


def drawn_readings(draw):
    level, readings = 1_000, []
    for _ in range(COUNT):
        level = 0 if draw.random() < 0.05 else level + draw.choice((0, 1, 1, 2, 300))
        readings.append(draw.choice((0, 0, 400, 90_000)) if draw.random() < 0.15 else level)
    return readings


def add(steps, series, low, high):
    values = np.concatenate([readings[low:high] for readings in series])
    rows = np.arange(len(series))
    steps.add(rows, rows * (high - low), np.tile(np.arange(low, high), len(series)), values)


@pytest.mark.parametrize("held_min", [0, 4_096])
def test_each_large_step_of_the_range_is_settled_once_with_the_verdict_of_the_oracle(monkeypatch, held_min):
    monkeypatch.setattr(large_steps, "_HELD_MIN", held_min)
    for seed in range(150):
        draw = random.Random(seed)
        series = [np.array(drawn_readings(draw)) for _ in range(3)]
        borders = sorted({0, COUNT, *draw.choices(range(COUNT), k=draw.randrange(12))})
        pieces = list(pairwise(borders))
        inside = draw.randrange(len(pieces))
        settled = []
        steps = LargeSteps(len(series), np.int64, settled.append)
        for piece in pieces[inside:]:
            add(steps, series, *piece)
        for piece in reversed(pieces[:inside]):
            earlier = LargeSteps(len(series), np.int64, lambda changes: None)
            add(earlier, series, *piece)
            steps.prepend(earlier)
        steps.finish()
        found = [
            each for some in settled for each in zip(some.rows, some.starts, some.times, some.is_doubtful, strict=True)
        ]
        expected = [
            (row, at - 1, at, at in doubtful)
            for row, readings in enumerate(series)
            for doubtful in [doubtful_steps(list(enumerate(readings.tolist())))]
            for at in np.flatnonzero(is_large(readings[:-1], readings[1:])) + 1
        ]
        first = pieces[inside][0]
        assert [each for each in expected if each[2] >= first] == sorted(each for each in found if each[2] >= first), (
            seed
        )
