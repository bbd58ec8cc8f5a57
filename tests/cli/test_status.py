"""`iotdb-cluster status` puts what each node knows into one picture."""

import dataclasses
import json
from types import SimpleNamespace

import pytest
from rich.console import Console
from typer.testing import CliRunner

from iotdb_cluster.cli import cluster_commands, main
from iotdb_cluster.cli.status_tables import show_status
from iotdb_cluster.cli.target import address_of, addresses_of, meta_node
from iotdb_cluster.client.admin import status as admin
from iotdb_cluster.client.admin.status import ask_cluster
from iotdb_cluster.errors import CommandRefused, MalformedInput, NotAuthenticated, Unreachable
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.status.moved_values import MovedValues
from iotdb_cluster.types.status.report import DatabaseReport, MoveReport, Report, Sample
from tests.client.reports import NODES, at, blind, group, healthy, merge_reports, report

LONG_NAMES = tuple(dataclasses.replace(node, identifier=NodeId(2_000_000_000 + node.identifier)) for node in NODES)


@pytest.fixture
def answers(monkeypatch):
    """The reports of the nodes that respond, by port. Time passes only when the command sleeps."""
    reports, clock = {}, SimpleNamespace(now_s=0.0)

    def sleep(seconds):
        clock.now_s += seconds

    monkeypatch.setattr(admin, "ask_report", lambda at, timeout_ms: reports.get(at[1]))
    monkeypatch.setattr(admin, "refusal_at", lambda at: None)
    monkeypatch.setattr(admin, "ask_quorum", lambda at: 2.5)
    monkeypatch.setattr(admin, "time", SimpleNamespace(monotonic=lambda: clock.now_s, sleep=sleep))
    return reports


def run_status(*options):
    return CliRunner().invoke(main.app, ["status", "--meta", "127.0.0.1:9001", *options])


def test_a_report_survives_its_way_over_the_wire():
    sent = report(1, group(None, 1, 1), group(2, 3, 1, members=(1, 2, 3)))
    assert sent == Report.from_json(sent.to_json())


def test_a_report_of_0_12_with_its_count_of_overwritten_points_is_read():
    sent = report(1, group(None, 1, 1))
    raw = json.loads(sent.to_json())
    assert "overwrites" not in raw
    assert sent == Report.from_json(json.dumps(raw | {"overwrites": {"points": 3, "finer_unit": "us"}}))


@pytest.mark.parametrize("text", ["", "[]", "{}", '{"node": 1}', "nonsense"])
def test_what_is_no_report_is_refused(text):
    with pytest.raises(MalformedInput, match="not the report of a node"):
        Report.from_json(text)


def test_a_node_that_does_not_answer_is_shown_with_what_others_know_of_it():
    status = merge_reports([report(1, group(None, 1, 1)), report(3, group(None, 1, 3))])
    assert [(1, True), (2, False), (3, True)] == [(node.identifier, node.alive) for node in status.nodes]
    assert (3333, ("root.a", "root.c"), None) == (
        status.nodes[1].slots,
        status.nodes[1].storage_groups,
        status.nodes[1].pid,
    )


def test_a_group_is_what_the_members_with_the_highest_term_say():
    old = group(2, 2, 2, term=2, commit_index=50, last_applied=50)
    new = group(2, 3, 1, term=4, commit_index=60, last_applied=58)
    status = merge_reports([report(1, new), report(2, old)])
    (only,) = status.groups
    assert ("data 2", 3, 4, 60) == (only.group, only.leader, only.term, only.commit)
    assert [(1, 58), (2, 50)] == [(member.node, member.applied) for member in only.members]


def test_the_newest_table_decides_who_is_a_member():
    behind = report(1, table_version=4, members=NODES[:2])
    assert 3 == len(merge_reports([behind, report(2)]).nodes)


def test_all_members_are_asked_whichever_is_named(answers):
    answers |= {9001: report(1, group(None, 1, 1)), 9003: report(3, group(None, 1, 3))}
    status = ask_cluster(("127.0.0.1", 9003))
    assert [True, False, True] == [node.alive for node in status.nodes]


def test_members_that_only_another_node_knows_are_asked_too(answers):
    answers |= {9001: healthy(1, table_version=4, members=NODES[:2]), 9002: healthy(2), 9003: healthy(3)}
    assert [True] * 3 == [node.alive for node in ask_cluster(("127.0.0.1", 9001)).nodes]


