"""The cluster in which a story is played. Its limits are so small that a few points reach every kind of job."""

from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from math import inf
from random import Random
from unittest.mock import patch

from iotdb_cluster.cluster.datagroup.copies import log_keeping
from iotdb_cluster.columns import sparse
from iotdb_cluster.storage.timeseries.jobs import folds
from iotdb_cluster.storage.timeseries.ordering import planning
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.topology import rebalancing
from tests.sim.cluster.thresholds import thresholds_of

LIMITS = {
    "statistics_rows": (1, 2, 4),
    "scaled_rows": (1, 2, 4),
    "hour_points": (1, 1, 2),
    "kind_cells": (1, 2, 8),
    "partition_cells": (8, 16, 16, 32, 32, 64, 128),
    "ordering_partitions": (1, 2, 2, 3, 4),
    "least_ordering_partitions": (1, 1, 1, 1, 1, 1, 2),
    "tile_cells": (4, 16),
    "tile_group_rows": (2, 8),
    "band_columns": (1, 1, 2),
    "sparse_band_columns": (1, 2),
    "band_points": (1, 1, 1, 4),
    "page_files": (2, 4),
    "compact_at_tiers": (2, 2, 3),
    "many_device_rows": (2,),
    "ordered_at_tiers": (3, 5),
    "compact_at_deletions": (4,),
    "compacted_max_cells": (100,),
    "start_files": (1, 2),
    "batch_files": (1, 2),
    "summary_files": (1, 1, 1, 2, 2, 3),
    "summary_runs": (20,),
    "summary_hour_points": (1, 1, 2),
}
"""Small values of `StoreSettings`. The default is as likely as each of them."""

COSTLY_LIMITS = {
    "rows_per_row_group": (3, 8),
    "piece_cells": (4, 16),
    "least_group_rows": (2, 4),
    "group_text_bytes": (20,),
    "index_cache_bytes": (40_000,),
    "column_cache_bytes": (2_000,),
}
"""These make a story several times as slow, so only some stories draw them."""


@dataclass(frozen=True)
class Setup:
    seed: int = 0
    """It decides the delays of messages and jobs, what a power cut leaves, and the thresholds of readers."""
    nodes: int = 1
    replicas: int = 1
    memory_bytes: int = 1 << 20
    """A replica flushes by itself at this size."""
    job_ms: int = 1
    """The longest duration of a job. With long ones, later steps meet jobs that have not finished."""
    is_upgraded: bool = False
    """If true, the files from before the first restart have no range of series, like those from before format 10."""
    keeps_deletions: bool = False
    """If true, deleted rows cause no job before a sweep. In real files, they are mostly too few for one."""
    is_sparse: bool = False
    """If true, all rows with a gap are stored as sparse rows."""
    has_small_pages: bool = False
    """If true, readers have the thresholds of `tests/sim/cluster/thresholds.py`."""
    has_dashboard: bool = False
    """If true, moving aggregates are repeated between all steps. They fill the caches, so most stories have none."""
    limits: dict[str, float] = field(default_factory=dict)

    @classmethod
    def draw(cls, random: Random):
        # A step costs about as much again for each replica, but copies, repairs and verdicts need three.
        nodes, replicas = random.choices([(1, 1), (2, 1), (1, 2), (2, 2), (3, 3)], [24, 4, 1, 1, 15])[0]
        choices = LIMITS | COSTLY_LIMITS if random.random() < 0.2 else LIMITS
        limits = {name: random.choice((None, *values)) for name, values in choices.items()}
        seed = random.randrange(1_000)
        return cls(
            seed=seed,
            nodes=nodes,
            replicas=replicas,
            memory_bytes=random.choice((4_000, 1 << 20, 1 << 20, 1 << 20)),
            job_ms=random.choice((1, 1, 20)),
            is_upgraded=random.random() < 0.1,
            keeps_deletions=random.random() < 0.5,
            is_sparse=random.random() < 0.2,
            has_small_pages=random.random() < 0.1,
            has_dashboard=seed % 3 == 0,
            limits={name: value for name, value in limits.items() if value is not None},
        )

    @property
    def is_costly(self):
        return self.replicas > 1 or self.has_small_pages or any(name in COSTLY_LIMITS for name in self.limits)

    @property
    def store_settings(self):
        settings = StoreSettings(partitions_per_day=16, **self.limits)
        return replace(settings, compact_at_deleted=inf) if self.keeps_deletions else settings

    @contextmanager
    def constants(self):
        """Change the limits of the product that are no settings."""
        with ExitStack() as stack:
            # A node that has missed a few writes gets a copy.
            stack.enter_context(patch.object(log_keeping, "AWAITED_FACTOR", 1))
            # Most slots have no data, so more moves would only cost time.
            stack.enter_context(patch.object(rebalancing, "SLOTS_PER_MOVE", 4_096))
            stack.enter_context(patch.object(planning, "_LEAST_PARTITION_SHARE", 0))
            if self.keeps_deletions:
                stack.enter_context(patch.object(folds, "_DELETED_SHARE", inf))
            if self.is_sparse:
                stack.enter_context(patch.object(sparse, "CELLS_PER_POINT", 1))
            if self.has_small_pages:
                stack.enter_context(thresholds_of(self.seed))
            yield
