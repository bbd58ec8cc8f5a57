"""`python -m bench WORKLOAD --beside SYSTEM`: measures this database and others in one run on this machine."""

import argparse
import inspect
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import psutil

from bench.about import about, stolen_percent
from bench.page import as_table, record, tables
from bench.run import Result, Run, combined
from bench.systems import BESIDE, system_of
from bench.systems.cluster import Cluster
from bench.workloads import WORKLOADS

IOTDB_ADVICE = """\
beside Apache IoTDB:
  Start IoTDB with empty data, and discard a first run of writes: it needs a minute
  to warm up. Restart it with empty data before each run of queries."""


def main(arguments: Sequence[str] | None = None) -> None:
    """Run each workload on empty servers, and print its table."""
    parser = _parser()
    options = parser.parse_args(arguments)
    if options.help:
        print(_methods_of(options.workloads) if options.workloads else parser.format_help())
        return
    if not options.workloads:
        parser.error("name a workload; --help lists them")
    if options.runs < 1:
        parser.error(f"--runs {options.runs}: give 1 or more")
    for name in options.workloads:
        if options.page and name not in tables():
            parser.error(f"--page: docs/performance.md has no table of {name}; add one, or leave the option out")
        for other in options.beside:
            kind, colon, argument = other.partition(":")
            if kind not in WORKLOADS[name].beside:
                parser.error(f"{name} cannot run beside {other}; choose from: {', '.join(WORKLOADS[name].beside)}")
            number = argument.partition("@")[0] if kind == "release" else argument
            if (kind in BESIDE) == bool(colon) or (colon and kind != "python" and not number.isdigit()):
                parser.error(f"--beside {other}: write one of {', '.join(BESIDE)}")
    for name in options.workloads:
        results = []
        for _ in range(options.runs):
            with tempfile.TemporaryDirectory(prefix="bench-", dir=options.dir) as directory:
                results.append(_measure(name, options, Path(directory)))
        result = combined(results)
        print(as_table(result))
        if options.page:
            record(name, result, is_partial=bool(options.only))


def _methods_of(names: Sequence[str]) -> str:
    """Describe the data and the method of workloads, by their docstrings."""
    return "\n\n".join(f"{name}: {inspect.getdoc(WORKLOADS[name].measure)}" for name in names)


def _parser() -> argparse.ArgumentParser:
    workloads = [f"  {name:10} {each.summary}" for name, each in WORKLOADS.items()]
    systems = [f"  {name:21} {summary}" for name, summary in BESIDE.items()]
    parser = argparse.ArgumentParser(
        prog="python -m bench",
        description=__doc__,
        epilog="\n".join(["workloads:", *workloads, "", "systems:", *systems, "", IOTDB_ADVICE]),
        formatter_class=argparse.RawDescriptionHelpFormatter,
        add_help=False,
    )
    parser.add_argument("workloads", nargs="*", choices=WORKLOADS, metavar="WORKLOAD")
    parser.add_argument("-h", "--help", action="store_true", help="show this list, or the methods of named workloads")
    parser.add_argument("--beside", action="append", default=[], metavar="SYSTEM", help="may be repeated")
    parser.add_argument("--nodes", type=int, action="append", help="size of our cluster; may be repeated")
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the amount of data (default: 1)")
    parser.add_argument("--seconds", type=float, default=4.0, help="length of each burst of writes (default: 4)")
    parser.add_argument("--runs", type=int, default=1, help="repeats each workload, and shows where the runs differ")
    parser.add_argument("--only", default="", help="of the rates and queries, only those whose names contain this")
    parser.add_argument("--seed", type=int, default=1, help="the first seed of limits and extremes (default: 1)")
    parser.add_argument("--minutes", type=float, default=0, help="extremes continues with new seeds for so long")
    parser.add_argument("--dir", type=Path, help="directory for the data; its disk is measured (default: temporary)")
    parser.add_argument("--page", action="store_true", help="write bench/results/, and the table in docs/")
    return parser


def _measure(name: str, options: argparse.Namespace, directory: Path) -> Result:
    workload, machine = WORKLOADS[name], about(directory)
    systems = [Cluster(directory / f"nodes{count}", count) for count in options.nodes or workload.nodes]
    for number, other in enumerate(options.beside):
        systems.append(system_of(other, directory / f"other{number}", workload.release_nodes))
    run = Run(systems, options.scale, options.seconds, options.only, options.seed, options.minutes)
    with ExitStack() as running:
        for system in systems:
            running.callback(system.stop)
            system.start()
        before = psutil.cpu_times()
        workload.measure(run)
    machine["stolen_percent"] = stolen_percent(before, psutil.cpu_times())
    return {"about": machine, "scale": run.scale, "seconds": run.seconds, "figures": run.figures}


if __name__ == "__main__":
    main()
