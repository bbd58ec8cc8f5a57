"""The options and the output that benchmark commands share."""

import argparse
import json
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import psutil

from bench.about import about
from bench.page import write_page


def add_output_options(parser: argparse.ArgumentParser, out: str) -> None:
    """Add the options of `measure_and_write`. `out` is the default file for the figures."""
    parser.add_argument("--out", type=Path, default=Path(out))
    parser.add_argument("--page", action="store_true", help="also write them into docs/performance.md")
    parser.add_argument("--dir", type=Path, help="folder for the data; its disk is measured (default: temporary)")


def measure_and_write(options: argparse.Namespace, measure: Callable[[Path], dict[str, Any]]) -> None:
    """Call `measure` with an empty folder. Write its figures and the machine's to a file and to standard output."""
    with tempfile.TemporaryDirectory(prefix="bench-", dir=options.dir) as folder:
        results = {"about": about(Path(folder))}
        before = psutil.cpu_times()
        results |= measure(Path(folder))
        after = psutil.cpu_times()
    # On a virtual machine, other machines of the host take processor time, which makes all figures worse.
    results["about"]["stolen_percent"] = round(100 * (after.steal - before.steal) / (sum(after) - sum(before)), 1)
    text = json.dumps(results, indent=2)
    options.out.write_text(text + "\n", encoding="utf-8")
    if options.page:
        write_page(options.out.parent)
    print(text)
