"""The commands and scripts that change nodes say what Ctrl-C has left behind, and a second run resumes watching.

The cluster runs in the process of the test. Only a node that a command starts is a process of its own.
"""

import os
import signal
import subprocess
import time
from dataclasses import fields, replace
from types import SimpleNamespace

import pytest
from typer.testing import CliRunner

from iotdb_cluster import __main__ as node_program
from iotdb_cluster.cli.local import background_node, node_orders, safe_restart, stop_node
from iotdb_cluster.cli.main import app
from iotdb_cluster.client.admin.changes.joining import is_arriving
from iotdb_cluster.client.admin.changes.readmission import Readmission
from iotdb_cluster.errors import CommandRefused, NodeEnded
from iotdb_cluster.server.node.configuration.config_text import as_yaml
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.disk import LOCK_FILE, RealDisk, is_in_use
from iotdb_cluster.system import polling
from iotdb_cluster.system.launcher import command_for
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.status.report import MoveReport
from tests.client.changing_cluster import LEAVER, ME, OTHER, Clock, patch_reports, report
from tests.nodes.rig import new_nodes, running, wait_for
from tests.sim.cluster.commands import advised_commands

RESUMES = "'iotdb-cluster status' shows the progress, and the same command resumes watching"


@pytest.fixture
def configure(tmp_path):
    """Writes the configuration of a node, and stops the process that a command has started with it."""
    configured = {}

    def write(settings):
        conf = tmp_path / f"conf-{len(configured)}"
        conf.mkdir()
        settings = replace(settings, http_port=0, pg_port=0)
        values = {item.name: getattr(settings, item.name) for item in fields(Settings)}
        (conf / "iotdb-cluster.yaml").write_text(as_yaml(values))
        configured[conf] = tmp_path / settings.data_dir
        return conf

    yield write
    for conf, directory in configured.items():
        if is_in_use(directory / LOCK_FILE):
            wait_for(lambda directory=directory: stop_node.running_pid(directory), "the node has started")
            stop_node.stop_node([conf])


def run(words, status=0):
    done = CliRunner().invoke(app, words.split(), catch_exceptions=False)
    assert status == done.exit_code, done.output
    return done


def refusal_of(words):
    with pytest.raises(CommandRefused) as refused:
        run(words)
    return str(refused.value)


def press_ctrl_c(seconds):
    raise KeyboardInterrupt


def interrupt(monkeypatch, command):
    """Press Ctrl-C in the first pause of a wait. `command` returns its standard error, which must be one line."""
    with monkeypatch.context() as patch:
        patch.setattr(polling, "time", SimpleNamespace(monotonic=time.monotonic, sleep=press_ctrl_c))
        (line,) = command().splitlines()
    assert line.startswith("iotdb-cluster: interrupted; ")
    return line


def command(words):
    return lambda: run(words, status=130).stderr


def script(main, arguments, capsys):
    """What a script of `sbin/` runs."""

    def call():
        capsys.readouterr()
        with pytest.raises(SystemExit, match="130"):
            main(arguments)
        return capsys.readouterr().err

    return call


@pytest.mark.slow
def test_a_node_is_added_restarted_and_removed_although_each_command_is_interrupted(
    tmp_path, configure, monkeypatch, capsys
):
    (old,) = new_nodes(tmp_path / "old", 1)
    (new,) = new_nodes(tmp_path / "new", 1, log_file="log/node.log")
    conf = configure(replace(new.settings, seed_nodes=old.settings.seed_nodes))
    meta = f"--meta {address_text(old.meta_address)}"
    with running([old]):
        adding = f"the new node keeps running in the background, and continues to join. {RESUMES}"
        assert adding in interrupt(monkeypatch, command(f"add -d -c {conf}"))
        wait_for(lambda: is_in_use(new.directory / LOCK_FILE), "the node has started")
        add_script = script(background_node.main, ["-a", "-c", str(conf)], capsys)
        assert adding in interrupt(monkeypatch, add_script)
        assert " is in: " in run(f"add -d -c {conf}").stdout

        assert f"2 replicas continues. {RESUMES}" in interrupt(monkeypatch, command(f"replicas 2 {meta}"))
        assert "every data group has 2 replicas" in run(f"replicas 2 {meta}").stdout
        run(f"replicas 1 {meta}")

        with monkeypatch.context() as patch:
            patch.setattr(safe_restart.RestartWatch, "wait_until_spared", press_ctrl_c)
            assert "the node was not restarted, and keeps running" in command(f"restart -c {conf}")()

        removal = f"remove {address_text(new.meta_address)} {meta}"
        removing = f"the removal continues, so do not switch the node off yet. {RESUMES}"
        assert removing in interrupt(monkeypatch, command(removal))
        remove_script = script(node_program.main, ["-r", *map(str, new.meta_address), "-c", str(conf)], capsys)
        assert removing in interrupt(monkeypatch, remove_script)
        assert "removed" == run(removal).stdout.splitlines()[-1]
        wait_for(lambda: not is_in_use(new.directory / LOCK_FILE), "the removed node has exited")


