"""Writes the figures in `bench/results/` into the marked tables of three pages.

`docs/performance.md` is for users, and `docs/internals/figures.md` adds to it.
`docs/internals/benchmarks.md` has the guards against regressions.
A page chooses what it shows: a table keeps its rows and columns, and gets new figures. An empty one gets all of them.
No table gets a column for an earlier release. The summary repeats cells of these tables.
"""

import json
import re
from collections.abc import Mapping
from decimal import Decimal
from pathlib import Path

from bench.run import Result
from bench.summary import HEADLINES, Headline

RESULTS = Path(__file__).parent / "results"
DOCS = Path(__file__).parents[1] / "docs"
PAGES = (DOCS / "performance.md", DOCS / "internals" / "figures.md", DOCS / "internals" / "benchmarks.md")
MARKED = re.compile(r"(?P<mark><!-- bench (?P<workload>\w+) -->\n)(?P<table>.*?)(?=<!-- end -->)", re.DOTALL)
SUMMARY = re.compile(r"(?P<mark><!-- summary -->\n).*?(?=<!-- end -->)", re.DOTALL)
EARLIER_RELEASE = re.compile(r"\d+ nodes? of .+")
"""The name of an `EarlierRelease`, such as "1 node of 0.4.0"."""
RANGE_FROM = 1.2
"""A cell shows the range of its runs if the greatest figure is more than so many times the least."""


def record(workload: str, result: Result, *, is_partial: bool) -> None:
    """Replace the recorded result of a workload, and its table. A partial result replaces only its rows."""
    file = RESULTS / f"{workload}.json"
    if is_partial and file.exists():
        result = _with_other_rows(result, json.loads(file.read_text(encoding="utf-8")))
    # A result that does not fill its table and its rows of the summary must not replace one that does.
    for page in PAGES:
        for match in MARKED.finditer(page.read_text(encoding="utf-8")):
            if match["workload"] == workload:
                _shown_in(match["table"], result)
    for headline in HEADLINES:
        if headline.workload == workload:
            _summary_row(headline, result)
    file.write_text(json.dumps(result, indent=2) + "\n", encoding="utf-8")
    for page in PAGES:
        page.write_text(as_page(page), encoding="utf-8")


def _with_other_rows(partial: Result, recorded: Result) -> Result:
    """A partial result, and the recorded rows that it lacks."""
    kept_ranges = {case: row for case, row in recorded.get("ranges", {}).items() if case not in partial["figures"]}
    return partial | {
        "runs": min(partial.get("runs", 1), recorded.get("runs", 1)),
        "figures": recorded["figures"] | partial["figures"],
        "ranges": kept_ranges | partial.get("ranges", {}),
    }


def as_page(page: Path) -> str:
    """The text of a page with the recorded figures."""
    shown: dict[str, Result] = {}

    def filled(match: re.Match[str]) -> str:
        workload = match["workload"]
        result = json.loads((RESULTS / f"{workload}.json").read_text(encoding="utf-8"))
        shown[workload] = _shown_in(match["table"], result)
        return match["mark"] + as_table(shown[workload])

    text = MARKED.sub(filled, page.read_text(encoding="utf-8"))
    return SUMMARY.sub(lambda match: match["mark"] + _summary(shown), text)


def _summary(shown: Mapping[str, Result]) -> str:
    """The opening table, from what the page shows of each workload."""
    rows = [_summary_row(headline, shown.get(headline.workload)) for headline in HEADLINES]
    return "\n".join(["| what | figure | conditions |", "|---|---|---|", *rows]) + "\n\n"


def _summary_row(headline: Headline, result: Result | None) -> str:
    """A line of the opening table. Exits if the result lacks its figure."""
    if result is None or headline.system not in result["figures"].get(headline.case, {}):
        raise SystemExit(
            f"the table of {headline.workload} has no figure for {headline.case!r} on {headline.system}, "
            "which the summary repeats: add it to that table, or edit bench/summary.py"
        )
    value = result["figures"][headline.case][headline.system]
    figure = _cell(result, headline.case, headline.system)
    if value is not None:
        figure += f" {headline.unit}"
    conditions = f"{headline.system}, {headline.conditions}"
    if result["scale"] != 1:
        conditions += f"; measured with `--scale {result['scale']}`"
    return f"| {headline.link} | {figure} | {conditions} |"


def _shown_in(table: str, result: Result) -> Result:
    """The part of a result that has a row and a column in a table. Exits if it lacks one of them."""
    figures = result["figures"]
    measured = _systems_of(result)
    if table.strip():
        lines = [[cell.strip() for cell in line.split("|")[1:-1]] for line in table.strip().splitlines()]
        columns = lines[0][1:]
        cases = [line[0] for line in lines[2:]]
    else:
        columns = measured
        cases = list(figures)
    systems = [column for column in columns if not EARLIER_RELEASE.fullmatch(column)]
    missing = [case for case in cases if case not in figures] + [each for each in systems if each not in measured]
    if missing:
        raise SystemExit(
            f"the run has no figure for {', '.join(map(repr, missing))}, which its page shows: "
            "use the command that the page names, or edit its table"
        )
    shown = {case: {system: figures[case][system] for system in systems if system in figures[case]} for case in cases}
    return result | {"figures": shown}


def as_table(result: Result) -> str:
    """A Markdown table with a row for each case and a column for each system."""
    about = result["about"]
    figures = result["figures"]
    systems = _systems_of(result)
    caption = f"{about['version']}, {about['measured_at'][:10]}, {about['cores']} cores"
    if result.get("runs", 1) > 1:
        caption += f", {result['runs']} runs"
    if result["scale"] != 1:
        caption += f", `--scale {result['scale']}`"
    lines = [f"| {' | '.join([caption, *systems])} |", "|---" + "|--:" * len(systems) + "|"]
    for case, row in figures.items():
        cells = [_cell(result, case, system) if system in row else "" for system in systems]
        lines.append(f"| {' | '.join([case, *cells])} |")
    return "\n".join(lines) + "\n\n"


def _systems_of(result: Result) -> list[str]:
    return list(dict.fromkeys(system for row in result["figures"].values() for system in row))


def _cell(result: Result, case: str, system: str) -> str:
    """The median of the runs, or their range if they differ."""
    least, greatest = result.get("ranges", {}).get(case, {}).get(system, (0, 0))
    if greatest - least > (RANGE_FROM - 1) * abs(least):
        return f"{_figure(least)} to {_figure(greatest)}"
    return _figure(result["figures"][case][system])


def _figure(value: float | None) -> str:
    """A figure with two significant digits. Runs differ too much for a third."""
    if value is None:
        return "refused"
    if value == 0:
        return "0"
    rounded = Decimal(f"{value:.1e}")
    return f"{rounded:,f}"
