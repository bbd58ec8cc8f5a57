"""Parses the stored text of a continuous query, under the rules of its time zone that were recorded with it."""

from datetime import tzinfo
from functools import lru_cache

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.sql.continuous import CreateContinuousQuery
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.types.dates.clock_changes import RecordedRules
from iotdb_cluster.types.dates.recorded_zones import RecordedZone
from iotdb_cluster.types.dates.time_zones import has_rules, zone_of
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.zone_rules import zone_of_format_7


def statement_of(query: ContinuousQuery, precision: Precision) -> CreateContinuousQuery:
    return _parsed(query.statement, query.time_zone, query.rules, query.created, precision)


@lru_cache(1_024)
def _parsed(
    text: str, time_zone: str, rules: RecordedRules | None, created: int, precision: Precision
) -> CreateContinuousQuery:
    statement = parse(text, CURRENT, zone=_zone_of(time_zone, rules), now=created, precision=precision)
    assert isinstance(statement, CreateContinuousQuery), "the text was parsed before it was stored"
    return statement


@lru_cache(64)
def _zone_of(time_zone: str, rules: RecordedRules | None) -> tzinfo:
    if rules is not None:
        return RecordedZone(time_zone, rules.changes)
    return zone_of_format_7(time_zone) if has_rules(time_zone) else zone_of(time_zone)
