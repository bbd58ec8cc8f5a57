"""`status` tells equal replicas from those that were never compared, and names the way out of a difference."""

from io import StringIO

from rich.console import Console

from iotdb_cluster.cli.status_tables import show_notices
from iotdb_cluster.types.formats import NEWEST_FORMAT
from iotdb_cluster.types.status.report import ComparisonReport, DifferenceReport, Report
from tests.client.reports import healthy, merge_reports

EQUAL = dict.fromkeys((1, 2, 3), ComparisonReport(age_s=30))
DAY_NS = 86_400 * 10**9


def status_with(**of_third):
    formats = {"cluster_format": NEWEST_FORMAT, "newest_format": NEWEST_FORMAT}
    third = Report.from_json(healthy(3, **formats, **of_third).to_json())
    return merge_reports([healthy(1, **formats), healthy(2, **formats), third])


def notices_with(**of_third):
    console = Console(file=StringIO())
    show_notices(status_with(**of_third), console)
    return console.file.getvalue()


def difference(*, is_outvoted):
    return DifferenceReport(1, 2, "root.plant", 0, DAY_NS, 5, 5, is_outvoted)


def test_replicas_count_as_equal_only_if_every_group_was_compared():
    assert "not compared since the nodes started" in notices_with()
    assert "not compared in 2 data groups" in notices_with(comparisons={1: EQUAL[1]})
    assert "ago, in all points" in notices_with(comparisons=EQUAL)


def test_the_earliest_time_that_was_not_compared_is_shown_with_its_database():
    behind = {1: ComparisonReport(30, 2 * DAY_NS, "root.a"), 2: ComparisonReport(30, DAY_NS, "root.b")}
    assert "up to 1970-01-02T00:00:00+00:00; root.b has" in notices_with(comparisons=EQUAL | behind)


def test_replicas_that_differ_are_not_called_equal():
    assert "equal" not in notices_with(comparisons=EQUAL, differences=(difference(is_outvoted=True),))


def test_the_fault_names_the_outvoted_node_and_the_command():
    (problem,) = status_with(differences=(difference(is_outvoted=True),)).problems
    assert "A majority disagrees with 127.0.0.1:9003" in problem.message
    assert "Run 'iotdb-cluster resolve'" in problem.message


def test_without_a_verdict_the_fault_blames_no_node():
    (problem,) = status_with(differences=(difference(is_outvoted=False),)).problems
    assert "disagrees" not in problem.message


def test_a_report_names_no_database_that_its_reader_may_not_see():
    comparisons = {1: ComparisonReport(30, 0, "root.plant")}
    seen = healthy(3, differences=(difference(is_outvoted=True),), comparisons=comparisons).seen(lambda path: False)
    assert (1, False) == (len(seen.differences), "root.plant" in seen.to_json())
