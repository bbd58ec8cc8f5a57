"""Parses statements that change databases and series: CREATE, DELETE, ALTER and TTL."""

from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.parse_error import shown
from iotdb_cluster.sql.parser.reader import Reader, raise_semantic_error
from iotdb_cluster.sql.statements import Alteration, AlterTimeseries, StatementSequence
from iotdb_cluster.types.buckets import AUTO_GROUPS, BUCKETS
from iotdb_cluster.types.paths import node_of, nodes_of, series_path
from iotdb_cluster.types.patterns import is_wildcard
from iotdb_cluster.types.plans import FOR_EVER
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
    "TIMESTAMP": _FOR_INTEGERS, "FLOAT": _FOR_FLOATS, "DOUBLE": _FOR_FLOATS | {"CAMEL"}, "TEXT": _FOR_TEXTS,
    "STRING": _FOR_TEXTS, "BLOB": frozenset({"PLAIN"}),
}  # fmt: skip
"""The encodings that each data type allows."""
_ABANDONED = frozenset({"BITMAP", "DIFF", "FREQ", "GORILLA_V1", "REGULAR"})
"""Encodings whose names Apache IoTDB still knows, but which it allows for few or no data types."""
_DEFAULT_ENCODING = {"BOOLEAN": "RLE", "FLOAT": "GORILLA", "DOUBLE": "GORILLA"}
_GROUPS = "DATA_REGION_GROUP_NUM"
_DATABASE_ATTRIBUTES = frozenset({
    "TTL", _GROUPS, "SCHEMA_REGION_GROUP_NUM", "SCHEMA_REPLICATION_FACTOR", "DATA_REPLICATION_FACTOR",
    "TIME_PARTITION_INTERVAL", "TIME_PARTITION_ORIGIN",
})  # fmt: skip
"""The attributes of a database that Apache IoTDB knows."""
_LABELS = {"TAGS": TAG, "ATTRIBUTES": ATTRIBUTE}
_SHOWN_AS = {"DICTIONARY": "PLAIN_DICTIONARY", "CAMEL": "GORILLA"}
_ENCODINGS_2020 = ("PLAIN", "PLAIN_DICTIONARY", "RLE", "DIFF", "TS_2DIFF", "GORILLA", "REGULAR")


def create_database(reader: Reader) -> sql.Statement:
    """Parse the rest of CREATE DATABASE or SET STORAGE GROUP TO."""
    path = reader.pattern()
    options, ttl = _database_options(reader, path) if reader.accept_new("WITH") else ({}, None)
    return _with_ttl(sql.CreateDatabase(path, options.get(_GROUPS) or None, _unknown(options)), ttl)


def alter_database(reader: Reader) -> sql.Statement:
    path = reader.pattern()
    reader.expect("WITH")
    token, (options, ttl) = reader.next, _database_options(reader, path)
    if not options.get(_GROUPS):
        reader.invalid(token, f"ALTER DATABASE needs {_GROUPS}=1 or more, or AUTO; SET TTL changes the time to live")
    return _with_ttl(sql.AlterDatabase(path, options[_GROUPS], _unknown(options)), ttl)


def _database_options(reader: Reader, path: str) -> tuple[dict[str, int], sql.SetTtl | None]:
    """Parse the `key=value` options of the database `path`. Its TTL is returned separately.

    Only TTL and the number of data groups have an effect, because the cluster decides the rest itself.
    """
    options: dict[str, int] = {}
    ttl = None
    while reader.next.kind == "word":
        key = reader.name().upper().removeprefix("MAX_")
        reader.expect("=")
        if key == "TTL":
            ttl = _ttl(reader, path)
        else:
            options[key] = _group_count(reader) if key == _GROUPS else reader.integer(key)
        reader.accept(",")
    return options, ttl


def _group_count(reader: Reader) -> int:
    return AUTO_GROUPS if reader.accept("AUTO") else min(reader.integer(_GROUPS), BUCKETS)


def _unknown(options: dict[str, int]) -> tuple[str, ...]:
    return tuple(key for key in options if key not in _DATABASE_ATTRIBUTES)


def _with_ttl(first: sql.CreateDatabase | sql.AlterDatabase, ttl: sql.SetTtl | None) -> sql.Statement:
    return first if ttl is None else StatementSequence((first, ttl))