def test_a_member_with_another_secret_is_a_problem_and_does_not_end_the_command(answers, monkeypatch):
    def ask_report(address, timeout_ms):
        if address[1] == 9003:
            raise NotAuthenticated("it has another cluster_secret")
        return healthy(address[1] - 9000)

    monkeypatch.setattr(admin, "ask_report", ask_report)
    (problem,) = ask_cluster(("127.0.0.1", 9001)).problems
    assert ("node_silent", True) == (problem.kind, "another cluster_secret" in problem.message)


def test_a_cluster_that_does_not_answer_is_said_so(answers):
    with pytest.raises(CommandRefused, match="somewhere:9003 does not answer"):
        ask_cluster(("somewhere", 9003))


def test_of_several_meta_ports_one_that_knows_its_cluster_is_preferred(answers, monkeypatch):
    with pytest.raises(CommandRefused, match="a:9001 does not .* c:9003 does not"):
        meta_node(["a:9001,b:9002", "c:9003"])
    answers[9002] = blind(2)
    assert ("b", 9002) == meta_node(["a:9001,b:9002", "c:9003"])
    answers[9003] = healthy(3)
    assert ("c", 9003) == meta_node(["a:9001,b:9002", "c:9003"])


@pytest.fixture
def client_ports(monkeypatch):
    """The reports of the nodes that respond to clients, by port."""
    reports = {}

    def ask_health(at, **_):
        if at[1] not in reports:
            raise Unreachable("connection refused")
        return reports[at[1]]

    monkeypatch.setattr(admin, "ask_health", ask_health)
    return reports


def test_the_node_of_iotdb_node_names_its_meta_port(answers, client_ports, monkeypatch):
    answers[9003] = dataclasses.replace(healthy(3), cluster_id="another")
    answers[9001] = client_ports[23000] = healthy(1)
    monkeypatch.setenv("IOTDB_NODE", "down:55560, host:23000")
    assert ("host", 9001) == meta_node(None)


def test_no_meta_port_is_guessed_for_a_silent_node(answers, client_ports, monkeypatch):
    answers[9003] = healthy(3)
    monkeypatch.setenv("IOTDB_NODE", "host:23000")
    with pytest.raises(CommandRefused, match="host:23000 of IOTDB_NODE does not name its meta port.*IOTDB_META"):
        meta_node(None)


def test_a_forwarded_client_port_does_not_lead_to_another_cluster(answers, client_ports, monkeypatch):
    client_ports[23000] = healthy(3)
    answers[9003] = dataclasses.replace(healthy(3), cluster_id="another")
    monkeypatch.setenv("IOTDB_NODE", "host:23000")
    with pytest.raises(CommandRefused, match="host:9003 is another node than host:23000"):
        meta_node(None)


def test_addresses_are_repeated_or_have_commas():
    assert [("a", 1), ("::1", 2), ("b", 3)] == addresses_of(["a:1, [::1]:2,", "b:3", "a:1"])
    with pytest.raises(CommandRefused, match="'b' is not an address"):
        addresses_of(["a:1,b"])
    with pytest.raises(CommandRefused, match="'' is not an address"):
        addresses_of([","])


def test_the_status_is_shown_and_is_json():
    sent = report(
        1,
        group(None, 1, 1),
        group(2, None, 1),
        databases={"root.a": DatabaseReport(2, {1: 3_000_000, 2: 1_000_000}, 700_000, "spread [it]")},
        buckets={"root.a": (1, 2) * 60},
        client_ports={1: 6667},
        group_bytes={1: 3_000_000, 2: 1_000_000},
        group_members={1: (1, 2), 2: (2, 3)},
        moves=(MoveReport(7, 1, 2, 20, "copying"),),
    )
    assert sent == Report.from_json(sent.to_json())
    status = merge_reports([sent])
    assert [(3_000_000, 0.75), (4_000_000, 1.0), (1_000_000, 0.25)] == [(n.data_bytes, n.share) for n in status.nodes]
    console = Console(width=160, record=True, file=open("/dev/null", "w"))  # noqa: SIM115
    show_status(status, console, ("127.0.0.1", 9001))
    text = console.export_text()
    for expected in (
        "weather",
        "1 of 3 nodes alive",
        "no response",
        "data 2",
        "none",
        "75%",
        "root.a 3.8 0.7 2.9 MB in data 1 1.0 MB in data 2",
        "the source prepares its files",
        "spread [it]",
        "replicas: 3",
        "times in ns",
    ):
        assert expected in " ".join(text.split())
    assert "weather" == json.loads(json.dumps(status.as_json()))["cluster_name"]


