"""Checks what the user of a session may do (docs/security-reference.md, "Privileges")."""

from collections.abc import Callable, Iterable, Sequence

import numpy as np

from iotdb_cluster.cluster.metagroup.accounts import Accounts
from iotdb_cluster.cluster.metagroup.privileges import (
    BACKUP,
    CURRENT_PRIVILEGES,
    DELETE_POINTS,
    GRANT_OPTIONS,
    READ_SCHEMA,
    SET_TTL,
)
from iotdb_cluster.columns.block_rows import chosen_rows, filled_cells
from iotdb_cluster.columns.blocks import ENDS
from iotdb_cluster.errors import NoLeader, RequestError, StatusCode
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.ingest.layout import PlacedBlock, RowBlocks
from iotdb_cluster.server.requests.sessions import NotLoggedIn, Session
from iotdb_cluster.sql import account_statements as account_sql
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.account_statements import Grantee
from iotdb_cluster.sql.continuous import ContinuousQueryChange
from iotdb_cluster.sql.names import current_path_text, name_text, path_text
from iotdb_cluster.types.block import are_inside
from iotdb_cluster.types.paths import ROOT, is_prefix, name_of, node_of, nodes_of, series_path, split_series
from iotdb_cluster.types.tag_paths import split_keyed_name

SET_STORAGE_GROUP = "SET_STORAGE_GROUP"
CREATE_TIMESERIES = "CREATE_TIMESERIES"
DELETE_TIMESERIES = "DELETE_TIMESERIES"
READ_TIMESERIES = "READ_TIMESERIES"
INSERT_TIMESERIES = "INSERT_TIMESERIES"
WRITE_SCHEMA = "WRITE_SCHEMA"
MAINTAIN = "MAINTAIN"

_NEEDED = {
    account_sql.CreateUser: "CREATE_USER",
    account_sql.DropUser: "DELETE_USER",
    account_sql.AlterUser: "MODIFY_PASSWORD",
    account_sql.CreateRole: "CREATE_ROLE",
    account_sql.DropRole: "DELETE_ROLE",
    account_sql.GrantRole: "GRANT_USER_ROLE",
    account_sql.RevokeRole: "REVOKE_USER_ROLE",
}
_OPEN = sql.SetTimeZone | sql.SetConsistencyLevel | sql.NoEffect | sql.NotSupported
"""The statements that every user may run, because they change nothing outside the session."""
_CHECKED_ELSEWHERE = (
    sql.StatementSequence  # `UpdateExecutor` checks each part.
    | ContinuousQueryChange  # `ContinuousQueryChanges.carry_out`
    | sql.DropPipe  # `change_pipe`
    | sql.ClearPipeLosses  # `change_pipe`
    | sql.DropJob  # `drop_job`
    | sql.KillQueries  # `RunningQueries.kill`
)
"""The statements whose privileges are checked by the code that executes them.

The privileges that they need depend on what that code finds, such as the owner of a job.
"""
_REFUSED = "No permissions for this operation, please add privilege"
"""The words with which Apache IoTDB begins the error for a missing privilege."""
_MOST_SHOWN = 20
"""The most paths that the error message for a missing privilege lists."""


class NotPermitted(RequestError):
    code = StatusCode.NO_PERMISSION_ERROR