def create_series(reader: Reader) -> sql.Statement:
    path = reader.path()
    return _series_2020(reader, path) if reader.is_strict else _series(reader, path, {})


def create_aligned(reader: Reader) -> sql.Statement:
    device = reader.path()
    reader.expect("(")
    series = reader.list_of(lambda _: _series(reader, series_path(device, node_of(reader.name())), {ALIGNED: "true"}))
    reader.expect(")")
    return StatementSequence(series)


def _series_2020(reader: Reader, path: str) -> sql.CreateTimeseries:
    """Parse the only form of CREATE TIMESERIES that clients of IoTDB 0.10 (strict sessions) may use.

    That form is `WITH DATATYPE=FLOAT, ENCODING=RLE [, COMPRESSOR=GZIP] [, a=b]`.
    """
    reader.expect("WITH", "DATATYPE", "=")
    kind = reader.expect_one_of(*DataType.__members__)
    reader.expect(",", "ENCODING", "=")
    token, encoding = reader.next, reader.expect_one_of(*_ENCODINGS_2020)
    compression = "SNAPPY"
    if reader.accept(",", "COMPRESSOR", "=") or reader.accept(",", "COMPRESSION", "="):
        compression = _property_value(reader).upper()
        if compression not in Compression.__members__:
            problem = f"{shown(compression)} is not a compressor, expected one of {', '.join(Compression.__members__)}"
            reader.invalid(reader.peek(-1), problem, is_literal=True)
    options = []
    while reader.accept(","):  # Further properties tune encoders that this project does not have.
        options.append(reader.name())
        reader.expect("=")
        _property_value(reader)
    fitting = sorted(_ENCODINGS[kind].intersection(_ENCODINGS_2020) - ({"GORILLA"} if "INT" in kind else set()))
    if encoding not in fitting:
        problem = f"the encoding {encoding} does not suit {kind}; these do: {', '.join(fitting)}"
        reader.invalid(token, problem, is_literal=True)
    schema = TimeseriesSchema(path, DataType[kind], Encoding[encoding], Compression[compression])
    return sql.CreateTimeseries(schema, sql.names_dead_band(options))


def _property_value(reader: Reader) -> str:
    is_number = reader.peek(reader.next.key == "-").kind in ("integer", "real")
    return reader.text_or_name() if is_number else reader.name()


def _series(reader: Reader, path: str, props: dict[str, str]) -> sql.CreateTimeseries:
    """Parse the part after the path of a new series: `(alias) WITH DATATYPE=FLOAT, ENCODING=RLE TAGS(a=b)`."""
    if reader.accept("("):
        props[ALIAS] = reader.name()
        reader.expect(")")
    reader.accept("WITH")
    if reader.accept("DATATYPE"):
        reader.expect("=")
    kind = _type_name(reader)
    options: dict[str, str] = {}
    while _has_option(reader):
        reader.accept(",")
        key = reader.text_or_name().upper()
        reader.take()
        if key == "DATATYPE" or (key in options and key in ("ENCODING", "COMPRESSOR", "COMPRESSION")):
            raise_semantic_error(f"{key[:40]} is given twice")
        options[key] = reader.text_or_name().upper()
    props |= _tags_and_attributes(reader)
    if kind in LogicalType.__members__:
        props[LOGICAL_TYPE] = kind
    data_type = LogicalType[kind].stored_as if kind in LogicalType.__members__ else DataType[kind]
    encoding, compression = _storage(kind, options, "SNAPPY" if reader.is_2020 else "LZ4")
    schema = TimeseriesSchema(path, data_type, encoding, compression, tuple(sorted(props.items())))
    return sql.CreateTimeseries(schema, sql.names_dead_band(options))


def _type_name(reader: Reader) -> str:
    kind = reader.text_or_name().upper()
    if kind not in _ENCODINGS:
        raise_semantic_error(f"Unsupported datatype: {kind[:40]}; there are {', '.join(_ENCODINGS)}")
    return kind


def _tags_and_attributes(reader: Reader) -> dict[str, str]:
    """Parse `[TAGS(a=b)] [ATTRIBUTES(c=d)]` as properties of the series."""
    props: dict[str, str] = {}
    for word, prefix in _LABELS.items():
        if reader.accept(word, "("):
            props |= {prefix + key: value for key, value in reader.list_of(_pair)}
            reader.expect(")")
    if any(ATTRIBUTE + key.removeprefix(TAG) in props for key in props if key.startswith(TAG)):
        raise_semantic_error("Tag and attribute shouldn't have the same property key")
    return props


