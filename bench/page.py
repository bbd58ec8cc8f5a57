"""Writes the recorded figures into the marked tables of `docs/performance.md`."""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

PAGE = Path(__file__).parents[1] / "docs" / "performance.md"
MARKED = re.compile(r"(?P<mark><!-- (?P<name>\w+)\.json -->\n).*?(?=<!-- end -->)", re.DOTALL)

Figures = dict[str, Any]


def write_page(folder: Path) -> None:
    """Rewrite the tables whose figures are in `folder`."""
    PAGE.write_text(as_page(folder), encoding="utf-8")


def as_page(folder: Path) -> str:
    """The page with the figures in `folder`. A table without a file there stays as it is."""

    def filled(match: re.Match[str]) -> str:
        file = folder / f"{match['name']}.json"
        if not file.exists():
            return match[0]
        figures = json.loads(file.read_text(encoding="utf-8"))
        lines = [_about(figures["about"]), *TABLES[match["name"]](figures)]
        return match["mark"] + "\n".join(lines) + "\n\n"

    return MARKED.sub(filled, PAGE.read_text(encoding="utf-8"))


def _about(about: Figures) -> str:
    return (
        f"Version {about['version']}, {about['measured_at'][:10]}, {about['cores']} cores ({about['machine']}), "
        f"CPython {about['python']}."
    )


def _table(head: Sequence[str], rows: Sequence[Sequence[object]]) -> Iterator[str]:
    yield ""
    yield f"| {' | '.join(head)} |"
    yield "|---" * len(head) + "|"
    for row in rows:
        yield f"| {' | '.join(map(str, row))} |"


def _rates(figures: Figures, title: str, case: str, clients: Sequence[int]) -> Iterator[str]:
    head = [f"{title}, rows/s", *(f"{count} client{'s' * (count > 1)}" for count in clients)]
    columns = [figures[f"{case}_{count}"] for count in clients]
    return _table(head, [[name, *(f"{each[name]['rows_per_s']:,}" for each in columns)] for name in columns[0]])


def _queries(queries_ms: Figures, systems: Sequence[str]) -> Iterator[str]:
    rows = [[name, *(found[system] for system in systems)] for name, found in queries_ms.items()]
    return _table(["query, ms", *systems], rows)


def _iotdb(figures: Figures) -> Iterator[str]:
    yield f"Apache IoTDB {figures['peer']}."
    yield from _rates(figures, "`insertRecords`", "insertRecords", (1, 4))
    yield from _rates(figures, "`insertTablet`", "insertTablet", (1, 4))
    yield from _queries(figures["queries_ms"], ("1 node", "Apache IoTDB"))


def _peers(figures: Figures) -> Iterator[str]:
    steady, day = figures["steady"], figures["day"]
    yield from _rates(figures, "many devices", "fleet", (1, 4))
    yield from _rates(figures, "single rows", "rows", (1, 32))
    yield from _queries(day["queries_ms"], ("1 node", "1 node, while a fleet writes", "QuestDB"))
    yield (
        f"\nWith 4 clients on 3 nodes for {steady['seconds']:.0f} s, the p99 latency is {steady['p99_ms']:.0f} ms, and "
        f"the largest node uses {steady['memory_mb']} MB.\n"
        f"The queried data takes {day['bytes_per_point']} bytes a point, including the log."
    )


def _results(figures: Figures) -> Iterator[str]:
    read, writes = figures["read"], figures["writes"]
    ratios = [each["ratio"] for each in writes.values()]
    rows = [
        ["reading one series", f"{read['points_per_s']:,} points/s"],
        ["write rate, relative to a bare replicated log in Python", f"{min(ratios):.2f} to {max(ratios):.2f}"],
    ]
    if times := figures.get("fail_over_s"):
        took = f"median {times['median']:.2f} s, longest {max(times['all']):.2f} s"
        rows.append(["from killing a leader to the next acknowledged write", took])
    return _table(["3 nodes", "result"], rows)


def _moves(figures: Figures) -> Iterator[str]:
    move = figures["limited"]
    calls = move["calls_per_s"]
    rows = [
        ["until the new node has its share", f"{move['seconds']:.1f} s"],
        ["longest wait of a write", f"{move['longest_client_wait_s']:.2f} s"],
        ["write rate meanwhile", f"{calls['during'] / calls['before']:.0%} of the rate before"],
    ]
    return _table([f"{figures['points']:,} points", "result"], rows)


def _query_cost(figures: Figures) -> Iterator[str]:
    rows = [
        [name, *(f"{ms:.3g}" if ms else "rejected" for ms in found.values())]
        for name, found in figures["cpu_ms"].items()
    ]
    return _table(["query, CPU ms", "this release", "release before"][: len(rows[0])], rows)


TABLES: dict[str, Callable[[Figures], Iterator[str]]] = {
    "iotdb": _iotdb,
    "peers": _peers,
    "results": _results,
    "moves": _moves,
    "query_cost": _query_cost,
}
