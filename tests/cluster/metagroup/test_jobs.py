"""The list of jobs in the state of the meta group."""

from dataclasses import replace

import pytest

from iotdb_cluster.cluster.metagroup import jobs
from iotdb_cluster.cluster.metagroup.accounts import AccountChange, Change
from iotdb_cluster.cluster.metagroup.entries import FormatChange, decode_change
from iotdb_cluster.cluster.metagroup.jobs import JobDropped, JobKey, JobReported
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.formats import FORMAT_5, FORMAT_6
from iotdb_cluster.types.status.jobs import Incident, JobState, JobStatus, JobTrouble
from tests.cluster.metagroup.story import Story

MINUTE = 60_000


class Log(Story):
    def __init__(self, format_number=FORMAT_6):
        super().__init__(1)
        assert 200 == self.enter(FormatChange(format_number, "0.5.0", frozenset({1})).payload())

    def enter(self, payload):
        code = super().enter(payload)
        assert self.state.jobs == decode_state(encode_state(self.state)).jobs
        return code

    def report(self, name="plant", *, user="root", identity=b"", at_ms=0, **more):
        return self.enter(JobReported(user, identity, at_ms, JobStatus("mqtt", name, MINUTE, **more)).payload())

    def create_user(self, name, salt):
        change = AccountChange(Change.CREATE_USER, name, secret=f"scrypt${salt * 32}${'0' * 64}")
        assert 200 == self.enter(Payload(EntryKind.ACCOUNT, change.encode()))
        return self.state.accounts.user(name).identity

    def drop_user(self, name):
        assert 200 == self.enter(Payload(EntryKind.ACCOUNT, AccountChange(Change.DROP_USER, name).encode()))

    @property
    def job(self):
        (only,) = self.state.jobs.jobs
        return only


def test_a_cluster_of_format_5_has_no_jobs():
    log = Log(FORMAT_5)
    assert (703, ()) == (log.report(), log.state.jobs.jobs)


def test_a_job_is_silent_after_three_intervals_unless_it_has_finished():
    log = Log()
    for state in (JobState.WORKING, JobState.STOPPED):
        log.report(state=state)
        assert [(), ("silent",)] == [log.job.troubles(3 * MINUTE), log.job.troubles(3 * MINUTE + 1)]
    log.report(state=JobState.WAITING)
    assert [("waiting",), ("silent",)] == [log.job.troubles(MINUTE), log.job.troubles(4 * MINUTE)]
    log.report(state=JobState.FINISHED)
    assert () == log.job.troubles(10_000 * MINUTE)


def test_a_wait_counts_from_its_first_report():
    log = Log()
    log.report()
    log.report(at_ms=MINUTE, state=JobState.WAITING, reason="no privilege")
    log.report(at_ms=2 * MINUTE, state=JobState.WAITING, reason="no disk")
    assert (MINUTE, "no disk") == (log.job.state_since_ms, log.job.status.reason)


def test_a_restart_of_the_job_keeps_its_progress_and_its_incidents():
    log = Log()
    log.report(at_ms=MINUTE, progress=-7, counts=(("bad", 1),), last_drop=Incident("not JSON", MINUTE))
    log.report(at_ms=59 * MINUTE, last_fault=Incident("reconnected", 5))
    status = log.job.status
    assert (-7, (), "not JSON", 0) == (
        status.progress,
        status.counts,
        status.last_drop.text,
        log.job.time_of(status.last_drop),
    )
    assert [("dropping",), ()] == [log.job.troubles(60 * MINUTE - 1), log.job.troubles(60 * MINUTE)]


def test_users_with_the_same_name_of_a_job_do_not_meet():
    log = Log()
    log.report(user="anna", identity=log.create_user("anna", "a"), reason="hers")
    log.report(reason="his")
    assert ["hers", "his"] == [job.status.reason for job in log.state.jobs.jobs]
    log.enter(JobDropped(JobKey("mqtt", "plant", "root")).payload())
    assert "anna" == log.job.user


def test_one_user_cannot_fill_the_list_and_a_full_list_still_takes_reports(monkeypatch):
    assert 4 * jobs.JOBS_OF_USER_MAX_COUNT <= jobs.JOBS_MAX_COUNT
    monkeypatch.setattr(jobs, "JOBS_OF_USER_MAX_COUNT", 2)
    monkeypatch.setattr(jobs, "JOBS_MAX_COUNT", 3)
    log = Log()
    anna = {"user": "anna", "identity": log.create_user("anna", "a")}
    assert [200, 200, 303, 200] == [log.report(name, **anna) for name in "abca"]
    assert [200, 303, 200] == [log.report(name) for name in "aba"]
    assert 3 == len(log.state.jobs.jobs)


def test_a_namesake_takes_a_job_over_without_its_texts_and_the_dropped_user_cannot_take_it_back():
    log = Log()
    old = log.create_user("anna", "a")
    log.report(user="anna", identity=old, last_drop=Incident("a secret value", 0))
    log.drop_user("anna")
    assert "silent" in log.job.troubles(4 * MINUTE)
    new = log.create_user("anna", "b")
    assert [200, 303] == [log.report(user="anna", identity=identity) for identity in (new, old)]
    assert (new, None) == (log.job.identity, log.job.status.last_drop)


@pytest.mark.parametrize(
    "fields",
    [
        {"kind": "MQTT"},
        {"name": ""},
        {"name": "n" * 129},
        {"interval_ms": 0},
        {"reason": "r" * 401},
        {"counts": (("two words", 1),)},
        {"counts": tuple((f"c{number}", 1) for number in range(17))},
        {"last_drop": Incident("d" * 401, 0)},
        {"last_fault": Incident("f", -1)},
    ],
)
def test_the_leader_refuses_an_entry_beyond_the_limits(fields):
    payload = JobReported("root", b"", 0, replace(JobStatus("mqtt", "plant", MINUTE), **fields)).payload()
    with pytest.raises(MalformedInput):
        decode_change(payload.kind, payload.body)


def test_a_job_that_died_while_the_clock_was_ahead_is_silent_after_the_correction():
    log = Log()
    log.report(at_ms=1_000 * MINUTE)
    assert [(), (JobTrouble.SILENT,)] == [log.job.troubles(minutes * MINUTE) for minutes in (999, 10)]
