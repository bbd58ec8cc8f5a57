"""Short stories that show a former fault, or a meeting that random ones rarely reach.

`make stories SEED=n` prints such a transcript.
"""

import pytest

from tests.sim.stories.background import Flush, MergeAll, TurnOff
from tests.sim.stories.changes import Delete, DeleteSeries, SetTtl, Widen
from tests.sim.stories.faults import TurnOffAndFill
from tests.sim.stories.questions import Points, Tags
from tests.sim.stories.rest import ComeToRest
from tests.sim.stories.run import check
from tests.sim.stories.setup import Setup
from tests.sim.stories.twins import SwapWithTwin
from tests.sim.stories.writes import Write, WriteLines

pytestmark = pytest.mark.slow


def test_a_series_with_a_new_type_is_merged_after_a_copy():
    check(
        Setup(keeps_deletions=True),
        Write("root.a", ("d",), ("t INT32",), (0,)),
        Flush(),
        Write("root.a", ("d",), ("s INT32", "t INT32"), (8,)),
        Flush(),
        DeleteSeries("root.a.d.s"),
        Write("root.a", ("d",), ("s TEXT",), (9,)),
        SwapWithTwin(),
        MergeAll(),
        Points("root.a"),
    )


def test_a_path_keeps_its_tags_after_its_series_are_deleted():
    check(
        Setup(),
        WriteLines("root.a", ("line=x",), ("s DOUBLE",), (0,)),
        DeleteSeries("root.a"),
        WriteLines("root.a", ("hall=x",), ("s DOUBLE",), (1,)),
        Tags("root.a"),
    )


def test_a_panel_forgets_a_file_whose_deletion_is_gone_before_its_next_refresh():
    check(
        Setup(has_dashboard=True),
        Write("root.a", ("d",), ("s INT32",), (90,)),
        Flush(),
        Write("root.a", ("d",), ("s INT32",), (20,)),
        Flush(),
        *[Points("root.a")] * 3,
        Delete("root.a", (20, 20)),
        Flush(),
        *[Points("root.a")] * 3,
    )


def test_a_panel_forgets_a_row_that_is_deleted_before_its_flush():
    check(
        Setup(has_dashboard=True),
        Write("root.a", ("d",), ("s INT32",), (0,)),
        Flush(),
        Write("root.a", ("d",), ("s INT32",), (90,)),
        Flush(),
        Write("root.a", ("d",), ("s INT32",), (20,)),
        Points("root.a"),
        Delete("root.a", (20, 20)),
        Flush(),
        *[Points("root.a")] * 2,
    )


def test_a_panel_sees_each_change_of_scattered_late_rows_in_memory():
    check(
        Setup(has_dashboard=True),
        Write("root.a", ("d", "e"), ("s INT32",), (0, 40, 90)),
        Flush(),
        Write("root.a", ("d",), ("s INT32",), (20, 40, 60, 70)),
        Write("root.a", ("d",), ("s INT32",), (40, 60), values=1),
        Delete("root.a", (60, 60)),
        Write("root.a", ("d",), ("s INT32",), (60,), values=1),
    )


def test_a_panel_sees_a_widening_although_other_devices_have_both_types():
    check(
        Setup(has_dashboard=True),
        Write("root.a", ("d", "e"), ("s INT32",), (12, 20)),
        Write("root.a", ("f",), ("s INT64",), (12, 20)),
        Flush(),
        Widen("root.a.d.s", "INT64"),
    )


def test_a_node_comes_to_rest_while_a_ttl_advances_in_a_file():
    check(
        Setup(),
        Write("root.a", ("d",), ("s INT32",), tuple(range(24))),
        Flush(),
        SetTtl("root.a", 1),
        ComeToRest(),
    )


def test_a_node_whose_disk_was_full_takes_writes_once_the_cluster_has_healed():
    check(
        Setup(seed=60, nodes=3, replicas=3),
        TurnOffAndFill(node=1),
        TurnOff(),
        Write("root.b", ("d",), ("s TEXT",), (32,)),
    )
