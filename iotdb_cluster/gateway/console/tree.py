"""The tree of series, one level and one page at a time, and the search in it."""

import re
from collections import Counter

from starlette.responses import JSONResponse, Response

from iotdb_cluster.gateway.names import sql_path
from iotdb_cluster.gateway.requests import Call
from iotdb_cluster.types.paths import ROOT, name_of, nodes_of

PAGE_ROWS = 100
TIMEOUT_MS = 20_000
"""Shorter than for queries, so that the tree soon shows why it is empty."""
_DIGITS = re.compile(r"[0-9]+")


def children(call: Call) -> Response:
    """GET `/api/tree?parent=&prefix=&offset=`: the children of a path whose names begin with `prefix`, series last.

    `count` is the number of series below a child, or null at and above the level of databases.
    """
    parent, prefix = _names(call.parameter("parent", ROOT)), call.parameter("prefix").casefold()
    level = len(parent)
    with call.session(timeout_ms=TIMEOUT_MS) as session:
        with session.query("SHOW DATABASES") as rows:
            databases = [_names(row[0]) for row in rows]
        # The top of the tree costs nothing, however many series there are.
        found: dict[tuple[bool, str], int | None] = {
            (False, names[level]): None for names in databases if len(names) > level and names[:level] == parent
        }
        if not found:
            below = (nodes for nodes in map(nodes_of, session.paths(sql_path(*parent[1:]))) if len(nodes) > level)
            found |= Counter((len(nodes) == level + 1, name_of(nodes[level])) for nodes in below)
    keys = [key for key in found if key[1].casefold().startswith(prefix)]
    keys.sort(key=lambda key: (key[0], _natural(key[1])))
    page = [{"names": (*parent, key[1]), "is_series": key[0], "count": found[key]} for key in keys[_page(call)]]
    return JSONResponse({"rows": page, "total": len(keys)})


def search(call: Call) -> Response:
    """GET `/api/search?text=&offset=`: the series whose paths contain every word of `text`, in any case."""
    with call.session(timeout_ms=TIMEOUT_MS) as session:
        paths = session.paths()
    words = call.parameter("text").replace("`", "").casefold().split()
    for word in words:
        # Every path begins with "root", which would match a search for "oo".
        begin = 0 if word.startswith(f"{ROOT}.") else len(ROOT)
        paths = [path for path in paths if word in path[begin:].replace("`", "").casefold()]
    paths.sort(key=_natural)
    page = [{"names": _names(path), "is_series": True} for path in paths[_page(call)]]
    return JSONResponse({"rows": page, "total": len(paths)})


def _page(call: Call) -> slice:
    offset = call.number("offset")
    return slice(offset, offset + PAGE_ROWS)


def _names(path: str) -> tuple[str, ...]:
    return tuple(map(name_of, nodes_of(path)))


def _natural(text: str) -> str:
    """A sort key that puts `meter9` before `meter10`."""
    return _DIGITS.sub(lambda found: found[0].zfill(20), text.casefold())
