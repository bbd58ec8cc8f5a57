"""One frozen class for each statement about users, roles and their privileges."""

from dataclasses import dataclass, field
from enum import StrEnum

from iotdb_cluster.sql.statements import QueryStatement, Statement


class Grantee(StrEnum):
    """The kind of account that holds privileges: a user or a role."""

    USER = "user"
    ROLE = "role"


@dataclass(frozen=True, slots=True)
class CreateUser(Statement):
    user: str
    password: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class DropUser(Statement):
    user: str


@dataclass(frozen=True, slots=True)
class AlterUser(Statement):
    """The statement ALTER USER ... SET PASSWORD."""

    user: str
    password: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class CreateRole(Statement):
    role: str


@dataclass(frozen=True, slots=True)
class DropRole(Statement):
    role: str


@dataclass(frozen=True, slots=True)
class GrantPrivileges(Statement):
    """A GRANT of privileges on a path to a user or role.

    The privileges are named in upper case. In the syntax of the current dialect, the parser has replaced groups such as
    ALL and READ by their members.

    `with_option` stands for WITH GRANT OPTION: the grantee may grant and revoke these privileges.
    """

    grantee: Grantee
    name: str
    privileges: tuple[str, ...]
    path: str
    with_option: bool = False


@dataclass(frozen=True, slots=True)
class RevokePrivileges(Statement):
    """A REVOKE of privileges on a path from a user or role. The privileges are named as in `GrantPrivileges`.

    In the syntax of the current dialect, `only_held` is set for groups such as ALL and READ, where the grantee need not
    have each of the privileges. `is_all` is set for ALL in the current dialect, which also covers the privileges of the
    2020 dialect.
    """

    grantee: Grantee
    name: str
    privileges: tuple[str, ...]
    path: str
    only_held: bool = False
    is_all: bool = field(default=False, repr=False)


@dataclass(frozen=True, slots=True)
class GrantRole(Statement):
    role: str
    user: str


@dataclass(frozen=True, slots=True)
class RevokeRole(Statement):
    role: str
    user: str


@dataclass(frozen=True, slots=True)
class ListUsers(QueryStatement):
    """The statement LIST USER, which lists all users."""


@dataclass(frozen=True, slots=True)
class ListRoles(QueryStatement):
    """The statement LIST ROLE, which lists all roles."""


@dataclass(frozen=True, slots=True)
class ListPrivileges(QueryStatement):
    """A statement that lists the privileges of a user or role.

    It is `LIST PRIVILEGES USER name ON path`, or, if `path` is None, `LIST USER PRIVILEGES name` or `LIST PRIVILEGES OF
    USER name`. All forms also exist with ROLE.
    """

    grantee: Grantee
    name: str
    path: str | None = None


@dataclass(frozen=True, slots=True)
class ListRolesOfUser(QueryStatement):
    user: str


@dataclass(frozen=True, slots=True)
class ListUsersOfRole(QueryStatement):
    role: str


AccountChange = (
    CreateUser
    | DropUser
    | AlterUser
    | CreateRole
    | DropRole
    | GrantPrivileges
    | RevokePrivileges
    | GrantRole
    | RevokeRole
)

AccountQuery = ListUsers | ListRoles | ListPrivileges | ListRolesOfUser | ListUsersOfRole
