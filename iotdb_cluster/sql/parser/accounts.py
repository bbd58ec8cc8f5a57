"""Parses statements about users, roles and privileges."""

from iotdb_cluster.sql import account_statements as sql
from iotdb_cluster.sql.parser.reader import Reader, raise_semantic_error
from iotdb_cluster.sql.statements import NoEffect, Statement, StatementSequence
from iotdb_cluster.types.paths import is_prefix, nodes_of

_ALL_PATHS = "root.**"
_OF_SERIES = ("READ_DATA", "WRITE_DATA", "READ_SCHEMA", "WRITE_SCHEMA")
_NARROW = ("READ_TIMESERIES", "INSERT_TIMESERIES", "CREATE_TIMESERIES", "DELETE_TIMESERIES")
"""The privileges on series of the 2020 dialect. Each allows less than a current one, as a collector's account needs."""
_SECURITY = ("MANAGE_USER", "MANAGE_ROLE")
_SYSTEM = (
    "USE_TRIGGER", "USE_UDF", "USE_CQ", "USE_PIPE", "USE_MODEL", "EXTEND_TEMPLATE", "MANAGE_DATABASE", "MAINTAIN",
)  # fmt: skip
_OF_SERVER = (*_SECURITY, *_SYSTEM)
"""Privileges that can only be granted on `root.**`."""
_BACKUP = "BACKUP"
"""The privilege BACKUP, which Apache IoTDB does not have, and which ALL does not include. The path on which it is
granted is checked when the statement runs."""
_GROUPS = {
    "READ": ("READ_DATA", "READ_SCHEMA"),
    "WRITE": ("WRITE_DATA", "WRITE_SCHEMA"),
    "SYSTEM": _SYSTEM,
    "SECURITY": _SECURITY,
}
"""The names that stand for several privileges. Only the individual privileges are stored and listed."""


def user(reader: Reader) -> str:
    """Parse the name of a user, which may be `root`."""
    return reader.take().text if reader.next.key == "ROOT" else reader.name()


def alter_user(reader: Reader) -> Statement:
    name = user(reader)
    reader.expect("SET", "PASSWORD")
    return sql.AlterUser(name, reader.string())


def grant_or_revoke(reader: Reader) -> Statement:
    """Parse the rest of a GRANT or REVOKE, either of a role or of privileges."""
    is_grant = reader.peek(-1).key == "GRANT"
    preposition = "TO" if is_grant else "FROM"
    if reader.accept("WATERMARK_EMBEDDING", preposition):
        reader.list_of(user)
        return NoEffect()
    if reader.next.key in ("USER", "ROLE") and (reader.is_strict or reader.peek(2).key == "PRIVILEGES"):
        grantee = _grantee(reader)
        reader.expect("PRIVILEGES")
        names = reader.list_of(_any_privilege)
        reader.expect("ON")
        return (sql.GrantPrivileges if is_grant else sql.RevokePrivileges)(*grantee, names, reader.pattern())
    if not reader.is_strict and reader.peek(1).key in ("ON", ","):
        return _privileges(reader, preposition, is_grant=is_grant)
    reader.accept_new("ROLE")
    role = reader.name()
    reader.expect(preposition)
    return (sql.GrantRole if is_grant else sql.RevokeRole)(role, user(reader))


def _grantee(reader: Reader) -> tuple[sql.Grantee, str]:
    grantee = sql.Grantee[reader.expect_one_of("USER", "ROLE")]
    return grantee, user(reader) if grantee is sql.Grantee.USER else reader.name()


def _any_privilege(reader: Reader) -> str:
    """Parse the name of a privilege as the 2020 dialect writes it. The executor checks that the privilege exists."""
    name = reader.string() if reader.next.kind == "string" else "ALL" if reader.accept("ALL") else reader.name()
    return name.upper()


def _privileges(reader: Reader, preposition: str, *, is_grant: bool) -> Statement:
    known = "ALL", *_GROUPS, *_OF_SERIES, *_NARROW, *_OF_SERVER, _BACKUP
    names = reader.list_of(lambda reader: reader.expect_one_of(*known))
    reader.expect("ON")
    patterns = reader.patterns()
    reader.expect(preposition)
    grantee = _grantee(reader)
    privileges = {pattern: _privileges_on(pattern, names) for pattern in patterns}
    if is_grant:
        for pattern in patterns:
            _check_covers_something(pattern)
        with_option = reader.accept("WITH", "GRANT", "OPTION")
        grants = [sql.GrantPrivileges(*grantee, privileges[pattern], pattern, with_option) for pattern in patterns]
        return StatementSequence(tuple(grants))
    is_group = not {"ALL", *_GROUPS}.isdisjoint(names)
    revokes = [
        sql.RevokePrivileges(*grantee, privileges[pattern], pattern, only_held=is_group, is_all="ALL" in names)
        for pattern in _outermost(patterns)
    ]
    return StatementSequence(tuple(revokes))


def _check_covers_something(pattern: str) -> None:
    if any("*" in node and node[0] != "`" for node in nodes_of(pattern.removesuffix(".**"))):
        raise_semantic_error(f"a grant on {pattern} would cover nothing: name a path, which may end with .**")


def _outermost(patterns: tuple[str, ...]) -> list[str]:
    """Return those path patterns of a REVOKE that do not lie below another one in the list.

    Revoking a privilege on a path also revokes it everywhere below, which would leave nothing to revoke for the other
    patterns."""
    by_place = {pattern.removesuffix(".**"): pattern for pattern in patterns}
    return [
        pattern
        for place, pattern in by_place.items()
        if not any(other != place and is_prefix(other, place) for other in by_place)
    ]


def _privileges_on(pattern: str, names: tuple[str, ...]) -> tuple[str, ...]:
    """Replace ALL and the other groups by the single privileges that they contain on this pattern."""
    found: list[str] = []
    for name in names:
        privileges = _GROUPS.get(name, (name,))
        if name == "ALL":
            found += [*_OF_SERIES, *_OF_SERVER] if pattern == _ALL_PATHS else _OF_SERIES
        elif pattern != _ALL_PATHS and any(each in _OF_SERVER for each in privileges):
            raise_semantic_error(f"[{name}] can only be set on path: {_ALL_PATHS}")
        else:
            found += privileges
    return tuple(dict.fromkeys(found))


def list_accounts(reader: Reader) -> Statement:
    if reader.accept_new("PRIVILEGES", "OF"):
        return sql.ListPrivileges(*_grantee(reader))
    if reader.accept("PRIVILEGES"):
        grantee = _grantee(reader)
        reader.expect("ON")
        return sql.ListPrivileges(*grantee, reader.pattern())
    if reader.accept("ALL", "USER", "OF", "ROLE") or reader.accept_new("USER", "OF", "ROLE"):
        return sql.ListUsersOfRole(reader.name())
    if reader.accept("ALL", "ROLE", "OF", "USER") or reader.accept_new("ROLE", "OF", "USER"):
        return sql.ListRolesOfUser(user(reader))
    if reader.accept("USER"):
        return sql.ListPrivileges(sql.Grantee.USER, user(reader)) if reader.accept("PRIVILEGES") else sql.ListUsers()
    reader.expect("ROLE")
    return sql.ListPrivileges(sql.Grantee.ROLE, reader.name()) if reader.accept("PRIVILEGES") else sql.ListRoles()
