"""The section of the figures page about other databases (`bench.peers`)."""

from collections.abc import Iterable, Iterator
from typing import Any

HEAD = """
## Beside other databases

Made by `make bench-peers`, which also writes `bench/peers.json`. All servers and clients share one machine, and one
server is under load at a time, once the others have finished their background work. Each figure is the median of
{rounds} rounds that take turns. A request of the first table brings a row of 10 DOUBLE for each of 1,000 devices, of
4,000 in all: as `insertRowInBatch`, `Session.insert_table` or line protocol. Clients that write single rows, keys or
tablets are connected to the leader. Every acknowledged row is durable, on a majority of three copies with three nodes;
QuestDB does not sync. Queries are asked again while the fleet writes at half of the rate that one client reaches. They
may then take twice as long.

Measured {measured_at} with version {version}: {cores} cores ({machine}), CPython {python}, which adds a million
numbers in {python_ms} ms. Other virtual machines took {stolen_percent} % of the processor time.
"""

TABLES = (
    ("rows of many devices", {"1 client": "fleet_1", "4 clients": "fleet_4"}),
    ("tablets of 1,000 rows x 10 DOUBLE", {"4 clients": "tablets_4"}),
    ("single durable rows, and puts of 200 bytes", {"1 client": "rows_1", "32 clients": "rows_32"}),
)

RATIOS = (
    ("rows of many devices, 1 node : InfluxDB", ("fleet_1", "fleet_4"), "1 node", "InfluxDB", "3"),
    ("rows of many devices, 3 nodes : InfluxDB", ("fleet_1", "fleet_4"), "3 nodes", "InfluxDB", "1"),
    ("`insert_table`, 1 node : QuestDB", ("fleet_1", "fleet_4"), "1 node, insert_table", "QuestDB", "0.7"),
    ("tablets, 3 nodes : 1 node", ("tablets_4",), "3 nodes", "1 node", "0.45"),
    ("single rows, 3 nodes : etcd", ("rows_1", "rows_32"), "3 nodes", "etcd", "1.0, 1.2"),
)


def peers_section(peers: dict[str, Any]) -> str:
    """Markdown of what `python -m bench.peers` measured."""
    return HEAD.format(rounds=peers["rounds"], **peers["about"]) + "".join(
        line + "\n" for line in (*rate_lines(peers, TABLES), *ratio_lines(peers, RATIOS), *_rest(peers))
    )


def rate_lines(peers: dict[str, Any], tables: Iterable[tuple[str, dict[str, str]]]) -> Iterator[str]:
    """Tables of rates. Each has a title, and the key of the figures for each column."""
    for title, cases in tables:
        yield f"\n| {title}: rows/s, p50 / p99 ms | {' | '.join(cases)} |"
        yield "|---" * (len(cases) + 1) + "|"
        for system in peers[next(iter(cases.values()))]:
            found = [peers[case][system] for case in cases.values()]
            cells = (f"{each['rows_per_s']:,}, {each['p50_ms']:.1f} / {each['p99_ms']:.1f}" for each in found)
            yield f"| {system} | {' | '.join(cells)} |"


def ratio_lines(peers: dict[str, Any], ratios: Iterable[tuple[str, Iterable[str], str, str, str]]) -> Iterator[str]:
    """A table of ratios. Each has a name, the keys of its figures, two systems and a target."""
    yield "\n| ratio of rates, by number of clients | | to reach |\n|---|---|---|"
    for name, cases, ours, theirs, to_reach in ratios:
        found = (peers[case][ours]["rows_per_s"] / peers[case][theirs]["rows_per_s"] for case in cases)
        yield f"| {name} | {', '.join(f'{ratio:.2f}' for ratio in found)} | {to_reach} |"


def _rest(peers: dict[str, Any]) -> Iterator[str]:
    steady, day = peers["steady"], peers["day"]
    title = f"3 nodes, 4 clients write rows of many devices for {steady['seconds']:.0f} s"
    yield f"\n| {title} | | to reach |\n|---|---|---|"
    yield f"| p50 / p99, sealing included | {steady['p50_ms']:.0f} / {steady['p99_ms']:.0f} ms | 100 ms |"
    yield f"| nodes go on working behind it | {steady['background_s']} s | 2 s |"
    yield f"| memory of the largest node | {steady['memory_mb']} MB | 400 MB |"
    yield f"| first row of 1,000 new devices with 10 series each | {peers['first_request_ms']} ms | 120 ms |"
    yield "\n| a day of 100 devices x 10 fields at 10 s, ms | 1 node | to reach | while a fleet writes | QuestDB |"
    yield "|---|---|---|---|---|"
    for (name, found), to_reach in zip(day["queries_ms"].items(), (3, 10, 100), strict=True):
        busy = found["1 node, while a fleet writes"]
        yield f"| {name} | {found['1 node']} | {to_reach} | {busy} | {found['QuestDB']} |"
    yield f"| bytes a point on disk, the log included | {day['bytes_per_point']} | 5 | | |"
