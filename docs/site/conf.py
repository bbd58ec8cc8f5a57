"""Tells Sphinx how to build the manual as a site, for `make docs`.

The pages are plain Markdown, so that they also read well in the repository. They have no directives, and the site takes
its navigation from the lists of pages in the manual's index.
"""

import re
import tomllib
from pathlib import Path

from sphinx.application import Sphinx

PROJECT = Path(__file__).resolve().parents[2]

project = "iotdb-cluster"
release = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]["version"]

extensions = ["myst_parser"]
root_doc = "docs/README"
include_patterns = ["*.md", "docs/**.md", "iotdb_cluster/examples/*.md"]
myst_heading_anchors = 4
highlight_language = "text"
smartquotes = False
# Some examples use syntax that the highlighter does not know, such as IoTDB's SQL. They are shown without colours.
# A page that the sidebar lacks is no fault of the site: a test checks that the index lists all pages of the manual.
suppress_warnings = ["misc.highlighting_failure", "toc.not_included"]

html_theme = "furo"
html_title = f"{project} {release}"
html_extra_path = ["index.html"]
html_copy_source = False
html_show_copyright = False
html_use_index = False

LINK = re.compile(r"\[(?P<text>[^]]*)\]\((?P<path>[\w./-]+)\)")
HEADING_OR_PAGE = re.compile(r"(?m)^#+ (?P<heading>.*)|\]\((?P<page>[\w./-]+)\.md\)")


def pages_by_heading(index: str) -> dict[str, list[str]]:
    """Group the pages that the index links to by the heading above the last link to each of them.

    The index begins with questions, which link to some pages, too. The complete lists follow them.
    """
    heading = ""
    headings: dict[str, str] = {}
    for match in HEADING_OR_PAGE.finditer(index):
        heading = match["heading"] or heading
        if page := match["page"]:
            headings.pop(page, None)
            headings[page] = heading
    groups: dict[str, list[str]] = {}
    for page, heading in headings.items():
        groups.setdefault(heading, []).append(page)
    return groups


def sidebar_entries(caption: str, pages: list[str]) -> str:
    return "\n".join(["\n```{toctree}", ":hidden:", ":glob:", f":caption: {caption}", *pages, "```\n"])


def add_navigation(app: Sphinx, name: str, source: list[str]) -> None:
    """Append the tables of contents that fill the sidebar to the index, and to the first page of the internals."""
    if name == root_doc:
        source[0] += "".join(sidebar_entries(*group) for group in pages_by_heading(source[0]).items())
    elif name == "docs/internals/architecture":
        source[0] += sidebar_entries("Internals", ["**"])


def unlink_directories(app: Sphinx, name: str, source: list[str]) -> None:
    """Keep only the text of each link to an existing directory, because a site cannot show a directory."""
    page_directory = (PROJECT / name).parent
    source[0] = LINK.sub(lambda link: link["text"] if (page_directory / link["path"]).is_dir() else link[0], source[0])


def setup(app: Sphinx) -> None:
    app.connect("source-read", add_navigation)
    app.connect("source-read", unlink_directories)
