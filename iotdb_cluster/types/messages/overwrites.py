"""The remedies for points that overwrite each other, which the client, `import`, the gateway and INSERT share."""

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.precision import Precision

KEEP_ALL_ADVICE = "To keep all rows by moving them to the next free timestamps, write with keep_all=True in Python"
KEEP_LAST_ADVICE = "To keep only the last value of each timestamp, write with keep_last=True in Python"

_UNIT_NAMES = {Precision.MS: "millisecond", Precision.US: "microsecond", Precision.NS: "nanosecond"}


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
    cause = f"{place} would overwrite another value that this session has written"
    return f"{cause}. {KEEP_ALL_ADVICE}. {advice}. {KEEP_LAST_ADVICE}"


def too_fast(present: Precision) -> str:
    """Explain why a value that collides cannot move to a free timestamp."""
    cause = (
        f"its series has more values than this cluster, with one per {_UNIT_NAMES[present]}, can store without moving "
        "them by more than a second"
    )
    return f"{cause}. {advice_on_fast_signal(present)}"


def cannot_move(place: str, present: Precision) -> str:
    """Explain why a write with `keep_all` is refused. `place` has the series and the timestamp."""
    return f"{place} finds no free timestamp, because {too_fast(present)}. Nothing was written"


def advice_on_fast_signal(present: Precision) -> str:
    if present is Precision.NS:
        return "Send fewer values for each series"
    finer = Precision.US if present is Precision.MS else Precision.NS
    return f"Store such a fast signal in a cluster with --precision {finer.value}"


def moved_rows(count: int, farthest: int, present: Precision) -> str:
    """Report the effect of `keep_all`. `farthest` is in the cluster's unit."""
    return f"moved {counted(count, 'row')} to free timestamps, by up to {farthest:,} {present.value}"


def advice_on_precision(present: Precision, finer: Precision) -> str:
    """Say how a program can keep values whose times differ only in the unit `finer`."""
    return (
        f"Their times differ only below the {_UNIT_NAMES[present]}, which is the unit of this cluster. To keep them "
        f"all, send times at least 1 {present.value} apart, or create a new cluster with --precision {finer.value}"
    )
