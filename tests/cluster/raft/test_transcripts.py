"""The transcripts still read as they were written down."""

from pathlib import Path

import pytest

from tests.cluster.raft.transcript import DIRECTORY, Transcript


@pytest.mark.parametrize("path", sorted(DIRECTORY.glob("*.txt")), ids=lambda path: path.stem)
def test_a_transcript_runs_as_it_reads(path: Path) -> None:
    assert path.read_text() == Transcript().run(path.read_text())
