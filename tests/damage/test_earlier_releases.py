"""The rescue on directories that earlier releases have written, with moves, spread databases and all types."""

import shutil
from pathlib import Path

import pytest

from tests.apps.backup.conftest import Server, command
from tests.damage.faults import flip
from tests.nodes.rig import one_node
from tests.upgrade.opened import files_of

pytestmark = pytest.mark.long


def rescued_counts(fixture: str, pattern: str) -> dict[str, int]:
    """Damage the files of a kind on all nodes, and restore their rescue. Returns the points of each series."""
    for directory in ("nodes", "rescued", "new"):
        shutil.rmtree(directory, ignore_errors=True)
    for name, data in files_of(fixture).items():
        Path("nodes", name).parent.mkdir(parents=True, exist_ok=True)
        Path("nodes", name).write_bytes(data)
    for path in Path("nodes").glob(f"*/{pattern}"):
        flip(path, 0)
    directories = sorted(path for path in Path("nodes").iterdir() if path.is_dir())
    done = command("backup", "rescued", *(word for directory in directories for word in ("--from-dir", directory)))
    assert "generation 1" in done.out, done.err
    with one_node(Path("new").resolve()) as node:
        server = Server(node.client_address)
        server.run("restore", "rescued", "--without-ttl")
        with server.session() as session:
            counts = session.query("SELECT count(*) FROM root.**")
            return dict(zip(counts.columns, *counts, strict=True))


@pytest.mark.parametrize("kind", ["one-files-killed", "four-moving-killed"])
@pytest.mark.parametrize("format_number", [2, 4, 6])
def test_no_series_loses_a_point_with_a_file_that_holds_none(format_number, kind):
    fixture = f"format{format_number}-{kind}"
    undamaged = rescued_counts(fixture, "nothing")
    assert sum(undamaged.values())
    for pattern in ("identity", "raft/meta-snapshot", "raft/*.log", "data/*/manifest", "data/*/schema-*"):
        counts = rescued_counts(fixture, pattern)
        assert {} == {series: count for series, count in undamaged.items() if counts.get(series, 0) < count}, pattern
