"""Writes the figures in `bench/results/` into the marked tables of `docs/performance.md`.

The page chooses what it shows: a table keeps its rows and columns, and gets new figures. An empty one gets all of them.
No table gets a column for an earlier release. A table names its release, date and cores only if the text does not.
"""

import json
import re
from decimal import Decimal
from pathlib import Path

from bench.run import Result

RESULTS = Path(__file__).parent / "results"
PAGE = Path(__file__).parents[1] / "docs" / "performance.md"
MARKED = re.compile(r"(?P<mark><!-- bench (?P<workload>\w+) -->\n)(?P<table>.*?)(?=<!-- end -->)", re.DOTALL)
EARLIER_RELEASE = re.compile(r"\d+ nodes? of .+")
"""The name of an `EarlierRelease`, such as "1 node of 0.4.0"."""
RANGE_FROM = 1.2
"""A cell shows the range of its runs if the greatest figure is more than so many times the least."""


def tables() -> dict[str, str]:
    """The tables of the page by their workloads."""
    return {match["workload"]: match["table"] for match in MARKED.finditer(PAGE.read_text(encoding="utf-8"))}


def record(workload: str, result: Result, *, is_partial: bool) -> None:
    """Replace the recorded result of a workload, and its table. A partial result replaces only its rows."""
    file = RESULTS / f"{workload}.json"
    if is_partial and file.exists():
        result = _with_other_rows(result, json.loads(file.read_text(encoding="utf-8")))
    # A result that does not fill its table must not replace one that does.
    _shown_in(tables()[workload], result)
    file.write_text(json.dumps(result, indent=2) + "\n", encoding="utf-8")
    PAGE.write_text(as_page(), encoding="utf-8")


def _with_other_rows(partial: Result, recorded: Result) -> Result:
    """A partial result, and the recorded rows that it lacks."""
    kept_ranges = {case: row for case, row in recorded.get("ranges", {}).items() if case not in partial["figures"]}
    return partial | {
        "runs": min(partial.get("runs", 1), recorded.get("runs", 1)),
        "figures": recorded["figures"] | partial["figures"],
        "ranges": kept_ranges | partial.get("ranges", {}),
    }


def as_page() -> str:
    """The text of the page with the recorded figures."""
    text = PAGE.read_text(encoding="utf-8")
    prose = MARKED.sub("", text)

    def filled(match: re.Match[str]) -> str:
        result = json.loads((RESULTS / f"{match['workload']}.json").read_text(encoding="utf-8"))
        return match["mark"] + as_table(_shown_in(match["table"], result), prose)

    return MARKED.sub(filled, text)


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


def as_table(result: Result, prose: str = "") -> str:
    """A Markdown table with a row for each case and a column for each system. `prose` is the text around it."""
    about = result["about"]
    figures = result["figures"]
    systems = _systems_of(result)
    caption = f"{about['version']}, {about['measured_at'][:10]}, {about['cores']} cores"
    runs = result.get("runs", 1)
    if caption in prose:
        caption = f"{runs} runs" if runs > 1 else "1 run"
    elif runs > 1:
        caption += f", {runs} runs"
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
