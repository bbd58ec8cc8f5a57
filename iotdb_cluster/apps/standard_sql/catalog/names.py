"""The names of schemas and tables in SQL, and the numbers (oids) by which the catalog refers to them."""

import re
from hashlib import blake2b

PG_CATALOG = "pg_catalog"
INFORMATION_SCHEMA = "information_schema"
PG_CATALOG_OID = 11
OWNER_OID = 10
FIRST_USER_OID = 16_384
"""The lowest oid for user schemas and tables. Tools assume that smaller oids belong to system objects."""
_LAST_OID = 2**31 - 1

PLAIN_NAME = "[a-z_][a-z0-9_]*"

KEYWORDS = (
    *("all", "analyse", "analyze", "and", "any", "array", "as", "asc", "asymmetric", "authorization", "between"),
    *("bigint", "binary", "bit", "boolean", "both", "case", "cast", "char", "check", "collate", "column", "constraint"),
    *("create", "cross", "current_date", "current_time", "current_timestamp", "current_user", "decimal", "default"),
    *("deferrable", "desc", "distinct", "do", "else", "end", "except", "exists", "false", "fetch", "float", "for"),
    *("foreign", "freeze", "from", "full", "grant", "group", "having", "ilike", "in", "initially", "inner", "int"),
    *("integer", "intersect", "interval", "into", "is", "isnull", "join", "lateral", "leading", "left", "like"),
    *("limit", "localtime", "localtimestamp", "natural", "not", "notnull", "null", "numeric", "offset", "on", "only"),
    *("or", "order", "out", "outer", "overlaps", "placing", "position", "precision", "primary", "real", "references"),
    *("returning", "right", "row", "select", "session_user", "similar", "some", "symmetric", "table", "then", "time"),
    *("timestamp", "to", "trailing", "true", "union", "unique", "user", "using", "values", "variadic", "verbose"),
    *("when", "where", "window", "with"),
)
"""The SQL keywords that need quotes when they are used as names."""


def quoted_name(name: str) -> str:
    """Return a name as SQL needs it: in double quotes, unless it is a plain lower-case identifier and not a keyword."""
    if re.fullmatch(PLAIN_NAME, name) and name not in KEYWORDS:
        return name
    return '"' + name.replace('"', '""') + '"'


def oid_of(*names: str) -> int:
    """Return the oid (PostgreSQL's numeric object id) of a schema, or of a table in a schema.

    The oid is a hash of the names, because tools fetch it in one connection and use it in another, perhaps at another
    node. Only `pg_catalog` has the same fixed oid as in PostgreSQL."""
    if names == (PG_CATALOG,):
        return PG_CATALOG_OID
    digest = blake2b("\0".join(names).encode(), digest_size=8).digest()
    return FIRST_USER_OID + int.from_bytes(digest) % (_LAST_OID - FIRST_USER_OID)
