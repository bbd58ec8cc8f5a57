"""Parses statements about users, roles and privileges."""

from iotdb_cluster.sql import account_statements as account_sql
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.current.tokens import Tokens, raise_semantic_error
from iotdb_cluster.sql.tree import StatementSequence

_ALL_PATHS = "root.**"
_OF_SERIES = ("READ_DATA", "WRITE_DATA", "READ_SCHEMA", "WRITE_SCHEMA")
_OF_SERVER = (
    "MANAGE_USER", "MANAGE_ROLE", "USE_TRIGGER", "USE_UDF", "USE_CQ", "USE_PIPE", "USE_MODEL", "EXTEND_TEMPLATE",
    "MANAGE_DATABASE", "MAINTAIN",
)  # fmt: skip
"""Privileges that can only be granted on `root.**`."""
_GROUPS = {"READ": ("READ_DATA", "READ_SCHEMA"), "WRITE": ("WRITE_DATA", "WRITE_SCHEMA")}


def account(tokens: Tokens) -> sql.Statement | None:
    """GRANT, REVOKE or LIST. None for the form of 2020, which the grammar of 2020 parses."""
    if tokens.accept("LIST"):
        return _list(tokens)
    is_grant = tokens.accept("GRANT")
    if not is_grant and not tokens.accept("REVOKE"):
        return None
    preposition = "TO" if is_grant else "FROM"
    if tokens.next.upper in ("USER", "ROLE") and tokens.peek(2).upper == "PRIVILEGES":
        return None
    if tokens.next.upper == "ROLE" and tokens.peek(2).upper == preposition:
        tokens.take()
        role = tokens.name()
        tokens.expect(preposition)
        return account_sql.GrantRole(role, _user(tokens)) if is_grant else account_sql.RevokeRole(role, _user(tokens))
    if tokens.peek(1).upper not in ("ON", "") and tokens.peek(1).text != ",":
        return None
    return _privileges(tokens, preposition, is_grant=is_grant)


def _privileges(tokens: Tokens, preposition: str, *, is_grant: bool) -> sql.Statement:
    known = ("ALL", *_GROUPS, *_OF_SERIES, *_OF_SERVER)
    names = [tokens.expect_one_of(*known)]
    while tokens.accept(","):
        names.append(tokens.expect_one_of(*known))
    tokens.expect("ON")
    patterns = tokens.patterns()
    tokens.expect(preposition)
    grantee = account_sql.Grantee[tokens.expect_one_of("USER", "ROLE")]
    name = _user(tokens)
    with_option = is_grant and tokens.accept("WITH", "GRANT", "OPTION")
    granted = [(grantee, name, _privileges_on(pattern, names), pattern) for pattern in patterns]
    if is_grant:
        return StatementSequence(tuple([account_sql.GrantPrivileges(*each, with_option) for each in granted]))
    return StatementSequence(tuple([account_sql.RevokePrivileges(*each) for each in granted]))


def _privileges_on(pattern: str, names: list[str]) -> tuple[str, ...]:
    """Replace ALL, READ and WRITE by the single privileges that they contain on this pattern."""
    found: list[str] = []
    for name in names:
        if name == "ALL":
            found += [*_OF_SERIES, *_OF_SERVER] if pattern == _ALL_PATHS else _OF_SERIES
        elif name in _OF_SERVER and pattern != _ALL_PATHS:
            raise_semantic_error(f"[{name}] can only be set on path: {_ALL_PATHS}")
        else:
            found += _GROUPS.get(name, (name,))
    return tuple(dict.fromkeys(found))


def _user(tokens: Tokens) -> str:
    return tokens.take().text if tokens.next.upper == "ROOT" else tokens.name()


def _list(tokens: Tokens) -> sql.Statement | None:
    if tokens.accept("PRIVILEGES", "OF"):
        grantee = account_sql.Grantee[tokens.expect_one_of("USER", "ROLE")]
        return account_sql.ListPrivileges(grantee, _user(tokens))
    if tokens.accept("USER", "OF", "ROLE"):
        return account_sql.ListUsersOfRole(tokens.name())
    return account_sql.ListRolesOfUser(_user(tokens)) if tokens.accept("ROLE", "OF", "USER") else None
