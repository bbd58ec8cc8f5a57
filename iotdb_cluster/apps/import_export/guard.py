"""Keeps a spreadsheet from running the strings of a CSV file as formulas.

A string that begins like a formula gets an apostrophe in front. So does one with apostrophes before such a beginning,
which makes the guard reversible.
"""

from collections.abc import Iterator

import pyarrow as pa
import pyarrow.compute as pc

_FORMULA = r"('*[=+\-@\t\r])"


def guarded(table: pa.Table) -> pa.Table:
    """Put an apostrophe before each heading and string of a table that looks like a formula."""
    columns = [_guarded(each) if pa.types.is_string(each.type) else each for each in table.columns]
    return pa.table(columns, names=_guarded(pa.array(table.column_names, pa.string())).to_pylist())


def guarded_tables(schema: pa.Schema, tables: Iterator[pa.Table]) -> tuple[pa.Schema, Iterator[pa.Table]]:
    names = guarded(schema.empty_table()).column_names
    return pa.schema(map(pa.Field.with_name, schema, names)), map(guarded, tables)


def unguarded(texts: pa.Array) -> pa.Array:
    if not pc.any(pc.starts_with(texts, "'")).as_py():
        return texts
    return pc.replace_substring_regex(texts, f"^'{_FORMULA}", r"\1")


def _guarded(texts: pa.Array) -> pa.Array:
    return pc.replace_substring_regex(texts, f"^{_FORMULA}", r"'\1")
