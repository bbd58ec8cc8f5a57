"""Parses DROP JOB."""

from iotdb_cluster.sql.parser import accounts
from iotdb_cluster.sql.parser.reader import Reader
from iotdb_cluster.sql.statements import DropJob


def drop(reader: Reader) -> DropJob:
    """Parse the rest of `DROP JOB kind name [OF USER user]`."""
    kind, name = reader.name().lower(), reader.text_or_name()
    return DropJob(kind, name, accounts.user(reader) if reader.accept("OF", "USER") else None)
