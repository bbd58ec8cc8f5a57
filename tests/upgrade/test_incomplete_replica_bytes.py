"""The mark of an incomplete replica, as format 10 stores it."""

import pytest

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest, framed
from iotdb_cluster.types.identity import EntryId

MARKED = (
    '{"covered": [2, 30], "context": "", "next": [1, 1, 1, 1], "deletions": [], "ended_moves": [], '
    '"awaited": [4, 500], "format": 10, "storage_groups": []}\n'
)


def test_the_mark_keeps_its_bytes():
    manifest = Manifest(covered=EntryId(2, 30), awaited=EntryId(4, 500), format=10)
    assert framed(2, MARKED) == manifest.encode()
    assert manifest == Manifest.decode(framed(2, MARKED))


@pytest.mark.parametrize("mark", ["null", "[4]", '[4, "500"]'])
def test_a_mark_that_cannot_be_read_is_not_taken_for_none(mark):
    with pytest.raises(MalformedInput):
        Manifest.decode(framed(2, MARKED.replace("[4, 500]", mark)))
