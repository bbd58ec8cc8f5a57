"""Runs mutmut on one file: `make mutants FILE=iotdb_cluster/storage/timeseries/pins.py [TESTS=...]`.

It lists the changes of that file that no quick test notices. Without TESTS, it runs the tests of the file's package.
mutmut reads its settings from the working directory, so it runs in a copy of the project.
"""

import json
import shutil
import subprocess
import sys
from pathlib import Path

from tests.project.pages import PROJECT

COPY = PROJECT / "build" / "mutants"
NEEDED = ("iotdb_cluster", "tests", "thrift")


def tests_of(file: Path) -> Path:
    """The closest directory of tests with the path of a package that contains the file."""
    return next(Path("tests", *each.parts[1:]) for each in file.parents if Path("tests", *each.parts[1:]).is_dir())


def prepare(file: Path, tests: list[str]) -> None:
    shutil.rmtree(COPY, ignore_errors=True)
    for name in NEEDED:
        shutil.copytree(PROJECT / name, COPY / name, ignore=shutil.ignore_patterns("__pycache__"))
    settings = {
        "source_paths": [str(file)],
        "also_copy": NEEDED,
        "pytest_add_cli_args": ["-m", "not slow and not process and not long", "-p", "no:xdist"],
        "pytest_add_cli_args_test_selection": tests,
    }
    lines = [f"{name} = {json.dumps(value)}\n" for name, value in settings.items()]
    (COPY / "pyproject.toml").write_text(
        (PROJECT / "pyproject.toml").read_text() + "\n[tool.mutmut]\n" + "".join(lines)
    )


def mutmut(*arguments: str) -> str:
    command = [Path(sys.executable).with_name("mutmut"), *arguments]
    done = subprocess.run(command, cwd=COPY, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(done.stdout[-4_000:] + done.stderr)
    return done.stdout


def main(name: str = "", *tests: str) -> None:
    file = Path(name)
    if file.parts[:1] != ("iotdb_cluster",) or not file.is_file():
        sys.exit(f"FILE must be a file below iotdb_cluster/, not {name!r}")
    prepare(file, list(tests) or [str(tests_of(file))])
    sys.stdout.write(f"Testing the mutants of {file}. That takes minutes.\n")
    mutmut("run")
    results = [line.strip().partition(": ") for line in mutmut("results", "--all", "true").splitlines() if line.strip()]
    missed = [mutant for mutant, _, result in results if result in ("survived", "no tests")]
    for mutant in missed:
        sys.stdout.write(mutmut("show", mutant))
    sys.stdout.write(f"The tests missed {len(missed)} of {len(results)} mutants.\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
