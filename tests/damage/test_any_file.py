"""Any one damaged file of a stopped single node costs only what it alone held (docs/guarantees.md, "Damaged files")."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from tests.damage.advice import brought_back
from tests.damage.faults import SECTOR_BYTES, cut, flip, remove, zero_sector
from tests.damage.history import DATABASES, History, files_of, points_of, stopped_node
from tests.nodes.rig import RunningNode

pytestmark = pytest.mark.slow


def check_fault(history: History, name: str, fault, place: float) -> None:
    for directory in ("damaged", "rescued"):
        shutil.rmtree(directory, ignore_errors=True)
    copy = shutil.copytree(history.node.directory, Path("damaged").resolve())
    fault(copy / name, place)
    with brought_back(RunningNode(replace(history.node.settings, data_dir=str(copy)))) as said:
        points = points_of(history.server)

    assert set() == points.items() - history.written, "these values were never written"
    lost = history.points.items() - points.items()
    only_there = history.values_in(name) - (set() if name.endswith(".parquet") else history.flushed_values())
    assert set() == {point for point in lost if point[1] not in only_there}, f"other files had these values: {said}"
    if fault is flip and name.endswith(".log"):
        assert len(lost) <= 2, "a flipped bit costs more than one write"
    if said is None and is_cut_at_the_end(history, name, fault, place):
        return
    for (series, _), _ in lost | (points.items() - history.points.items()):
        (database,) = (each for each in DATABASES if series.startswith(each))
        remarks = [line for line in (said or "").splitlines() if database in line and "may return" in line]
        assert remarks, f"{series} has changed without a word: {said}"


def is_cut_at_the_end(history: History, name: str, fault, place: float) -> bool:
    """Such damage looks like a write that a power cut has torn."""
    newest = max(history.node.directory.glob("raft/*.log"))
    is_near_end = (1 - place) * newest.stat().st_size < 2 * SECTOR_BYTES
    return name == f"raft/{newest.name}" and (fault is cut or (fault is zero_sector and is_near_end))


def check_every_file(history: History, faults) -> None:
    for name in files_of(history.node.directory):
        for fault in faults:
            place = history.random.random()
            try:
                check_fault(history, name, fault, place)
            except Exception as error:
                error.add_note(f"after {fault.__name__} of {name} at {place}")
                raise


@pytest.mark.parametrize("fault", [flip, *(pytest.param(fault, marks=pytest.mark.long) for fault in (remove, cut))])
def test_one_damaged_file_costs_only_what_it_alone_held(tmp_path, fault):
    history = stopped_node(tmp_path, seed=2)
    assert "raft/meta-snapshot" in files_of(history.node.directory)
    check_every_file(history, [fault])


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3, 15))
def test_other_histories(tmp_path, seed):
    check_every_file(stopped_node(tmp_path, seed), [flip, cut, remove, zero_sector])
