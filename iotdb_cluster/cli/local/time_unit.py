"""The option `--precision` of the commands that create a cluster."""

from pathlib import Path

from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.server.node.configuration.config import files_in, load_file
from iotdb_cluster.types.precision import Precision


def precision_setting(precision: Precision | None) -> dict[str, object]:
    """Return the settings that choose a unit of time. The default unit needs none."""
    return {"timestamp_precision": precision.value} if precision and precision is not Precision.MS else {}


def precision_of(conf: Path, wanted: Precision | None) -> Precision | None:
    """Return the unit of the node that is configured in `conf`, or `wanted` if there is no such node.

    Raises `CommandRefused` if another unit is wanted.
    """
    if not files_in(conf):
        return wanted
    configuration = load_file(conf)
    present = Precision(configuration.settings.timestamp_precision)
    if wanted not in (None, present):
        raise CommandRefused(
            f"{configuration.source} exists already, and counts in {present} instead of {wanted}. A cluster never "
            "changes its unit: leave out --precision, or create a new cluster with 'init' or 'local' in another --dir"
        )
    return present
