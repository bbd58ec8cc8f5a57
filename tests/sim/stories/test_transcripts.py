"""Short stories that show a former fault. `make stories SEED=n` prints such a transcript."""

import pytest

from tests.sim.stories.background import Flush, MergeAll
from tests.sim.stories.changes import DeleteSeries
from tests.sim.stories.questions import Points, Tags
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
