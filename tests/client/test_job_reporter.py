"""When a `JobReporter` reports, and what it says."""

from structlog.testing import capture_logs

from iotdb_cluster.client.jobs import JobReporter
from iotdb_cluster.errors import NoLeader
from iotdb_cluster.types.status.jobs import Incident, JobState


class Cluster:
    """A session and a clock."""

    def __init__(self, name="plant"):
        self.now_s, self.error, self.calls = 0, None, {}
        self.reporter = JobReporter(self, "mqtt", name, now_s=lambda: self.now_s)

    def report_job(self, status, *, within_ms):
        self.calls[self.now_s] = status
        if self.error:
            raise self.error

    def run(self, seconds, each_second=lambda: None):
        for _ in range(seconds):
            each_second()
            self.reporter.report_if_due()
            self.now_s += 1


def test_it_reports_at_once_and_then_every_minute():
    cluster = Cluster()
    cluster.run(130, cluster.reporter.note_working)
    assert [0, 60, 120] == list(cluster.calls)


def test_a_wait_is_reported_soon_unless_it_ends_before():
    cluster = Cluster()
    cluster.run(10)
    cluster.run(2, lambda: cluster.reporter.note_waiting("an election"))
    cluster.run(8, cluster.reporter.note_working)
    cluster.run(10, lambda: cluster.reporter.note_waiting("no privilege"))
    said = {at: (status.state, status.reason) for at, status in cluster.calls.items()}
    assert {0: (JobState.WORKING, ""), 15: (JobState.WORKING, ""), 25: (JobState.WAITING, "no privilege")} == said


def test_only_the_first_of_many_drops_hastens_a_report():
    cluster = Cluster()
    cluster.run(10)
    cluster.run(100, lambda: cluster.reporter.note_drop("not JSON"))
    cluster.run(30)
    assert [0, 15, 75, 135] == list(cluster.calls)
    assert Incident("not JSON", 26_000) == cluster.calls[135].last_drop


def test_a_failed_report_is_repeated_and_logged_once():
    cluster = Cluster()
    cluster.error = NoLeader("away")
    with capture_logs() as logs:
        cluster.run(61)
    assert ([0, 15, 30, 45, 60], ["job_not_reported"]) == (list(cluster.calls), [line["event"] for line in logs])


def test_long_names_fit_and_stay_different():
    clusters = [Cluster("\n" * 200 + end) for end in "ab"]
    for cluster in clusters:
        cluster.run(1)
        cluster.calls[0].check()
    assert clusters[0].calls[0].name != clusters[1].calls[0].name
