"""The node's log: JSON when redirected, text when asked, levels, rotation."""

import io
import json
import logging
import warnings
from pathlib import Path

import numpy as np
import pytest
import structlog

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.server.node.host.logging import set_up_logging
from iotdb_cluster.server.requests.audit import PART_MAX_CHARACTERS, audited
from iotdb_cluster.settings import Settings
from iotdb_cluster.tls import CheckedCertificates
from tests.certificates import issued


@pytest.fixture(autouse=True)
def _logging_as_before():
    handlers, level = logging.getLogger().handlers[:], logging.getLogger().level
    logging.getLogger().handlers[:] = []
    yield
    for handler in logging.getLogger().handlers:
        handler.close()
    logging.getLogger().handlers[:] = handlers
    logging.getLogger().setLevel(level)


class Terminal(io.StringIO):
    def isatty(self):
        return True


def test_without_a_terminal_events_are_json():
    stream = io.StringIO()
    set_up_logging(Settings(), stream)
    structlog.get_logger().info("vote_granted", candidate=7, term=3)
    line = json.loads(stream.getvalue())
    assert ("vote_granted", 7, 3, "info") == (line["event"], line["candidate"], line["term"], line["level"])
    assert line["timestamp"].endswith("Z")


def test_the_events_of_certificates_have_fixed_names_and_their_values_as_keys(tmp_path):
    stream = io.StringIO()
    set_up_logging(Settings(), stream)
    files = issued(tmp_path, "a", "127.0.0.1")
    certificates = CheckedCertificates(files["ca_file"], files["cert_file"], files["key_file"], host="127.0.0.1")
    certificates.contexts()
    Path(files["key_file"]).write_text("no key")
    certificates.contexts()
    loaded, refused = map(json.loads, stream.getvalue().splitlines())
    assert ("certificate_loaded", files["cert_file"]) == (loaded["event"], loaded["file"])
    assert "certificates_not_reloaded" == refused["event"]
    assert refused["why"].startswith("cannot load the certificate")


def test_sums_of_infinities_and_signalling_nans_are_no_events():
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        set_up_logging(Settings(), io.StringIO())
        assert np.isnan(np.array([np.inf, -np.inf]).sum())
        assert np.isnan(np.array([0x7F80_0001], np.uint32).view(np.float32).astype(np.float64))
    assert [] == caught


def test_on_a_terminal_events_are_text():
    stream = Terminal()
    set_up_logging(Settings(), stream)
    structlog.get_logger().info("vote_granted", candidate=7)
    assert "vote_granted" in stream.getvalue()
    assert not stream.getvalue().startswith("{")


def test_text_can_be_asked_for():
    stream = io.StringIO()
    set_up_logging(Settings(log_format="text"), stream)
    structlog.get_logger().info("vote_granted", candidate=7)
    assert "candidate=7" in stream.getvalue()


def test_an_error_as_text_shows_no_values_of_variables():
    stream = io.StringIO()
    set_up_logging(Settings(log_format="text"), stream)

    def fails(hidden):
        secret = hidden[::-1]
        raise ValueError(f"it failed with {len(secret)} letters")

    try:
        fails("2retnuh")
    except ValueError as error:
        structlog.get_logger().error("unexpected_error", exc_info=error)
    assert "it failed" in stream.getvalue()
    assert "hunter2" not in stream.getvalue()


def test_events_below_the_level_are_not_logged():
    stream = io.StringIO()
    set_up_logging(Settings(log_level="warning"), stream)
    structlog.get_logger().info("chatter")
    logging.getLogger("library").info("chatter")
    structlog.get_logger().warning("important")
    assert ["important"] == [json.loads(line)["event"] for line in stream.getvalue().splitlines()]


def test_events_of_libraries_have_the_same_form():
    stream = io.StringIO()
    set_up_logging(Settings(), stream)
    logging.getLogger("some.library").warning("odd %s", "thing")
    line = json.loads(stream.getvalue())
    assert ("odd thing", "some.library", "warning") == (line["event"], line["logger"], line["level"])


def test_an_exception_is_logged_with_its_traceback():
    stream = io.StringIO()
    set_up_logging(Settings(), stream)
    try:
        raise ValueError("what happened")
    except ValueError:
        structlog.get_logger().exception("call_failed", reference="abc")
    line = json.loads(stream.getvalue())
    assert "ValueError: what happened" in line["exception"]


def test_a_log_file_is_rotated(tmp_path):
    set_up_logging(Settings(data_dir=str(tmp_path), log_file="log/node.log", log_file_max_mb=1, log_file_keep_count=1))
    for _ in range(3):
        structlog.get_logger().info("filler", text="x" * 700_000)
    assert ["node.log", "node.log.1"] == sorted(path.name for path in (tmp_path / "log").iterdir())


def test_a_log_file_that_cannot_be_written_stops_the_start(tmp_path):
    (tmp_path / "log").write_text("a file, not a directory")
    with pytest.raises(StartRefused, match="log_file = 'log/node.log': cannot be written"):
        set_up_logging(Settings(data_dir=str(tmp_path), log_file="log/node.log"))


@pytest.mark.parametrize("log_format", ["text", "json"])
def test_control_characters_are_escaped(log_format):
    stream, name = io.StringIO(), "a\x1b[2J\x07\x7f\x9b\u2028\u202e\rb\nforged"
    set_up_logging(Settings(log_format=log_format), stream)
    structlog.get_logger().warning(name, user=name, objects=[name], short="\x1b[2J")
    logging.getLogger("library").warning("%s", name)
    assert 2 == stream.getvalue().count("\n")
    structlog.get_logger().error("failed", exc_info=ValueError(name))
    lines = stream.getvalue().split("\n")
    assert all(line.isprintable() and not line.startswith("forged") for line in lines)


@pytest.mark.parametrize("level", ["warning", "error"])
def test_audit_lines_are_written_at_every_level(level):
    stream = io.StringIO()
    set_up_logging(Settings(log_level=level), stream)
    structlog.get_logger().info("vote_granted")
    logging.getLogger("a library").info("audit")
    with audited("DropUser", "x" * (PART_MAX_CHARACTERS + 1), "root", "127.0.0.1"):
        pass
    assert ["audit", "audit_continued"] == [json.loads(line)["event"] for line in stream.getvalue().splitlines()]
