"""Parses statements about databases and series: CREATE, DELETE, ALTER, SHOW, COUNT and TTL."""

from dataclasses import replace

from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.current.expressions import parse_expression
from iotdb_cluster.sql.current.tokens import Tokens, raise_semantic_error
from iotdb_cluster.sql.expressions import paths_in
from iotdb_cluster.sql.tree import (
    Alteration,
    AlterTimeseries,
    SchemaFilter,
    Show,
    ShowInfo,
    ShowTarget,
    StatementSequence,
    TimeFilter,
)
from iotdb_cluster.types.paths import node_of, series_path
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.schema import (
    ALIAS,
    ALIGNED,
    ATTRIBUTE,
    LOGICAL_TYPE,
    TAG,
    Compression,
    DataType,
    Encoding,
    LogicalType,
    TimeseriesSchema,
)

_FOR_INTEGERS = frozenset({"PLAIN", "RLE", "TS_2DIFF", "GORILLA", "ZIGZAG", "CHIMP", "SPRINTZ", "RLBE"})
_FOR_FLOATS = _FOR_INTEGERS - {"ZIGZAG"}
_FOR_TEXTS = frozenset({"PLAIN", "DICTIONARY"})
_ENCODINGS = {
    "BOOLEAN": frozenset({"PLAIN", "RLE"}), "INT32": _FOR_INTEGERS, "INT64": _FOR_INTEGERS, "DATE": _FOR_INTEGERS,
    "TIMESTAMP": _FOR_INTEGERS, "FLOAT": _FOR_FLOATS, "DOUBLE": _FOR_FLOATS, "TEXT": _FOR_TEXTS, "STRING": _FOR_TEXTS,
    "BLOB": frozenset({"PLAIN"}),
}  # fmt: skip
"""The types, with the encodings that each one allows."""
_ABANDONED = frozenset({"BITMAP", "DIFF", "FREQ", "GORILLA_V1", "REGULAR"})
"""Encodings that Apache IoTDB still knows. It allows them for no type, or hardly any."""
_DEFAULT_ENCODING = {"BOOLEAN": "RLE", "FLOAT": "GORILLA", "DOUBLE": "GORILLA"}
_LABELS = {"TAGS": TAG, "ATTRIBUTES": ATTRIBUTE}
_SHOWN_AS = {"DICTIONARY": "PLAIN_DICTIONARY"}


def create(tokens: Tokens) -> sql.Statement | None:
    """CREATE for a database or series, else None."""
    if tokens.accept("DATABASE") or tokens.accept("STORAGE", "GROUP"):
        return _database(tokens)
    if tokens.accept("ALIGNED", "TIMESERIES"):
        return _aligned(tokens)
    if tokens.accept("TIMESERIES"):
        path = tokens.pattern()
        return sql.CreateTimeseries(_series(tokens, path, {}))
    return None


def _database(tokens: Tokens) -> sql.Statement:
    path = tokens.pattern()
    options: dict[str, int] = {}
    if tokens.accept("WITH"):
        while tokens.next.kind == "word":
            key = tokens.name()
            tokens.expect_one_of("=", "==")
            options[key.upper()] = tokens.integer(key)
            tokens.accept(",")
    if "TTL" in options:
        return StatementSequence((sql.SetStorageGroup(path), sql.SetTtl(path, options["TTL"])))
    # The other options say how to partition a database. The cluster decides that itself.
    return sql.SetStorageGroup(path)


def set_storage_group(tokens: Tokens) -> sql.Statement:
    """SET STORAGE GROUP TO."""
    return _database(tokens)


def _aligned(tokens: Tokens) -> StatementSequence:
    device = tokens.pattern()
    tokens.expect("(")
    series: list[TimeseriesSchema] = []
    while True:
        path = series_path(device, node_of(tokens.name()))
        series.append(_series(tokens, path, {ALIGNED: "true"}))
        if not tokens.accept(","):
            break
    tokens.expect(")")
    return StatementSequence(tuple(map(sql.CreateTimeseries, series)))


def _series(tokens: Tokens, path: str, props: dict[str, str]) -> TimeseriesSchema:
    """The part after the path: `(alias) WITH DATATYPE=FLOAT, ENCODING=RLE TAGS(a=b)`."""
    if tokens.accept("("):
        props[ALIAS] = tokens.name()
        tokens.expect(")")
    tokens.accept("WITH")
    if tokens.accept("DATATYPE"):
        tokens.expect_one_of("=", "==")
    kind = tokens.text_or_name().upper()
    if kind not in _ENCODINGS:
        raise_semantic_error(f"Unsupported datatype: {kind[:40]}; there are {', '.join(_ENCODINGS)}")
    options: dict[str, str] = {}
    while _has_option(tokens):
        tokens.accept(",")
        key = tokens.text_or_name().upper()
        tokens.take()
        if key == "DATATYPE" or key in options:
            raise_semantic_error(f"{key[:40]} is given twice")
        options[key] = tokens.text_or_name().upper()
    props |= _tags_and_attributes(tokens)
    if kind in LogicalType.__members__:
        props[LOGICAL_TYPE] = kind
    data_type = LogicalType[kind].stored_as if kind in LogicalType.__members__ else DataType[kind]
    encoding, compression = _storage(kind, options)
    return TimeseriesSchema(path, data_type, encoding, compression, tuple(sorted(props.items())))


