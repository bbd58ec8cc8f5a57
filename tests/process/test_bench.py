"""The benchmarks run, and notice a wrong answer."""

import subprocess
import sys

import pyarrow as pa
import pytest

from bench import page
from bench.answers import check
from tests.project.pages import PROJECT


@pytest.mark.parametrize("values", [[1.0, 2.5], [1.0], [2.0, 1.0], [1.0, None]])
def test_a_wrong_answer_fails_the_run(values):
    check(pa.table({"Time": [5, 6], "s": [1.0, 2.0]}), [1, 2], "right")
    with pytest.raises(AssertionError, match="wrong"):
        check(pa.table({"s": values}), [1, 2], "wrong")


ABOUT = {"version": "9.0", "measured_at": "2030-01-02T03:04", "cores": 2}


@pytest.fixture
def small_page(tmp_path, monkeypatch):
    monkeypatch.setattr(page, "RESULTS", tmp_path)
    monkeypatch.setattr(page, "PAGE", tmp_path / "page.md")
    page.PAGE.write_text("<!-- bench some -->\n| old | ours |\n|---|--:|\n| shown | 1 |\n\n<!-- end -->\n")
    return page.PAGE


def test_the_page_keeps_its_choice_of_rows_and_columns(small_page):
    figures = {"hidden": {"ours": 2}, "shown": {"ours": 3, "theirs": 4}}
    page.record("some", {"about": ABOUT, "scale": 1, "figures": figures}, is_partial=False)
    table = "| 9.0, 2030-01-02, 2 cores | ours |\n|---|--:|\n| shown | 3 |\n"
    assert f"<!-- bench some -->\n{table}\n<!-- end -->\n" == small_page.read_text()


@pytest.mark.parametrize(("figures", "missing"), [({"shown": {"theirs": 4}}, "ours"), ({"new": {"ours": 3}}, "shown")])
def test_a_run_without_a_row_or_column_of_the_page_is_not_recorded(small_page, figures, missing):
    before = small_page.read_text()
    with pytest.raises(SystemExit, match=f"has no figure for '{missing}'"):
        page.record("some", {"about": ABOUT, "scale": 1, "figures": figures}, is_partial=False)
    assert (before, [small_page]) == (small_page.read_text(), list(small_page.parent.iterdir()))


@pytest.mark.process
@pytest.mark.long
@pytest.mark.parametrize(
    "workload",
    [
        "databases",
        "standard",
        "walk",
        "kinds",
        "commands",
        "history --beside duckdb",
        "weighted --beside duckdb",
        "records --nodes 1 --only kinds",
    ],
)
def test_a_small_run_prints_its_table(workload):
    command = [sys.executable, "-m", "bench", *workload.split(), "--scale", "0.01", "--seconds", "0.2"]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, check=False)
    assert 0 == done.returncode, done.stderr
    assert "| 1 node |" in done.stdout
