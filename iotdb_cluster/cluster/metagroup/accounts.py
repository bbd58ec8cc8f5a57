"""Users, roles and privileges: an immutable value, and the changes that the meta log makes to it.

The setting `username` names the main account, which may do everything. The setting `password` is its initial password.
A new cluster logs the hash of that password as `Accounts.main_secret`, and SQL statements can change it later.
"""

from dataclasses import dataclass, replace
from enum import IntEnum

from iotdb_cluster.cluster.metagroup.privileges import ALL_PRIVILEGES, GRANT_OPTIONS, Grant, place_of, rights_of
from iotdb_cluster.errors import MalformedInput, RequestError
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i32, text
from iotdb_cluster.types.format_1 import respelled
from iotdb_cluster.types.helpers.passwords import has_parameters, salt_of
from iotdb_cluster.types.paths import is_prefix

NAME_MIN_CHARACTERS = 4
"""The minimum length of names and passwords, as in IoTDB 0.10."""


class AccountRefused(RequestError):
    """Raised if a change of users or roles is refused, for example because the user exists or a name is too short.

    Its status code is the general 400, because IoTDB 0.10 has no specific code for this error.
    """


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
    RENEW_SECRET = 13
    """A login replaces the password hash in `other` by a stronger hash of the same password. It exists since format 5.
    """


@dataclass(frozen=True, slots=True)
class AccountChange:
    """One change of users, roles or privileges: the body of an ACCOUNT entry of the meta log.

    The layout is `i32 change | name | other | secret | privilege[]`. `name` is the user or role that changes. Depending
    on `change`, `other` is a role, the path of a grant, or the former password hash. `secret` is the new password hash
    (`types.passwords.hashed`).
    """

    change: Change
    name: str
    other: str = ""
    secret: str = ""
    privileges: tuple[str, ...] = ()

    def encode(self) -> bytes:
        return i32(self.change) + text(self.name) + text(self.other) + text(self.secret) + each(self.privileges, text)

    @classmethod
    def decode(cls, body: bytes) -> AccountChange:
        """Decode the body of an ACCOUNT entry. Raises `MalformedInput`."""
        reader = PayloadReader(body, "ACCOUNT")
        number = reader.i32()
        if number not in set(Change):
            raise MalformedInput(f"{number} is not a change of users or roles")
        change = cls(Change(number), reader.text(), reader.text(), reader.text(), reader.each(reader.text, 4))
        reader.expect_end()
        return change


@dataclass(frozen=True, slots=True)
class Account:
    """A user or a role, with its grants.

    `secret` is the password hash. A role has no `secret`, no `roles` and no `identity`. `grants` and `roles` are
    sorted.
    """

    name: str
    secret: str = ""
    grants: tuple[Grant, ...] = ()
    roles: tuple[str, ...] = ()
    identity: bytes = b""
    """A value that distinguishes the user from a dropped user of the same name.

    Sessions, continuous queries and backups store this value with the name. It is the salt of the user's first
    password, so it is random, and no log entry needs a separate field for it.
    """

    def with_secret(self, secret: str) -> Account:
        """Return a copy of the user with a new password hash."""
        # Nodes of format 4 take the salt for the identity. A hash of their form must have that effect here, too.
        identity = self.identity if has_parameters(secret) else salt_of(secret)
        return replace(self, secret=secret, identity=identity)

    def without_role(self, role: str) -> Account:
        return replace(self, roles=tuple(each for each in self.roles if each != role))

    def places(self, right: str) -> list[str]:
        """Return the paths at and below which this account's own grants give a right, such as `READ_TIMESERIES`."""
        return [place_of(path) for path, privilege in self.grants if right in rights_of(privilege)]


