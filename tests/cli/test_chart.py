"""A chart in the terminal."""

import re
from pathlib import Path

import numpy as np
import pytest

from iotdb_cluster.cli.shell.chart import Curve, draw_in_terminal, draw_png
from iotdb_cluster.cli.shell.outages import first_after_outages
from tests.cli.outage_cases import OUTAGE_CASES

TIMES = np.arange(0, 3 * 86_400_000, 3_600_000).astype("datetime64[ms]")


def test_the_names_stand_above_the_chart_and_hide_no_data() -> None:
    curves: list[Curve] = [(f"root.plant.press_{n}.temperature", TIMES, np.full(len(TIMES), float(n))) for n in (1, 2)]
    chart = draw_in_terminal(curves, 90, 12)
    legend, *lines = chart.plain.splitlines()
    assert "root.plant: ━ press_1.temperature  ━ press_2.temperature" == legend
    drawn = [line for line in lines if any("\u2800" < mark < "\u2900" for mark in line)]
    # Two level lines, each from the left edge to the right one.
    assert 2 == len(drawn)
    assert all("┤" in line and 70 < sum("\u2800" < mark < "\u2900" for mark in line) for line in drawn)
    colour_of = {chart.plain[span.start : span.end].strip(): span.style for span in chart.spans[:2]}
    assert 2 == len(set(map(str, colour_of.values())))


@pytest.mark.parametrize("case", OUTAGE_CASES)
def test_an_outage_is_judged_by_the_intervals_around_it(case: str) -> None:
    times, expected = OUTAGE_CASES[case]
    assert expected == first_after_outages(np.array(times).astype("datetime64[ms]"))


def with_outage(count: int) -> Curve:
    """A level line that lacks its middle third."""
    times = np.concatenate([np.arange(count), np.arange(2 * count, 3 * count)]).astype("datetime64[s]")
    return "root.plant.freezer.temperature", times.astype("datetime64[ms]"), np.full(2 * count, -17.0)


@pytest.mark.parametrize("count", [50, 50_000])
def test_a_curve_in_the_terminal_breaks_at_an_outage(count: int) -> None:
    lines = draw_in_terminal([with_outage(count)], 90, 12).plain.splitlines()
    drawn = [part for line in lines for part in re.findall("[\u2801-\u28ff]+", line)]
    assert [True, True] == [24 <= len(part) <= 30 for part in drawn]


def test_a_curve_in_a_png_breaks_at_an_outage(tmp_path: Path) -> None:
    image = pytest.importorskip("matplotlib.image")
    draw_png([with_outage(50)], tmp_path / "chart.png")
    pixels = image.imread(tmp_path / "chart.png")
    # The legend is near the upper or the lower edge.
    middle = pixels[len(pixels) // 3 : -len(pixels) // 3]
    is_blue = (middle[:, :, 2] - middle[:, :, 0] > 0.2).any(axis=0)
    assert [True, False, True] == [is_blue[len(is_blue) * share // 4] for share in (1, 2, 3)]
