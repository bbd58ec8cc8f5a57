"""The problems that reports show, at once or over time."""

import json
import re
from dataclasses import replace

import pytest

from iotdb_cluster.health.checks import CHECKS, find_problems
from iotdb_cluster.health.problem import Severity
from iotdb_cluster.health.progress import ProgressWatch
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.formats import MINIMUM_FORMAT, NEWEST_FORMAT
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.status.report import (
    CERTIFICATE_DAYS,
    DatabaseReport,
    ForeignCaller,
    LinkReport,
    MoveReport,
    ProcessReport,
    QueryReport,
    Report,
    Sample,
)
from tests.client.reports import HEADERS, NODES, at, blind, group, healthy, merge_reports, report
from tests.project.pages import PROJECT

MIB = 1 << 20
THIRD = "node 127.0.0.1:9003"
STRANGER = replace(NODES[2], identifier=77)
NO_GATEWAY = ProcessReport("gateway", 14, 1, has_served=False)
KILLED_SQL = ProcessReport("standard_sql", 3, -9, has_served=True)


def problems(*reports):
    return find_problems(HealthSurvey(reports))


def over_time(reports_at, seconds):
    """The problems after a survey in each second. `reports_at` gives the reports of a second."""
    watch = ProgressWatch()
    for second in range(seconds + 1):
        survey = watch.note(HealthSurvey(reports_at(second)), second)
    return find_problems(survey)


def assert_only(found, kind, subject, *words):
    assert [(kind, subject)] == [(each.kind, each.subject) for each in found]
    for each in words:
        assert each in found[0].message


def certificate(days):
    return (Sample(CERTIFICATE_DAYS, {}, days),)


def test_the_manual_lists_every_kind_with_its_severity():
    faults, warnings = (PROJECT / "docs" / "problems.md").read_text().split("\n## Warnings\n")
    tables = {"fault": faults, "warning": warnings}
    rows = [(kind, severity) for severity, table in tables.items() for kind in re.findall(r"(?m)^\| `(\w+)` ", table)]
    assert [(check.kind, check.severity) for check in CHECKS] == rows


def test_faults_come_first():
    severities = [check.severity for check in CHECKS]
    assert sorted(severities, key=lambda each: each is Severity.WARNING) == severities


def test_an_idle_cluster_has_no_problem_and_needs_no_second_survey():
    watch = ProgressWatch()
    for second in (0, 3_600):
        assert () == find_problems(watch.note(HealthSurvey([healthy(1), healthy(2), healthy(3)]), second))
        assert not watch.has_doubts


# -- links


def test_a_node_behind_a_link_that_drops_large_packets_is_not_taken_for_lost():
    links = {3: LinkReport(round_trip_ms=1, lost_large_probes=12)}
    found = problems(healthy(1, links=links), healthy(2, links=links))
    assert_only(found, "link_drops_packets", THIRD, "127.0.0.1:9001, 127.0.0.1:9002", "12 probes", "MTU")
    assert "replace" not in found[0].message


@pytest.mark.parametrize(
    ("link", "words"),
    [
        (LinkReport(round_trip_ms=150, append_bytes=32_000_000, append_ms=6_000), None),
        (LinkReport(round_trip_ms=200), "a round trip takes 200 ms"),
        (LinkReport(append_bytes=500_000, append_ms=4_000), "0.5 MB of log took 4.0 s, which is 1 Mbit/s"),
    ],
)
def test_a_slow_link_is_named_with_its_measurement(link, words):
    reports = [healthy(number, election_timeout_ms=1_500, links={3: link}) for number in (1, 2, 3)]
    if words is None:
        assert () == problems(*reports)
    else:
        assert_only(problems(*reports), "link_slow", THIRD, words)


# -- nodes


