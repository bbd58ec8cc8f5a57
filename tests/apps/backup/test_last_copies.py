"""Which generation of a backup counts as the last copy of the rows of a lost file."""

from iotdb_cluster.apps.backup.archive import BackupGeneration
from iotdb_cluster.apps.backup.last_copies import LastCopy, last_copies
from iotdb_cluster.apps.backup.parts import ALL_BUCKETS, BackupPart
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.lost_files import FileLoss
from iotdb_cluster.types.spans import MarkedSpan

LOSS = FileLoss(b"digest", (MarkedSpan(1, 9),))


def generation(name, buckets=ALL_BUCKETS, losses=()):
    content = MoveContent(EntryId(1, 1), (DatabaseContent("root.a", losses=losses),))
    return BackupGeneration(name, MetaState(databases=("root.a",)), {"root.a": [BackupPart(1, content, buckets)]})


def test_a_generation_that_lacks_a_region_is_not_the_last_copy():
    newest_first = [
        generation("after the loss", losses=(LOSS,)),
        generation("incomplete", buckets=ALL_BUCKETS - {0}),
        generation("complete"),
        generation("older"),
    ]
    assert [LastCopy("complete", "root.a")] == list(last_copies(newest_first))