def _tags_and_attributes(tokens: Tokens) -> dict[str, str]:
    """Parse `[TAGS(a=b)] [ATTRIBUTES(c=d)]` as properties of the series."""
    props: dict[str, str] = {}
    for word, prefix in _LABELS.items():
        if tokens.accept(word):
            props |= {prefix + key: value for key, value in _labels(tokens).items()}
    if any(ATTRIBUTE + key.removeprefix(TAG) in props for key in props if key.startswith(TAG)):
        raise_semantic_error("Tag and attribute shouldn't have the same property key")
    return props


def _has_option(tokens: Tokens) -> bool:
    """True if the next tokens are `key=value` or `, key=value`."""
    distance = int(tokens.next.text == ",")
    return tokens.peek(distance + 1).text in ("=", "==")


def _labels(tokens: Tokens) -> dict[str, str]:
    tokens.expect("(")
    labels = _pairs(tokens)
    tokens.expect(")")
    return labels


def _pairs(tokens: Tokens) -> dict[str, str]:
    labels: dict[str, str] = {}
    while True:
        key = tokens.text_or_name()
        tokens.expect_one_of("=", "==")
        labels[key] = tokens.text_or_name()
        if not tokens.accept(","):
            return labels


def _storage(kind: str, options: dict[str, str]) -> tuple[Encoding, Compression]:
    default = _DEFAULT_ENCODING.get(kind, "PLAIN" if kind in ("TEXT", "STRING", "BLOB") else "TS_2DIFF")
    encoding = options.get("ENCODING", default)
    if not any(encoding in encodings for encodings in (_ABANDONED, *_ENCODINGS.values())):
        raise_semantic_error(f"Unsupported encoding: {encoding[:40]}")
    if encoding not in _ENCODINGS[kind]:
        raise MetadataRefused(f"encoding {encoding} does not support {kind}")
    compression = options.get("COMPRESSOR", options.get("COMPRESSION", "LZ4"))
    if compression not in Compression.__members__:
        raise_semantic_error(
            f"Unsupported compression: {compression[:40]}; there are {', '.join(Compression.__members__)}"
        )
    return Encoding[_SHOWN_AS.get(encoding, encoding)], Compression[compression]


def delete(tokens: Tokens) -> sql.Statement | None:
    """DELETE or DROP for databases or series, else None."""
    if tokens.accept("DATABASE") or tokens.accept("STORAGE", "GROUP"):
        return sql.DeleteStorageGroups(tokens.patterns())
    return sql.DeleteTimeseries(tokens.patterns()) if tokens.accept("TIMESERIES") else None


def alter(tokens: Tokens) -> sql.Statement:
    """ALTER TIMESERIES, which changes tags, attributes and the alias."""
    path = tokens.pattern()
    action = Alteration[tokens.expect_one_of(*Alteration.__members__)]
    match action:
        case Alteration.RENAME:
            name = tokens.text_or_name()
            tokens.expect("TO")
            labels = {name: tokens.text_or_name()}
        case Alteration.SET:
            labels = _pairs(tokens)
        case Alteration.DROP:
            labels = {tokens.text_or_name(): ""}
            while tokens.accept(","):
                labels[tokens.text_or_name()] = ""
        case Alteration.ADD:
            prefix = _LABELS[tokens.expect_one_of(*_LABELS)]
            labels = {prefix + key: value for key, value in _pairs(tokens).items()}
        case Alteration.UPSERT:
            labels = {}
            if tokens.accept("ALIAS"):
                tokens.expect_one_of("=", "==")
                labels[ALIAS] = tokens.text_or_name()
            labels |= _tags_and_attributes(tokens)
    return AlterTimeseries(path, action, tuple(labels.items()))


# ---- times to live


def set_ttl(tokens: Tokens) -> sql.Statement:
    """`SET TTL TO path 3600000`. The time can also be `3d` or `INF`."""
    path = _everything_below(tokens.pattern())
    if tokens.accept("INF"):
        return sql.UnsetTtl(path)
    is_duration = tokens.next.kind == "duration"
    return sql.SetTtl(path, tokens.duration(Precision.MS) if is_duration else tokens.integer("the time to live"))


