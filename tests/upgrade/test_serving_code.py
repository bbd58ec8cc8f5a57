"""Serving code knows only the formats from the minimum on (docs/internals/formats.md, "The minimum format")."""

import re
from pathlib import Path

from iotdb_cluster.types.formats import MINIMUM_FORMAT

PACKAGE = Path(__file__).resolve().parents[2] / "iotdb_cluster"
SOURCES = {path.relative_to(PACKAGE).as_posix(): path.read_text() for path in PACKAGE.rglob("*.py")}


def test_the_old_forms_of_calls_are_deleted_when_the_minimum_rises():
    marks = {
        (path, int(number))
        for path, text in SOURCES.items()
        for number in re.findall(r"Delete when the minimum format is (\d+)", " ".join(text.replace("#", "").split()))
    }
    assert set() == {(path, number) for path, number in marks if number <= MINIMUM_FORMAT}
