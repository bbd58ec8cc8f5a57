"""The CSV form of IoTDB 0.10's CSV tool: cells end at commas, texts stand in quotes, nothing is escaped."""

from collections.abc import Iterator
from typing import Any, BinaryIO

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.client.encoding.pages import plain_floats
from iotdb_cluster.client.encoding.time_texts import time_texts
from iotdb_cluster.client.result import TIME
from iotdb_cluster.errors import CommandRefused

QUOTES = ("'", '"')


def unquoted(texts: pa.Array) -> pa.Array:
    return pc.replace_substring_regex(texts, r"""(?s)^(?:'(.*)'|"(.*)")$""", r"\1\2")


def quoted(text: str) -> str:
    """Put a text in quotes. Raises `CommandRefused` for a text that this form cannot contain."""
    quote = next((each for each in QUOTES if each not in text), None)
    if quote is None or any(mark in text for mark in ",\r\n") or text.endswith("\\"):
        raise CommandRefused(
            f"the text {text[:60]!r} cannot stand in the form of IoTDB 0.10's CSV tool, because it contains "
            "a comma, a line break, both kinds of quotes, or a backslash at the end: export it without --form tool"
        )
    return f"{quote}{text}{quote}"


def write_tool_csv(schema: pa.Schema, tables: Iterator[pa.Table], out: BinaryIO) -> int:
    """Write rows as CSV for the tool of IoTDB 0.10, and return their number.

    Raises `CommandRefused` if that form cannot hold them.
    """
    if TIME not in schema.names:
        raise CommandRefused("the form of IoTDB 0.10's CSV tool has a time in each row; this result has none")
    head = [TIME, *(name for name in schema.names if name != TIME)]
    out.write((",".join(head) + "\n").encode())
    count = 0
    for table in tables:
        columns = [[_cell(value) for value in plain_floats(column).to_pylist()] for column in table.columns[1:]]
        times = time_texts(table.column(0)).to_pylist()
        out.writelines((",".join(row) + "\n").encode() for row in zip(times, *columns, strict=True))
        count += len(table)
    return count


def _cell(value: Any) -> str:
    match value:
        case None:
            return ""
        case bool():
            return "true" if value else "false"
        case str():
            return quoted(value)
        case bytes():
            try:
                return quoted(value.decode())
            except UnicodeDecodeError as error:
                raise CommandRefused(
                    f"the bytes 0x{value[:30].hex()} are not UTF-8, so they cannot stand in the form of IoTDB 0.10's "
                    "CSV tool: export them without --form tool"
                ) from error
    return str(value)
