"""Shows results as tables that fit the terminal."""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence

import pyarrow as pa
from rich import box
from rich.cells import cell_len
from rich.console import Console
from rich.table import Table
from rich.text import Text

from iotdb_cluster.cli.text import cell_texts, short_names
from iotdb_cluster.client.result import TIME, Result
from iotdb_cluster.client.tables.arrow import in_pieces, with_blob_texts
from iotdb_cluster.types.paths import ROOT

TABLE_ROWS = 500
"""The number of rows in one table if the output is not paged."""

LABEL_WIDTH = 22
"""The width at which a path in a column heading is wrapped, after one of its dots."""

NAME_WIDTH = 32
"""The width at which a name in a column heading is wrapped, at any character.

The column names of SHOW statements are shorter than this.
"""

BESIDE_CELL = 2

_UNLIMITED_WIDTH = 1 << 30
_TIME_WIDTH = BESIDE_CELL + len("2024-03-05T08:00:00.123456789+01:00")


def show_table(
    result: Result, console: Console, rows_max: int = TABLE_ROWS, go_on: Callable[[], bool] = lambda: True
) -> int:
    """Print tables of at most `rows_max` rows while `go_on` agrees; returns how many rows were shown.

    If `short_names` shortens the headings, their common path is printed once, above the first table. In a pipe or a
    file, a row is never split or wrapped, so that `grep` finds a name with its values.
    """
    if not console.is_terminal:
        console = Console(file=console.file, width=_UNLIMITED_WIDTH, height=console.height)
    names = short_names(result.columns)
    labels = [TIME, *names.names] if result.has_time else names.names
    is_number = [pa.types.is_integer(kind) or pa.types.is_floating(kind) for kind in result.schema.types]

    def show_part(columns: list[list[str]]) -> None:
        for places in _column_groups(labels, columns, console.width, _key_count(result)):
            rows = zip(*(columns[at] for at in places), strict=True)
            console.print(_table([labels[at] for at in places], rows, [is_number[at] for at in places]))

    shown = 0
    if names.prefix:
        console.print(f"{names.prefix}:", style="dim", markup=False, highlight=False)
    for part in in_pieces(map(with_blob_texts, result.tables()), rows_max):
        if shown and not go_on():
            result.close()
            break
        shown += len(part)
        show_part([cell_texts(column) for column in part.columns])
    if not shown:
        show_part([[] for _ in labels])
    return shown


def _key_count(result: Result) -> int:
    """Count the leading columns that identify a row: the time, and a name such as that of a series or a device."""
    count = int(result.has_time)
    is_string = pa.string() in result.schema.types[count : count + 1]
    has_name = is_string and f"{ROOT}." not in result.columns[0]
    return count + has_name


def _column_groups(labels: list[str], columns: list[list[str]], width: int, key_count: int) -> Iterator[list[int]]:
    """Split the columns into groups that fit into `width`, and yield the column indexes of each group.

    Every group begins with the first `key_count` columns, which identify a row. A column that is too wide gets a group
    of its own.
    """
    widths = [
        BESIDE_CELL + max(map(cell_len, (*lines_of_label(label), *columns[at]))) for at, label in enumerate(labels)
    ]
    front = list(range(key_count))
    if sum(widths) > width:
        # A long name is wrapped. Otherwise it would leave room for only one column in each group.
        widths[:key_count] = [min(each, max(_TIME_WIDTH, width // 2)) for each in widths[:key_count]]
    lot, used = list(front), sum(widths[at] for at in front)
    for at in range(len(front), len(labels)):
        if len(lot) > len(front) and used + widths[at] > width:
            yield lot
            lot, used = list(front), sum(widths[other] for other in front)
        lot.append(at)
        used += widths[at]
    yield lot


def _table(labels: list[str], rows: Iterable[Sequence[str]], right: list[bool]) -> Table:
    table = Table(box=box.SIMPLE_HEAD, pad_edge=False, collapse_padding=True, show_edge=False)
    for label, is_number in zip(labels, right, strict=True):
        head = Text("\n".join(lines_of_label(label)))
        table.add_column(head, justify="right" if is_number else "left", overflow="fold")
    for row in rows:
        table.add_row(*map(Text, row))
    return table


def lines_of_label(label: str) -> list[str]:
    """Wrap a column heading into lines. A long path is broken after its dots, and a long name anywhere."""
    lines = [""]
    for name in re.findall(r"[^.]*\.|[^.]+$", label):
        if lines[-1] and cell_len(lines[-1] + name) > LABEL_WIDTH:
            lines.append("")
        lines[-1] += name
    return [line[at : at + NAME_WIDTH] for line in lines for at in range(0, max(len(line), 1), NAME_WIDTH)]