def test_identifiers_are_whole_on_a_narrow_terminal():
    known = {"silent_ms": {node.identifier: 600_000 for node in LONG_NAMES}}
    status = merge_reports([report(1, group(None, 1, 1), members=LONG_NAMES, **known)])
    console = Console(width=80, record=True, file=open("/dev/null", "w"))  # noqa: SIM115
    show_status(status, console, ("127.0.0.1", 9001))
    text = console.export_text()
    for node in LONG_NAMES:
        assert str(node.identifier) in text
    assert "…" not in text


@pytest.mark.parametrize(
    ("text", "expected"), [("a:1", ("a", 1)), ("[::1]:9003", ("::1", 9003)), ("10.0.0.1:65535", ("10.0.0.1", 65535))]
)
def test_an_address_is_host_and_port(text, expected):
    assert expected == address_of(text)


@pytest.mark.parametrize("text", ["", "a", "a:", ":1", "a:x", "a:0", "a:65536"])
def test_what_is_no_address_is_refused(text):
    with pytest.raises(CommandRefused, match="is not an address"):
        address_of(text)


def test_what_a_member_is_and_since_when_it_is_silent():
    known = {
        "states": {NodeId(1): "voter", NodeId(2): "leaving", NodeId(3): "learner"},
        "silent_ms": {NodeId(2): 65_000, NodeId(3): 20},
        "change": "node 2 is leaving",
        "group_members": {NodeId(1): (NodeId(1), NodeId(3))},
    }
    sent = report(1, group(None, 1, 1, learners=(2, 3)), **known)
    assert sent == Report.from_json(sent.to_json())
    status = merge_reports([sent, report(3)])
    assert [("voter", None), ("leaving", 65.0), ("learner", 0.02)] == [(n.state, n.silent_s) for n in status.nodes]
    console = Console(width=160, record=True, file=open("/dev/null", "w"))  # noqa: SIM115
    show_status(status, console, ("127.0.0.1", 9001))
    text = console.export_text()
    for expected in ("no response since", ", leaving", "alive, learner", "under way: node 2 is leaving"):
        assert expected in text


def test_moves_are_shown_with_what_each_member_of_the_target_has_copied():
    move = MoveReport(7, NodeId(1), NodeId(2), 256, "copying")
    known = [
        report(1, group(None, 1, 1), moves=(move,), slots_to_move=833),
        report(2, moves=(dataclasses.replace(move, total_bytes=30 * MIB, copied_bytes=12 * MIB),)),
        report(3, moves=(dataclasses.replace(move, total_bytes=9, copied_bytes=9, bytes_per_second=5 * MIB),)),
    ]
    assert known[1] == Report.from_json(known[1].to_json())
    status = merge_reports(known)
    (only,) = status.moves
    assert [(2, 18 * MIB, 0), (3, 0, 5 * MIB)] == [(c.node, c.left_bytes, c.bytes_per_second) for c in only.copies]
    console = Console(width=160, record=True, file=open("/dev/null", "w"))  # noqa: SIM115
    show_status(status, console, ("127.0.0.1", 9001))
    text = console.export_text()
    for expected in (
        "moves (833 slots still to move)",
        "copying",
        "12.0 of 30.0 MB on 2",
        "5.0 MB/s, 0.0 MB left",
    ):
        assert expected in text


@pytest.mark.parametrize(
    ("quorum_ms", "text"),
    [
        (2.5, "writes are possible: a majority agreed within 2.5 ms"),
        (None, "no quorum: nothing can be written"),
    ],
)
def test_it_says_whether_writes_are_possible_now(quorum_ms, text):
    status = dataclasses.replace(merge_reports([report(1, group(None, 1, 1))]), quorum_ms=quorum_ms)
    console = Console(width=120, record=True)
    show_status(status, console, NODES[0].meta_address)
    assert text in console.export_text()


