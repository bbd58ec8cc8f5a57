"""Which types a series can be widened to, and what the schema keeps of that.

See docs/internals/storage.md, "Widened series".
"""

from collections.abc import Mapping
from dataclasses import replace

from iotdb_cluster.errors import TypeChanged
from iotdb_cluster.types.schema import DEFAULT_ENCODING, DataType, Encoding, LogicalType, Measurement, Properties

NARROWER: Mapping[DataType | LogicalType, tuple[DataType, ...]] = {
    DataType.INT64: (DataType.INT32,),
    DataType.DOUBLE: (DataType.INT32, DataType.INT64, DataType.FLOAT),
}
"""The types that can be widened to each type. A series that had two of them had them in this order."""

WIDENED_FROM = "widened_from"
"""The property of a widened series that names its first type. Its older points may still be stored in that type."""
ROUNDING_WATCH = "rounding_watch"
"""The property of an INT64 series that is about to become DOUBLE. Writing an integer that DOUBLE would round removes
the property.
"""


def can_widen(old: DataType | LogicalType, new: DataType | LogicalType) -> bool:
    return old in NARROWER.get(new, ())


def wider_types(data_type: DataType) -> list[DataType]:
    return [wider for wider in (DataType.INT64, DataType.DOUBLE) if can_widen(data_type, wider)]


def type_for_both(present: DataType | LogicalType, given: DataType | LogicalType) -> DataType | None:
    """Return the type to which a series of type `present` can be widened, so that it takes values of type `given`.

    Return None if no widening helps.
    """
    if isinstance(present, LogicalType):
        return None
    return next((wider for wider in wider_types(present) if given is wider or can_widen(given, wider)), None)


def widening_advice(present: DataType | LogicalType, given: DataType | LogicalType) -> str:
    """Return the end of a message that refuses a value for its type. Empty if no widening would help."""
    wider = type_for_both(present, given)
    return "" if wider is None else f"; ALTER TIMESERIES ... SET DATA TYPE {wider.name} widens the series"


def may_round(old: DataType, new: DataType) -> bool:
    """Tell whether a widening can round values. Only that from INT64 to DOUBLE can."""
    return old is DataType.INT64 and new is DataType.DOUBLE


def former_types(data_type: DataType, props: Properties) -> tuple[DataType, ...]:
    """Return the other types in which points of a series may be stored."""
    return NARROWER.get(data_type, ()) if props and WIDENED_FROM in dict(props) else ()


def watch_of(series: Measurement) -> str | None:
    return dict(series.props).get(ROUNDING_WATCH)


def with_watch(series: Measurement, token: str | None) -> Measurement:
    props = [pair for pair in series.props if pair[0] != ROUNDING_WATCH]
    if token is not None:
        props.append((ROUNDING_WATCH, token))
    return replace(series, props=tuple(sorted(props)))


def widened_to(series: Measurement, data_type: DataType) -> Measurement:
    props = {WIDENED_FROM: series.data_type.name} | dict(with_watch(series, None).props)
    # CREATE TIMESERIES must accept what SHOW TIMESERIES lists, and only integers can have ZIGZAG.
    is_unsuitable = series.encoding is Encoding.ZIGZAG and data_type is DataType.DOUBLE
    encoding = DEFAULT_ENCODING[data_type] if is_unsuitable else series.encoding
    return replace(series, data_type=data_type, encoding=encoding, props=tuple(sorted(props.items())))


def as_copy(series: Measurement) -> Measurement:
    """Return a series as a restore or a pipe creates it, which is without the watch of an unfinished widening.

    All copied points have the present type. The property `WIDENED_FROM` stays, so that writers may send the old type.
    """
    props = tuple([pair for pair in series.props if pair[0] != ROUNDING_WATCH])
    return series if props == series.props else replace(series, props=props)


def keeping_widening(props: Properties, present: Properties) -> Properties:
    """Return `props` with the widening properties of `present` in place of its own.

    Without those properties, points would be lost.
    """
    own = (WIDENED_FROM, ROUNDING_WATCH)
    others = [pair for pair in props if pair[0] not in own]
    kept = [pair for pair in present if pair[0] in own]
    return tuple(sorted([*others, *kept]) if kept else others)


def check_not_widened(path: str, expected: DataType, present: DataType | None) -> None:
    """Raise `TypeChanged` if a series was widened after a reader had looked up its type.

    With the old type, the reader would get no points.
    """
    if present is not None and can_widen(expected, present):
        raise TypeChanged(f"{path} was changed from {expected.name} to {present.name} while it was read: try again")
