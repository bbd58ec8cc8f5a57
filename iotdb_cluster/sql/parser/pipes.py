"""Parses ALTER PIPE and DROP PIPE. A pipe is created by its sender."""

from iotdb_cluster.sql.parser.reader import Reader
from iotdb_cluster.sql.statements import ClearPipeLosses, DropPipe


def drop(reader: Reader) -> DropPipe:
    """Parse the rest of `DROP PIPE [IF EXISTS] name`."""
    if_exists = reader.accept("IF", "EXISTS")
    return DropPipe(reader.text_or_name(), if_exists)


def alter(reader: Reader) -> ClearPipeLosses:
    """Parse the rest of `ALTER PIPE name CLEAR LOSSES`."""
    name = reader.text_or_name()
    reader.expect("CLEAR", "LOSSES")
    return ClearPipeLosses(name)
