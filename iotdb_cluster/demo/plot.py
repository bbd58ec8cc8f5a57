"""Draws the temperatures that were read back."""

from datetime import UTC
from pathlib import Path

import numpy as np
from matplotlib import dates
from matplotlib.figure import Figure

from iotdb_cluster.columns.frames import Points
from iotdb_cluster.types.dates.datetimes import datetime_at

HOURS_SMOOTHED = 24


def draw_temperatures(curves: dict[str, Points], path: Path) -> None:
    """Write a PNG with hourly values and daily means for each name.

    The months of a typical year come from different years, so the horizontal axis is the day of the year.
    """
    figure = Figure(figsize=(11, 5.5), layout="constrained")
    axes = figure.subplots()
    for name, points in curves.items():
        days, values = _by_day_of_year(points)
        (line,) = axes.plot(days, values, linewidth=0.4, alpha=0.35)
        window = np.ones(HOURS_SMOOTHED) / HOURS_SMOOTHED
        mean = np.convolve(values, window, mode="valid")
        centre = days[HOURS_SMOOTHED // 2 : HOURS_SMOOTHED // 2 + len(mean)]
        axes.plot(centre, mean, linewidth=1.4, color=line.get_color(), label=f"{name}, daily mean")
    axes.xaxis.set_major_locator(dates.MonthLocator())
    axes.xaxis.set_major_formatter(dates.DateFormatter("%b"))
    axes.set_ylabel("temperature, °C")
    axes.set_title("A year at two stations, read back from the cluster")
    axes.grid(visible=True, alpha=0.25)
    axes.legend(loc="upper left")
    path.parent.mkdir(parents=True, exist_ok=True)
    figure.savefig(path, dpi=120)


def _by_day_of_year(points: Points) -> tuple[np.ndarray, np.ndarray]:
    moments = [datetime_at(at / 1000, UTC) for at in points.times.tolist()]
    kept = [row for row, moment in enumerate(moments) if (moment.month, moment.day) != (2, 29)]
    days = dates.date2num([moments[row].replace(year=2001) for row in kept])
    order = np.argsort(days, kind="stable")
    return days[order], np.asarray(points.values, dtype=np.float64)[kept][order]
