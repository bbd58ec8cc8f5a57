"""One frozen class for each statement about users, roles and their privileges."""

from dataclasses import dataclass, field
from enum import StrEnum

from iotdb_cluster.sql.statements import QueryStatement, Statement


class Grantee(StrEnum):
    """The kinds of owners of privileges."""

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
    """ALTER USER SET PASSWORD."""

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
    """GRANT USER or ROLE ... PRIVILEGES ON; names of privileges as written, in capitals.

    `with_option` stands for WITH GRANT OPTION: the grantee may grant and revoke these privileges.
    """

    grantee: Grantee
    name: str
    privileges: tuple[str, ...]
    path: str
    with_option: bool = False


@dataclass(frozen=True, slots=True)
class RevokePrivileges(Statement):
    """REVOKE USER or ROLE ... PRIVILEGES ON; names of privileges as written, in capitals.

    `only_held` is for groups such as ALL and READ: the grantee need not have each of the privileges.
    `is_all` is for ALL of the current dialect, which also means the privileges of the 2020 dialect.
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
    """LIST USER."""


@dataclass(frozen=True, slots=True)
class ListRoles(QueryStatement):
    """LIST ROLE."""


@dataclass(frozen=True, slots=True)
class ListPrivileges(QueryStatement):
    """LIST PRIVILEGES USER or ROLE n ON path, or LIST USER or ROLE PRIVILEGES n if `path` is None."""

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
