"""The scenario of a fleet has the statements for which it exists."""

from collections import Counter

from iotdb_cluster.server.query.plan.class_binder import MANY_MATCHES
from tests.random_sql.fleet import fleet_scenario
from tests.random_sql.queries import Consistent, Query
from tests.random_sql.weighted import WeightedQuery


def test_tags_with_a_condition_and_weighted_aggregates_have_enough_devices_for_samples():
    """The seed is the one that `.ci/run` plays."""
    counts = Counter()
    for step in fleet_scenario(5, ("root.a", "root.b", "root.c")):
        query = step.query if isinstance(step, Consistent) else step
        if isinstance(query, Query | WeightedQuery) and query.source and len(query.devices) >= MANY_MATCHES:
            if isinstance(query, WeightedQuery):
                counts["weighted"] += 1
            elif query.parts == "TAGS" and query.where and query.where.names:
                counts["tags"] += 1
    assert min(counts["weighted"], counts["tags"]) >= 10
