"""Serving code knows only the formats from the minimum on (docs/internals/formats.md, "The minimum format")."""

import re
from pathlib import Path

from iotdb_cluster.types.formats import MINIMUM_FORMAT, Feature

PACKAGE = Path(__file__).resolve().parents[2] / "iotdb_cluster"
SOURCES = {path.relative_to(PACKAGE).as_posix(): path.read_text() for path in PACKAGE.rglob("*.py")}

READERS = {
    "apps/backup/rescue/directory.py": "checks the names in a directory of format 1",
    "apps/backup/stopped_databases.py": "replays the logs of stopped nodes",
    "cli/check.py": "checks the names in a directory of format 1",
    "cluster/controllers/drop_leftovers.py": "finds what a DROP of format 4 has left",
    "cluster/metagroup/pipes/steps.py": "tells `MetaState` the format that a logged step needs",
    "cluster/metagroup/snapshot.py": "reads and writes the stored number",
    "cluster/metagroup/state.py": "gives each entry the effect that it had for its writer",
    "server/node/directory.py": "checks the names in a directory of format 1",
    "storage/logstore/identity.py": "reads and writes the stored number",
    "storage/timeseries/parquet/manifest.py": "reads and writes the stored number",
    "types/entries.py": "lists the first format of each kind of entry",
    "types/formats.py": "defines the formats",
}
"""The modules that read stored data of older formats, with what they need them for."""

GREETERS = {
    "health/survey.py",
    "protocol/rpc/nodes.py",
    "types/introduction.py",
    "types/status/report.py",
}
"""These read the `hello` and the report of an outdated node, so that it can be told to upgrade."""

OLD_FEATURES = {feature.name for feature in Feature if feature.first_format <= MINIMUM_FORMAT}


def old_names_in(text):
    features = OLD_FEATURES.intersection(re.findall(r"\bFeature\.(\w+)", text))
    numbers = {int(number) for number in re.findall(r"\bFORMAT_(\d+)\b", text)}
    return features | {f"FORMAT_{number}" for number in numbers if number <= MINIMUM_FORMAT}


def test_only_the_readers_of_stored_data_name_a_format_up_to_the_minimum():
    assert READERS.keys() | GREETERS == {path for path, text in SOURCES.items() if old_names_in(text)}


def test_a_feature_up_to_the_minimum_has_a_name_only_while_a_reader_needs_it():
    assert set() == OLD_FEATURES.difference(*(old_names_in(SOURCES[path]) for path in READERS))


def test_the_old_forms_of_calls_are_deleted_when_the_minimum_rises():
    marks = {
        (path, int(number))
        for path, text in SOURCES.items()
        for number in re.findall(r"Delete when the minimum format is (\d+)", " ".join(text.replace("#", "").split()))
    }
    assert set() == {(path, number) for path, number in marks if number <= MINIMUM_FORMAT}
