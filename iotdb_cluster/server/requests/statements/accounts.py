"""Statements about users, roles and privileges: changes go through the meta log, lists are read from its state."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.accounts import (
    NAME_MIN_CHARACTERS,
    Account,
    AccountChange,
    AccountRefused,
    Accounts,
    Change,
)
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.cluster.metagroup.privileges import (
    ALL_PRIVILEGES,
    BACKUP,
    CHECKED_AT_ROOT,
    CURRENT_PRIVILEGES,
    GRANT_OPTIONS,
    PRIVILEGES,
    own_rights,
    place_of,
)
from iotdb_cluster.errors import RequestError, StatusCode, Unsupported
from iotdb_cluster.server.query.answer import Answer, table_answer
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.statements.revocation import Revocation
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.sql import account_statements as account_sql
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types import paths
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.patterns import Pattern, is_wildcard
from iotdb_cluster.types.schema import DataType

EVERYWHERE = "root.**"
TEXT = DataType.TEXT


class NoSuchAccount(RequestError):
    """The user or role does not exist."""


class AccountStatements:
    def __init__(self, node: NodeParts) -> None:
        self._node = node

    async def carry_out(self, statement: sql.Statement, update: UpdateContext) -> None:
        """Execute a statement that changes users, roles or grants, and return when this node has applied it.

        The caller must have caught up with the meta log. A refusal is raised.
        """
        if isinstance(statement, account_sql.RevokePrivileges):
            revocation = self._revocation(statement, update)
            await self._enter(revocation.change(), update.deadline)
            update.warn(revocation.warning(self._node.cluster.state.accounts))
            return
        if isinstance(statement, account_sql.GrantPrivileges):
            update.doubt_effect(_doubt_about_grant(statement))
        await self._enter(self._change(statement), update.deadline)
        if isinstance(statement, account_sql.AlterUser) and statement.user == update.session.user:
            update.session.password = statement.password

    def check(self, statement: sql.Statement, update: UpdateContext) -> None:
        """Raise the error that executing this statement would raise with the current accounts, but change nothing."""
        if isinstance(statement, account_sql.RevokePrivileges):
            change = self._revocation(statement, update).change()
        else:
            change = self._change(statement)
        self._node.cluster.ready_state().accounts.after(change)

    async def reset_password(self, user: str, password: str, deadline: Deadline) -> None:
        """Set a password for a caller who has the cluster secret instead of a session."""
        await self._enter(self._change(account_sql.AlterUser(user, password)), deadline)

    async def _enter(self, change: AccountChange, deadline: Deadline) -> None:
        plan = plan_of(Payload(EntryKind.ACCOUNT, change.encode()))
        await self._node.group_client.one(META_GROUP, plan, deadline)
        await self._node.cluster.catch_up(deadline)

    def answer(self, statement: sql.Statement, accounts: Accounts) -> Answer:
        """The answer to a LIST statement. Raises `NoSuchAccount`, and `Unsupported` for other statements."""
        unlimited = self._node.context.settings.username
        match statement:
            case account_sql.ListUsers():
                names = sorted({unlimited, *(user.name for user in accounts.users)})
                return _column("LIST_USER", "user", names)
            case account_sql.ListRoles():
                return _column("LIST_ROLE", "role", [role.name for role in accounts.roles])
            case account_sql.ListPrivileges(account_sql.Grantee.USER, name, path):
                user = self._user(accounts, name)
                rows = [
                    ("" if holder is user else holder.name, line)
                    for holder in accounts.holders(user)
                    for line in _granted(holder, path)
                ]
                return table_answer([("role", TEXT), ("privilege", TEXT)], rows, "LIST_USER_PRIVILEGE")
            case account_sql.ListPrivileges(account_sql.Grantee.ROLE, name, path):
                return _column("LIST_ROLE_PRIVILEGE", "privilege", _granted(_role(accounts, name), path))
            case account_sql.ListRolesOfUser(name):
                return _column("LIST_USER_ROLES", "role", self._user(accounts, name).roles)
            case account_sql.ListUsersOfRole(name):
                role = _role(accounts, name)
                users = [user.name for user in accounts.users if role.name in user.roles]
                return _column("LIST_ROLE_USERS", "user", users)
        raise Unsupported(f"{type(statement).__name__} is not supported")

    def current_answer(self, statement: sql.Statement, accounts: Accounts) -> Answer:
        """Return the result of a LIST statement, with the columns that current IoTDB clients expect."""
        match statement:
            case account_sql.ListPrivileges(grantee, name):
                is_user = grantee is account_sql.Grantee.USER
                holder = self._user(accounts, name) if is_user else _role(accounts, name)
                if is_user and name == self._node.context.settings.username:
                    all_there = (*CURRENT_PRIVILEGES, *GRANT_OPTIONS.values())
                    holder = Account(name, grants=tuple((EVERYWHERE, privilege) for privilege in all_there))
                holders = accounts.holders(holder) if is_user else [holder]
                rows = [
                    ("" if each is holder and is_user else each.name, *line)
                    for each in holders
                    for line in _current_lines(each)
                ]
                columns = [("Role", TEXT), ("Path", TEXT), ("Privileges", TEXT), ("GrantOption", DataType.BOOLEAN)]
                return table_answer(columns, rows, "LIST_USER_PRIVILEGE")
        found = self.answer(statement, accounts)
        (column,) = found.columns
        return replace(found, columns=(replace(column, label=column.label.capitalize()),))

    def _revocation(self, statement: account_sql.RevokePrivileges, update: UpdateContext) -> Revocation:
        accounts = self._node.cluster.ready_state().accounts
        is_user = self._check_grantee(statement.grantee, statement.name, statement.path)
        grantee = (accounts.user if is_user else accounts.role)(statement.name)
        if grantee is None:
            raise AccountRefused(f"{statement.grantee} {statement.name} does not exist")
        return Revocation(
            statement,
            grantee,
            accounts,
            may_revoke_any=update.permissions.has(f"REVOKE_{statement.grantee.name}_PRIVILEGE", statement.path),
            hides_names=self._node.context.settings.require_read_schema,
        )

    def _change(self, statement: sql.Statement) -> AccountChange:
        match statement:
            case account_sql.CreateUser(user, password):
                if user == self._node.context.settings.username:
                    raise AccountRefused(f"user {user} already exists")
                _check_length(user, "a user's name")
                return AccountChange(Change.CREATE_USER, user, secret=self._secret(password))
            case account_sql.DropUser(user):
                self._check_limited(user)
                return AccountChange(Change.DROP_USER, user)
            case account_sql.AlterUser(user, password) if user == self._node.context.settings.username:
                return AccountChange(Change.SET_MAIN_PASSWORD, user, secret=self._secret(password))
            case account_sql.AlterUser(user, password):
                return AccountChange(Change.SET_PASSWORD, user, secret=self._secret(password))
            case account_sql.CreateRole(role):
                _check_length(role, "a role's name")
                return AccountChange(Change.CREATE_ROLE, role)
            case account_sql.DropRole(role):
                return AccountChange(Change.DROP_ROLE, role)
            case account_sql.GrantPrivileges(grantee, name, privileges, path, with_option):
                if BACKUP in privileges:
                    self._check_backup_grant(statement)
                if with_option:
                    privileges = (*privileges, *[GRANT_OPTIONS[privilege] for privilege in privileges])
                is_user = self._check_grantee(grantee, name, path)
                change = Change.GRANT_TO_USER if is_user else Change.GRANT_TO_ROLE
                return AccountChange(change, name, path, privileges=privileges)
            case account_sql.GrantRole(role, user):
                self._check_limited(user)
                return AccountChange(Change.GRANT_ROLE, user, role)
            case account_sql.RevokeRole(role, user):
                self._check_limited(user)
                return AccountChange(Change.REVOKE_ROLE, user, role)
        raise Unsupported(f"{type(statement).__name__} is not supported")

    def _check_backup_grant(self, statement: account_sql.GrantPrivileges) -> None:
        if statement.path not in (paths.ROOT, EVERYWHERE):
            raise AccountRefused(f"a backup holds all databases: grant {BACKUP} on {EVERYWHERE}, not {statement.path}")
        if statement.with_option:
            raise AccountRefused(f"only the main account grants {BACKUP}: leave out WITH GRANT OPTION")

    def _check_grantee(self, grantee: account_sql.Grantee, name: str, path: str) -> bool:
        """Validate the grantee and the path of a GRANT or REVOKE. Return True for a user, and False for a role."""
        Pattern.of_statement(path)
        if grantee is account_sql.Grantee.USER:
            self._check_limited(name)
        return grantee is account_sql.Grantee.USER

    def _check_limited(self, user: str) -> None:
        """Raise `AccountRefused` if the user is the main account, which cannot be dropped and may do everything
        already.
        """
        if user == self._node.context.settings.username:
            raise AccountRefused(f"{user} is the main account: it cannot be dropped, and may do everything already")

    def _user(self, accounts: Accounts, name: str) -> Account:
        if name == self._node.context.settings.username:
            return Account(name, grants=tuple((paths.ROOT, privilege) for privilege in PRIVILEGES))
        user = accounts.user(name)
        if user is None:
            raise NoSuchAccount(f"no such user: {name}")
        return user

    def _secret(self, password: str) -> str:
        _check_length(password, "a password")
        return self._node.context.hasher.new_secret(password)


def check_privileges(names: Sequence[str]) -> None:
    """Raise a `RequestError` with the status code 401 (parse error) if one of the names is not a privilege."""
    for name in names:
        if name not in ALL_PRIVILEGES:
            raise RequestError(f"no such privilege: {name[:60]}", code=StatusCode.SQL_PARSE_ERROR)


def _doubt_about_grant(statement: account_sql.GrantPrivileges) -> str:
    """Return a message if a privilege of a GRANT has no effect on its path, and otherwise "".

    The syntax of the 2020 dialect accepts any privilege on any path.
    """
    if any(map(is_wildcard, paths.nodes_of(place_of(statement.path)))):
        return f"a grant on {statement.path} covers no series: name a path, which may end with .**"
    idle = [each for each in statement.privileges if own_rights(each) <= CHECKED_AT_ROOT]
    if not idle or place_of(statement.path) == paths.ROOT:
        return ""
    return f"{', '.join(idle)} has no effect on {path_text(statement.path)}: grant it on {paths.ROOT}"


def _role(accounts: Accounts, name: str) -> Account:
    role = accounts.role(name)
    if role is None:
        raise NoSuchAccount(f"no such role: {name}")
    return role


def _granted(account: Account, path: str | None) -> list[str]:
    """Return a line `path : P1 P2` for each path on which an account has grants.

    If `path` is given, only the grants at or above that path are listed.
    """
    found: dict[str, list[str]] = {}
    for above, privilege in account.grants:
        if path is None or paths.is_prefix(place_of(above), path):
            found.setdefault(above, []).append(privilege)
    for privileges in found.values():
        privileges.sort(key=ALL_PRIVILEGES.index)
    return [f"{path_text(above)} : {' '.join(privileges)}" for above, privileges in found.items()]


def _current_lines(account: Account) -> list[tuple[str, str, bool]]:
    """The path and the name of each privilege, and whether the account may grant it."""
    options = {grant for grant in account.grants if grant[1] in GRANT_OPTIONS.values()}
    return [
        (path_text(above), privilege, (above, GRANT_OPTIONS.get(privilege)) in options)
        for above, privilege in account.grants
        if (above, privilege) not in options
    ]


def _column(operation: str, label: str, names: Iterable[str]) -> Answer:
    return table_answer([(label, TEXT)], [(name,) for name in names], operation)


def _check_length(text: str, what: str) -> None:
    if len(text) < NAME_MIN_CHARACTERS:
        raise AccountRefused(f"{what} has at least {NAME_MIN_CHARACTERS} characters")
