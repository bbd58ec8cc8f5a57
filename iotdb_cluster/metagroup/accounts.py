"""Users, roles and privileges: an immutable value, and the changes that the meta log makes to it.

The setting `username` names the main account, which may do everything. The setting `password` is its initial password.
The founding enters its hash as `Accounts.main_secret`; statements change it.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import IntEnum

from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.metagroup.passwords import salt_of
from iotdb_cluster.payloads.reader import PayloadReader
from iotdb_cluster.payloads.writer import Writer
from iotdb_cluster.types.format_1_names import respelled
from iotdb_cluster.types.paths import is_prefix

NAME_MIN_CHARACTERS = 4
"""The minimum length of names and passwords (interface page)."""

PRIVILEGES = (
    "SET_STORAGE_GROUP", "READ_TIMESERIES", "INSERT_TIMESERIES", "UPDATE_TIMESERIES", "CREATE_TIMESERIES",
    "DELETE_TIMESERIES", "CREATE_USER", "DELETE_USER", "MODIFY_PASSWORD", "LIST_USER", "GRANT_USER_PRIVILEGE",
    "REVOKE_USER_PRIVILEGE", "GRANT_USER_ROLE", "REVOKE_USER_ROLE", "CREATE_ROLE", "DELETE_ROLE", "LIST_ROLE",
    "GRANT_ROLE_PRIVILEGE", "REVOKE_ROLE_PRIVILEGE", "ALL",
)  # fmt: skip
"""The privileges of 2020, in the order in which lists show them. ALL includes every other one."""

_OF_USERS = ("CREATE_USER", "DELETE_USER", "MODIFY_PASSWORD", "LIST_USER")
_OF_ROLES = ("CREATE_ROLE", "DELETE_ROLE", "LIST_ROLE", "GRANT_USER_ROLE", "REVOKE_USER_ROLE")
CURRENT_PRIVILEGES: dict[str, tuple[str, ...]] = {
    "READ_DATA": ("READ_TIMESERIES",), "WRITE_DATA": ("INSERT_TIMESERIES", "UPDATE_TIMESERIES", "READ_TIMESERIES"),
    "READ_SCHEMA": (), "WRITE_SCHEMA": ("CREATE_TIMESERIES", "DELETE_TIMESERIES"), "MANAGE_USER": _OF_USERS,
    "MANAGE_ROLE": _OF_ROLES, "USE_TRIGGER": (), "USE_UDF": (), "USE_CQ": (), "USE_PIPE": (), "USE_MODEL": (),
    "EXTEND_TEMPLATE": (), "MANAGE_DATABASE": ("SET_STORAGE_GROUP",), "MAINTAIN": (),
}  # fmt: skip
"""The privileges of current clients, each with the privileges above that it includes.

