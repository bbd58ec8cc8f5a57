"""Recognises the statements and clauses of Apache IoTDB that this project lacks, and says what to use instead.

Only statements that the parser has refused come here. So no pattern can hide a valid statement.
"""

import re
from bisect import bisect_left
from dataclasses import replace

from iotdb_cluster.errors import Unsupported
from iotdb_cluster.sql.parse_error import ParseError
from iotdb_cluster.sql.parser.reader import Reader
from iotdb_cluster.types.messages.remedies import NO_TABLE_MODEL, NO_TEMPLATES, NO_TSFILES, USE_STANDARD_SQL

NO_FILE_COMMANDS = f"LOAD, UNLOAD, REMOVE and MOVE are not supported. {NO_TSFILES}"
NO_RELOAD = "LOAD CONFIGURATION is not supported: settings are read when a node starts"

_DROPPED = {
    "UPDATE": (
        'an INSERT with the same time overwrites a point. For many, see "Correct a factor" in docs/corrections.md'
    ),
    **dict.fromkeys(("DESCRIBE", "SHOW METADATA"), "SHOW TIMESERIES lists the series with their types"),
    **dict.fromkeys(("CREATE INDEX", "DROP INDEX"), "series need no index"),
    "LOAD TIMESERIES": "`iotdb-cluster import` reads CSV files",
}
"""The statements that IoTDB 0.10 could parse but not run, each with advice on what to use instead."""

_VERB = "(CREATE|DROP|DELETE|SHOW|ALTER|SET|UNSET|START|STOP|DEACTIVATE)"
_STATEMENTS = {
    # Features
    rf"{_VERB} ((DEVICE|SCHEMA) )?TEMPLATES?|{_VERB} TIMESERIES (OF|USING)|SHOW (NODES IN|PATHS)"
    r"|SHOW DEVICES .*WHERE TEMPLATE": NO_TEMPLATES,
    r"DROP TABLE": f"IoTDB's SQL has no tables. To drop one that was imported with --table, {USE_STANDARD_SQL}",
    rf"{_VERB} (CREATE )?TABLES?|USE|DESC|SET SQL_DIALECT = TABLE|SHOW CURRENT_DATABASE|DELETE DEVICES"
    r"|(CREATE|ALTER|DROP) DATABASE IF": NO_TABLE_MODEL,
    rf"{_VERB} ((STATELESS|STATEFUL) )?TRIGGERS?": (
        "triggers are not supported: a continuous query computes series from others (docs/downsampling.md), "
        "and docs/alarms.md shows how to raise alarms"
    ),
    rf"{_VERB} FUNCTION": (
        "user-defined functions are not supported: SHOW FUNCTIONS lists the built-in ones, "
        "and standard SQL has more (docs/standard-sql.md)"
    ),
    rf"{_VERB} (PIPES?|PIPEPLUGINS?|PIPESINKS?|PIPESINKTYPE|PIPESERVER)": (
        "a pipe is no statement here: `iotdb-cluster pipe` creates and runs one (docs/pipes.md). "
        "SHOW PIPES, DROP PIPE and ALTER PIPE name CLEAR LOSSES manage it"
    ),
    rf"{_VERB} (TOPICS?|SUBSCRIPTIONS?)": (
        "subscriptions are not supported: poll with SELECT and a condition on the time"
    ),
    rf"{_VERB} (OR REPLACE )?VIEW": (
        "IoTDB's views are not supported: an alias gives a series a second name, and a continuous query stores "
        f"computed series (docs/downsampling.md). To save a query as a view, {USE_STANDARD_SQL}"
    ),
    rf"({_VERB}|LOAD|UNLOAD) (LOADED )?MODELS?|CALL INFERENCE|(SHOW|REMOVE) (AINODES?|AI_DEVICES)": (
        "models are not supported: read the points with a client, and run the model there"
    ),
    rf"{_VERB} (SPACE|THROTTLE) QUOTA": "quotas are not supported: SET TTL limits how long a database keeps its points",
    rf"({_VERB}|CANCEL|PAUSE|RESUME) (ALL )?ARCHIVING": (
        "archiving is not supported: `iotdb-cluster publish DIRECTORY --keep-expired` keeps the points that a TTL "
        'deletes. Run it before you set the TTL, and then regularly: see "Keep expired points" in docs/analyse.md'
    ),
    r"ALTER USER \S+ RENAME": "users cannot be renamed: create a new user with the same grants, and drop the old one",
    r"ALTER (TIMESERIES|DEVICE|DATABASE|STORAGE GROUP) .* RENAME TO|RENAME": (
        "no statement renames a path: run `iotdb-cluster rename OLD NEW`. "
        'See "Rename or move a device" in docs/corrections.md'
    ),
    # Queries
    r"SHOW (TIMESERIES|DEVICES) (.* )?ORDER BY": "ORDER BY is not supported in SHOW: sort the rows in the client",
    r"EXPLAIN ANALYZE|(TRACING|DEBUG) SELECT": (
        "EXPLAIN ANALYZE, TRACING and DEBUG are not supported: EXPLAIN SELECT shows the plan without running it"
    ),
    r"SHOW (QUERIES|QUERY PROCESSLIST) (WHERE|ORDER|LIMIT|OFFSET)": (
        "WHERE, ORDER BY and LIMIT are not supported in SHOW QUERIES: leave them out"
    ),
    r"SHOW (QUERY RESOURCE|LOCK INFO)": "resources and locks are not listed: SHOW QUERIES lists the running queries",
    # The cluster
    r"SHOW (CONFIGNODES|CLUSTERID|CLUSTER_ID|SERVICES)|VERIFY CONNECTION": (
        "this statement about IoTDB's servers is not supported: SHOW CLUSTER lists the nodes, which are all of one "
        "kind, and `iotdb-cluster status` checks the cluster"
    ),
    r"SHOW SCHEMA REGIONS|(SHOW|COUNT) ((DATA|SCHEMA) )?(REGIONID|SERIESSLOTID|TIMESLOTID|TIMEPARTITION)": (
        "there are no schema regions, time partitions or series slots: SHOW REGIONS lists where each database is stored"
    ),
    r"SHOW (DATA )?REGIONS .*ON NODEID": "ON NODEID is not supported: SHOW REGIONS has the column DataNodeId",
    r"SHOW DISK_USAGE": "SHOW DISK_USAGE is not supported: SHOW REGIONS has the size of each database in SizeBytes",
    r"(DELETE|DROP) PARTITION": "there are no time partitions: DELETE FROM deletes a range of times",
    r"(MIGRATE|EXTEND|RECONSTRUCT|REMOVE) REGION|LOAD BALANCE|SHOW MIGRATIONS": (
        "regions are not moved by hand: the cluster moves them when nodes join or leave (docs/scaling.md), "
        "and `iotdb-cluster status` shows the progress"
    ),
    r"REMOVE (DATANODE|CONFIGNODE)": "SQL does not remove nodes: run `iotdb-cluster remove`",
    r"(SET|SHOW|SHOW ALL) CONFIGURATION": (
        "SQL neither changes nor lists settings: each node reads them from its configuration file when it starts"
    ),
    r"LOAD CONFIGURATION": NO_RELOAD,
    r"SET SYSTEM": "SET SYSTEM is not supported: to stop the writes of a user, REVOKE WRITE_DATA",
    r"SETTLE|(START|STOP) REPAIR|REPAIR DATA": (
        "SETTLE and REPAIR DATA are not supported: nodes merge their files by themselves, "
        "and `iotdb-cluster check` looks for damage"
    ),
    r"CREATE SNAPSHOT": "CREATE SNAPSHOT is not supported: `iotdb-cluster backup` saves the schema with the points",
    r"LOAD|UNLOAD": NO_FILE_COMMANDS,
}
"""Patterns for the first words of unsupported statements, each with its error message. The first match counts."""