@pytest.mark.parametrize(
    ("third", "kind", "words"),
    [
        (healthy(3, is_stopping=True), "node_stopping", ["Start it again"]),
        (blind(3, group(None, None, 3)), "node_starting", ["has not met its cluster"]),
        (blind(3, node=STRANGER), "node_emptied", ["empty data directory", "iotdb-cluster replace 3"]),
        (healthy(3, cut_off_from=(1,)), "partly_cut_off", ["127.0.0.1:9003 and 127.0.0.1:9001 cannot", "firewall"]),
        (healthy(3, disk_free_bytes=99 * MIB, disk_reserve_bytes=100 * MIB), "disk_full", ["99 MB", "is 100"]),
        (healthy(3, disk_free_bytes=100 * MIB, disk_reserve_bytes=100 * MIB), "disk_low", ["100 MB", "Make room"]),
        (healthy(3, disputed_groups=(2,)), "replica_disputed", ["left data 2", "Start the members", "--from-dir"]),
        (healthy(3, damaged_groups=(2,)), "file_damaged", ["data 2", "from another replica"]),
        (healthy(3, failing_processes=(NO_GATEWAY,)), "process_failing", ["fails to start", "14 times", "http_port"]),
        (healthy(3, failing_processes=(KILLED_SQL,)), "process_failing", ["signal 9", "log/standard_sql.log"]),
        (healthy(3, overload_refusals=7), "node_overloaded", ["7 requests", "SHOW QUERIES"]),
        (healthy(3, samples=certificate(29)), "certificate_expiring", ["in 29 days", "iotdb-cluster cert"]),
        (healthy(3, samples=certificate(5 / 86_400)), "certificate_expiring", ["in 5 s"]),
        (
            healthy(3, samples=(*certificate(170), Sample("certificate_renewal_days", {}, -13))),
            "certificate_expiring",
            ["in 170 days"],
        ),
        (healthy(3, samples=certificate(0.0)), "certificate_expired", ["expired 0 s ago"]),
        (healthy(3, samples=certificate(-3)), "certificate_expired", ["3 days ago", "iotdb-cluster cert"]),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_problem_of_a_node_names_cause_value_and_remedy(third, kind, words):
    assert_only(problems(healthy(1), healthy(2), third), kind, THIRD, *words)


def test_older_rules_are_a_problem_only_for_a_time_zone_that_both_nodes_use():
    def with_third(digests):
        newer = healthy(1, time_zone_version="2026b", time_zone_digests={"America/Vancouver": "new", "Etc/GMT": "same"})
        return problems(newer, healthy(2), healthy(3, time_zone_version="2025b", time_zone_digests=digests))

    assert not with_third({"Etc/GMT": "same", "Africa/Casablanca": "old"})
    words = "2025b", "2026b", "America/Vancouver", "tzdata"
    assert_only(with_third({"America/Vancouver": "old"}), "time_zone_rules_differ", THIRD, *words)


def test_enough_disk_and_enough_days_are_no_problem():
    third = healthy(3, disk_free_bytes=200, disk_reserve_bytes=100, samples=certificate(30))
    assert () == problems(healthy(1), healthy(2), third)


def test_a_damaged_file_without_another_replica_has_another_remedy():
    groups = [group(header, 1, 1, members=(1,)) for header in (None, 1)]
    alone = report(1, *groups, members=NODES[:1], slots={1: 10_000}, damaged_groups=(1,))
    assert_only(problems(alone), "file_damaged", "node 127.0.0.1:9001", "--set-aside")


def test_a_silent_member():
    found = problems(healthy(1, silent_ms={2: 20, 3: 600_000}), healthy(2))
    assert_only(found, "node_silent", THIRD, "10 min ago", "Start it again", "iotdb-cluster replace 3")


def test_a_silent_member_is_not_to_be_started_if_it_refuses_or_leaves_or_is_replaced():
    refusing = HealthSurvey([healthy(1), healthy(2)], {NODES[2].meta_address: "the certificate is refused"})
    assert_only(find_problems(refusing), "node_silent", THIRD, "the certificate is refused")
    assert_only(problems(healthy(1, states={3: "leaving"}), healthy(2)), "node_silent", THIRD, "being removed")
    found = problems(healthy(1, members=(*NODES, STRANGER)), healthy(2), healthy(3, node=STRANGER))
    assert_only(found, "node_silent", THIRD, "remove 127.0.0.1:9003 --identifier 3")
    joining = healthy(1, members=(*NODES, STRANGER), states={77: "learner"})
    assert (
        "can be removed once the new one is added"
        in problems(joining, healthy(2), healthy(3, node=STRANGER))[0].message
    )


def test_a_member_of_another_cluster_decides_nothing_even_if_its_log_is_longer():
    other = report(
        3, group(None, 77, 77, term=9), node=STRANGER, members=(STRANGER,), cluster_id="cd", table_version=99
    )
    survey = HealthSurvey([healthy(1, format_conflicts={"127.0.0.1:9003": "it has format 9"}), healthy(2), other])
    assert (NODES, 1) == (survey.members, survey.groups[None].leader)
    assert_only(find_problems(survey), "node_of_other_cluster", THIRD, "cd, not ab", "iotdb-cluster replace 3")


def test_the_members_remember_another_cluster_until_something_else_responds_at_the_address():
    heard = healthy(1, foreign_members={3: "cd"})
    assert_only(problems(heard, healthy(2)), "node_of_other_cluster", THIRD, "cd, not ab", "iotdb-cluster replace 3")
    assert () == problems(heard, healthy(2), healthy(3))


@pytest.mark.parametrize(("member", "command"), [(9, "replace 9"), (None, "replace OLD_IDENTIFIER")])
def test_a_node_that_another_cluster_calls(member, command):
    caller = ForeignCaller(replace(STRANGER, ip="10.0.0.7"), "cd", member)
    third = Report.from_json(healthy(3, called_by=(caller,)).to_json())
    assert_only(problems(healthy(1), healthy(2), third), "called_by_other_cluster", THIRD, "cd, at 10.0.0.7", command)


@pytest.mark.parametrize("third", [[healthy(3, group(2, None, 3, **at(20)))], []], ids=["runs", "has exited"])
def test_a_regressed_member_is_not_also_called_silent_or_behind(third):
    found = over_time(lambda _: [healthy(1, group(2, 1, 1, regressed=(3,))), healthy(2), *third], 9)
    assert_only(found, "node_regressed", THIRD, "in data 2", "old copy")


def test_a_member_that_stopped_to_keep_lost_entries_is_not_called_silent():
    found = over_time(lambda _: [healthy(1, group(2, 1, 1, diverged=(3,))), healthy(2)], 9)
    assert_only(found, "node_diverged", THIRD, "in data 2", "--from-dir")


def test_a_node_with_another_format():
    conflict = {"127.0.0.1:9003": "install release 0.4.0"}
    recent = [healthy(me, format_conflicts=conflict, newest_format=NEWEST_FORMAT) for me in (1, 2)]
    # The outdated node reports the conflict, too, but must not make the others look outdated.
    outdated = healthy(3, format_conflicts={address_text(recent[0].node.meta_address): "install release 0.4.0"})
    found = [each for each in problems(*recent, outdated) if each.kind != "upgrade_incomplete"]
    assert_only(found, "format_conflict", THIRD, "install release 0.4.0")


def test_a_joining_node_is_only_a_warning_however_far_behind():
    voters = {"members": (1, 2), "learners": (3,)}

    def reports(_):
        groups = {me: [group(header, 1, me, **voters) for header in HEADERS] for me in (1, 2)}
        return [
            *(report(me, *groups[me], states={3: "learner"}) for me in (1, 2)),
            blind(3, group(None, 1, 3, **at(0))),
        ]

    joining, waiting = over_time(reports, 60)
    assert_only([joining], "node_joining_or_leaving", THIRD, "being added")
    assert_only([waiting], "change_waiting", THIRD, "no replica of data 1 yet")


def test_a_node_that_is_being_removed_names_the_silent_nodes_that_it_may_wait_for():
    def message(*responding):
        found = problems(*(healthy(me, states={3: "leaving"}) for me in responding))
        return next(each.message for each in found if each.kind == "node_joining_or_leaving")

    assert "wait" not in message(1, 2, 3)
    assert "may wait for 127.0.0.1:9002, which does not respond" in message(1, 3)


# -- the cluster


def test_a_cluster_that_is_not_bootstrapped():
    found = over_time(lambda _: [blind(1, group(None, None, 1), waits_for={"b:9003": "no answer yet"})], 9)
    assert_only(found, "not_bootstrapped", "cluster", "127.0.0.1:9001 waits for b:9003 (no answer yet)")


def test_the_loss_of_a_majority_shows_at_once():
    watch = ProgressWatch()
    lonely = report(1, *(group(header, None, 1) for header in HEADERS))
    first, *others = find_problems(watch.note(HealthSurvey([lonely]), 0))
    assert_only([first], "no_quorum", "cluster", "1 of 3 voters", "--from-dir")
    assert (["node_silent"] * 2, False) == ([each.kind for each in others], watch.has_doubts)


def test_a_majority_that_only_the_asker_cannot_reach_is_no_outage():
    assert ["node_silent"] * 2 == [each.kind for each in over_time(lambda _: [healthy(2)], 9)]


def test_a_restarted_node_without_the_others_has_no_quorum():
    assert_only(over_time(lambda _: [blind(1, group(None, None, 1))], 0), "node_starting", "node 127.0.0.1:9001")
    assert_only(over_time(lambda _: [blind(1, group(None, None, 1))], 5), "no_quorum", "cluster", "--from-dir")


def test_a_half_upgraded_cluster_has_only_a_warning():
    found = problems(*(healthy(me, cluster_format=4, newest_format=4 if me == 3 else 5) for me in (1, 2, 3)))
    assert_only(found, "upgrade_incomplete", "cluster", "format 4", "upgrade or start 127.0.0.1:9003.")
    assert Severity.WARNING == found[0].severity


def test_an_unbalanced_cluster_names_the_database_only_to_those_who_may_see_it():
    databases = {"root.a": DatabaseReport(1, {1: 9}, advice="ALTER DATABASE root.a")}
    reports = [healthy(me, databases=databases, unbalancing_databases=1) for me in (1, 2, 3)]
    assert_only(problems(*reports), "nodes_unbalanced", "cluster", "ALTER DATABASE root.a")
    hidden = problems(*(each.seen(lambda path: False) for each in reports))
    assert_only(hidden, "nodes_unbalanced", "cluster")
    assert "root.a" not in hidden[0].message


# -- groups and replicas


def without_leader(**changes):
    return [healthy(me, group(2, None, me), **changes) for me in (1, 2, 3)]


def test_an_election_is_no_problem_until_it_takes_too_long():
    assert () == over_time(lambda _: without_leader(), 4)
    assert_only(over_time(lambda _: without_leader(), 5), "group_not_committing", "group data 2", "no leader", "5 s")
    assert () == over_time(lambda _: without_leader(election_timeout_ms=10_000), 29)


def test_an_election_that_a_rare_survey_meets_is_no_problem():
    watch = ProgressWatch()
    watch.note(HealthSurvey([healthy(1), healthy(2), healthy(3)]), 0)
    assert () == find_problems(watch.note(HealthSurvey(without_leader()), 60))
    one_has_timed_out = [healthy(me, group(2, None if me == 3 else 1, me, **at(51))) for me in (1, 2, 3)]
    assert () == find_problems(watch.note(HealthSurvey(one_has_timed_out), 120))


def test_leaders_that_come_and_go_without_a_commit():
    def reports(second):
        # In each third second, the leader has stepped down, but the others still name it.
        leaders = {1: None if second % 3 == 1 else 1, 2: 1, 3: 1}
        return [healthy(me, group(2, leaders[me], me, term=2 + second, last_index=51 + second)) for me in (1, 2, 3)]

    assert_only(over_time(reports, 6), "group_not_committing", "group data 2", "entry 51")


def test_a_group_of_which_no_member_responds():
    groups = {me: [group(header, 1, me) for header in (None, 1, 2)] for me in (1, 2)}
    first, second = problems(*(report(me, *groups[me], group_members={3: (3,)}) for me in (1, 2)))
    assert_only([first], "group_not_committing", "group data 3", "Start 127.0.0.1:9003")
    assert "node_silent" == second.kind


def test_the_group_of_a_node_that_has_left_may_linger():
    assert () == over_time(lambda _: [healthy(1), healthy(2), healthy(3, group(9, None, 3))], 9)


def busy(second, lag):
    """The group commits 1,000 entries a second, and node 3 lacks `lag` of them."""
    commit = 50_000 + 1_000 * second
    leader = group(2, 1, 1, **{**at(commit), "last_index": commit + 10})
    return [
        healthy(1, leader),
        healthy(2, group(2, 1, 2, **at(commit))),
        healthy(3, group(2, 1, 3, **at(commit - lag))),
    ]


def test_a_replica_that_follows_a_busy_leader_is_not_behind():
    watch = ProgressWatch()
    for second in range(30):
        assert () == find_problems(watch.note(HealthSurvey(busy(second, lag=900)), second))
        assert (second < 2) == watch.has_doubts


def test_a_replica_is_behind_until_it_has_caught_up():
    def reports(second):
        return busy(second, lag=max(0, 40_000 - 2_000 * second))

    assert_only(over_time(reports, 7), "replica_behind", THIRD, "31000 of 57000 entries of data 2")
    assert () == over_time(reports, 20)


def test_a_survey_during_a_change_of_leader_does_not_forget_a_replica_that_is_behind():
    def reports(second):
        leader = None if second == 1 else 1
        return [healthy(me, group(2, leader, me, **at(10 if me == 3 else 50))) for me in (1, 2, 3)]

    watch = ProgressWatch()
    for second in range(2):
        watch.note(HealthSurvey(reports(second)), second)
        assert watch.has_doubts
    assert_only(over_time(reports, 5), "replica_behind", THIRD)


def test_a_group_that_has_just_lost_its_leader_needs_a_further_survey():
    watch = ProgressWatch()
    watch.note(HealthSurvey([healthy(1), healthy(2), healthy(3)]), 0)
    watch.note(HealthSurvey(without_leader()), 1)
    assert watch.has_doubts


def test_a_replica_with_every_entry_is_behind_while_it_hears_no_leader():
    found = over_time(lambda _: [healthy(1), healthy(2), healthy(3, group(2, None, 3, term=7))], 5)
    assert_only(found, "replica_behind", THIRD, "no leader of data 2")


def test_after_a_restart_of_all_nodes_replicas_are_judged_by_the_new_leader():
    watch = ProgressWatch()
    watch.note(HealthSurvey([healthy(me, group(2, None, me, **at(0))) for me in (1, 2, 3)]), 0)
    watch.note(HealthSurvey([healthy(me, group(2, 1, me, **at(0 if me == 3 else 50))) for me in (1, 2, 3)]), 1)
    assert watch.has_doubts


@pytest.mark.parametrize(
    ("may_lag_by_move", "slots_to_move", "kind"),
    [
        (True, 0, "replica_copying"),
        (False, 9, "replica_behind"),
    ],
)
def test_a_replica_that_copies_a_move_late_is_only_a_warning(may_lag_by_move, slots_to_move, kind):
    late = healthy(3, group(2, 1, 3, **at(40), may_lag_by_move=may_lag_by_move))
    assert_only(over_time(lambda _: [healthy(1, slots_to_move=slots_to_move), healthy(2), late], 5), kind, THIRD)


def test_the_previous_release_must_be_upgraded_if_it_keeps_the_cluster_below_the_minimum_format():
    def faults(cluster_format, *newest):
        reports = [healthy(me, cluster_format=cluster_format, newest_format=each) for me, each in enumerate(newest, 1)]
        return [problem.subject for problem in merge_reports(reports).problems if problem.kind == "format_conflict"]

    assert [THIRD] == faults(MINIMUM_FORMAT - 1, NEWEST_FORMAT, NEWEST_FORMAT, MINIMUM_FORMAT)
    assert [] == faults(MINIMUM_FORMAT, NEWEST_FORMAT, NEWEST_FORMAT, MINIMUM_FORMAT)
    assert [] == faults(MINIMUM_FORMAT - 1, *[MINIMUM_FORMAT] * 3)


def test_a_purge_is_stuck_only_if_the_newest_meta_log_still_records_it():
    def waiting(ms):
        return [healthy(me, purge_waits_ms={2: ms}) for me in (1, 2, 3)]

    assert_only(problems(*waiting(180_000)), "purge_stuck", "group data 2", "3 min", "name cannot be used")
    assert () == problems(*waiting(59_000))
    assert () == problems(*waiting(180_000)[:2], healthy(3, table_version=99))


def test_a_kept_leftover_is_one_warning_for_its_group():
    found = problems(*(healthy(me, leftover_groups=(2,)) for me in (1, 2, 3)))
    assert_only(found, "leftover_kept", "group data 2", "Backups lack", "docs/upgrade.md")


# -- moves


def moving(state, *views):
    """The reports of three nodes, each with these changes of its view of one move."""
    move = MoveReport(7, 1, 2, 256, state, idle_ms=180_000)
    return [healthy(me, moves=(replace(move, **view),)) for me, view in enumerate(views, 1)]


def test_a_move_is_stuck_if_no_node_sees_progress():
    found = problems(*moving("fenced", {}, {}, {}))
    assert_only(found, "move_stuck", "move 7", "from data 1 to data 2", "3 min", "Writes to its data wait")
    assert () == problems(*moving("copying", {}, {}, {"idle_ms": 59_000}))


def test_a_stuck_move_names_the_disk_or_the_node_that_it_waits_for():
    assert_only(problems(*moving("copying", {}, {"lacks_room": True}, {})), "move_stuck", "move 7", "of 127.0.0.1:9002")
    assert "wait for 127.0.0.1:9003" in problems(*moving("moved", {}, {}))[-1].message


def test_a_stuck_move_names_a_kept_leftover_of_its_groups():
    first, *others = moving("copying", {}, {}, {})
    assert "see 'leftover_kept'" in problems(replace(first, leftover_groups=(2,)), *others)[0].message
    assert "leftover" not in problems(replace(first, leftover_groups=(3,)), *others)[0].message


def test_a_move_that_is_never_discarded_is_stuck():
    assert_only(problems(*moving("given up", {}, {}, {})), "move_stuck", "move 7", "Later moves may wait")


def test_the_report_of_an_older_node_shows_no_problem_for_the_fields_that_it_lacks():
    raw = json.loads(moving("copying", {}, {}, {})[2].to_json())
    for name in ("unbalancing_databases", "client_ports", "election_timeout_ms", "cut_off_from", "damaged_groups"):
        del raw[name]
    del raw["called_by"], raw["foreign_members"]
    for each in raw["groups"]:
        del each["regressed"], each["diverged"], each["may_lag_by_move"]
    del raw["moves"][0]["idle_ms"], raw["moves"][0]["lacks_room"]
    assert () == over_time(lambda _: [Report.from_json(json.dumps(raw)), healthy(1), healthy(2)], 9)


# -- continuous queries


@pytest.mark.parametrize(
    ("facts", "kind", "words"),
    [
        ({"is_failing": True, "error": "left out: root.a.d.s", "busy_s": 900}, "query_failing", ["root.a.d.s"]),
        ({"busy_s": 900}, "query_lagging", ["15 min", "ComputedUntil"]),
        ({"expiry_wait_s": 0, "expiring": ("root.a",)}, "expiry_waiting", ["root.a", "ttl_max_wait_s"]),
        ({"losses": 2, "first_loss": "root.a.d.s"}, "query_results_lost", ["2 time ranges", "ALTER CQ q CLEAR LOSSES"]),
    ],
)
def test_a_continuous_query_is_a_warning_that_names_no_path_without_a_login(facts, kind, words):
    reports = [healthy(node, continuous_queries=(QueryReport("q", **facts),)) for node in (1, 2, 3)]
    assert_only(problems(*reports), kind, "query q", *words)
    hidden = problems(*(each.seen(lambda path: False) for each in reports))
    assert_only(hidden, kind, "query q")
    assert "root.a" not in hidden[0].message


def test_one_old_point_that_is_about_to_be_computed_is_no_problem():
    query = QueryReport("q", lag_s=10**7, busy_s=1)
    assert () == problems(*(healthy(node, continuous_queries=(query,)) for node in (1, 2, 3)))
