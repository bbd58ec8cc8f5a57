"""Runs a node that never compacts the database `root.listed`: `lasting_deletions.py NODE_ARGUMENTS...`.

An ordinary node ends a deletion with listed time ranges soon after its flush, by a rewrite or a merge of the files.
This one keeps the state of that moment.
"""

import sys

from iotdb_cluster.__main__ import main
from iotdb_cluster.storage.timeseries.jobs import choice


class WorkOnOtherDatabases(choice.PartitionWork):
    def merges(self):
        return self._unless_listed(super().merges())

    def rewrites(self, *arguments):
        return self._unless_listed(super().rewrites(*arguments))

    def folds(self, *arguments):
        return self._unless_listed(super().folds(*arguments))

    def _unless_listed(self, choices):
        return iter(()) if self.database == "root.listed" else choices


if __name__ == "__main__":
    choice.PartitionWork = WorkOnOtherDatabases
    sys.exit(main(sys.argv[1:]))
