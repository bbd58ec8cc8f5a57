"""A time-series database cluster behind the Thrift interface of Apache IoTDB's first Raft cluster module.

The handlers of `cluster.thrift` are in `server/services/peers`. `cluster.metagroup.member.MetaGroupMember` and
`cluster.datagroup.member.DataGroupMember` keep the state behind them (docs/thrift.md, "From a service to the code").
For all directories, see docs/internals/architecture.md, "The map".

`iotdb_cluster.connect` and the names beside it are a Python DB-API (PEP 249), which is built on
`iotdb_cluster.Session`. These names are loaded on first use: a node, which imports this package, too, has no use for
them.
"""

import sys

# `python -m iotdb_cluster...` puts the working directory first on the search path, where a user's `random.py` would
# replace Python's own. This must come before any other import. While Python looks for the module, `argv[0]` is "-m".
if sys.argv[:1] == ["-m"] and not sys.flags.safe_path and sys.orig_argv[-len(sys.argv)].partition(".")[0] == __name__:
    del sys.path[0]

# pip checks the version, but a clone can be updated below an older environment.
if sys.version_info < (3, 14):  # noqa: UP036
    raise ImportError(
        f"iotdb-cluster needs Python 3.14 or later, but {sys.executable} is older. "
        "Follow 'Moving to Python 3.14' in CHANGELOG.md"
    )

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from iotdb_cluster.client.dbapi import Connection, Cursor, connect
    from iotdb_cluster.client.dbapi_errors import (
        DatabaseError,
        DataError,
        Error,
        IntegrityError,
        InterfaceError,
        InternalError,
        NotSupportedError,
        OperationalError,
        ProgrammingError,
        Warning,
    )
    from iotdb_cluster.client.dbapi_types import (
        BINARY,
        DATETIME,
        NUMBER,
        ROWID,
        STRING,
        Binary,
        Date,
        DateFromTicks,
        Time,
        TimeFromTicks,
        Timestamp,
        TimestampFromTicks,
    )
    from iotdb_cluster.client.session import Session
    from iotdb_cluster.errors import DataWarning

apilevel = "2.0"
paramstyle = "qmark"
threadsafety = 1

__all__ = [
    "BINARY",
    "DATETIME",
    "NUMBER",
    "ROWID",
    "STRING",
    "Binary",
    "Connection",
    "Cursor",
    "DataError",
    "DataWarning",
    "DatabaseError",
    "Date",
    "DateFromTicks",
    "Error",
    "IntegrityError",
    "InterfaceError",
    "InternalError",
    "NotSupportedError",
    "OperationalError",
    "ProgrammingError",
    "Session",
    "Time",
    "TimeFromTicks",
    "Timestamp",
    "TimestampFromTicks",
    "Warning",
    "apilevel",
    "connect",
    "paramstyle",
    "threadsafety",
]


def __getattr__(name: str) -> Any:
    if name in __all__:
        module = {"Session": "client.session", "DataWarning": "errors"}.get(name, "client.dbapi")
        return getattr(import_module(f"iotdb_cluster.{module}"), name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
