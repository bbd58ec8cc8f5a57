"""Lists of deleted time ranges affect the same windows as their ranges would, one by one."""

from types import SimpleNamespace

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery, Reach
from iotdb_cluster.server.requests.continuous.pending_deletes import PendingDeletes
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.span_lists import DeletedTimes, SpanList
from iotdb_cluster.types.spans import MarkedSpan, SpanKind, listed_deletes, union


class EvenSchedule:
    """Windows of ten time units, from the time 0 on."""

    def start_of(self, window):
        return 10 * window

    def window_at(self, time):
        return max(0, time // 10)


time_sets = st.sets(st.integers(-20, 300), min_size=1)


@given(time_sets, time_sets, st.sampled_from([0, 25]), st.sampled_from([0, 17]), st.integers(1, 35))
def test_each_series_gets_the_windows_of_its_own_ranges(of_pump, of_fan, look_back, gap, window_count):
    query = SimpleNamespace(look_back=look_back, reach=Reach(max_gap=gap))
    deleted = [
        DeletedTimes(f"root.a.{device}", ("v", "w"), SpanList.of(union((time, time) for time in times)))
        for device, times in (("pump", of_pump), ("fan", of_fan))
    ]
    spans = [*listed_deletes(deleted), MarkedSpan.of(SpanKind.EXACT_DELETE, "root.a.*.w", 55, 55)]
    query.backlog = Backlog(taken=tuple(ContinuousQuery.affected_by(query, span, is_source=True) for span in spans))
    windows = 10 * np.arange(window_count)
    pending = PendingDeletes(query, EvenSchedule(), 10 * window_count)
    for series, times in {"pump.v": of_pump, "fan.v": of_fan, "fan.w": {*of_fan, 55}, "other.v": set()}.items():
        expected = [
            any(max(0, (time - look_back) // 10 * 10) <= start <= time + gap for time in times) for start in windows
        ]
        assert expected == pending.of_series([f"root.a.{series}"]).affect(windows).tolist()
