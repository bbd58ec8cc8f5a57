"""The page for contributors fits the tree."""

import re

from tests.project.pages import PROJECT


def directories_in(parent):
    """Git leaves a directory with only `__pycache__` behind when its files are gone."""
    return {file.relative_to(parent).parts[0] for file in parent.glob("*/**/*") if file.suffix in (".py", ".json")}


def test_the_map_has_each_directory_of_tests_that_mirrors_no_package():
    first_cells = re.findall(r"(?m)^\| (`.*?`) \|", (PROJECT / "CONTRIBUTING.md").read_text())
    listed = set(re.findall(r"\w+", " ".join(first_cells)))
    assert directories_in(PROJECT / "tests") - directories_in(PROJECT / "iotdb_cluster") == listed
