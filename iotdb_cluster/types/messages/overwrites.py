"""The remedies for points that overwrite each other, which the client, `import`, the gateway and `status` share."""

from iotdb_cluster.types.precision import Precision

_UNIT_NAMES = {Precision.MS: "millisecond", Precision.US: "microsecond"}


def advice_on_unit(present: Precision, finer: Precision, action: str) -> str:
    """Explain a collision of times that only a finer unit keeps apart. `action` is such as "import the file"."""
    return (
        f"Their times differ only below the {_UNIT_NAMES[present]}, which is the unit of this cluster. "
        f"To keep them all, {action} into a new cluster with the setting timestamp_precision: {finer.value}"
    )


def advice_on_lines(present: Precision, finer: Precision | None) -> str:
    """Say how to keep lines of line protocol apart. `finer` is a unit in which their timestamps differ, if one does."""
    if finer is None:
        return (
            "The lines have equal timestamps, or none. Give each line its own timestamp, with a finer precision if "
            "necessary, or add a tag that tells their sources apart"
        )
    return f"{advice_on_unit(present, finer, 'write them')}, or send timestamps at least 1 {present.value} apart"


def advice_on_close_times(present: Precision, rest_ns: int, other_rest_ns: int) -> str:
    """Say how to keep two values whose times differ only in the nanoseconds that the cluster's unit cuts off."""
    finer = Precision.NS if rest_ns // 1_000 == other_rest_ns // 1_000 else Precision.US
    return (
        f"Their times differ only below the {_UNIT_NAMES[present]}, which is the unit of this cluster. To keep them "
        f"all, send times at least 1 {present.value} apart, or create a new cluster with --precision {finer.value}"
    )
