"""The style of the tables that commands print."""

from rich import box
from rich.table import Column, Table


def titled_table(title: str, *columns: str | Column) -> Table:
    return Table(
        *columns, title=title, title_justify="left", box=box.SIMPLE_HEAD, pad_edge=False, collapse_padding=True
    )


def number_columns(*names: str) -> list[Column]:
    return [Column(name, justify="right", no_wrap=True) for name in names]
