"""The remedies for points that overwrite each other, which the client, `import`, the gateway and INSERT share."""

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.precision import Precision

KEEP_LAST_ADVICE = "To keep only the last value of each timestamp, write with keep_last=True in Python"

_UNIT_NAMES = {Precision.MS: "millisecond", Precision.US: "microsecond"}


def given_with_alias(name: str) -> ValueRefused:
    return ValueRefused(f"{name} has two values in one row, under its name and under its alias: send only one of them")


def advice_on_unit(present: Precision, finer: Precision, action: str) -> str:
    """Explain a collision of times that only a finer unit keeps apart. `action` is such as "import the file"."""
    return (
        f"Their times differ only below the {_UNIT_NAMES[present]}, which is the unit of this cluster. "
        f"To keep them all, {action} into a new cluster with the setting timestamp_precision: {finer.value}"
    )


def advice_on_close_times(present: Precision, rest_ns: int, other_rest_ns: int) -> str:
    """Say how to keep two values whose times differ only in the nanoseconds that the cluster's unit cuts off."""
    return advice_on_precision(present, Precision.NS if rest_ns // 1_000 == other_rest_ns // 1_000 else Precision.US)


def collides_with_earlier_call(place: str, present: Precision, rest_ns: int, earlier_rest_ns: int) -> str:
    """Explain a collision between two calls of a session. `place` has the series and the timestamp."""
    advice = advice_on_close_times(present, rest_ns, max(0, earlier_rest_ns))
    return f"{place} would overwrite another value that this session has written. {advice}. {KEEP_LAST_ADVICE}"


def advice_on_precision(present: Precision, finer: Precision) -> str:
    """Say how a program can keep values whose times differ only in the unit `finer`."""
    return (
        f"Their times differ only below the {_UNIT_NAMES[present]}, which is the unit of this cluster. To keep them "
        f"all, send times at least 1 {present.value} apart, or create a new cluster with --precision {finer.value}"
    )