@pytest.mark.parametrize(
    ("asked", "quorum_ms", "exit_status"),
    [
        (report(1, group(None, 1, 1), *(group(header, 3, 1) for header in (1, 2, 3))), 2.5, 0),
        (report(1, group(None, 1, 1), *(group(header, 3, 1) for header in (1, 2, 3))), None, 1),
        (report(1, group(None, 1, 1), group(1, 3, 1), group(2, 3, 1), group(3, None, 1)), 2.5, 1),
        (report(1, group(None, 1, 1), group(1, 3, 1), group(2, 3, 1)), 2.5, 1),
        (report(1, blind=True, table_version=None, members=()), None, 1),
    ],
    ids=["ready", "no majority", "no leader", "a group is gone", "not bootstrapped"],
)
def test_its_exit_status_is_0_only_if_the_cluster_can_write(answers, monkeypatch, asked, quorum_ms, exit_status):
    answers[9001] = asked
    monkeypatch.setattr(admin, "ask_quorum", lambda address: quorum_ms)
    for options in ([], ["--json"]):
        done = run_status(*options)
        assert (exit_status, True) == (done.exit_code, "weather" in done.stdout), done


@pytest.mark.parametrize(
    ("third", "last_line", "exit_statuses"),
    [
        (healthy(3), "no problems", [0, 0, 0, 0]),
        (healthy(3, newest_format=3), "warning upgrade_incomplete: ", [0, 0, 1, 1]),
        (None, "fault node_silent: 127.0.0.1:9003 does not respond", [0, 1, 1, 1]),
        (healthy(3, group(2, 1, 3, **at(49))), "fault replica_behind: ", [0, 1, 1, 1]),
    ],
    ids=["healthy", "half upgraded", "a node is off", "a node catches up"],
)
def test_check_fails_on_faults_and_strict_on_warnings_too(answers, third, last_line, exit_statuses):
    answers |= {9001: healthy(1), 9002: healthy(2), 9003: third}
    runs = [run_status(*options) for options in ([], ["--check"], ["--check", "--strict"], ["--strict", "--json"])]
    assert exit_statuses == [done.exit_code for done in runs]
    assert runs[0].stdout.splitlines()[-1].startswith(last_line)


def test_problems_are_in_the_json(answers):
    answers |= {9001: healthy(1), 9002: healthy(2)}
    (problem,) = json.loads(run_status("--json").stdout)["problems"]
    assert problem.pop("message").startswith("127.0.0.1:9003 does not respond")
    assert {"kind": "node_silent", "severity": "fault", "subject": "node 127.0.0.1:9003"} == problem


def test_check_waits_for_the_end_of_an_election(answers, monkeypatch):
    def ask_report(address, timeout_ms):
        me, is_elected = address[1] - 9000, admin.time.monotonic() >= 2
        return healthy(me, group(None, 2, me, term=3, **at(51)) if is_elected else group(None, None, me))

    monkeypatch.setattr(admin, "ask_report", ask_report)
    monkeypatch.setattr(admin, "ask_quorum", lambda address: 2.5 if admin.time.monotonic() >= 2 else None)
    done = run_status("--check", "--strict")
    assert (0, True) == (done.exit_code, "writes are possible" in done.stdout)


@pytest.fixture
def terminal(monkeypatch):
    monkeypatch.setattr(cluster_commands, "_is_terminal", lambda: True)


def test_a_terminal_gets_the_verdict_first_and_no_details_of_raft(answers, terminal):
    ages = (Sample("backup_age_seconds", {}, 3 * 3_600),)
    for each in map(healthy, (1, 2, 3)):
        answers[each.node.meta_port] = dataclasses.replace(each, disk_free_bytes=12 * 1024**3, samples=ages)
    text = run_status().output
    assert text.startswith("no problems: 3 of 3 nodes alive, and writes are possible\n")
    assert 3 == text.count("12.0 GB")
    assert "last backup: 3 h ago" in text
    assert [] == [word for word in ("term", "identifier", "table version") if word in text]
    assert "term" in run_status("--verbose").output


def test_a_terminal_gets_the_remedy_and_the_identifier_of_a_dead_node(answers, terminal):
    answers.update({each.node.meta_port: each for each in map(healthy, (1, 2))})
    verdict, problem, *rest = run_status().output.splitlines()
    assert "1 fault: 2 of 3 nodes alive. Fix this before you stop a node." == verdict
    assert problem.startswith("fault node_silent: 127.0.0.1:9003")
    assert any(line.split()[:2] == ["127.0.0.1:9003", "3"] for line in rest)
    assert "no backup yet: make one with 'iotdb-cluster backup DIRECTORY'" in rest


