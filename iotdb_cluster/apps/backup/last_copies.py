"""Finds the generations of a backup that may still have rows which the cluster has lost with a damaged data file."""

import shlex
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from iotdb_cluster.apps.backup.archive import BackupGeneration, number_of
from iotdb_cluster.apps.backup.parts import losses_in, uncovered
from iotdb_cluster.types.incarnations import Incarnation
from iotdb_cluster.types.lost_files import FileLoss


class LastCopy(NamedTuple):
    """The newest backup generation that has a whole database from before the database lost a data file.

    The generation may have the last copy of the points in that file.
    """

    name: str
    database: str

    def advice(self, place: str) -> str:
        source = f"{shlex.quote(place)} --at {number_of(self.name)} --database {shlex.quote(self.database)}"
        return (
            f"{self.database} has lost a data file since generation {number_of(self.name)}. "
            f"'iotdb-cluster restore {source} --merge' adds the lost points that this generation has"
        )


def last_copies(newest_first: Iterable[BackupGeneration]) -> Iterator[LastCopy]:
    later_losses: dict[tuple[str, Incarnation | None], set[FileLoss]] = {}
    for generation in newest_first:
        for path, parts in generation.databases.items():
            later = later_losses.setdefault((path, generation.state.incarnation_of(path)), set())
            own = losses_in(parts)
            # A backup of stopped nodes may lack the very region that has lost the file.
            if later - own and not uncovered(parts):
                yield LastCopy(generation.name, path)
                later.clear()
            later.update(own)
