"""Comments cite the docs by page and heading, and the internals pages name source files. All of these exist."""

import re
from typing import NamedTuple

import pytest

from tests.project.pages import INTERNALS, PROJECT

SOURCE_PATTERNS = ("iotdb_cluster/**/*.py", "tests/**/*.py", "bench/**/*.py", "debian/*.py", "thrift/*.thrift")

_PAGE = r"(?P<page>docs/[\w/-]+\.md)"
_HEADING = r'"(?P<heading>[A-Z][^"]*)"'
CITATION_FORMS = (re.compile(rf"{_PAGE}(?:, {_HEADING})?"), re.compile(rf"{_HEADING} in {_PAGE}"))
WITHOUT_PAGE = re.compile(r'\bdesign[:,] "[A-Z][^"]*"|"[A-Z][^"]*" (?:of|in) the design\b')

QUOTED_BY_RELEASES = {
    "analyse.md": ["Keep expired points"],
    "compatibility.md": ["Moving from IoTDB"],
    "configuration.md": ["If an address changes"],
    "corrections.md": ["Change a type", "Correct a factor", "Remove values", "Rename or move a device"],
    "deploy.md": ["Adding or replacing a machine", "If an address changes", "With systemd"],
    "failures.md": ["A full disk", "Too many series"],
    "guide/change-nodes.md": ["Replace a dead machine"],
    "import.md": ["Parquet"],
    "nodes.md": ["If a change runs out of room"],
    "operate.md": ["A full disk", "If a change runs out of room", "Too many series"],
    "pipes.md": ["A series is left out", "No loss is silent", "Other tag keys"],
    "platforms.md": ["Processors"],
    "recovery.md": [
        "A second cluster",
        "A volume that was not mounted",
        "After the loss of a majority",
        "Clones",
        "The files of an earlier node",
    ],
    "security.md": ["Switching a running cluster"],
    "sql.md": ["Long queries", "Time-weighted aggregates"],
    "thrift.md": ["The secret and TLS"],
    "upgrade.md": ["Dropping a database", "Upgrade from an older format", "Upgrade node by node"],
}
"""The headings that released messages quote. A user of an earlier release may read today's manual."""


class Citation(NamedTuple):
    page: str
    heading: str | None


def as_one_line(text):
    """A citation may continue on the next line of a docstring or a comment."""
    return re.sub(r"\n\s*(?:# |// |\* )?", " ", text)


def citations_in(text):
    return [Citation(found["page"], found["heading"]) for form in CITATION_FORMS for found in form.finditer(text)]


def headings_of(page):
    """The headings of a page, without a number before them or a remark in brackets after them."""
    return re.findall(r"(?m)^#+ (?:\d+\. )?(.*?)(?: \(.*\))?$", page.read_text())


def leads_somewhere(citation):
    page = PROJECT / citation.page
    return page.exists() and (citation.heading is None or citation.heading in headings_of(page))


@pytest.fixture(scope="module")
def texts():
    """The sources and the internals pages by their paths. This file is left out, because it has wrong examples."""
    files = [*(file for pattern in SOURCE_PATTERNS for file in PROJECT.glob(pattern)), *INTERNALS]
    return {
        str(file.relative_to(PROJECT)): as_one_line(file.read_text()) for file in files if not file.samefile(__file__)
    }


def test_each_citation_names_a_page_and_a_heading_that_exist(texts):
    cited = [(path, citation) for path, text in texts.items() if "docs/" in text for citation in citations_in(text)]
    assert {"iotdb_cluster", "tests"} <= {path.partition("/")[0] for path, citation in cited if citation.heading}
    assert [] == [(path, citation) for path, citation in cited if not leads_somewhere(citation)]


@pytest.mark.parametrize("name", QUOTED_BY_RELEASES)
def test_a_page_has_each_heading_that_a_release_quotes_or_a_link_of_that_name(name):
    page = PROJECT / "docs" / name
    links = re.findall(r"\[([^]]*)\]\(", page.read_text())
    assert set() == set(QUOTED_BY_RELEASES[name]) - {*headings_of(page), *links}


def test_no_rule_is_cited_without_its_page(texts):
    assert [] == [
        (path, found) for path, text in texts.items() if "design" in text for found in WITHOUT_PAGE.findall(text)
    ]


def test_each_source_file_that_an_internals_page_names_exists(texts):
    """A page may leave out the first directories of a path."""
    named = [(page.name, path) for page in INTERNALS for path in re.findall(r"`([\w/]+\.py)`", page.read_text())]
    sources = "".join(f"/{path}\n" for path in texts) + f"{__file__}\n"
    assert named
    assert [] == [(page, path) for page, path in named if f"/{path}\n" not in sources]


@pytest.mark.parametrize(
    "comment",
    [
        "(docs/internals/nowhere.md)",
        '(docs/internals/design.md, "Safe retries")',
        '# docs/internals/consensus.md,\n    # "Unsafe\n    # retries"',
        '"Safe retries" in docs/internals/moves.md',
    ],
)
def test_a_wrong_citation_is_found(comment):
    assert not all(map(leads_somewhere, citations_in(as_one_line(comment))))


def test_the_life_of_a_node_names_tests_that_exist():
    page = (PROJECT / "docs/internals/life-cycle.md").read_text()
    named = re.findall(r"`(test_\w+)` in \[\S+\]\(\.\./\.\./(\S+)\)", page)
    assert named
    assert [] == [name for name, file in named if f"def {name}(" not in (PROJECT / file).read_text()]
