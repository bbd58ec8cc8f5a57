"""Shows the layout and the progress of an import at a terminal."""

from collections.abc import Iterator, Sequence

from rich.cells import cell_len, set_cell_size

from iotdb_cluster.apps.import_export.importer.comparing.verification import Verdict
from iotdb_cluster.apps.import_export.importer.layout import PLAIN, Layout, printable
from iotdb_cluster.apps.import_export.importer.parts import Progress
from iotdb_cluster.cli.progress_bar import ProgressBar
from iotdb_cluster.cli.text import short_names
from iotdb_cluster.types.messages.wording import counted, plural

_NAMES_SHOWN = 30
_PREVIEW_WIDTH, _CELL_WIDTH = 116, 48
_SEPARATORS = {"\t": "tabs", " ": "blanks"}


def show_progress(bar: ProgressBar, step: str, at: Progress) -> None:
    if at.rows and bar.step.description != step:
        bar.begin(step, at.total)
    seconds = bar.step.elapsed or 0.0
    rate = f", {at.rows / seconds:,.0f} a second" if seconds > 1 else ""
    written = f"{at.rows:,} {plural(at.rows, 'row')}, {at.points:,} {plural(at.points, 'point')}{rate}"
    bar.update(at.done, at.total or at.done * 2, written if at.rows else "")


def describe(layouts: Sequence[Layout]) -> Iterator[str]:
    """Yield lines that describe the detected layout of each file.

    Of consecutive files with the same layout, only the first is described in full. A file whose lines have not been
    counted, so that its `account` is empty, is left out.
    """
    before: list[str] = []
    for layout in (each for each in layouts if each.account):
        span = f"{layout.rows:,} {plural(layout.rows, 'row')} from {layout.first} to {layout.last}"
        devices = f", {counted(layout.devices, 'device')} below {layout.below}" if layout.devices else ""
        lines = [*_form(layout), *_types(layout)]
        details = [*lines, *_preview(layout)] if lines != before else []
        before = lines
        details.append(layout.account)
        yield printable(f"{layout.file}: {span + devices if layout.rows else 'has no rows'}")
        yield from (printable(f"  {line}") for line in [*details, *(f"note: {note}" for note in layout.notes)])


def describe_list(layout: Layout) -> Iterator[str]:
    """Yield lines that describe a file for a table without time, unless it was refused before its types were known."""
    if not layout.column_types:
        return
    yield printable(f"{layout.file}: {layout.rows:,} {plural(layout.rows, 'row')} for the table {layout.table}")
    lines = [_format(layout), *_types(layout), *[f"times in {layout.time_zone}"] * layout.has_local_times]
    lines += [f"skipped: {_quoted(layout.skip_columns)}"] if layout.skip_columns else []
    for line in [*lines, *_preview(layout), *(f"note: {note}" for note in layout.notes)]:
        yield printable(f"  {line}")


def describe_verdict(verdict: Verdict) -> Iterator[str]:
    yield from verdict.examples
    total = verdict.equal + verdict.missing + verdict.different + verdict.rounded + verdict.expired
    counts = f"{verdict.equal:,} equal, {verdict.missing:,} missing, {verdict.different:,} different"
    rounded = f", {verdict.rounded:,} rounded" if verdict.rounded else ""
    expired = f", {verdict.expired:,} expired (older than their TTL)" if verdict.expired else ""
    yield f"{total:,} {plural(total, 'point')}: {counts}{rounded}{expired}"


def _format(layout: Layout) -> str:
    parts = [layout.format, layout.member and f"'{layout.member}'"]
    if layout.form and layout.separator:
        separator = _SEPARATORS.get(layout.separator, repr(layout.separator))
        parts += [layout.encoding, f"separated by {separator}", layout.decimal and f"decimal mark '{layout.decimal}'"]
        parts += [f"form {layout.form}"] if layout.form != PLAIN else []
    if layout.header_line and layout.data_line > layout.header_line:
        parts += [f"names in line {layout.header_line}", f"data from line {layout.data_line}"]
    return ", ".join(filter(None, parts))


def _form(layout: Layout) -> Iterator[str]:
    yield _format(layout)
    times = [_quoted(layout.time_columns), layout.time_format and f"format {layout.time_format}"]
    if layout.start_time:
        times.append(f"since {layout.start_time}")
    yield "time: " + ", ".join(filter(None, [*times, f"times in {layout.time_zone}" * layout.has_local_times]))
    for label, names in (
        ("zone", [layout.zone_column]),
        ("AM or PM", [layout.half_column]),
        ("device", layout.device_columns),
        ("series", [layout.series_column]),
        ("skipped", layout.skip_columns),
    ):
        if names and any(names):
            yield f"{label}: {_quoted(names)}"


def _quoted(names: Sequence[str]) -> str:
    return ", ".join(f"'{name}'" for name in names)


def _types(layout: Layout) -> Iterator[str]:
    paths = layout.preview.get("columns", [])[-len(layout.column_types) :]
    names = short_names(paths if layout.time_columns else list(layout.column_types))
    by_type: dict[str, list[str]] = {}
    for name, types in zip(names.names, layout.column_types.values(), strict=False):
        by_type.setdefault(" or ".join(types) or "no values", []).append(name)
    for kind, found in by_type.items():
        more = f" and {len(found) - _NAMES_SHOWN:,} more" if len(found) > _NAMES_SHOWN else ""
        yield f"{kind}: {', '.join(found[:_NAMES_SHOWN])}{more}"
    units = [
        f"{heading} {unit}"
        for heading, unit in zip(layout.headings, layout.units, strict=False)
        if unit and heading in layout.column_types
    ]
    if units:
        yield f"units: {', '.join(units[:_NAMES_SHOWN])}"
    if names.prefix:
        yield f"all below {names.prefix}"


def _preview(layout: Layout) -> Iterator[str]:
    """Yield a table of the first rows, with as many columns as fit. The first three columns are always shown."""
    if not layout.preview:
        return
    time, *series = layout.preview["columns"]
    rows = [[time, *short_names(series).names], *([printable(cell) for cell in row] for row in layout.preview["rows"])]
    lines = [""] * len(rows)
    for place, column in enumerate(zip(*rows, strict=True)):
        width = min(_CELL_WIDTH, max(map(cell_len, column)))
        if place > 2 and cell_len(lines[0]) + width > _PREVIEW_WIDTH:
            lines[0] += "  ..."
            break
        lines = [f"{line}  {set_cell_size(cell, width)}" for line, cell in zip(lines, column, strict=True)]
    yield from map(str.rstrip, lines)