_CLAUSES = {
    r"(DATABASE|FROM|INSERT INTO) \^ (?!ROOT |end|invalid)\w": f"paths begin with 'root.', and {NO_TABLE_MODEL}",
    r"DISTINCT \^": f"for DISTINCT, {USE_STANDARD_SQL}",
    r"(ALL|SYSTEM|SECURITY) (TO|FROM) (USER|ROLE) \^": "a privilege needs a path, as in ON root.**",
    r"\. \^ string": "quote a name in a path with backticks",
    r"duration \^ FOR duration": "write RANGE instead of FOR",
    r"(?<!INSERT )INTO \^": "INTO names a device and its series, as in INTO root.means.press(temperature)",
    r"\^ WITHOUT NULL": "instead of WITHOUT NULL, write a condition with IS NOT NULL",
    r"\^ DISABLE ALIGN": "leave out DISABLE ALIGN, or send a query for each series",
    r"\^ PREVIOUSUNTILLAST": "write FILL(PREVIOUS), which also fills the windows after the last point",
    r"FILL \( \^ \w+ \[": "leave out the type, as in FILL(PREVIOUS)",
}
"""Patterns for syntax errors, each with a hint.

`^` marks the place of the error. These forms come from other dialects, and IoTDB 2 refuses them, too.
"""


_OF_STANDARD_SQL = {
    r"WITH ": "WITH",
    r"(EXPLAIN )?SELECT .* JOIN ": "a join",
    r"(EXPLAIN )?SELECT .*\( (SELECT|WITH) ": "a subquery",
    r"(EXPLAIN )?SELECT .* (UNION|INTERSECT|EXCEPT) (ALL )?(\( )?SELECT ": "a combination of queries",
}
"""Patterns for the words of statements that only standard SQL has, wherever their first error is."""


def explained(error: ParseError, reader: Reader) -> ParseError:
    """Return the syntax error of a statement, with a hint if there is one.

    Raises `Unsupported` instead if the statement matches one of `_STATEMENTS`, the features of IoTDB that this project
    lacks. Clients of IoTDB 0.10 get neither that nor a hint, except for the statements in `_DROPPED`.
    """
    keys = [token.key or token.kind for token in reader.tokens]
    for name in (keys[0], " ".join(keys[:2])):
        if name in _DROPPED:
            return reader.tokens[0].error(f"{name} is not supported: {_DROPPED[name]}")
    if reader.is_strict:
        return error
    words = " ".join(keys) + " "
    for pattern, refusal in _STATEMENTS.items():
        if re.match(f"({pattern}) ", words):
            raise Unsupported(refusal)
    if feature := next((name for pattern, name in _OF_STANDARD_SQL.items() if re.match(pattern, words)), None):
        return replace(error, problem=f"{error.problem}; for {feature}, {USE_STANDARD_SQL}")
    place = bisect_left(reader.tokens, error.start, key=lambda token: token.start_pos)
    around = " ".join([*keys[max(place - 3, 0) : place], "^", *keys[place : place + 2]])
    hint = next((hint for pattern, hint in _CLAUSES.items() if re.search(pattern, around)), None)
    return replace(error, problem=f"{error.problem}; {hint}") if hint and error.expected else error
