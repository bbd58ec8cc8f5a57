"""The times that no replica has are named only to those who may see their database."""

from iotdb_cluster.types.status.report import UnavailableReport
from tests.client.reports import healthy, merge_reports

PATH = "data/1/root.plant/0000000005.parquet"
LOST = UnavailableReport(1, "root.plant", 0, 1, PATH, is_invalid=False, awaited=())
REPORT = healthy(3, damaged_groups=(1,), unavailable_ranges=(LOST,))


def messages_of(report):
    return " ".join(problem.message for problem in merge_reports([healthy(1), healthy(2), report]).problems)


def test_a_user_who_sees_the_database_gets_the_whole_command():
    assert f"--give-up {PATH}'" in messages_of(REPORT.seen(lambda path: True))


def test_a_caller_without_a_login_learns_of_the_fault_but_no_name():
    seen = REPORT.seen(lambda path: False)
    assert "root.plant" not in seen.to_json()
    assert "served a database from 1970" in messages_of(seen)
    assert "--give-up FILE'" in messages_of(seen)
