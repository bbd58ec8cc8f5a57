"""Warnings and errors reach systemd's journal with their priority."""

import json
import logging
import os
import sys

import pytest
import structlog

from iotdb_cluster.cli.options import complain
from iotdb_cluster.server.node.children.gateway import GatewaySupervisor
from iotdb_cluster.server.node.children.supervisor import Launch
from iotdb_cluster.server.node.host.logging import set_up_logging
from iotdb_cluster.settings import Settings
from tests.nodes.rig import wait_for


@pytest.fixture
def journal(tmp_path, monkeypatch):
    """A stream that systemd has announced as its journal."""
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    level = logging.getLogger().level
    with (tmp_path / "journal").open("w") as stream:
        status = os.fstat(stream.fileno())
        monkeypatch.setenv("JOURNAL_STREAM", f"{status.st_dev}:{status.st_ino}")
        yield stream
    logging.getLogger().setLevel(level)


def lines_of(stream):
    with open(stream.name) as file:
        return file.read().splitlines()


def test_each_event_has_the_priority_of_its_level(journal):
    set_up_logging(Settings(log_level="debug"), journal)
    for level in ("debug", "info", "warning", "error", "critical"):
        getattr(structlog.get_logger(), level)("something_happened")
    assert ["<7>", "<6>", "<4>", "<3>", "<2>"] == [line[:3] for line in lines_of(journal)]
    assert "something_happened" == json.loads(lines_of(journal)[0][3:])["event"]


def test_each_line_of_a_traceback_has_the_priority(journal):
    set_up_logging(Settings(log_format="text"), journal)
    structlog.get_logger().error("unexpected_error", exc_info=ValueError("one\ntwo"))
    assert ["<3>"] * 3 == [line[:3] for line in lines_of(journal)]


def test_a_log_that_goes_elsewhere_has_no_priorities(journal, tmp_path):
    with (tmp_path / "other").open("w") as other:
        set_up_logging(Settings(), other)
        structlog.get_logger().warning("disk_slow")
    assert "disk_slow" == json.loads(lines_of(other)[0])["event"]


def test_the_error_of_a_command_has_its_priority(journal, monkeypatch):
    monkeypatch.setattr(sys, "stderr", journal)
    complain("the share is full")
    assert ["<3>iotdb-cluster: the share is full"] == lines_of(journal)


def test_the_gateways_warnings_reach_the_journal_and_all_its_lines_its_file(journal, tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "stderr", journal)
    lines = ['{"event": "a", "level": "info"}', '{"event": "b", "level": "warning"}', "Fatal Python error"]
    program = f"import sys; print(*{lines}, sep='\\n', file=sys.stderr, flush=True); input()"
    gateway = GatewaySupervisor(Settings(data_dir=str(tmp_path)), lambda address: None)
    monkeypatch.setattr(gateway, "_next_launch", lambda: Launch([sys.executable, "-S", "-c", program]))
    gateway.start("the key of this run")
    try:
        wait_for(lambda: 2 == len(lines_of(journal)), "two lines are in the journal")
    finally:
        gateway.stop(60)
    assert [
        '<4>{"event": "b", "level": "warning", "process": "gateway"}',
        '<3>{"output": "Fatal Python error", "process": "gateway"}',
    ] == lines_of(journal)
    assert lines == (tmp_path / "log/gateway.log").read_text().splitlines()