@pytest.mark.slow
@pytest.mark.long
def test_the_advice_of_each_refusal_leads_to_a_rejoin_which_survives_an_interruption(tmp_path, configure, monkeypatch):
    with running(new_nodes(tmp_path, 3)) as (first, second, lost):
        old, conf = lost.node.identifier, configure(lost.settings)
        (spare,) = new_nodes(tmp_path / "spare", 1)
        spare_conf = configure(replace(spare.settings, seed_nodes=lost.settings.seed_nodes))
        assert "stop" in advised_commands(refusal_of(f"rejoin -c {conf}"))
        assert "stop it, and run 'iotdb-cluster rejoin'" in refusal_of(f"rejoin {address_text(lost.meta_address)}")
        lost.stop()
        assert "rejoin" in advised_commands(refusal_of(f"replace {old} -c {conf}"))

        second.stop()
        assert "Start the nodes that are off" in refusal_of(f"rejoin -c {conf}")
        assert address_text(second.meta_address) in refusal_of(f"replace {old} -c {spare_conf}")
        assert (False, []) == (spare.directory.exists(), list(lost.directory.glob("left-*")))
        second.start()
        wait_for(lambda: second.is_ready and first.is_ready, "the majority is back")

        line = interrupt(monkeypatch, command(f"rejoin -c {conf}"))
        assert f"continues to replace node {old}. {RESUMES}" in line
        wait_for(lambda: is_in_use(lost.directory / LOCK_FILE), "the new node has started")
        assert "removed" == run(f"rejoin -c {conf}").stdout.splitlines()[-1]
        assert [f"left-{old}"] == [path.name for path in lost.directory.glob("left-*")]

        wait_for(lambda: (report := lost.report()) and not report.change, "the new node has its share")
        assert "that has finished, and you need not do anything" in refusal_of(f"rejoin -c {conf}")
        assert "has been removed already" in refusal_of(f"replace {old} -c {conf}")
        assert "it still exits" in interrupt(monkeypatch, command(f"stop -c {conf}"))
        wait_for(lambda: not is_in_use(lost.directory / LOCK_FILE), "the node has exited")
        assert "continues to start" in interrupt(monkeypatch, command(f"start -d -c {conf}"))
        wait_for(lost.report, "the node is back")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "is_damaged"),
    [
        ("rejoin", False),
        pytest.param("rejoin", True, marks=pytest.mark.long),
        pytest.param("replace", False, marks=pytest.mark.long),
    ],
)
def test_the_same_command_continues_after_the_new_node_was_killed(tmp_path, configure, monkeypatch, name, is_damaged):
    with running(new_nodes(tmp_path, 3)) as (first, _, lost):
        old, conf = lost.node.identifier, configure(lost.settings)
        lost.stop()
        words = f"rejoin -c {conf}" if name == "rejoin" else f"replace {old} -c {conf}"
        if name == "replace":
            lost.directory.rename(tmp_path / "lost")
        interrupt(monkeypatch, command(words))
        successor = wait_for(
            lambda: (own := lost.report()) and own.node.identifier in own.slots and own, "it takes over"
        )
        os.kill(successor.pid, signal.SIGKILL)
        wait_for(lambda: not is_in_use(lost.directory / LOCK_FILE), "the new node is dead")
        if is_damaged:
            segment = max((lost.directory / "raft").iterdir(), key=lambda path: path.stat().st_size)
            data = bytearray(segment.read_bytes())
            data[len(data.rstrip(b"\0")) // 3] ^= 0x40
            segment.write_bytes(data)

        assert "removed" == run(words).stdout.splitlines()[-1]
        assert is_damaged == (successor.node != lost.report().node)
        wait_for(lambda: len(first.report().members) == 3, "only the running node is left at the address")


@pytest.mark.slow
def test_ctrl_c_stops_a_node_that_joins_in_the_foreground_and_says_how_the_join_continues(tmp_path, configure):
    absent, new = new_nodes(tmp_path, 2)
    conf = configure(replace(new.settings, seed_nodes=absent.settings.seed_nodes.split(",")[0]))
    with subprocess.Popen(command_for("iotdb_cluster", "-a", "-c", str(conf)), stderr=subprocess.PIPE) as process:
        try:
            wait_for(new.report, "the node responds")
        finally:
            process.send_signal(signal.SIGINT)
        last_line = process.communicate()[1].decode().splitlines()[-1]
    assert "interrupted; the node has stopped. If it was still joining, that continues when you start" in last_line


def test_a_second_rejoin_by_address_watches_the_node_that_is_joining(monkeypatch):
    Clock(monkeypatch)
    joining = report([1, 2], states={ME: "learner"}, slots={OTHER: 10})
    reports = iter([joining, joining, report([1, 2], states={ME: "voter"}, slots={ME: 5, OTHER: 5})])
    patch_reports(monkeypatch, lambda *_, **__: next(reports))
    said = []
    Readmission(("a", 1), said.append).run(60.0)
    assert ("node 1 is joining already, so this command only watches it", True) == (said[0], " is in: " in said[-1])


@pytest.mark.parametrize(
    ("later", "words"),
    [(None, "a:1 has not responded for 30 s"), (report([], is_removed=True, obstacle="it stays out"), "it stays out")],
)
def test_a_rejoin_by_address_notices_that_its_node_dies_or_is_removed(monkeypatch, later, words):
    Clock(monkeypatch)
    reports = iter([report([1, 2], states={ME: "learner"}, slots={OTHER: 10})])
    patch_reports(monkeypatch, lambda *_, **__: next(reports, later))
    with pytest.raises(CommandRefused, match=words):
        Readmission(("a", 1), print).run(3_600.0)


def test_an_old_member_that_receives_slots_is_not_taken_for_a_joining_node():
    receiving = report([1, 2], states={ME: "voter"}, moves=(MoveReport(1, OTHER, ME, 9, "copying"),))
    assert not is_arriving(receiving)
    assert is_arriving(replace(receiving, removed_members=(replace(receiving.node, identifier=7),)))


@pytest.mark.parametrize(("last_words", "expected"), [("", "no message"), ("the disk is full\n", "the disk is full")])
def test_the_end_of_a_watched_node_is_not_explained_by_an_earlier_run(
    tmp_path, configure, monkeypatch, last_words, expected
):
    (new,) = new_nodes(tmp_path, 1)
    node = background_node.BackgroundNode(configure(new.settings), print)
    disk = RealDisk(node.directory)  # holds the lock, like a running node
    disk.write_durably(background_node.OUTPUT_FILE, b'{"event": "node_ends", "reason": "an earlier reason"}\n')

    def end_node(_):
        with (node.directory / background_node.OUTPUT_FILE).open("a") as output:
            output.write(last_words)
        disk.close()

    monkeypatch.setattr(node, "own_report", end_node)
    with pytest.raises(NodeEnded, match=expected):
        node.join(timeout_s=1)


def test_of_several_members_at_its_address_a_new_node_names_the_one_that_is_not_leaving():
    cluster = report([1, 2, 3], states={ME: "leaving", OTHER: "voter", LEAVER: "voter"})
    assert OTHER == node_orders._first_to_replace(cluster.members[:2], cluster).identifier


def test_a_node_that_is_being_replaced_does_not_take_its_successor_for_a_predecessor():
    cluster = report([1, 2, 3], successors={ME: OTHER})
    assert [] == node_orders._predecessors(ME, ("a", 1), cluster)
    assert [ME] == [node.identifier for node in node_orders._predecessors(OTHER, ("a", 1), cluster)]
