"""Looks up where the user of an import may read and write. The nodes check the same again when an import runs."""

from collections.abc import Collection

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.types.paths import ROOT, stored_path
from iotdb_cluster.types.patterns import BELOW

WRITE_PRIVILEGES = frozenset({"WRITE_DATA", "INSERT_TIMESERIES", "ALL"})
READ_PRIVILEGES = frozenset({"WRITE_DATA", "READ_DATA", "READ_TIMESERIES", "ALL"})


def user_text(user: str) -> str:
    """Quote the name of a user for a statement."""
    return "`" + user.replace("`", "``") + "`"


def granted_paths(session: InternalSession, user: str, privileges: Collection[str]) -> set[str]:
    """Return the paths at and below which a user has one of the privileges. The session has the current dialect."""
    with session.query(f"LIST PRIVILEGES OF USER {user_text(user)}") as grants:
        paths = [path or ROOT for _role, path, privilege, _may_grant in grants if privilege in privileges]
    return {stored_path(path.removesuffix(BELOW)) for path in paths}
