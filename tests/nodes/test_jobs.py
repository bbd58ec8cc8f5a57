"""Jobs report to real nodes; SHOW JOBS, DROP JOB and the problems follow."""

from contextlib import ExitStack

import pytest

from iotdb_cluster.client.admin.calls import ask_health
from iotdb_cluster.client.jobs import JobReporter
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.status.jobs import JobStatus
from tests.client.internal import internal
from tests.nodes.rig import new_nodes, running, wait_for

PASSWORD = "a secret"


@pytest.fixture
def root(node):
    with Session([node.client_address], dialect="current", time_zone="+01:00") as session:
        yield session
        for job in listed(session):
            session.execute(f"DROP JOB {job['Kind']} `{job['Name'].replace('`', '``')}` OF USER {job['User']}")


@pytest.fixture
def new_user(node, root, new_name):
    """Makes a session of a new user with these privileges on `root.**`."""
    with ExitStack() as sessions:

        def new(*privileges):
            name = "user_" + new_name().removeprefix("root.")
            root.execute(f"CREATE USER {name} '{PASSWORD}'")
            for privilege in privileges:
                root.execute(f"GRANT {privilege} ON root.** TO USER {name}")
            return name, sessions.enter_context(Session([node.client_address], name, PASSWORD))

        yield new


def listed(session):
    rows = session.query("SHOW JOBS")
    return [dict(zip(rows.columns, row, strict=True)) for row in rows]


def job_problems(report):
    return {each.kind: each for each in find_problems(HealthSurvey([report])) if each.kind.startswith("job_")}


def test_a_user_without_privileges_reports_and_the_problems_follow(node, root, new_user):
    user, session = new_user()
    reporter = JobReporter(internal(session), "mqtt", "plant-1")
    reporter.counts, reporter.progress = {"points": 7, "messages": 3}, 1_000
    reporter.note_fault("reconnected")
    assert reporter.report_now()
    (job,) = listed(session)
    assert ["mqtt", "plant-1", user, "WORKING", None] == list(job.values())[:5]
    assert ("messages=3, points=7", "reconnected", None) == (job["Counts"], job["LastFault"], job["LastDrop"])
    assert "1970-01-01T01:00:01+01:00" == listed(root)[0]["Progress"]
    assert {} == job_problems(node.report())

    reporter.note_waiting("no privilege on root.plant")
    reporter.note_drop("\x1b[2J\n\udcff" + "x" * 100_000)
    assert reporter.report_now()
    (job,) = listed(root)
    assert ("WAITING", r"\x1b[2J\n\udcffxx", 400) == (job["State"], job["LastDrop"][:17], len(job["LastDrop"]))
    found = job_problems(node.report())
    assert {"job_waiting": "job mqtt plant-1", "job_dropping": "job mqtt plant-1"} == {
        kind: each.subject for kind, each in found.items()
    }
    assert "no privilege on root.plant" in found["job_waiting"].message

    public = ask_health(node.client_address, confirm=False)
    assert found.keys() == job_problems(public).keys()
    assert not [word for word in ("root.plant", "xxx", user) if word in public.to_json()]


@pytest.mark.parametrize("dialect", ["current", "2020"])
def test_the_warning_of_a_silent_job_has_the_statement_that_ends_it(node, root, dialect):
    JobReporter(internal(root), "mqtt", 'it\'s `a` "name"\\', interval_s=0.001).report_stop("by a signal")
    problem = wait_for(lambda: job_problems(node.report()).get("job_silent"), "the warning")
    assert "stopped 0 s ago. Its last report said: by a signal." in problem.message
    with Session([node.client_address], dialect=dialect) as session:
        session.execute(problem.message[problem.message.index("DROP JOB") :])
    assert ([], {}) == (listed(root), job_problems(node.report()))


def test_users_see_and_drop_only_their_own_jobs_unless_they_maintain(root, new_user):
    (anna, hers), (bert, his), (_, operator) = new_user(), new_user(), new_user("MAINTAIN")
    for user, session in ((anna, hers), (bert, his)):
        internal(session).report_job(JobStatus("mqtt", "plant", 60_000, reason=f"of {user}"))
    assert [f"of {anna}"] == [job["Reason"] for job in listed(hers)]
    assert {f"of {anna}", f"of {bert}"} == {job["Reason"] for job in listed(root)}
    assert 2 * ["(needs READ_DATA on root.**)"] == [job["Reason"] for job in listed(operator)]
    with pytest.raises(RequestError, match="there is no job mqtt `plant`"):
        hers.execute(f"DROP JOB mqtt plant OF USER {bert}")
    with pytest.raises(RequestError, match="add OF USER"):
        operator.execute("DROP JOB mqtt plant")
    hers.execute("DROP JOB MQTT 'plant'")
    assert [bert] == [job["User"] for job in listed(root)]
    operator.execute("DROP JOB mqtt plant")
    assert [] == listed(root)


def test_a_report_beyond_the_limits_is_refused_with_its_cause(root):
    with pytest.raises(RequestError, match="1 to 128 characters, not 129"):
        internal(root).report_job(JobStatus("mqtt", "n" * 129, 60_000))
    assert [] == listed(root)


@pytest.mark.slow
def test_the_list_and_its_reports_survive_the_loss_of_the_leader(tmp_path):
    with running(new_nodes(tmp_path, 3)) as nodes:
        nodes = sorted(nodes, key=lambda node: node.group(None).role != "leader")
        with Session([node.client_address for node in nodes]) as session:
            reporter = JobReporter(internal(session), "copy", "ulm", timeout_ms=20_000)
            reporter.progress = 5
            assert reporter.report_now()
            nodes[0].stop()
            JobReporter(internal(session), "copy", "ulm", timeout_ms=20_000).report_finish()
            assert [("FINISHED", True)] == [(job["State"], job["Progress"] is not None) for job in listed(session)]


def test_the_job_of_another_user_is_no_earlier_run(root, new_user):
    user, session = new_user()
    earlier = JobReporter(internal(session), "mqtt", "plant")
    earlier.progress = 1_000
    assert earlier.report_now()
    for reporting in (root, session):
        reporter = JobReporter(internal(reporting), "mqtt", "plant")
        reporter.note_drop_if_restarted("lost")
        assert reporter.report_now()
    assert {"root": None, user: "lost"} == {job["User"]: job["LastDrop"] for job in listed(root)}
