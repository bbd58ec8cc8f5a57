"""The rewrite rule for TimescaleDB's `time_bucket`, with its time zone, origin and offset."""

from sqlglot import exp

from iotdb_cluster.apps.standard_sql.engine.meanings.constants import typed_constant
from iotdb_cluster.apps.standard_sql.engine.meanings.expression_types import Types, is_untyped
from iotdb_cluster.apps.standard_sql.engine.meanings.rules import Rules, named_arguments, unsupported
from iotdb_cluster.apps.standard_sql.engine.meanings.time_literals import checked_zone
from iotdb_cluster.apps.standard_sql.engine.meanings.type_names import DATE, INTERVAL, TEXT, TIMESTAMPS, TIMESTAMPTZ
from iotdb_cluster.apps.standard_sql.engine.templates import call, cast, filled

_MACROS = """
    -- The instant at which the clock of a zone showed the start of a bucket. When the clocks go back, an hour comes
    -- twice, and DuckDB takes the second one. A time in the first one must not get a bucket that begins after it.
    CREATE MACRO pg_bucket_start(t, zone, start) AS CASE
        WHEN timezone(zone, start) > t AND timezone(zone, timezone(zone, start)) = start
        THEN make_timestamptz(epoch_us(t) - epoch_us(timezone(zone, t)) + epoch_us(start))
        ELSE timezone(zone, start) END;
"""

_NAMES = ("bucket_width", "ts", "timezone", "origin", "offset")


def _time_bucket(node: exp.Anonymous, types: Types) -> exp.Expr:
    """Translate `time_bucket`, computing the buckets in local time if the call has a time zone.

    Without a zone, DuckDB counts in UTC as TimescaleDB does. With a zone, it would count the hours since the year 2000.
    """
    given = named_arguments(node, _order_of(node, types))
    if "bucket_width" not in given or "ts" not in given:
        raise unsupported("time_bucket takes a width and a time, and may take a timezone, an origin and an offset")
    time = _typed(given["ts"], TIMESTAMPTZ, types)
    kind = types.of(time)
    width = _typed(given["bucket_width"], INTERVAL, types)
    if len(given) == 2:
        return call("time_bucket", width, time)

    has_zone = "timezone" in given or kind == TIMESTAMPTZ
    zone = checked_zone(_typed(given.get("timezone", exp.Literal.string("UTC")), TEXT, types))

    def local(instant: exp.Expr) -> exp.Expr:
        return call("timezone", zone.copy(), cast(instant, "TIMESTAMPTZ")) if has_zone else cast(instant, "TIMESTAMP")

    origin = [local(_typed(given["origin"], kind, types))] if "origin" in given else []
    if "offset" in given:
        offset = _typed(given["offset"], INTERVAL, types)
        start = filled("_0 + _1", call("time_bucket", width, filled("_0 - _1", local(time), offset), *origin), offset)
    else:
        start = call("time_bucket", width, local(time), *origin)
    if "timezone" in given:
        return call("pg_bucket_start", cast(time.copy(), "TIMESTAMPTZ"), zone, start)
    if has_zone:
        return call("timezone", zone, start)
    return cast(start, DATE) if kind == DATE else start


def _order_of(node: exp.Anonymous, types: Types) -> tuple[str, ...]:
    """Return the parameter names of the `time_bucket` overload that a call uses, in order. The type of the third
    argument identifies the overload."""
    third = next((each for each in node.expressions[2:3] if not isinstance(each, exp.Kwarg | exp.PropertyEQ)), None)
    kind = TEXT if third is None else types.common([third])
    if kind == INTERVAL:
        return ("bucket_width", "ts", "offset")
    return ("bucket_width", "ts", "origin", "offset") if kind in (DATE, *TIMESTAMPS) else _NAMES


def _typed(argument: exp.Expr, type_name: str | None, types: Types) -> exp.Expr:
    return typed_constant(argument, type_name, types) if is_untyped(argument) else argument


RULES = Rules(nodes={}, typed={"time_bucket": _time_bucket}, macros=_MACROS)