class Permissions:
    """Checks the privileges of a session's user, according to the meta log as far as this node has applied it.

    `AccountChecks` has made sure that this is far enough to allow a request. A write needs more than that before it is
    refused, because a collector drops a refused batch: see `confirm`.
    """

    def __init__(self, node: NodeParts, session: Session) -> None:
        self._node = node
        self._session = session
        self._login = session.login
        self._user = session.user
        self._has_current_names = session.rules.has_current_privileges
        self._has_asked, self._unconfirmed_because = False, ""

    @property
    def is_unlimited(self) -> bool:
        """True for the main account, which may do everything."""
        return self._user == self._node.context.settings.username

    async def confirm(self) -> None:
        """Wait for all grants that were acknowledged so far. Raises `NoLeader`, which clients retry.

        Call this, and check again, before refusing a request that has not waited for the latest accounts. Only the
        first call waits, and later ones have its outcome, so that a batch with many refusals pays once.
        """
        if not self._has_asked:
            self._has_asked = True
            try:
                await self._node.confirmations.confirm()
            except NoLeader as error:
                self._unconfirmed_because = error.message
        if self._unconfirmed_because:
            raise NoLeader(self._unconfirmed_because)

    async def confirming_refusal(self, check: Callable[[], None]) -> None:
        """Run a check of privileges. If it raises `NotPermitted`, run it again after `confirm`."""
        try:
            check()
        except NotPermitted:
            await self.confirm()
            check()

    def has(self, privilege: str, path: str) -> bool:
        return self.is_unlimited or self.on_paths(privilege)(path)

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
        remedy = self._grant_for_writes(lacking) if privilege == INSERT_TIMESERIES else ""
        if not self._has_current_names:
            return NotPermitted(f"user {self._user} lacks {privilege} on {lacking[0]}{remedy}")
        needed = next((name for name, contained in CURRENT_PRIVILEGES.items() if privilege in contained), privilege)
        shown = [current_path_text(path) for path in lacking[:_MOST_SHOWN]]
        if len(lacking) > _MOST_SHOWN:
            shown.append("...")
        return NotPermitted(f"{_REFUSED} {needed} on [{', '.join(shown)}]{remedy}")

    def _grant_for_writes(self, lacking: Sequence[str]) -> str:
        """Return the end of an error message: a GRANT that would allow writing to the first of the `lacking` paths.

        It does not suggest WRITE_DATA, which would also let a program that only collects data delete points.
        """
        path = lacking[0] if len(lacking) == 1 else split_series(lacking[0])[0]
        nodes = nodes_of(lacking[0])
        reason = ""
        # Line protocol writes `root.db.MEASUREMENT,KEY` if lines with other tag keys own `root.db.MEASUREMENT`.
        if len(nodes) > 3 and split_keyed_name(name_of(nodes[2]), 1) is not None:
            path = ".".join(nodes[:3])
            reason = "Lines with these tag keys have a path of their own. "
        grant = f"GRANT USER {name_text(node_of(self._user))} PRIVILEGES {INSERT_TIMESERIES} ON {path_text(path)}"
        return f". {reason}To allow only writing, run {grant}"

    def _checked_accounts(self) -> Accounts:
        """Return the current accounts. Raises `NotLoggedIn` if the user was dropped while the call was waiting."""
        accounts = self._node.cluster.state.accounts
        if not self._login.is_valid(accounts):
            raise NotLoggedIn(f"the user {self._user} was dropped")
        return accounts

    def places(self, privilege: str) -> frozenset[str]:
        """The paths at and below which the user, who is not the main account, has a privilege."""
        return self._checked_accounts().places(self._user, privilege)

    def on_paths(self, privilege: str) -> Callable[[str], bool]:
        """Return a function that tells whether the user, who is not the main account, has a privilege on a path."""
        places = self.places(privilege)
        return lambda path: any(is_prefix(place, path) for place in places)

    def visible(self) -> Callable[[str], bool] | None:
        """Return a function that tells whether the user may see a path, or None if the user sees all paths.

        A path is visible if it lies at, below or above a path on which the user has READ_SCHEMA. If the setting
        `require_read_schema` is turned off, every user sees all paths.
        """
        if self.is_unlimited or not self._node.context.settings.require_read_schema:
            return None
        places = self.places(READ_SCHEMA)
        return lambda path: any(is_prefix(place, path) or is_prefix(path, place) for place in places)

    def may_write_in(self, database: str) -> bool:
        """Return True if the user may write to at least one path of a database."""
        if self.is_unlimited:
            return True
        return any(is_prefix(place, database) or is_prefix(database, place) for place in self.places(INSERT_TIMESERIES))

    def check_tag_keys(self, path: str, count: int) -> None:
        """Raise `NotPermitted` unless the user may register `count` tag keys for `path`.

        The keys name the levels of the devices `count` levels below `path`. So the user must be allowed to write to
        some series of such a device.
        """
        places = self._checked_accounts().places(self._user, INSERT_TIMESERIES)
        if not any(is_prefix(path, each) and len(nodes_of(each)) <= len(nodes_of(path)) + count + 1 for each in places):
            self.require(INSERT_TIMESERIES, [path])

    def check_row(self, device: str, measurements: Iterable[str]) -> None:
        """Raise `NotPermitted` unless the user may write to all of these series."""
        if not self.is_unlimited and not self.on_paths(INSERT_TIMESERIES)(device):
            self.require(INSERT_TIMESERIES, [series_path(device, name) for name in measurements] or [device])

    def require_all(self) -> None:
        if self.is_unlimited:
            return
        if self._has_current_names:
            raise NotPermitted("Only the admin user can perform this operation")
        raise NotPermitted(f"user {self._user} may not do this: only {self._node.context.settings.username} may")

    def require_backup(self) -> None:
        """Raise `NotPermitted` unless the user may read everything that a backup holds."""
        if not self.is_unlimited and not self.on_paths(BACKUP)(ROOT):
            main = self._node.context.settings.username
            raise NotPermitted(
                f"user {self._user} may not do this: only {main} may, and users with the privilege {BACKUP}. "
                f"As {main}, run GRANT {BACKUP} ON root.** TO USER {self._user}"
            )

    def require_current_password(self) -> None:
        """Raise `NotPermitted` if the user's password has changed since the login, other than by this session.

        A new password is how an administrator shuts out whoever has the old one. So such a session must not set the
        password again, or make itself another account.
        """
        if not self._session.has_current_password():
            raise NotPermitted(
                f"the password of {self._user} has changed since this session began: log in again to change accounts"
            )

    def check(self, statement: sql.Statement) -> None:
        """Raise `NotPermitted` if the user may not run this statement, which is not a query.

        The statements in `_CHECKED_ELSEWHERE` always pass here, because the code that executes them checks them.

        A type of statement that this method does not list is refused even to the main account. So if somebody adds a
        statement and forgets its privileges, its first test fails.
        """
        match statement:
            case sql.InsertRows(device, names):
                self.check_row(device, names)
            case sql.DeleteData(patterns) | sql.DeleteByValue(sql.DeleteData(patterns)):
                may_delete = self.on_paths(DELETE_POINTS)
                self.require(DELETE_TIMESERIES, [each for each in patterns if not may_delete(each)])
            case sql.DeleteTimeseries(patterns):
                self.require(DELETE_TIMESERIES, patterns)
            case sql.DropUnusedTagKeys(patterns):
                # The keys of a measurement also decide the paths of other users' lines, which lie beside it.
                self.require(DELETE_TIMESERIES, [".".join(nodes_of(pattern)[:2]) for pattern in patterns])
            case sql.CreateDatabase(path) | sql.AlterDatabase(path):
                self.require(SET_STORAGE_GROUP, [path])
            case sql.SetTtl(path) | sql.UnsetTtl(path):
                if not self.has(SET_TTL, path):
                    raise self.refusal(WRITE_SCHEMA if self._has_current_names else SET_STORAGE_GROUP, [path])
            case sql.DropDatabases(databases):
                self.require(SET_STORAGE_GROUP, databases)
            case sql.AlterTimeseries(path) | sql.SetDataType(path):
                self.require(CREATE_TIMESERIES, [path])
            case sql.UpsertLike(target, source):
                self.require(CREATE_TIMESERIES, [target])
                # The labels of the source become visible at the target.
                is_visible = self.visible()
                if is_visible is not None and not is_visible(source):
                    raise self.refusal(READ_SCHEMA, [source])
            case sql.CreateTimeseries(schema):
                self.require(CREATE_TIMESERIES, [schema.path])
            case sql.Flush() | sql.Maintenance() | sql.AcceptClock() | sql.AcceptReplacement() | sql.OrderHistory():
                self.require_all()
            case _ if isinstance(statement, account_sql.AccountChange):
                self._check_account(statement)
            case _ if isinstance(statement, _OPEN | _CHECKED_ELSEWHERE):
                return
            case _:
                raise NotPermitted(f"no rule says who may run {type(statement).__name__}: report this as a bug")

    def _check_account(self, statement: account_sql.AccountChange) -> None:
        self._checked_accounts()
        self.require_current_password()
        if isinstance(statement, account_sql.AlterUser):
            if statement.user == self._user:
                return
            if statement.user == self._node.context.settings.username:
                self.require_all()
        if isinstance(statement, account_sql.GrantPrivileges) and BACKUP in statement.privileges:
            self.require_all()
        if isinstance(statement, account_sql.GrantPrivileges | account_sql.RevokePrivileges):
            options = [GRANT_OPTIONS.get(privilege) for privilege in statement.privileges]
            if all(option is not None and self.on_paths(option)(statement.path) for option in options):
                return
            verb = "GRANT" if isinstance(statement, account_sql.GrantPrivileges) else "REVOKE"
            self.require(f"{verb}_{statement.grantee.name}_PRIVILEGE", [statement.path])
        else:
            self.require(_NEEDED[type(statement)], [ROOT])

    def check_list(self, statement: account_sql.AccountQuery) -> None:
        user = self._checked_accounts().user(self._user)
        match statement:
            case account_sql.ListPrivileges(Grantee.USER, name) | account_sql.ListRolesOfUser(name) if (
                name == self._user
            ):
                return
            case account_sql.ListPrivileges(Grantee.ROLE, name) if user and name in user.roles:
                return
            case account_sql.ListUsers() | account_sql.ListPrivileges(Grantee.USER) | account_sql.ListUsersOfRole():
                self.require("LIST_USER", [ROOT])
            case _:
                self.require("LIST_ROLE", [ROOT])


