"""Prints the directories whose slow tests `make check` runs: `python -m tests.affected BASE`.

A change is whatever differs from the commit at which this branch has left `BASE`, committed or not.
"""

import subprocess
import sys
from pathlib import Path

ALL = "tests"

SLOW_TESTS = {
    "iotdb_cluster/apps/backup/": "apps cli damage upgrade project sim",
    "iotdb_cluster/apps/copying/": "apps cli damage upgrade project sim",
    "iotdb_cluster/apps/disputes/": "apps cli project sim",
    "iotdb_cluster/apps/pipe/": "apps cli upgrade project sim",
    "iotdb_cluster/apps/gateway/": "apps cli nodes project sim",
    "iotdb_cluster/apps/": "apps cli nodes fuzz project",
    "iotdb_cluster/cli/": "cli apps damage demo project surface",
    "iotdb_cluster/demo/": "demo cli",
    "iotdb_cluster/sql/": "sql server nodes random_sql fuzz project",
    "iotdb_cluster/server/query/": "server storage nodes random_sql project sim",
    "iotdb_cluster/topology/": "topology models protocol cluster client server nodes apps upgrade write_cost sim",
    "iotdb_cluster/storage/": "storage cluster server nodes apps damage fuzz upgrade write_cost sim",
    "iotdb_cluster/cluster/": "cluster server nodes apps damage fuzz upgrade write_cost sim",
    "docs/": "project",
    "README.md": "project",
    "CHANGELOG.md": "project",
    "CONTRIBUTING.md": "project",
}
"""For each beginning of a path, some directories of `tests`. The first match counts, and any other path selects all."""


def directories_for(path):
    file = Path(path)
    if file.parts[0] == ALL and file.match("test_*.py"):
        return {str(Path(*file.parent.parts[:2]))}
    names = next((names for beginning, names in SLOW_TESTS.items() if path.startswith(beginning)), None)
    return {ALL} if names is None else {f"{ALL}/{name}" for name in names.split()}


def selected(paths):
    directories = set().union(*map(directories_for, paths))
    return [ALL] if ALL in directories else sorted(directories)


def git(*arguments):
    return subprocess.run(["git", *arguments], stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()


def affected_since(base):
    try:
        # A file that has moved counts at both of its paths.
        changed = git("diff", "--name-only", "--no-renames", "--merge-base", base, "--")
        new = git("ls-files", "--others", "--exclude-standard")
    except OSError, subprocess.CalledProcessError:
        sys.stderr.write(f"git cannot list the changes since {base}, so all slow tests run.\n")
        return [ALL]
    return [directory for directory in selected([*changed, *new]) if Path(directory).is_dir()]


if __name__ == "__main__":
    sys.stdout.write(" ".join(affected_since(sys.argv[1])))
