"""Which entries of a damaged log a rescue may apply."""

from iotdb_cluster.storage.logstore.salvage import SalvagedLog
from iotdb_cluster.types.identity import BEFORE_FIRST, EntryId
from tests.storage.logstore.journal_world import entries_from


def test_entries_that_a_lost_record_has_replaced_are_left_out():
    # A leader of term 2 has replaced entries 1 to 3, but the record with its entries 2 and 3 is lost.
    first, replaced, newer = entries_from(1, 1, term=2), entries_from(2, 2, term=1), entries_from(4, 1, term=2)
    log = SalvagedLog(entries=(*first, *replaced, *newer))
    assert [*first, *newer] == log.after(BEFORE_FIRST)
    assert [*newer] == log.after(EntryId(2, 1))
    assert 2 == log.lost_after(EntryId(2, 1))
