"""The tokens of the 2020 dialect, which is the SQL of IoTDB 0.10.

Unlike in the current dialect, a path is one token, any quotes make a name in it, and a backslash escapes a quote.
"""

import re
from itertools import islice

from iotdb_cluster.sql.limits import MAX_WORD_CHARACTERS
from iotdb_cluster.sql.names import LETTER, WORD, compiled, is_plain, quotes_hint
from iotdb_cluster.sql.parse_error import ParseError, shown
from iotdb_cluster.types.paths import MAX_LEVELS, ROOT, name_of, node_of
from iotdb_cluster.types.patterns import WILDCARDS

_RESERVED = """
ADD ALIGN ALL ALTER AND BITMAP BOOLEAN BY CHILD COMPRESSION COMPRESSOR CONFIGURATION COUNT CREATE DATATYPE DELETE
DESCRIBE DEVICE DEVICES DIFF DISABLE DOUBLE DROP DYNAMIC ENCODING FILL FLOAT FLUSH FROM GORILLA GRANT GROUP INDEX
INFO INSERT INT32 INT64 INTO LABEL LEVEL LIMIT LINEAR LINK LIST LOAD MERGE METADATA MOVE NODES NOT NOW OF OFFSET ON
OR PARAMETER PASSWORD PATHS PLAIN PLAIN_DICTIONARY PREVIOUS PRIVILEGES PROPERTY REGULAR REMOVE REVOKE RLE ROLE ROOT
SELECT SET SHOW SLIMIT SOFFSET STORAGE TASK TEXT TIMESERIES TIMESTAMP TO TS_2DIFF TTL UNLINK UNSET UPDATE USER
USING VALUE VALUES VERSION WATERMARK_EMBEDDING WHERE WITH
"""
RESERVED = frozenset(_RESERVED.split())
"""The reserved words, which need quotes as values, and also as user names for clients of IoTDB 0.10.

They can be nodes of a path, and most of them can be measurements.
"""

FUNCTIONS = (
    "count", "sum", "avg", "min_time", "max_time", "min_value", "max_value", "first_value", "last_value", "extreme",
)  # fmt: skip

# If a string has no end with escapes, its backslashes are ordinary characters, as in 'C:\'.
STRING = r""" "[^"\\]*+(?:\\.[^"\\]*+)*+" | '[^'\\]*+(?:\\.[^'\\]*+)*+' | "[^"]*+" | '[^']*+' """
_QUOTED = r" `[^`]*+(?:``[^`]*+)*+` "
_NODE = rf"(?: \*\*?+ | [{WORD}]++ (?!\$\{{) | {STRING} | {_QUOTED} )"
_NOT_IN_PATH = rf"(?! [{WORD}.\"'`] | (?<=\.)\* )"

TOKENS = rf"""
      (?P<timestamp> [0-9]++[-/][0-9]++[-/][0-9]++
                     (?: (?:T|\s++) [0-9]+:[0-9]+ (?: :[0-9]+ (?:\.[0-9]+)? )? (?: [+-][0-9]+:[0-9]+ | Z )? )? )
    | (?P<real>      (?: (?: [0-9]++\.[0-9]*+ | \.[0-9]++ ) (?:E[+-]?[0-9]++)? | [0-9]++E[+-]?[0-9]++ ) {_NOT_IN_PATH} )
    | (?P<path>      {_NODE} (?: \s*+\.\s*+ {_NODE} ){{1,{MAX_LEVELS}}} )
    | (?P<duration>  (?: [0-9]++ (?:mo|ms|us|ns|[ywdhms]) ){{1,{MAX_WORD_CHARACTERS}}} (?![{WORD}]) )
    | (?P<integer>   [0-9]++ (?![{WORD}]) )
    | (?P<word>      [{LETTER}][{WORD}]*+ (?!\$\{{) )
    | (?P<string>    {STRING} )
    | (?P<quoted>    {_QUOTED} )
"""
"""Alternatives for the regular expression of `tokens.py`."""

EXACT_TIME = re.compile(r"\d{4}([-/])\d\d\1\d\d(?:[T ]\d\d:\d\d(?::\d\d(?:\.(?:\d{3}){1,3})?)?(?:[+-]\d\d:\d\d|Z)?)?")
"""Matches the only spelling of a timestamp that clients of IoTDB 0.10 (strict sessions) may use."""

_NOT_JUST_DOTS = re.compile(r"[\s`\"']")
_SURROGATE = re.compile("[\ud800-\udfff]")


def check_characters(text: str) -> None:
    """Raise `ParseError` for a statement that was not valid UTF-8."""
    found = None if text.isascii() else _SURROGATE.search(text)
    if found:
        raise ParseError(f"{shown(found.group())} is half a character (a surrogate): send valid UTF-8", *found.span())


def _nodes_for(path: str) -> re.Pattern[str]:
    return compiled(_NODE, path.isascii(), re.VERBOSE | re.DOTALL)


def stored_path(text: str, start: int) -> str:
    """Return the stored form of a path token. `start` is the token's position in the statement, for error messages."""
    nodes = _nodes_for(text).findall(text) if _NOT_JUST_DOTS.search(text) else text.split(".")
    if len(nodes) > MAX_LEVELS:
        raise ParseError(f"the path has more than {MAX_LEVELS} levels", start, start + len(text))
    check_root(nodes[0], start)
    for index, node in enumerate(nodes):
        if node in WILDCARDS or is_plain(node):
            continue
        is_quoted = node[0] in "\"'`"
        if not is_quoted or len(node) == len("``"):
            place = start + next(islice(_nodes_for(text).finditer(text), index, None)).start()
            problem = "an empty name" if is_quoted else f"unexpected {shown(node)}; {quotes_hint(node)}"
            raise ParseError(problem, place, place + len(node))
        nodes[index] = node_of(name_of(node) if node[0] == "`" else node[1:-1])
    return ".".join(nodes)


def check_root(word: str, start: int) -> None:
    """Raise `ParseError` if a word is `root` with any letter in upper case."""
    if word != ROOT and word.lower() == ROOT:
        raise ParseError(f"{shown(word)}: paths begin with 'root', in lower case", start, start + len(word))