def test_the_verdict_says_that_a_full_disk_rejects_writes(answers, terminal):
    for each in map(healthy, (1, 2, 3)):
        answers[each.node.meta_port] = dataclasses.replace(each, disk_free_bytes=62 << 20, disk_reserve_bytes=64 << 20)
    text = run_status().output
    assert text.startswith("3 faults: 3 of 3 nodes alive. A full disk rejects writes on 3 nodes.")
    assert "62.0 MB" in text


@pytest.mark.parametrize(
    ("third", "verdict"),
    [
        (healthy(3), "refused writes: 3 of 3 nodes alive, and other writes are possible"),
        (healthy(3, newest_format=3), "1 warning, and refused writes: 3 of 3 nodes alive, and other writes are"),
        (None, "1 fault, and refused writes: 2 of 3 nodes alive."),
    ],
    ids=["alone", "with a warning", "with a fault"],
)
def test_the_verdict_names_refused_writes(answers, terminal, third, verdict):
    answers |= {9001: healthy(1, refused_write_age_s=900), 9002: healthy(2, refused_write_age_s=5), 9003: third}
    for options in ([], ["--verbose"]):
        text = run_status(*options).output
        assert text.startswith(verdict)
        assert (1, 1) == (text.count("refused a write 5 s ago"), text.count("SHOW REFUSED WRITES"))


def test_the_verdict_forgets_a_refused_write_after_an_hour(answers, terminal):
    answers |= {9001: healthy(1, refused_write_age_s=3_600), 9002: healthy(2), 9003: healthy(3)}
    text = run_status().output
    assert (True, False) == (text.startswith("no problems"), "refused" in text)


def test_the_work_on_an_old_history_shows_its_progress_and_is_no_problem(answers, terminal):
    answers |= {9001: healthy(1, unprepared_files=58_000), 9002: healthy(2, unprepared_files=64), 9003: healthy(3)}
    text = run_status().output
    assert text.startswith("no problems")
    assert ["127.0.0.1:9001 has 58,000 data files left to summarize or merge"] == [
        line.partition(";")[0] for line in text.splitlines() if "data files left" in line
    ]


def test_much_background_work_is_shown_by_its_kind(answers, terminal):
    much = {"checks": 58_000, "checksums": 256, "summaries": 0}
    answers |= {9001: healthy(1, pending_files=much), 9002: healthy(2, pending_files={"checks": 9}), 9003: healthy(3)}
    assert ["data files that wait for background work on 127.0.0.1:9001: 58,000 for checks, 256 for checksums"] == [
        line for line in run_status().output.splitlines() if "background" in line
    ]


def test_refused_writes_fail_no_check_of_a_script(answers):
    answers |= {9001: healthy(1), 9002: healthy(2, refused_write_age_s=5), 9003: healthy(3)}
    done = run_status("--strict")
    *_, notice, last = done.output.splitlines()
    assert (0, True, "no problems") == (done.exit_code, "SHOW REFUSED WRITES" in notice, last)
    status = json.loads(run_status("--json").stdout)
    assert ([], 5) == (status["problems"], status["refused_write_age_s"])


@pytest.mark.parametrize(("age_s", "kinds"), [(5, ["series_too_fast"]), (3_600, [])])
def test_moved_values_are_counted_and_far_moves_are_a_problem_for_an_hour(answers, age_s, kinds):
    far = healthy(2, moved_values=MovedValues(1_200, 150 * 10**6), far_move_age_s=age_s)
    answers |= {9001: healthy(1, moved_values=MovedValues(3, 10**6)), 9002: far, 9003: healthy(3)}
    assert "1203 values moved to free timestamps, by up to 150 ms" in run_status().output
    status = json.loads(run_status("--json").stdout)
    assert (kinds, 1_203) == ([problem["kind"] for problem in status["problems"]], status["moved_values"]["count"])


def test_a_script_gets_the_details_first_and_the_verdict_last(answers):
    answers.update({each.node.meta_port: each for each in map(healthy, (1, 2, 3))})
    first, *_, last = run_status().output.splitlines()
    assert first.startswith("cluster weather: 3 of 3 nodes alive")
    assert "no problems" == last


def test_the_option_for_a_client_port_leads_to_that_for_a_meta_port():
    result = run_status("--node", "127.0.0.1:55560")
    assert (2, True) == (result.exit_code, "Pass --meta" in result.output)
