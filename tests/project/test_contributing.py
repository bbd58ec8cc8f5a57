"""The pages for contributors fit the tree."""

import re

from tests.project.pages import PROJECT


def directories_in(parent):
    """Git leaves a directory with only `__pycache__` behind when its files are gone."""
    return {file.relative_to(parent).parts[0] for file in parent.glob("*/**/*") if file.suffix in (".py", ".json")}


def test_the_map_has_each_directory_of_tests_that_mirrors_no_package():
    first_cells = re.findall(r"(?m)^\| (`.*?`) \|", (PROJECT / "CONTRIBUTING.md").read_text())
    listed = set(re.findall(r"\w+", " ".join(first_cells)))
    assert directories_in(PROJECT / "tests") - directories_in(PROJECT / "iotdb_cluster") == listed


def test_the_map_of_the_architecture_lists_the_package_and_its_groups():
    page = (PROJECT / "docs/internals/architecture.md").read_text()
    drawing = page.partition("## The map")[2].split("```")[1].removeprefix("text")
    entries = dict(re.findall(r"(?m)^([\w.]+).*\n((?: .*\n)*)", drawing))
    package = PROJECT / "iotdb_cluster"
    files = {file.name for pattern in ("*.py", "py.typed") for file in package.glob(pattern)}
    assert directories_in(package) | files == set(entries)
    for group in ("apps", "server", "cluster", "protocol", "storage"):
        assert directories_in(package / group) == set(re.findall(r"(?m)^  (\w+)/", entries[group]))