def unset_ttl(tokens: Tokens) -> sql.Statement:
    """UNSET TTL TO path."""
    tokens.expect_one_of("TO", "FROM")
    return sql.UnsetTtl(_everything_below(tokens.pattern()))


def _everything_below(pattern: str) -> str:
    return pattern.removesuffix(".**")


# ---- SHOW and COUNT

_INFORMATION = (
    "FUNCTIONS",
    "VARIABLES",
    "CLUSTER",
    "CURRENT_TIMESTAMP",
    "CURRENT_USER",
    "CURRENT_SQL_DIALECT",
    "QUERIES",
    "TRIGGERS",
    "PIPES",
)


def show(tokens: Tokens) -> sql.Statement | None:
    """SHOW, or None if the grammar of 2020 parses it."""
    if tokens.accept("DATABASES") or tokens.accept("STORAGE", "GROUP"):
        tokens.accept("DETAILS")
        return Show(ShowTarget.DATABASES, _pattern(tokens))
    if tokens.accept("LATEST", "TIMESERIES"):
        return replace(_limited(tokens, ShowTarget.TIMESERIES), latest_first=True)
    if tokens.accept("TIMESERIES"):
        return _limited(tokens, ShowTarget.TIMESERIES)
    if tokens.accept("DEVICES"):
        return _limited(tokens, ShowTarget.DEVICES)
    if tokens.accept("CHILD"):
        target = ShowTarget.CHILD_PATHS if tokens.expect_one_of("PATHS", "NODES") == "PATHS" else ShowTarget.CHILD_NODES
        return Show(target, _pattern(tokens, "root"))
    if tokens.accept("TTL", "ON"):
        return Show(ShowTarget.TTL, tokens.patterns())
    if tokens.accept("ALL", "TTL") or tokens.accept("TTL"):
        return Show(ShowTarget.TTL)
    if tokens.accept("DEVICE", "TEMPLATES") or tokens.accept("SCHEMA", "TEMPLATES"):
        return ShowInfo("device templates")
    if tokens.accept("AVAILABLE", "URLS"):
        return ShowInfo("available urls")
    if tokens.accept("QUERY", "PROCESSLIST"):
        return ShowInfo("queries")
    if tokens.accept("CONTINUOUS", "QUERIES") or tokens.accept("CQS"):
        return ShowInfo("continuous queries")
    for word in _INFORMATION:
        if tokens.accept(word):
            tokens.accept("DETAILS")
            return ShowInfo(word.lower())
    return None


def count(tokens: Tokens) -> sql.Statement:
    """COUNT."""
    if tokens.accept("STORAGE", "GROUP"):
        return Show(ShowTarget.DATABASES, _pattern(tokens), counts=True)
    target = ShowTarget[tokens.expect_one_of("DATABASES", "TIMESERIES", "DEVICES", "NODES")]
    patterns = _pattern(tokens)
    wanted = _filter(tokens)
    if target is ShowTarget.NODES:
        tokens.expect("LEVEL")
    level = None
    if target is ShowTarget.NODES or tokens.accept("GROUP", "BY", "LEVEL"):
        tokens.expect_one_of("=", "==")
        level = tokens.integer("LEVEL")
    return Show(target, patterns, counts=True, level=level, filter=wanted)


def _pattern(tokens: Tokens, default: str = "root.**") -> tuple[str, ...]:
    return (tokens.pattern() if tokens.next.upper == "ROOT" else default,)


def _limited(tokens: Tokens, target: ShowTarget) -> Show:
    patterns = _pattern(tokens)
    with_database = tokens.accept("WITH", "DATABASE") or tokens.accept("WITH", "STORAGE", "GROUP")
    wanted = _filter(tokens)
    numbers: dict[str, int] = {}
    while (word := tokens.next.upper) in ("LIMIT", "OFFSET") and word not in numbers:
        tokens.take()
        numbers[word] = tokens.integer(word)
    return Show(
        target,
        patterns,
        filter=wanted,
        limit=numbers.get("LIMIT"),
        offset=numbers.get("OFFSET", 0),
        with_database=with_database,
    )


def _filter(tokens: Tokens) -> SchemaFilter | TimeFilter | None:
    if not tokens.accept("WHERE"):
        return None
    if tokens.next.upper in ("TIME", "TIMESTAMP"):
        condition = parse_expression(tokens)
        if paths_in(condition):
            raise_semantic_error("WHERE of SHOW and COUNT cannot combine the time with other conditions")
        return TimeFilter(condition)
    if tokens.accept("TAGS", "("):
        subject = TAG + tokens.text_or_name()
        tokens.expect(")")
    else:
        subject = tokens.name().lower()
    if tokens.accept("CONTAINS"):
        return SchemaFilter(subject, tokens.text_or_name(), contains=True)
    tokens.expect_one_of("=", "==")
    return SchemaFilter(subject, tokens.text_or_name())
