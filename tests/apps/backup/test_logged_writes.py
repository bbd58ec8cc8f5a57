"""What a rescue infers from the entries of a log."""

from iotdb_cluster.apps.backup.rescue.logged_writes import written_times
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import tablet


def test_the_tablets_of_an_old_log_count_as_writes():
    times_of_tablets = [[5, 1_700_000_000_000_001, 7], [], [-3]]
    plans = [tablet("root.a.d", {"s": (DataType.INT64, times)}, times) for times in times_of_tablets]
    entries = [Entry(1, index, EntryKind.PHYSICAL_PLAN, encode_plan(plan)) for index, plan in enumerate(plans, 1)]
    assert [1_700_000_000_000_001, -3] == list(written_times(entries))
