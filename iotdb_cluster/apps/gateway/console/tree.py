"""Serves the tree of series paths to the console, a level at a time and in pages, and searches the tree."""

import json
import re
from collections import Counter
from collections.abc import Iterator
from functools import lru_cache

from starlette.responses import JSONResponse, Response

from iotdb_cluster.apps.gateway.names import sql_path
from iotdb_cluster.apps.gateway.requests import Call
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.paths import ROOT, name_of, nodes_of

PAGE_ROWS = 100
TIMEOUT_MS = 20_000
"""The timeout for listing the tree.

It is shorter than that of queries, so that the console soon shows why the tree is empty.
"""
_CACHED_LABELS = 4_096
_WORD = re.compile(r"[^\s*/,;]+")
_QUOTES = "\"'\u201c\u201d\u201e\u2018\u2019"
_INNER_PUNCTUATION = re.compile(r"(?<=[^\W_])[\W_]+(?=[^\W_])")
_DIGITS = re.compile(r"[0-9]+")


def children(call: Call) -> Response:
    """Handle GET `/api/tree?parent=&prefix=&offset=`, which lists the children of a path, with series last.

    Only the children whose names begin with `prefix` are listed.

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
    """Handle GET `/api/search?text=&offset=`, which finds series by the words of `text`, ignoring case.

    A series matches if every word occurs in its path or its labels. Labels are the alias and the values of tags and
    attributes. In the response, `labels` lists the labels that contain a word which the path lacks, so that the user
    sees why a series was found.

    Whitespace, `*`, `/`, commas and semicolons separate words, and quotes around them are ignored. Other punctuation
    inside a word matches any punctuation, so `TI-4711` finds `TI_4711`. If the text has `=`, or if nothing matches
    otherwise, the labels of tags and attributes are `key=value`.
    """
    text = "=".join(part.strip() for part in _folded(call.parameter("text")).split("="))
    words = [_pattern_of(word.strip(_QUOTES)) for word in _WORD.findall(text)]
    # Only the current dialect lists labels.
    with call.session(timeout_ms=TIMEOUT_MS, for_user_sql=True, kind=ClientKind.LIBRARY) as session:
        matches = _matches(session, words, needs_keys="=" in text)
    paths = sorted(matches, key=lambda path: _natural(_folded(path)))
    page = [{"names": _names(path), "is_series": True, "labels": matches[path]} for path in paths[_page(call)]]
    return JSONResponse({"rows": page, "total": len(paths)})


def _matches(session: InternalSession, words: list[re.Pattern[str]], *, needs_keys: bool) -> dict[str, list[str]]:
    """Return the paths of the matching series, each with the labels that explain the match."""
    by_values: dict[str, list[str]] = {}
    by_pairs: dict[str, list[str]] = {}
    for path, values, pairs in _labelled_series(session):
        missing = _words_outside(path, words)
        # Many series share a key such as `unit`, so matches of keys would bury those of paths and values.
        if not needs_keys and (found := _labels_with(missing, values)) is not None:
            by_values[path] = found
        elif not by_values and (found := _labels_with(missing, pairs)) is not None:
            by_pairs[path] = found
    return by_values or by_pairs


def _labels_with(words: list[re.Pattern[str]], labels: list[str]) -> list[str] | None:
    """Return the labels that contain one of the words, or None if some word is in no label."""
    if not all(any(word.search(_folded(label)) for label in labels) for word in words):
        return None
    return [label for label in labels if any(word.search(_folded(label)) for word in words)]


def _labelled_series(session: InternalSession) -> Iterator[tuple[str, list[str], list[str]]]:
    """Yield the path of each series, with its labels without their keys, and with them."""
    # Similar devices have the same labels, so their JSON is parsed once.
    labels_of = lru_cache(_CACHED_LABELS)(_labels_of)
    with session.query("SHOW TIMESERIES") as listed:
        for table in listed.tables():
            paths = table.column(0).to_pylist()
            columns = [
                table[name].to_pylist() if name in table.column_names else [None] * len(paths)
                for name in ("Alias", "Tags", "Attributes")
            ]
            for path, alias, tags, attributes in zip(paths, *columns, strict=True):
                yield path, *labels_of(alias, tags, attributes)


def _labels_of(alias: str | None, tags: str | None, attributes: str | None) -> tuple[list[str], list[str]]:
    pairs = [pair for text in (tags, attributes) if text for pair in json.loads(text).items()]
    names = [name_of(alias)] if alias else []
    return [*names, *(value for _, value in pairs)], [*names, *(f"{key}={value}" for key, value in pairs)]


def _pattern_of(word: str) -> re.Pattern[str]:
    return re.compile(r"[\W_]+".join(map(re.escape, _INNER_PUNCTUATION.split(word))))


def _words_outside(path: str, words: list[re.Pattern[str]]) -> list[re.Pattern[str]]:
    whole = _folded(path)
    # Every path begins with "root", which would match a search for "oo".
    return [word for word in words if not word.search(whole, len(ROOT)) and not _spans_root(word, whole)]


def _spans_root(word: re.Pattern[str], path: str) -> bool:
    found = word.match(path)
    return found is not None and found.end() > len(ROOT)


def _folded(text: str) -> str:
    return text.replace("`", "").casefold()


def _page(call: Call) -> slice:
    offset = call.number("offset")
    return slice(offset, offset + PAGE_ROWS)


def _names(path: str) -> tuple[str, ...]:
    return tuple(map(name_of, nodes_of(path)))


def _natural(text: str) -> str:
    """Return a key for natural sorting, which puts `meter9` before `meter10`."""
    return _DIGITS.sub(lambda found: found[0].zfill(20), text.casefold())
