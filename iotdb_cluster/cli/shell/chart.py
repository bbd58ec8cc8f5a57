"""Draws results in the terminal or as a PNG. A curve breaks where its series lacks points."""

from datetime import UTC, tzinfo
from itertools import cycle
from pathlib import Path

import numpy as np
import plotext
import pyarrow as pa
from numpy.typing import NDArray
from rich.text import Text

from iotdb_cluster.cli.shell.outages import first_after_outages
from iotdb_cluster.cli.text import short_names
from iotdb_cluster.client.encoding.time_texts import format_timestamp
from iotdb_cluster.client.result import Result, import_optional
from iotdb_cluster.client.standard_result import StandardResult
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import DataType

HEIGHT = 20
COLOURS = (12, 10, 9, 14, 13, 11)
"""The bright colours of a terminal, as ANSI numbers."""
TICKS = 4
POINTS_MAX = 2_000
"""The approximate limit on the points drawn for one curve, because a terminal cannot show more."""

_DRAWN_TYPES = (pa.types.is_boolean, pa.types.is_integer, pa.types.is_floating, pa.types.is_decimal)

Curve = tuple[str, NDArray[np.datetime64], NDArray[np.float64]]


def curves_of(result: Result) -> list[Curve]:
    """Return a curve, sorted by time, for each numeric or boolean column that has a finite value.

    Raises `CommandRefused` if there is nothing to draw.
    """
    if isinstance(result, StandardResult):
        return _curves_of_table(result.to_arrow())
    if not result.has_time:
        result.close()
        raise CommandRefused("only a result with times can be drawn: raw values, FILL or GROUP BY a time window")
    page = result.read()
    order = np.argsort(page.times, kind="stable")
    curves = []
    for label, kind, column in zip(result.columns, result.types, page.columns, strict=True):
        if kind is DataType.TEXT:
            continue
        values = column.values.astype(np.float64)
        keep = np.isfinite(values) if column.valid is None else np.isfinite(values) & column.valid
        if keep.any():
            rows = order[keep[order]]
            curves.append((label, page.times[rows].astype(f"datetime64[{result.precision}]"), values[rows]))
    if not curves:
        raise CommandRefused("there are no numbers to draw")
    return curves


def _curves_of_table(table: pa.Table) -> list[Curve]:
    """Return the curves of a result of standard SQL, over its first column of times."""
    place = next((at for at, kind in enumerate(table.schema.types) if pa.types.is_timestamp(kind) and kind.tz), None)
    if place is None:
        raise CommandRefused("only a result with times can be drawn: select time, or a bucket of it")
    table = table.filter(table.column(place).is_valid())
    times = table.column(place).cast(pa.int64()).to_numpy().astype("datetime64[us]")
    order = np.argsort(times, kind="stable")
    curves = []
    for label, column in zip(table.column_names, table.columns, strict=True):
        if any(is_drawn(column.type) for is_drawn in _DRAWN_TYPES):
            values = column.cast(pa.float64(), safe=False).to_numpy()
            if len(rows := order[np.isfinite(values[order])]):
                curves.append((label, times[rows], values[rows]))
    if not curves:
        raise CommandRefused("there are no numbers to draw")
    return curves


def draw_in_terminal(curves: list[Curve], width: int, height: int = HEIGHT, zone: tzinfo = UTC) -> Text:
    """Render the curves as coloured text below a legend, with times in `zone`."""
    figure = plotext.figure
    figure.clear()
    figure.theme("simple")
    figure.plot_size(width, height)
    for (_, times, values), colour in zip(curves, cycle(COLOURS), strict=False):
        rows, breaks = _drawn_rows(times)
        marker = plotext.marker("braille", colour)
        signal = figure.signal(times[rows].astype(np.int64).tolist(), values[rows].tolist(), marker=marker)
        signal.lines()
        for position in breaks:
            signal.line(position, active=False)
        figure.draw(signal)
    precision = Precision(np.datetime_data(curves[0][1].dtype)[0])
    low = min(times[0] for _, times, _ in curves).astype(np.int64)
    high = max(times[-1] for _, times, _ in curves).astype(np.int64)
    ticks = [int(low + (high - low) * share // TICKS) for share in range(TICKS + 1)]
    # Of 2024-02-01T10:00:00.000+01:00, the date or the time with month and day.
    shown = slice(0, 10) if high - low >= TICKS * precision.per_day else slice(5, 19)
    labels = [format_timestamp(tick, zone, precision)[shown].replace("T", " ") for tick in ticks]
    figure.ruler("x").ticks(ticks, labels)
    return Text("\n").join([_legend([label for label, _, _ in curves]), Text.from_ansi(str(figure.build()))])


def _drawn_rows(times: NDArray[np.datetime64]) -> tuple[NDArray[np.intp], list[int]]:
    """Choose the rows of a curve to draw, and return them with the positions among them at which the line breaks."""
    firsts = np.array(first_after_outages(times), np.intp)
    if len(firsts) > POINTS_MAX:
        longest = np.argsort(times[firsts] - times[firsts - 1])[-POINTS_MAX:]
        firsts = firsts[longest]
    sample = np.arange(0, len(times), max(1, len(times) // POINTS_MAX))
    rows = np.unique(np.concatenate([sample, firsts - 1, firsts, [len(times) - 1]]))
    return rows, np.searchsorted(rows, firsts).tolist()


def _legend(labels: list[str]) -> Text:
    prefix, names = short_names(labels)
    marks = [Text(f"━ {name}", f"color({colour})") for name, colour in zip(names, cycle(COLOURS), strict=False)]
    return Text(f"{prefix}: " if prefix else "") + Text("  ").join(marks)


def draw_png(curves: list[Curve], path: Path, zone: tzinfo = UTC) -> None:
    """Write the curves to a PNG, with times in `zone`; needs matplotlib."""
    import_optional("matplotlib")
    from matplotlib.figure import Figure

    figure = Figure(figsize=(11, 5.5), layout="constrained")
    axes = figure.subplots()
    axes.xaxis_date(zone)
    for label, times, values in curves:
        firsts = first_after_outages(times)
        # matplotlib breaks a line at NaN. A point between two breaks has no line, so it needs a marker.
        broken = np.insert(values, firsts, np.nan)
        is_gap = np.isnan(np.pad(broken, 1, constant_values=np.nan))
        alone = np.flatnonzero(is_gap[:-2] & is_gap[2:]).tolist()
        broken_times = np.insert(times, firsts, times[firsts])
        axes.plot(broken_times, broken, linewidth=0.8, marker=".", markevery=alone, label=label)
    axes.grid(visible=True, alpha=0.25)
    axes.legend(loc="best")
    figure.savefig(path, dpi=120, format="png")
