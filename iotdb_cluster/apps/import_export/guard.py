"""Keeps a spreadsheet from running the strings of a CSV file as formulas.

A string that begins like a formula gets an apostrophe in front. So does a formula after a semicolon, a tab or a line
break, because a spreadsheet with another separator than the comma begins a new cell there. Apostrophes that are already
in such a place get one more, which makes the guard reversible.

A negative number is no formula, and stays as it is. Some results have their numbers as strings, such as SELECT LAST.
"""

from collections.abc import Iterator

import pyarrow as pa
import pyarrow.compute as pc

_SIGNS = r"=+\-@\x{ff1d}\x{ff0b}\x{ff0d}\x{ff20}"
"""The characters that begin a formula, also in the full-width forms of East Asian scripts."""
_FIRST_FORMULA = rf"""(['"]*[{_SIGNS}\t\r\n])"""
_LATER_FORMULA = rf"""(['"]*[{_SIGNS}])"""
_CELL_END = r"([;\t\r\n])"
_NEGATIVE_NUMBER = r"^-(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?$"


def guarded(table: pa.Table) -> pa.Table:
    """Put an apostrophe before everything in the headings and strings of a table that looks like a formula."""
    columns = [guarded_texts(each) if pa.types.is_string(each.type) else each for each in table.columns]
    return pa.table(columns, names=guarded_texts(pa.array(table.column_names, pa.string())).to_pylist())


def guarded_tables(schema: pa.Schema, tables: Iterator[pa.Table]) -> tuple[pa.Schema, Iterator[pa.Table]]:
    names = guarded(schema.empty_table()).column_names
    return pa.schema(map(pa.Field.with_name, schema, names, strict=True)), map(guarded, tables)


def unguarded(texts: pa.Array) -> pa.Array:
    """Remove the apostrophes that `guarded` has added."""
    if not pc.any(pc.match_substring(texts, "'")).as_py():
        return texts
    texts = pc.replace_substring_regex(texts, f"^'{_FIRST_FORMULA}", r"\1")
    return pc.replace_substring_regex(texts, f"{_CELL_END}'{_LATER_FORMULA}", r"\1\2")


def guarded_texts(texts: pa.Array) -> pa.Array:
    """Put an apostrophe before everything in some strings that looks like a formula."""
    marked = pc.replace_substring_regex(texts, f"{_CELL_END}{_LATER_FORMULA}", r"\1'\2")
    marked = pc.replace_substring_regex(marked, f"^{_FIRST_FORMULA}", r"'\1")
    return pc.if_else(pc.match_substring_regex(texts, _NEGATIVE_NUMBER), texts, marked)
