"""Parses SHOW and COUNT."""

from dataclasses import replace

from iotdb_cluster.sql.expressions import paths_in
from iotdb_cluster.sql.parse_error import shown
from iotdb_cluster.sql.parser.expressions import parse_expression
from iotdb_cluster.sql.parser.reader import Reader, raise_semantic_error
from iotdb_cluster.sql.parser.select import limits
from iotdb_cluster.sql.parser.v2020_forms import check_patterns
from iotdb_cluster.sql.statements import SchemaFilter, Show, ShowInfo, ShowTarget, Statement, TimeFilter
from iotdb_cluster.types.paths import ROOT, WILDCARD, nodes_of
from iotdb_cluster.types.schema import TAG

_INFORMATION_2020 = ("VERSION", "DATANODES", "FLUSH TASK INFO", "DYNAMIC PARAMETER")
_INFORMATION = (
    "FUNCTIONS", "VARIABLES", "CLUSTER", "AVAILABLE URLS", "CURRENT_TIMESTAMP", "CURRENT_USER", "CURRENT_SQL_DIALECT",
    "QUERIES", "QUERY PROCESSLIST", "TRIGGERS", "PIPES DETAILS", "PIPES", "DEVICE TEMPLATES", "SCHEMA TEMPLATES",
    "CONTINUOUS QUERIES", "CQS", "CONTINUOUS QUERY LOSSES", "CQ LOSSES", "REFUSED WRITES", "JOBS", "PIPE LOSSES",
    "PROBLEMS",
)  # fmt: skip
_SYNONYMS = {
    "QUERY PROCESSLIST": "QUERIES",
    "SCHEMA TEMPLATES": "DEVICE TEMPLATES",
    "CQS": "CONTINUOUS QUERIES",
    "CQ LOSSES": "CONTINUOUS QUERY LOSSES",
}


def show(reader: Reader) -> Statement | None:
    """Parse the rest of SHOW. Return None if it names nothing that the parser knows."""
    if reader.accept("DATABASES") or reader.accept("STORAGE", "GROUP"):
        details = reader.accept_new("DETAILS")
        return Show(ShowTarget.DATABASES, ("root.**",) if reader.is_strict else _pattern(reader), with_details=details)
    if reader.accept_new("REGIONS") or reader.accept_new("DATA", "REGIONS"):
        has_patterns = reader.accept("OF", "DATABASE") or reader.accept("OF", "STORAGE", "GROUP")
        return Show(ShowTarget.REGIONS, reader.patterns() if has_patterns else ("root.**",))
    if reader.accept("TIMESERIES"):
        return _listing(reader, ShowTarget.TIMESERIES)
    if reader.accept_new("LATEST", "TIMESERIES"):
        return replace(_listing(reader, ShowTarget.TIMESERIES), latest_first=True)
    if reader.accept("DEVICES"):
        return _listing(reader, ShowTarget.DEVICES)
    if reader.accept("CHILD", "PATHS"):
        return Show(ShowTarget.CHILD_PATHS, _node(reader))
    if reader.accept_new("CHILD", "NODES"):
        return Show(ShowTarget.CHILD_NODES, _node(reader))
    if reader.accept("TTL", "ON"):
        return Show(ShowTarget.TTL, reader.patterns())
    if reader.accept("ALL", "TTL") or reader.accept("TTL"):
        return Show(ShowTarget.TTL)
    subjects = _INFORMATION_2020 if reader.is_strict else (*_INFORMATION_2020, *_INFORMATION)
    for words in subjects:
        if reader.accept(*words.split()):
            reader.accept_new("DETAILS")
            return ShowInfo(_SYNONYMS.get(words, words).lower())
    return None


def count(reader: Reader) -> Statement:
    if reader.accept_new("DATABASES") or reader.accept_new("STORAGE", "GROUP"):
        return Show(ShowTarget.DATABASES, _pattern(reader), counts=True)
    target = ShowTarget["DEVICES" if reader.accept_new("DEVICES") else reader.expect_one_of("TIMESERIES", "NODES")]
    if reader.is_strict and not reader.has_pattern:
        reader.refuse("a path from root")
    patterns = _node(reader, "root.**") if target is ShowTarget.NODES else _pattern(reader)
    wanted = _filter(reader, target)
    if target is ShowTarget.NODES:
        reader.expect("LEVEL", "=")
    has_level = target is ShowTarget.NODES or reader.accept("GROUP", "BY", "LEVEL", "=")
    if has_level and target is ShowTarget.DEVICES:
        raise_semantic_error("COUNT DEVICES takes no GROUP BY LEVEL: count the devices below each path separately")
    return Show(target, patterns, counts=True, level=reader.count("LEVEL") if has_level else None, filter=wanted)


def _pattern(reader: Reader, default: str = "root.**") -> tuple[str, ...]:
    if not reader.has_pattern:
        return (default,)
    token, pattern = reader.next, reader.pattern()
    if reader.is_strict:
        check_patterns([pattern], token)
    return (pattern,)


def _node(reader: Reader, default: str = ROOT) -> tuple[str, ...]:
    """Parse the optional path of SHOW CHILD or COUNT NODES, and return it, or `default`, as a tuple of one. Wildcards
    are refused from clients of IoTDB 0.10."""
    (pattern,) = _pattern(reader, default)
    if reader.is_strict and WILDCARD in nodes_of(pattern):
        raise reader.peek(-1).error(f"{shown(pattern)} is not a node: name one without wildcards")
    return (pattern,)


def _listing(reader: Reader, target: ShowTarget) -> Show:
    patterns = _pattern(reader)
    if reader.is_strict:
        return Show(target, patterns)
    with_database = reader.accept("WITH", "DATABASE") or reader.accept("WITH", "STORAGE", "GROUP")
    wanted, numbers = _filter(reader, target), limits(reader, "LIMIT", "OFFSET")
    limit, offset = numbers.get("LIMIT"), numbers.get("OFFSET", 0)
    return Show(target, patterns, filter=wanted, limit=limit, offset=offset, with_database=with_database)


def _filter(reader: Reader, target: ShowTarget) -> SchemaFilter | TimeFilter | None:
    if not reader.accept_new("WHERE"):
        return None
    if target is ShowTarget.NODES:
        raise_semantic_error("COUNT NODES takes no WHERE: remove it, or use COUNT DEVICES or COUNT TIMESERIES")
    if reader.next.key in ("TIME", "TIMESTAMP"):
        condition = parse_expression(reader)
        if paths_in(condition):
            raise_semantic_error("WHERE of SHOW and COUNT cannot combine the time with other conditions")
        return TimeFilter(condition, reader.take_slips(condition))
    if reader.accept("TAGS", "("):
        subject = TAG + reader.text_or_name()
        reader.expect(")")
    else:
        subject = reader.name().lower()
    contains = reader.expect_one_of("=", "CONTAINS") == "CONTAINS"
    if target is ShowTarget.DEVICES and subject not in ("device", "template"):
        name = "TAGS" if subject.startswith(TAG) else subject[:60]
        raise_semantic_error(f"devices cannot be filtered by {name}: use DEVICE or TIME, or list the series instead")
    return SchemaFilter(subject, reader.text_or_name(), contains)