They are granted on patterns such as `root.a.**`.
"""

GRANT_OPTIONS = {privilege: f"GRANT_{privilege}" for privilege in CURRENT_PRIVILEGES}
"""WITH GRANT OPTION: for each privilege of current clients, the privilege to grant it to others and to revoke it."""

ALL_PRIVILEGES = (*PRIVILEGES, *CURRENT_PRIVILEGES, *GRANT_OPTIONS.values())

Grant = tuple[str, str]
"""A path and a privilege. The privilege holds at that path and below it."""


class AccountRefused(RequestError):
    """The change does not fit the existing users and roles (code 400: the original has none for it)."""


class Change(IntEnum):
    """The kinds of ACCOUNT entries, named after their statements."""

    CREATE_USER = 1
    DROP_USER = 2
    SET_PASSWORD = 3
    CREATE_ROLE = 4
    DROP_ROLE = 5
    GRANT_TO_USER = 6
    GRANT_TO_ROLE = 7
    REVOKE_FROM_USER = 8
    REVOKE_FROM_ROLE = 9
    GRANT_ROLE = 10
    REVOKE_ROLE = 11
    SET_MAIN_PASSWORD = 12


@dataclass(frozen=True, slots=True)
class AccountChange:
    """The body of an ACCOUNT entry: `i32 change | name | other | secret | privilege[]`.

    `other` is a role or a path. `secret` is a password hash (`metagroup.passwords.hashed`).
    """

    change: Change
    name: str
    other: str = ""
    secret: str = ""
    privileges: tuple[str, ...] = ()

    def encode(self) -> bytes:
        writer = Writer()
        writer.i32(self.change)
        for text in (self.name, self.other, self.secret):
            writer.text(text)
        writer.each(self.privileges, writer.text)
        return writer.bytes()

    @classmethod
    def decode(cls, body: bytes) -> "AccountChange":
        """The counterpart of `encode`; raises `MalformedInput`."""
        reader = PayloadReader(body, "ACCOUNT")
        number = reader.i32()
        if number not in set(Change):
            raise MalformedInput(f"{number} is not a change of users or roles")
        change = cls(Change(number), reader.text(), reader.text(), reader.text(), reader.each(reader.text, 4))
        reader.expect_end()
        return change


@dataclass(frozen=True, slots=True)
class Account:
    """A user or a role. A role has no `secret` and no `roles`. `grants` and `roles` are sorted."""

    name: str
    secret: str = ""
    grants: tuple[Grant, ...] = ()
    roles: tuple[str, ...] = ()

    def places(self, privilege: str) -> list[str]:
        """The paths at and below which the account has a privilege."""
        return [
            _below(pattern)
            for pattern, granted in self.grants
            if granted in (privilege, "ALL") or privilege in CURRENT_PRIVILEGES.get(granted, ())
        ]


@dataclass(frozen=True, slots=True)
class Accounts:
    """All users and roles, sorted by name. `main_secret` is empty until the first password is entered."""

    users: tuple[Account, ...] = ()
    roles: tuple[Account, ...] = ()
    main_secret: str = ""

    @property
    def is_empty(self) -> bool:
        return self == Accounts()

    def user(self, name: str) -> Account | None:
        return _named(self.users, name)

    def has_user(self, name: str, salt: bytes) -> bool:
        """False if the user with this salt was dropped, even if another one has the name now."""
        user = self.user(name)
        return user is not None and salt_of(user.secret) == salt

    def role(self, name: str) -> Account | None:
        return _named(self.roles, name)

    def holders(self, user: Account) -> list[Account]:
        """The accounts whose grants apply to a user: the user itself, and its roles."""
        return [user, *(role for role in self.roles if role.name in user.roles)]

    def places(self, name: str, privilege: str) -> frozenset[str]:
        """The paths at and below which a user has a privilege, directly or through a role."""
        user = self.user(name)
        holders = [] if user is None else self.holders(user)
        return frozenset([place for holder in holders for place in holder.places(privilege)])

    def after(self, change: AccountChange) -> "Accounts":
        """The accounts after a change. Raises `AccountRefused` if the change does not fit."""
        name = change.name
        match change.change:
            case Change.CREATE_USER:
                return replace(self, users=_added(self.users, Account(name, change.secret), "user"))
            case Change.DROP_USER:
                return replace(self, users=_without(self.users, name, "user"))
            case Change.SET_PASSWORD:
                return self._with_user(name, lambda user: replace(user, secret=change.secret))
            case Change.SET_MAIN_PASSWORD:
                return replace(self, main_secret=change.secret)
            case Change.CREATE_ROLE:
                return replace(self, roles=_added(self.roles, Account(name), "role"))
            case Change.DROP_ROLE:
                users = tuple(replace(user, roles=_minus(user.roles, (name,))) for user in self.users)
                return replace(self, users=users, roles=_without(self.roles, name, "role"))
            case Change.GRANT_TO_USER | Change.REVOKE_FROM_USER:
                return self._with_user(name, lambda user: _regranted(user, change))
            case Change.GRANT_TO_ROLE | Change.REVOKE_FROM_ROLE:
                role = _found(self.roles, name, "role")
                return replace(self, roles=_replaced(self.roles, _regranted(role, change)))
            case Change.GRANT_ROLE:
                _found(self.roles, change.other, "role")
                user = _found(self.users, name, "user")
                if change.other in user.roles:
                    raise AccountRefused(f"user {name} has role {change.other} already")
                return self._with_user(name, lambda user: replace(user, roles=_plus(user.roles, (change.other,))))
            case Change.REVOKE_ROLE:
                user = _found(self.users, name, "user")
                if change.other not in user.roles:
                    raise AccountRefused(f"user {name} does not have role {change.other}")
                return self._with_user(name, lambda user: replace(user, roles=_minus(user.roles, (change.other,))))

    def with_missing(self, other: "Accounts") -> "Accounts":
        """Add the users and roles of `other` whose names are free. Existing ones stay as they are."""

        def united(own: tuple[Account, ...], more: tuple[Account, ...]) -> tuple[Account, ...]:
            by_name = {account.name: account for account in (*more, *own)}
            return tuple(by_name[name] for name in sorted(by_name))

        return replace(self, users=united(self.users, other.users), roles=united(self.roles, other.roles))

    def _with_user(self, name: str, changed: Callable[[Account], Account]) -> "Accounts":
        return replace(self, users=_replaced(self.users, changed(_found(self.users, name, "user"))))

    def encode(self) -> bytes:
        writer = Writer()
        writer.each(self.users, lambda user: _write(writer, user))
        writer.each(self.roles, lambda role: _write(writer, role))
        writer.text(self.main_secret)
        return writer.bytes()

    @classmethod
    def decode(cls, data: bytes) -> "Accounts":
        """The counterpart of `encode`; raises `MalformedInput`."""
        reader = PayloadReader(data, "accounts")
        users, roles = reader.each(lambda: _read(reader), 16), reader.each(lambda: _read(reader), 16)
        # Format 1 ends here.
        accounts = cls(users, roles, reader.text() if reader.left else "")
        reader.expect_end()
        return accounts


def _named(accounts: tuple[Account, ...], name: str) -> Account | None:
    return next((account for account in accounts if account.name == name), None)


def _found(accounts: tuple[Account, ...], name: str, what: str) -> Account:
    account = _named(accounts, name)
    if account is None:
        raise AccountRefused(f"{what} {name} does not exist")
    return account


def _added(accounts: tuple[Account, ...], new: Account, what: str) -> tuple[Account, ...]:
    if _named(accounts, new.name) is not None:
        raise AccountRefused(f"{what} {new.name} already exists")
    return tuple(sorted((*accounts, new), key=lambda account: account.name))


def _without(accounts: tuple[Account, ...], name: str, what: str) -> tuple[Account, ...]:
    gone = _found(accounts, name, what)
    return tuple(account for account in accounts if account is not gone)


def _replaced(accounts: tuple[Account, ...], new: Account) -> tuple[Account, ...]:
    return tuple(new if account.name == new.name else account for account in accounts)


def _regranted(account: Account, change: AccountChange) -> Account:
    unknown = [privilege for privilege in change.privileges if privilege not in ALL_PRIVILEGES]
    if unknown:
        raise AccountRefused(f"no such privilege: {unknown[0][:60]}")
    path = respelled(change.other)
    grants = tuple((path, privilege) for privilege in change.privileges)
    if change.change in (Change.GRANT_TO_USER, Change.GRANT_TO_ROLE):
        return replace(account, grants=tuple(sorted({*account.grants, *grants})))
    held = {grant for grant in account.grants if covers(path, grant[0])}
    missing = sorted(set(change.privileges) - {privilege for _, privilege in held})
    if missing:
        raise AccountRefused(f"{account.name} does not have {missing[0]} on {path}")
    gone = {*change.privileges, *[GRANT_OPTIONS.get(privilege) for privilege in change.privileges]}
    return replace(account, grants=tuple([each for each in account.grants if each not in held or each[1] not in gone]))


def _below(pattern: str) -> str:
    """The path at and below which a grant on `pattern` holds."""
    return pattern.removesuffix(".**")


def covers(revoked: str, granted: str) -> bool:
    """True if REVOKE ON `revoked` ends a grant on `granted`: `root.a.**` stands for all grants below `root.a`."""
    return revoked == granted or (revoked.endswith(".**") and is_prefix(_below(revoked), granted))


def _plus(names: tuple[str, ...], more: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(sorted({*names, *more}))


def _minus(names: tuple[str, ...], less: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(name for name in names if name not in less)


def _write(writer: Writer, account: Account) -> None:
    writer.text(account.name)
    writer.text(account.secret)

    def write_grant(grant: Grant) -> None:
        writer.text(grant[0])
        writer.text(grant[1])

    writer.each(account.grants, write_grant)
    writer.each(account.roles, writer.text)


def _read(reader: PayloadReader) -> Account:
    name, secret = reader.text(), reader.text()
    grants = reader.each(lambda: (respelled(reader.text()), reader.text()), 8)
    return Account(name, secret, tuple(sorted(set(grants))), reader.each(reader.text, 4))