def _has_option(reader: Reader) -> bool:
    """Tell whether the next tokens are `key=value` or `, key=value`."""
    distance = int(reader.next.key == ",")
    return reader.peek(distance + 1).key == "="


def _pair(reader: Reader) -> tuple[str, str]:
    key = reader.text_or_name()
    reader.expect("=")
    return key, reader.text_or_name()


def _storage(kind: str, options: dict[str, str], default_compression: str) -> tuple[Encoding, Compression]:
    default = _DEFAULT_ENCODING.get(kind, "PLAIN" if kind in ("TEXT", "STRING", "BLOB") else "TS_2DIFF")
    encoding = options.get("ENCODING", default)
    if not any(encoding in encodings for encodings in (_ABANDONED, *_ENCODINGS.values())):
        raise_semantic_error(f"Unsupported encoding: {encoding[:40]}")
    if encoding not in _ENCODINGS[kind]:
        raise MetadataRefused(f"encoding {encoding} does not support {kind}")
    compression = options.get("COMPRESSOR", options.get("COMPRESSION", default_compression))
    if compression not in Compression.__members__:
        raise_semantic_error(
            f"Unsupported compression: {compression[:40]}; there are {', '.join(Compression.__members__)}"
        )
    return Encoding[_SHOWN_AS.get(encoding, encoding)], Compression[compression]


def delete_databases(reader: Reader) -> sql.Statement:
    return sql.DropDatabases(reader.patterns())


def delete_series(reader: Reader) -> sql.Statement:
    return sql.DeleteTimeseries(reader.patterns())


def alter(reader: Reader) -> sql.Statement:
    """Parse the rest of ALTER TIMESERIES, which changes the data type, or the tags, attributes and alias."""
    path = reader.pattern()
    if reader.accept("SET", "DATA", "TYPE"):
        return sql.SetDataType(path, _type_name(reader))
    if reader.accept("UPSERT", "LIKE"):
        return _upsert_like(path, reader.pattern())
    action = Alteration[reader.expect_one_of(*Alteration.__members__)]
    match action:
        case Alteration.RENAME:
            name = reader.text_or_name()
            reader.expect("TO")
            labels = {name: reader.text_or_name()}
        case Alteration.SET:
            labels = dict(reader.list_of(_pair))
        case Alteration.DROP:
            labels = dict.fromkeys(reader.list_of(Reader.text_or_name), "")
        case Alteration.ADD:
            prefix = _LABELS[reader.expect_one_of(*_LABELS)]
            labels = {prefix + key: value for key, value in reader.list_of(_pair)}
        case Alteration.UPSERT:
            labels = {}
            if reader.accept("ALIAS"):
                reader.expect("=")
                labels[ALIAS] = reader.text_or_name()
            labels |= _tags_and_attributes(reader)
    return AlterTimeseries(path, action, tuple(labels.items()))


def _upsert_like(target: str, source: str) -> sql.UpsertLike:
    *above_target, target_end = nodes_of(target)
    *above_source, source_end = nodes_of(source)
    ends_fit = target_end == source_end or not (is_wildcard(target_end) or is_wildcard(source_end))
    if not ends_fit or any(map(is_wildcard, above_target + above_source)):
        raise_semantic_error(
            "UPSERT LIKE needs two series, or two paths that end in the same wildcard and have no other one, "
            "as in ALTER TIMESERIES root.plant.new.* UPSERT LIKE root.plant.old.*"
        )
    return sql.UpsertLike(target, source)


# ---- times to live


def set_ttl(reader: Reader) -> sql.Statement:
    """Parse the rest of `SET TTL TO path 30d`."""
    return _ttl(reader, reader.pattern())


def _ttl(reader: Reader, path: str) -> sql.SetTtl:
    """Parse the TTL of `path`: a duration, `INF`, or a number of milliseconds."""
    token = reader.next
    if reader.accept_new("INF"):
        return sql.SetTtl(path, FOR_EVER, token.text)
    ttl_ms = reader.duration(Precision.MS) if token.kind == "duration" else reader.integer("the time to live")
    return sql.SetTtl(path, ttl_ms, token.text)


def unset_ttl(reader: Reader) -> sql.Statement:
    return sql.UnsetTtl(reader.pattern())