def permitted_rows(rows: RowBlocks, permissions: Permissions) -> RowBlocks:
    """Return the request with only the rows whose series the user may write. The others are added to its refusals."""
    if permissions.is_unlimited:
        return rows
    granted = permissions.places(INSERT_TIMESERIES)
    may = permissions.on_paths(INSERT_TIMESERIES)
    blocks, refusals = [], list(rows.refusals)
    for each in rows.blocks:
        block = each.block
        # Usually one grant covers all devices. They are sorted, so that can be seen without a loop over them.
        if any(are_inside(block.devices, path) for path in granted):
            blocks.append(each)
            continue
        doubtful = [place for place, device in enumerate(block.devices) if not may(device)]
        if not doubtful:
            blocks.append(each)
            continue
        bounds, is_allowed = [0, *np.frombuffer(block.row_ends, ENDS).tolist()], np.ones(block.rows, np.bool_)
        names, row_of, name_of = filled_cells(block)
        first_cells = row_of.searchsorted(bounds).tolist()
        for place in doubtful:
            device, own = block.devices[place], slice(bounds[place], bounds[place + 1])
            cells = slice(first_cells[place], first_cells[place + 1])
            used = {at: series_path(device, names[at]) for at in np.unique(name_of[cells]).tolist()}
            lacking = {at: path for at, path in used.items() if not may(path)}
            is_allowed[own] = False
            is_allowed[row_of[cells]] = True
            is_allowed[row_of[cells][np.isin(name_of[cells], list(lacking))]] = False
            if not is_allowed[own].all():
                refusal = permissions.refusal(INSERT_TIMESERIES, list(lacking.values()) or [device])
                refusals.append((refusal, each.rows[own][~is_allowed[own]].tolist()))
        if len(kept := np.flatnonzero(is_allowed)):
            blocks.append(PlacedBlock(chosen_rows(block, kept), each.rows[kept]))
    return RowBlocks(rows.count, blocks, refusals)
