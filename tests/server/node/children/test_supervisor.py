"""A process beside the node that keeps failing shows in the node's report, and its log has a limit."""

import socket
import sys
import tempfile

import pytest

from iotdb_cluster.server.node.children import supervisor
from iotdb_cluster.server.node.children.gateway import GatewaySupervisor
from iotdb_cluster.server.node.children.sql_link import SqlProcessLink
from iotdb_cluster.server.node.children.sql_port import SqlPortSupervisor
from iotdb_cluster.server.node.children.supervisor import FAILING_WINDOW_S, ExitHistory, Launch
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.processes.sql_process import EXIT_IDLE
from iotdb_cluster.types.status.report import ProcessReport
from tests.nodes.rig import wait_for


def history_of(*times_s, has_served):
    history = ExitHistory("gateway")
    for at_s in times_s:
        if has_served:
            history.note_serving()
        history.note_exit(-9, at_s, has_served=has_served)
    return history


def test_single_exits_are_no_failure():
    assert None is history_of(0, 1, has_served=False).failure(2)
    assert None is history_of(0, 400, 800, 1_200, has_served=True).failure(1_200)


def test_a_process_that_serves_between_its_crashes_fails_until_they_are_old():
    history = history_of(0, 100, 200, has_served=True)
    history.note_serving()
    assert ProcessReport("gateway", 3, -9, has_served=True) == history.failure(250)
    assert None is history.failure(FAILING_WINDOW_S)


def test_failed_starts_are_reported_until_the_process_serves(tmp_path, monkeypatch):
    monkeypatch.setattr(supervisor, "FIRST_PAUSE_S", 0.01)
    program = "raise SystemExit(3)"
    gateway = GatewaySupervisor(Settings(data_dir=str(tmp_path)), lambda address: None)
    monkeypatch.setattr(gateway, "_next_launch", lambda: Launch([sys.executable, "-S", "-c", program]))
    gateway.start("the key of this run")
    try:
        wait_for(lambda: gateway.failure is not None, "the failure is reported")
        assert ("gateway", 3, False) == (gateway.failure.name, gateway.failure.exit_status, gateway.failure.has_served)
        program = "print('serves', flush=True); input()"
        wait_for(lambda: gateway.failure is None, "the failure is over")
    finally:
        gateway.stop(60)


@pytest.mark.parametrize(
    ("line", "status", "is_failure"), [("serves", EXIT_IDLE, False), ("serves", 3, True), ("", EXIT_IDLE, True)]
)
def test_an_idle_exit_of_the_sql_process_is_no_failure(tmp_path, line, status, is_failure):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = SqlPortSupervisor(Settings(data_dir=str(tmp_path)), listener, SqlProcessLink())
        for exit_status in (3, 3, status):
            port._run(Launch([sys.executable, "-S", "-c", f"print({line!r}); raise SystemExit({exit_status})"]), "key")
    assert is_failure == (port.failure is not None)


@pytest.mark.parametrize("kept", [0, 2])
def test_the_log_rotates_while_the_process_runs(tmp_path, monkeypatch, kept):
    program = "import sys; print(*['%s' * 5_000] * 450, 'end', sep='\\n', file=sys.stderr); print('serves'); input()"
    addresses = []
    settings = Settings(data_dir=str(tmp_path), log_file_max_mb=1, log_file_keep_count=kept)
    gateway = GatewaySupervisor(settings, addresses.append)
    monkeypatch.setattr(gateway, "_next_launch", lambda: Launch([sys.executable, "-S", "-u", "-c", program]))
    gateway.start("the key of this run")
    try:
        wait_for(lambda: addresses and (tmp_path / "log/gateway.log").read_text().endswith("end\n"), "all is logged")
    finally:
        gateway.stop(60)
    assert [True] * (1 + kept) == [file.stat().st_size <= 2**20 for file in (tmp_path / "log").iterdir()]


def run_once(settings, program, monkeypatch):
    """The line that the program prints as the gateway."""
    lines = []
    gateway = GatewaySupervisor(settings, lines.append)
    monkeypatch.setattr(gateway, "_next_launch", lambda: Launch([sys.executable, "-S", "-u", "-c", program]))
    gateway.start("the key of this run")
    try:
        wait_for(lambda: lines, "the process serves")
    finally:
        gateway.stop(60)
    gateway._log_copier.join(60)
    return lines[0]


@pytest.mark.parametrize(("log_file", "is_copied"), [("", True), ("log/node.log", False)])
def test_errors_reach_the_log_of_a_container(tmp_path, monkeypatch, capsys, log_file, is_copied):
    program = "import sys; print('Traceback', file=sys.stderr); print('serves'); input()"
    run_once(Settings(data_dir=str(tmp_path), log_file=log_file), program, monkeypatch)
    assert is_copied == ('{"output": "Traceback", "process": "gateway"}' in capsys.readouterr().err.splitlines())


def test_without_a_temporary_directory_the_process_gets_one_in_the_data_directory(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.setattr(tempfile, "_candidate_tempdir_list", list)
    (tmp_path / "gateway.tmp").mkdir()
    (tmp_path / "gateway.tmp" / "upload before a crash").touch()
    program = "import tempfile; print(tempfile.gettempdir()); input()"
    assert str(tmp_path / "gateway.tmp") == run_once(Settings(data_dir=str(tmp_path)), program, monkeypatch)
    assert [] == list((tmp_path / "gateway.tmp").iterdir())
