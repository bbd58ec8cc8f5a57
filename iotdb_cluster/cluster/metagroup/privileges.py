"""Defines what a grant of a privilege allows. GRANT, REVOKE and the permission checks of both SQL dialects use this.

A grant is stored as it was written: a path and the name of a privilege. It means some *rights* at a *place*:

- The place is the path without a final `.**`. The grant holds there and below.
- A right is the smallest thing that a check asks for. Most have the name of a privilege of the 2020 dialect.

A privilege *consists of* its own rights, and may *imply* others: whoever may create a series also sees it. The checks
count both. REVOKE ends a grant only if it names all of the grant's own rights. So REVOKE READ_DATA leaves
WRITE_DATA.
"""

from functools import cache

PRIVILEGES = (
    "SET_STORAGE_GROUP", "READ_TIMESERIES", "INSERT_TIMESERIES", "UPDATE_TIMESERIES", "CREATE_TIMESERIES",
    "DELETE_TIMESERIES", "CREATE_USER", "DELETE_USER", "MODIFY_PASSWORD", "LIST_USER", "GRANT_USER_PRIVILEGE",
    "REVOKE_USER_PRIVILEGE", "GRANT_USER_ROLE", "REVOKE_USER_ROLE", "CREATE_ROLE", "DELETE_ROLE", "LIST_ROLE",
    "GRANT_ROLE_PRIVILEGE", "REVOKE_ROLE_PRIVILEGE", "ALL",
)  # fmt: skip
"""The privileges of the 2020 dialect, in the order in which lists show them. Each but ALL is one right."""

ALL = "ALL"
BACKUP = "BACKUP"
"""The privilege for `backup` and `publish`. A backup holds all points and password hashes, so ALL does not include it.
"""

READ_SCHEMA = "READ_SCHEMA"
DELETE_POINTS = "DELETE_POINTS"
SET_TTL = "SET_TTL"
"""The right to set and remove TTLs. Like `DELETE_POINTS`, it cannot be granted by itself."""

_OF_USERS = ("CREATE_USER", "DELETE_USER", "MODIFY_PASSWORD", "LIST_USER")
_OF_ROLES = ("CREATE_ROLE", "DELETE_ROLE", "LIST_ROLE", "GRANT_USER_ROLE", "REVOKE_USER_ROLE")
CURRENT_PRIVILEGES: dict[str, tuple[str, ...]] = {
    "READ_DATA": ("READ_TIMESERIES",),
    "WRITE_DATA": ("INSERT_TIMESERIES", "UPDATE_TIMESERIES", DELETE_POINTS),
    "READ_SCHEMA": (READ_SCHEMA,),
    "WRITE_SCHEMA": ("CREATE_TIMESERIES", "DELETE_TIMESERIES", SET_TTL),
    "MANAGE_USER": _OF_USERS,
    "MANAGE_ROLE": _OF_ROLES,
    "USE_TRIGGER": ("USE_TRIGGER",),
    "USE_UDF": ("USE_UDF",),
    "USE_CQ": ("USE_CQ",),
    "USE_PIPE": ("USE_PIPE",),
    "USE_MODEL": ("USE_MODEL",),
    "EXTEND_TEMPLATE": ("EXTEND_TEMPLATE",),
    "MANAGE_DATABASE": ("SET_STORAGE_GROUP",),
    "MAINTAIN": ("MAINTAIN",),
}
"""The privileges of the current dialect, each with its own rights."""

GRANT_OPTIONS = {privilege: f"GRANT_{privilege}" for privilege in CURRENT_PRIVILEGES}
"""For each privilege of the current dialect, the privilege to grant and revoke it, which WITH GRANT OPTION gives."""

ALL_PRIVILEGES = (*PRIVILEGES, *CURRENT_PRIVILEGES, *GRANT_OPTIONS.values(), BACKUP)

CHECKED_AT_ROOT = frozenset({*_OF_USERS, *_OF_ROLES, "USE_CQ", "USE_PIPE", "MAINTAIN"})
"""The rights that concern no path. A grant of them below `root` has no effect."""

_IMPLIED = {
    "WRITE_DATA": ("READ_TIMESERIES",),
    # A result names its series, and tools list the series before they read them.
    "READ_TIMESERIES": (READ_SCHEMA,),
    # Imports, and the question before a delete, need to see the series that they change.
    "INSERT_TIMESERIES": (READ_SCHEMA,),
    "CREATE_TIMESERIES": (READ_SCHEMA,),
    "DELETE_TIMESERIES": (READ_SCHEMA, DELETE_POINTS),
    "SET_STORAGE_GROUP": (READ_SCHEMA, SET_TTL),
}
"""The additional rights that each privilege or right implies."""

Grant = tuple[str, str]
"""A path and a privilege, as GRANT has written them."""


def place_of(path: str) -> str:
    """The path at and below which a grant holds. `root.a` and `root.a.**` are the same place."""
    return path.removesuffix(".**")


@cache
def own_rights(privilege: str) -> frozenset[str]:
    """Return the rights (single permissions that checks ask for) of a privilege, without those that it only implies."""
    if privilege == ALL:
        return frozenset(right for other in ALL_PRIVILEGES if other not in (ALL, BACKUP) for right in own_rights(other))
    return frozenset(CURRENT_PRIVILEGES.get(privilege, (privilege,)))


@cache
def rights_of(privilege: str) -> frozenset[str]:
    """Return all rights (single permissions that checks ask for) that a privilege gives, including implied ones."""
    own = own_rights(privilege)
    return own | {right for each in (privilege, *own) for right in _IMPLIED.get(each, ())}
