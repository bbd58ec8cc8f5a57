"""The section of the figures page about Apache IoTDB (`bench.iotdb`)."""

from collections.abc import Iterator
from typing import Any

from bench.peers_page import rate_lines, ratio_lines

HEAD = """
## Beside Apache IoTDB

Made by `python -m bench.iotdb --page`, which also writes `bench/iotdb.json`. Apache IoTDB {peer} starts on an empty
folder of the same machine, and does not sync each request. Each rate is the median of {rounds} bursts of {seconds:g} s
that take turns. The requests are those of today's official clients, encoded in advance. Queries go through the official
client for Python, up to a DataFrame.

Measured {measured_at} with version {version}: {cores} cores ({machine}), CPython {python}, which adds a million
numbers in {python_ms} ms. One small append with fdatasync takes {fdatasync_us:g} microseconds. Other virtual machines
took {stolen_percent} % of the processor time.
"""

RECORDS = {"1 client": "insertRecords_1", "4 clients": "insertRecords_4"}
TABLETS = {"1 client": "insertTablet_1", "4 clients": "insertTablet_4"}
TABLES = (("`insertRecords`, 1,000 devices x 10 DOUBLE", RECORDS), ("`insertTablet`, 1,000 rows x 10 DOUBLE", TABLETS))
RATIOS = (
    ("`insertRecords`, 1 node : Apache IoTDB", RECORDS.values(), "1 node", "Apache IoTDB", "4"),
    ("`insertRecords`, 3 nodes : Apache IoTDB", RECORDS.values(), "3 nodes", "Apache IoTDB", "1.5"),
    ("`insertTablet`, 1 node : Apache IoTDB", TABLETS.values(), "1 node", "Apache IoTDB", "0.7"),
)


def iotdb_section(figures: dict[str, Any]) -> str:
    """Markdown of what `python -m bench.iotdb` measured."""
    lines = (*rate_lines(figures, TABLES), *ratio_lines(figures, RATIOS), *_queries(figures))
    return HEAD.format(**figures, **figures["about"]) + "".join(line + "\n" for line in lines)


def _queries(figures: dict[str, Any]) -> Iterator[str]:
    yield "\n| a day of 100 devices x 10 fields at 10 s, ms | 1 node | Apache IoTDB |\n|---|---|---|"
    for name, found in figures["queries_ms"].items():
        yield f"| {name} | {found['1 node']} | {found['Apache IoTDB']} |"
