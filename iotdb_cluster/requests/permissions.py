"""Checks what the user of a session may do (interface page "Users and roles")."""

from collections.abc import Callable, Iterable, Sequence
from typing import assert_never

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.metagroup.accounts import CURRENT_PRIVILEGES, GRANT_OPTIONS
from iotdb_cluster.query.node_parts import NodeParts
from iotdb_cluster.requests.ingest.layout import RowBlocks
from iotdb_cluster.requests.sessions import Session
from iotdb_cluster.sql import account_statements as account_sql
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.account_statements import (
    AccountQuery,
    Grantee,
    ListPrivileges,
    ListRoles,
    ListRolesOfUser,
    ListUsers,
    ListUsersOfRole,
)
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.types.paths import ROOT, is_prefix, series_path

SET_STORAGE_GROUP = "SET_STORAGE_GROUP"
CREATE_TIMESERIES = "CREATE_TIMESERIES"
DELETE_TIMESERIES = "DELETE_TIMESERIES"
READ_TIMESERIES = "READ_TIMESERIES"
INSERT_TIMESERIES = "INSERT_TIMESERIES"
WRITE_DATA = "WRITE_DATA"
MAINTAIN = "MAINTAIN"


_REFUSED = "No permissions for this operation, please add privilege"
"""How Apache IoTDB begins such a refusal."""
_MOST_SHOWN = 20
"""The largest number of paths in a refusal."""


class NotPermitted(RequestError):
    code = StatusCode.NO_PERMISSION_ERROR


class Permissions:
    """The privileges of a session's user, by the meta log as this node has applied it."""

    def __init__(self, node: NodeParts, session: Session) -> None:
        self._node = node
        self._user = session.user
        self._is_current = session.rules is CURRENT

    @property
    def is_unlimited(self) -> bool:
        """True for the main account, which may do everything."""
        return self._user == self._node.context.settings.username

    def require(self, privilege: str, paths: Iterable[str]) -> None:
        """Raise `NotPermitted` unless the user has the privilege on all of these paths or patterns."""
        if self.is_unlimited:
            return
        may = self.on_paths(privilege)
        lacking = [path for path in dict.fromkeys(paths) if not may(path)]
        if lacking:
            raise self.refusal(privilege, lacking)

    def refusal(self, privilege: str, lacking: Sequence[str]) -> NotPermitted:
        """The error for a user who lacks a privilege on some paths."""
        if not self._is_current:
            return NotPermitted(f"user {self._user} lacks {privilege} on {lacking[0]}")
        needed = next((name for name, contained in CURRENT_PRIVILEGES.items() if privilege in contained), privilege)
        shown = [*map(current_path_text, lacking[:_MOST_SHOWN]), *["..."] * (len(lacking) > _MOST_SHOWN)]
        return NotPermitted(f"{_REFUSED} {needed} on [{', '.join(shown)}]")

    def on_paths(self, privilege: str) -> Callable[[str], bool]:
        """Return a function that tells whether the user, who is not the main account, has a privilege on a path."""
        places = self._node.cluster.state.accounts.places(self._user, privilege)
        return lambda path: any(is_prefix(place, path) for place in places)

    def require_all(self) -> None:
        if self.is_unlimited:
            return
        if self._is_current:
            raise NotPermitted("Only the admin user can perform this operation")
        raise NotPermitted(f"user {self._user} may not do this: only {self._node.context.settings.username} may")

    def check(self, statement: sql.Statement) -> None:
        """Raise `NotPermitted` if the user may not run this statement."""
        match statement:
            case sql.InsertRows(device, names):
                self.require(INSERT_TIMESERIES, (series_path(device, name) for name in names))
            case sql.DeleteData(patterns):
                accounts = self._node.cluster.state.accounts
                others = [each for each in patterns if not accounts.allows(self._user, WRITE_DATA, each)]
                self.require(DELETE_TIMESERIES, others)
            case sql.DeleteTimeseries(patterns):
                self.require(DELETE_TIMESERIES, patterns)
            case sql.SetStorageGroup(path) | sql.SetTtl(path) | sql.UnsetTtl(path):
                self.require(SET_STORAGE_GROUP, [path])
            case sql.DeleteStorageGroups(storage_groups):
                self.require(SET_STORAGE_GROUP, storage_groups)
            case sql.AlterTimeseries(path):
                self.require(CREATE_TIMESERIES, [path])
            case sql.CreateTimeseries(schema):
                self.require(CREATE_TIMESERIES, [schema.path])
            case sql.Flush() | sql.Maintenance():
                self.require_all()
            case _ if isinstance(statement, account_sql.AccountChange):
                self._check_account(statement)

    @property
    def _roles(self) -> tuple[str, ...]:
        user = self._node.cluster.state.accounts.user(self._user)
        return () if user is None else user.roles

    def _check_account(self, statement: account_sql.AccountChange) -> None:
        if isinstance(statement, account_sql.AlterUser):
            if statement.user == self._user:
                return
            if statement.user == self._node.context.settings.username:
                self.require_all()
        if isinstance(statement, account_sql.GrantPrivileges | account_sql.RevokePrivileges):
            options = [GRANT_OPTIONS.get(privilege) for privilege in statement.privileges]
            if all(option is not None and self.on_paths(option)(statement.path) for option in options):
                return
        self.require(*_needed(statement))

    def check_list(self, statement: AccountQuery) -> None:
        match statement:
            case ListPrivileges(Grantee.USER, name) | ListRolesOfUser(name) if name == self._user:
                return
            case ListPrivileges(Grantee.ROLE, name) if name in self._roles:
                return
            case ListUsers() | ListPrivileges(Grantee.USER) | ListUsersOfRole():
                self.require("LIST_USER", [ROOT])
            case ListRoles() | ListPrivileges(Grantee.ROLE) | ListRolesOfUser():
                self.require("LIST_ROLE", [ROOT])


def _needed(statement: account_sql.AccountChange) -> tuple[str, list[str]]:
    match statement:
        case account_sql.CreateUser():
            return "CREATE_USER", [ROOT]
        case account_sql.DropUser():
            return "DELETE_USER", [ROOT]
        case account_sql.AlterUser():
            return "MODIFY_PASSWORD", [ROOT]
        case account_sql.CreateRole():
            return "CREATE_ROLE", [ROOT]
        case account_sql.DropRole():
            return "DELETE_ROLE", [ROOT]
        case account_sql.GrantPrivileges(grantee, path=path):
            return f"GRANT_{grantee.name}_PRIVILEGE", [path]
        case account_sql.RevokePrivileges(grantee, path=path):
            return f"REVOKE_{grantee.name}_PRIVILEGE", [path]
        case account_sql.GrantRole():
            return "GRANT_USER_ROLE", [ROOT]
        case account_sql.RevokeRole():
            return "REVOKE_USER_ROLE", [ROOT]
        case _:
            assert_never(statement)


def permitted_rows(rows: RowBlocks, permissions: Permissions) -> RowBlocks:
    """The rows of devices to which the user may write; the others are refused."""
    if permissions.is_unlimited:
        return rows
    may = permissions.on_paths(INSERT_TIMESERIES)
    blocks, refusals = [], list(rows.refusals)
    for each in rows.blocks:
        allowed: list[int] = []
        for place, device in enumerate(each.block.devices):
            if may(device):
                allowed.append(place)
            else:
                refusal = permissions.refusal(INSERT_TIMESERIES, [device])
                refusals.append((refusal, each.of_devices([place]).rows.tolist()))
        if allowed:
            blocks.append(each.of_devices(allowed))
    return RowBlocks(rows.count, blocks, refusals)
