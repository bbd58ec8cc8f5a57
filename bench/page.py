"""Writes the figures in `bench/results/` into the marked tables of `docs/performance.md`."""

import json
import re
from pathlib import Path

from bench.run import Result

RESULTS = Path(__file__).parent / "results"
PAGE = Path(__file__).parents[1] / "docs" / "performance.md"
MARKED = re.compile(r"(?P<mark><!-- bench (?P<workload>\w+) -->\n).*?(?=<!-- end -->)", re.DOTALL)


def record(workload: str, result: Result, *, is_partial: bool) -> None:
    """Replace the recorded result of a workload, and its table. A partial result replaces only its rows."""
    file = RESULTS / f"{workload}.json"
    if is_partial and file.exists():
        result = result | {"figures": json.loads(file.read_text(encoding="utf-8"))["figures"] | result["figures"]}
    file.write_text(json.dumps(result, indent=2) + "\n", encoding="utf-8")
    PAGE.write_text(as_page(), encoding="utf-8")


def as_page() -> str:
    """The page with the recorded figures."""

    def filled(match: re.Match[str]) -> str:
        file = RESULTS / f"{match['workload']}.json"
        return match["mark"] + (as_table(json.loads(file.read_text(encoding="utf-8"))) if file.exists() else "")

    return MARKED.sub(filled, PAGE.read_text(encoding="utf-8"))


def as_table(result: Result) -> str:
    """A Markdown table with a row for each case and a column for each system."""
    about, figures = result["about"], result["figures"]
    systems = list(dict.fromkeys(system for row in figures.values() for system in row))
    caption = f"{about['version']}, {about['measured_at'][:10]}, {about['cores']} cores"
    if result["scale"] != 1:
        caption += f", `--scale {result['scale']}`"
    lines = [f"| {' | '.join([caption, *systems])} |", "|---" + "|--:" * len(systems) + "|"]
    for case, row in figures.items():
        cells = [_cell(row[system]) if system in row else "" for system in systems]
        lines.append(f"| {' | '.join([case, *cells])} |")
    return "\n".join(lines) + "\n\n"


def _cell(value: float | None) -> str:
    if value is None:
        return "refused"
    return f"{value:,.0f}" if value >= 100 else f"{value:g}"