@dataclass(frozen=True, slots=True)
class Accounts:
    """All users and roles of the cluster, sorted by name, and the password hash of the main (administrator) account.

    That hash, `main_secret`, is empty until the first password is logged.
    """

    users: tuple[Account, ...] = ()
    roles: tuple[Account, ...] = ()
    main_secret: str = ""

    @property
    def is_empty(self) -> bool:
        return self == Accounts()

    def user(self, name: str) -> Account | None:
        return next((user for user in self.users if user.name == name), None)

    def has_user(self, name: str, identity: bytes) -> bool:
        """Return True if the user with this name and identity exists. A later user of the same name does not count."""
        user = self.user(name)
        return user is not None and user.identity == identity

    def role(self, name: str) -> Account | None:
        return next((role for role in self.roles if role.name == name), None)

    def holders(self, user: Account) -> list[Account]:
        """The accounts whose grants apply to a user: the user itself, and its roles."""
        return [user, *(role for role in self.roles if role.name in user.roles)]

    def places(self, name: str, right: str) -> frozenset[str]:
        """The paths at and below which a user has a right, directly or through a role."""
        user = self.user(name)
        holders = [] if user is None else self.holders(user)
        return frozenset([place for holder in holders for place in holder.places(right)])

    def after(self, change: AccountChange) -> Accounts:
        """Return the accounts after a change. Raises `AccountRefused` if it conflicts with the existing accounts."""
        name, role = change.name, change.other
        users, roles = _ByName("user", self.users), _ByName("role", self.roles)
        match change.change:
            case Change.CREATE_USER:
                users.add(Account(name, change.secret, identity=salt_of(change.secret)))
            case Change.DROP_USER:
                del users[users[name].name]
            case Change.SET_PASSWORD:
                users[name] = users[name].with_secret(change.secret)
            case Change.SET_MAIN_PASSWORD:
                return replace(self, main_secret=change.secret)
            case Change.RENEW_SECRET if self.main_secret == change.other:
                return replace(self, main_secret=change.secret)
            case Change.RENEW_SECRET:
                # Otherwise, a late renewal would bring back an old password.
                if users[name].secret != change.other:
                    raise AccountRefused(f"the password of {name} was changed or renewed meanwhile")
                users[name] = users[name].with_secret(change.secret)
            case Change.CREATE_ROLE:
                roles.add(Account(name))
            case Change.DROP_ROLE:
                del roles[roles[name].name]
                users |= {user.name: user.without_role(name) for user in self.users}
            case Change.GRANT_TO_USER | Change.REVOKE_FROM_USER:
                users[name] = _regranted(users[name], change)
            case Change.GRANT_TO_ROLE | Change.REVOKE_FROM_ROLE:
                roles[name] = _regranted(roles[name], change)
            case Change.GRANT_ROLE:
                if roles[role].name in users[name].roles:
                    raise AccountRefused(f"user {name} has role {role} already")
                users[name] = replace(users[name], roles=tuple(sorted((*users[name].roles, role))))
            case Change.REVOKE_ROLE:
                if role not in users[name].roles:
                    raise AccountRefused(f"user {name} does not have role {role}")
                users[name] = users[name].without_role(role)
        return replace(self, users=users.sorted(), roles=roles.sorted())

    def with_missing(self, other: Accounts) -> Accounts:
        """Return the accounts with the users and roles of `other` added. If a name exists here, that account stays."""
        users, roles = _ByName("user", other.users + self.users), _ByName("role", other.roles + self.roles)
        return replace(self, users=users.sorted(), roles=roles.sorted())

    def encode(self) -> bytes:
        data = each(self.users, _encode) + each(self.roles, _encode) + text(self.main_secret)
        # Before format 5, each identity equals the salt. So nodes of format 4 never get this list.
        if any(user.identity != salt_of(user.secret) for user in self.users):
            data += b"".join(blob(user.identity) for user in self.users)
        return data

    @classmethod
    def decode(cls, data: bytes) -> Accounts:
        """Decode the accounts that `encode` has written, in any format. Raises `MalformedInput`."""
        reader = PayloadReader(data, "accounts")
        users, roles = reader.each(lambda: _read(reader), 16), reader.each(lambda: _read(reader), 16)
        # Format 1 ends here.
        main_secret = reader.text() if reader.left else ""
        # Format 4 ends here.
        if reader.left:
            users = tuple(replace(user, identity=reader.blob()) for user in users)
        reader.expect_end()
        return cls(users, roles, main_secret)


class _ByName(dict[str, Account]):
    """Users or roles by name. Looking up an unknown name raises `AccountRefused`."""

    def __init__(self, what: str, accounts: tuple[Account, ...]) -> None:
        super().__init__({account.name: account for account in accounts})
        self._what = what

    def __missing__(self, name: str) -> Account:
        raise AccountRefused(f"{self._what} {name} does not exist")

    def add(self, new: Account) -> None:
        if self.setdefault(new.name, new) is not new:
            raise AccountRefused(f"{self._what} {new.name} already exists")

    def sorted(self) -> tuple[Account, ...]:
        return tuple(self[name] for name in sorted(self))


def _regranted(account: Account, change: AccountChange) -> Account:
    unknown = [privilege for privilege in change.privileges if privilege not in ALL_PRIVILEGES]
    if unknown:
        raise AccountRefused(f"no such privilege: {unknown[0][:60]}")
    path = respelled(change.other)
    grants = tuple((path, privilege) for privilege in change.privileges)
    if change.change in (Change.GRANT_TO_USER, Change.GRANT_TO_ROLE):
        return replace(account, grants=tuple(sorted({*account.grants, *grants})))
    held = {grant for grant in account.grants if _entry_covers(path, grant[0])}
    missing = sorted(set(change.privileges) - {privilege for _, privilege in held})
    if missing:
        raise AccountRefused(f"{account.name} does not have {missing[0]} on {path}")
    revoked = {*change.privileges, *[GRANT_OPTIONS.get(privilege) for privilege in change.privileges]}
    ended = {(place, privilege) for place, privilege in held if privilege in revoked}
    return replace(account, grants=tuple(grant for grant in account.grants if grant not in ended))


def _entry_covers(revoked: str, granted: str) -> bool:
    """Tell whether a log entry that revokes on the path `revoked` ends a grant on the path `granted`.

    The paths are compared as they are spelled, so revoking on `root.a` does not end a grant on `root.a.**`. That must
    not change, because a log may hold entries of any release, and their replay must have the same effect. The statement
    REVOKE therefore chooses a spelling that has the intended effect.
    """
    return revoked == granted or (revoked.endswith(".**") and is_prefix(place_of(revoked), granted))


def _encode(account: Account) -> bytes:
    grants = each(account.grants, lambda grant: text(grant[0]) + text(grant[1]))
    return text(account.name) + text(account.secret) + grants + each(account.roles, text)


def _read(reader: PayloadReader) -> Account:
    name, secret = reader.text(), reader.text()
    grants = reader.each(lambda: (respelled(reader.text()), reader.text()), 8)
    return Account(name, secret, tuple(sorted(set(grants))), reader.each(reader.text, 4), salt_of(secret))
