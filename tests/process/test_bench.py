"""The benchmarks run, and notice a wrong answer."""

import json
import shutil
import socket
import subprocess
import sys
from contextlib import ExitStack

import psutil
import pyarrow as pa
import pytest

from bench import page
from bench.__main__ import main
from bench.answers import check, check_rows
from bench.extremes.observer import Machine, Watch
from bench.run import combined
from bench.systems.cluster import Cluster
from iotdb_cluster.cli.local.cluster import LOOPBACK, LocalCluster
from tests.ports import unused_ports
from tests.project.pages import PROJECT


@pytest.mark.parametrize("values", [[1.0, 2.5], [1.0], [2.0, 1.0], [1.0, None]])
def test_a_wrong_answer_fails_the_run(values):
    check(pa.table({"Time": [5, 6], "s": [1.0, 2.0]}), [1, 2], "right")
    with pytest.raises(AssertionError, match="wrong"):
        check(pa.table({"s": values}), [1, 2], "wrong")


@pytest.mark.parametrize("rows", [[("a", 1.0)], [("a", 1.0), ("b", 2.5)], [("a", 1.0), ("c", 2.0)]])
def test_a_wrong_row_fails_the_run(rows):
    expected = [("a", 1.0), ("b", 2.0)]
    check_rows(expected[::-1], expected, "right")
    with pytest.raises(AssertionError, match="wrong"):
        check_rows(rows, expected, "wrong")


def test_the_observer_watches_no_strangers_once_its_benchmark_is_gone(tmp_path):
    """It kills what it watches at a cap, and its new parent may be init."""
    waiting = [sys.executable, "-c", "import sys; sys.stdin.read()"]
    with subprocess.Popen(waiting, stdin=subprocess.PIPE) as gone:
        benchmark = psutil.Process(gone.pid)
    with subprocess.Popen(waiting, stdin=subprocess.PIPE), Machine(tmp_path).installed():
        watch = Watch(psutil.Process(), Machine(tmp_path), [], [])
        watch.sample()
        assert watch.seen.peak_mb > 0
        with pytest.raises(psutil.NoSuchProcess):
            Watch(benchmark, Machine(tmp_path), [], [])


ABOUT = {"version": "9.0", "measured_at": "2030-01-02T03:04", "cores": 2}


@pytest.fixture
def small_page(tmp_path, monkeypatch):
    monkeypatch.setattr(page, "RESULTS", tmp_path)
    file = tmp_path / "page.md"
    monkeypatch.setattr(page, "PAGE", file)
    file.write_text("<!-- bench some -->\n| old | ours |\n|---|--:|\n| shown | 1 |\n\n<!-- end -->\n")
    return file


def test_the_page_keeps_its_choice_of_rows_and_columns(small_page):
    figures = {"hidden": {"ours": 2}, "shown": {"ours": 3, "theirs": 4}}
    page.record("some", {"about": ABOUT, "scale": 1, "figures": figures}, is_partial=False)
    table = "| 9.0, 2030-01-02, 2 cores | ours |\n|---|--:|\n| shown | 3.0 |\n"
    assert f"<!-- bench some -->\n{table}\n<!-- end -->\n" == small_page.read_text()


@pytest.mark.parametrize(("version", "caption"), [("9.0", "1 run"), ("8.0", "9.0, 2030-01-02, 2 cores")])
def test_a_table_names_its_release_unless_the_text_does(small_page, version, caption):
    small_page.write_text(f"Measured with {version}, 2030-01-02, 2 cores.\n{small_page.read_text()}")
    page.record("some", {"about": ABOUT, "scale": 1, "figures": {"shown": {"ours": 3}}}, is_partial=False)
    assert f"| {caption} | ours |" in small_page.read_text()


@pytest.mark.parametrize(("figures", "missing"), [({"shown": {"theirs": 4}}, "ours"), ({"new": {"ours": 3}}, "shown")])
def test_a_run_without_a_row_or_column_of_the_page_is_not_recorded(small_page, figures, missing):
    before = small_page.read_text()
    with pytest.raises(SystemExit, match=f"has no figure for '{missing}'"):
        page.record("some", {"about": ABOUT, "scale": 1, "figures": figures}, is_partial=False)
    assert (before, [small_page]) == (small_page.read_text(), list(small_page.parent.iterdir()))


@pytest.mark.parametrize("table", ["", "| old | 1 node | 1 node of 0.4.0 |\n|---|--:|--:|\n| shown | 1 | 2 |\n"])
def test_the_page_has_no_column_for_an_earlier_release(small_page, table):
    small_page.write_text(f"<!-- bench some -->\n{table}<!-- end -->\n")
    figures = {"shown": {"1 node": 30, "1 node of 0.4.0": 40, "3 nodes of 0.3.2": 50}}
    page.record("some", {"about": ABOUT, "scale": 1, "figures": figures}, is_partial=False)
    expected = "| 9.0, 2030-01-02, 2 cores | 1 node |\n|---|--:|\n| shown | 30 |\n"
    assert f"<!-- bench some -->\n{expected}\n<!-- end -->\n" == small_page.read_text()


def test_the_results_and_the_terminal_keep_what_the_page_leaves_out(small_page):
    figures = {"shown": {"ours": 123, "1 node of 0.4.0": 456}, "hidden": {"ours": 789}}
    result = {"about": ABOUT, "scale": 1, "figures": figures}
    page.record("some", result, is_partial=False)
    assert figures == json.loads((page.RESULTS / "some.json").read_text())["figures"]
    assert ["| shown | 120 | 460 |", "| hidden | 790 |  |"] == page.as_table(result).strip().splitlines()[2:]


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (1_120_000.0, "1,100,000"),
        (629.0, "630"),
        (99.7, "100"),
        (9.96, "10"),
        (4.02, "4.0"),
        (0.496, "0.50"),
        (0.0000234, "0.000023"),
        (-0.527, "-0.53"),
        (0.0, "0"),
        (None, "refused"),
    ],
)
def test_a_figure_has_two_significant_digits(value, expected):
    table = page.as_table({"about": ABOUT, "scale": 1, "figures": {"case": {"ours": value}}})
    assert f"| case | {expected} |" == table.splitlines()[2]


def runs_of(values, case="shown"):
    return combined([{"about": ABOUT, "scale": 1, "figures": {case: {"ours": value}}} for value in values])


@pytest.mark.parametrize(
    ("values", "expected"),
    [([100, 119, 112], "110"), ([130, 100, 110], "100 to 130"), ([0, 0, 2], "0 to 2.0"), ([5, None, 5], "refused")],
)
def test_runs_that_differ_give_a_range(values, expected):
    caption, _, row = page.as_table(runs_of(values)).strip().splitlines()
    assert "| 9.0, 2030-01-02, 2 cores, 3 runs | ours |" == caption
    assert f"| shown | {expected} |" == row


def test_a_partial_run_replaces_the_ranges_of_its_own_rows_only(small_page):
    page.record("some", runs_of([10, 20]), is_partial=False)
    page.record("some", runs_of([50], "other"), is_partial=True)
    assert "| shown | 10 to 20 |" in small_page.read_text()
    page.record("some", runs_of([50]), is_partial=True)
    assert "| shown | 50 |" in small_page.read_text()


def test_a_workload_without_a_table_is_refused_before_it_runs(small_page, capsys):
    with pytest.raises(SystemExit):
        main(["top", "--page"])
    assert "has no table of top" in capsys.readouterr().err


@pytest.mark.process
@pytest.mark.long
@pytest.mark.parametrize(
    "workload",
    [
        "databases",
        "standard",
        "statements",
        "everyday",
        "small",
        "reads",
        "forms",
        "drawn",
        "top",
        "joins",
        "strings",
        "cliffs",
        "deletes",
        "newest",
        "wide",
        "disk --only MQTT",
        "disk_cpu --only registers",
        "screens --only small",
        "kinds",
        "late_rows",
        "commands",
        "overload",
        "history --beside duckdb",
        "age --only C",
        "one_series --only C --beside unconverted",
        "one_tag --only D",
        pytest.param(
            "console --only C", marks=pytest.mark.skipif(not shutil.which("chromium"), reason="needs chromium")
        ),
        "weighted --beside duckdb",
        "records --nodes 1 --only kinds",
        "senders --nodes 1 --only changed",
        "senders --nodes 1 --only fleet --beside floor",
        "senders --nodes 1 --only Telegraf --beside floor",
        "sensors --only plant",
        "costs --only single --beside python:.venv/bin/python",
    ],
)
def test_a_small_run_prints_its_table(workload):
    command = [sys.executable, "-m", "bench", *workload.split(), "--scale", "0.01", "--seconds", "0.2"]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)
    assert 0 == done.returncode, done.stderr
    assert "| 1 node |" in done.stdout


@pytest.mark.process
@pytest.mark.long
def test_a_cluster_starts_although_another_program_takes_its_http_port_first(tmp_path, monkeypatch):
    port = next(unused_ports())
    monkeypatch.setattr("iotdb_cluster.cli.local.cluster.FIRST_HTTP_PORT", port)
    open_cluster = LocalCluster.open
    cluster = Cluster(tmp_path, 1)
    with ExitStack() as stack:

        def open_and_lose_the_port(*arguments, **options):
            opened = open_cluster(*arguments, **options)
            stack.enter_context(socket.create_server((LOOPBACK, port)))
            return opened

        monkeypatch.setattr(LocalCluster, "open", open_and_lose_the_port)
        stack.callback(cluster.stop)
        cluster.start(with_gateways=True)
        assert port != cluster.local.nodes[0].http_port
