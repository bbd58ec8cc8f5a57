"""What the pages of the manual name exists."""

import re
from dataclasses import fields

import pytest

from bench.page import PAGE as PERFORMANCE_PAGE
from bench.page import as_page
from iotdb_cluster.apps.gateway.series_metrics import _SeriesCollector
from iotdb_cluster.settings import Settings
from tests.project.generated import RARE_METRICS, commands, exposition, generated_files
from tests.project.pages import GUIDE, INTERNALS, MANUAL, PROJECT, SUITES, blocks_in

PAGES = [*MANUAL, PROJECT / "CHANGELOG.md", PROJECT / "CONTRIBUTING.md", *INTERNALS, *SUITES]
REFERENCE = PROJECT / "docs" / "reference.md"
each_page = pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)

LINK = re.compile(r"\]\((?!https?://)([^)#]*)#?([^)]*)\)")
COMMAND = re.compile(r"(?m)(?:`|^ *|\$ |iotdb )iotdb-cluster ([a-z][a-z-]*)([^`#|\n]*)")
SETTING = re.compile(r"`([a-z]+(?:_[a-z]+)+_(?:ms|mb|bytes|entries|count|num|port|size))[`:]")


@pytest.mark.parametrize("pattern", [LINK, COMMAND, SETTING], ids=["links", "commands", "settings"])
def test_the_patterns_find_something_to_check(pattern):
    """A single page may have none of them, so its own test cannot tell."""
    assert sum(bool(pattern.search(page.read_text())) for page in MANUAL) > 1


def prose_of(page):
    return re.sub(r"```.*?```|`[^`\n]*`", "", page.read_text(), flags=re.DOTALL)


def linked_from(page):
    return {page.parent / target for target, anchor in LINK.findall(prose_of(page)) if not anchor}


def test_the_readme_lists_the_guide():
    assert GUIDE
    assert set() == set(GUIDE) - linked_from(PROJECT / "README.md")


def test_the_index_lists_every_page():
    pages = {page for page in MANUAL if page.name != "README.md"}
    assert set() == pages - linked_from(PROJECT / "docs" / "README.md")


@pytest.fixture(scope="module")
def metrics(tmp_path_factory):
    return exposition(tmp_path_factory.mktemp("nodes"))


def test_generated_files_are_current(metrics):
    for file, content in generated_files(metrics).items():
        assert content == file.read_text(), "run `make fix`"


def test_the_reference_has_every_metric_that_a_node_reports_or_a_page_names(metrics):
    listed = set(re.findall(r"(?m)^\| `((?:iotdb|process)_\w+)", REFERENCE.read_text()))
    reported = {name for name in re.findall(r"(?m)^# TYPE (\w+)", metrics) if not name.endswith("_created")}
    named = {name for page in MANUAL for name in re.findall(r"`(iotdb_\w+)[`{]", page.read_text())}
    assert listed == reported | RARE_METRICS.keys()
    # The page on alarms is the reference of `/metrics/series`.
    of_series = {metric.name for metric in _SeriesCollector([], {}).collect()}
    assert set() == named - listed - of_series - {"iotdb_cluster"}


@pytest.mark.parametrize("name", commands())
def test_every_argument_and_option_has_a_meaning(name):
    """The page of commands shows these texts, and a test above checks that it is current."""
    shown = [parameter for parameter in commands()[name].params if not parameter.hidden]
    assert [] == [parameter.name for parameter in shown if not parameter.help]


def test_the_performance_page_shows_the_recorded_figures():
    assert as_page() == PERFORMANCE_PAGE.read_text()


@each_page
def test_links_lead_somewhere(page):
    for target, anchor in LINK.findall(prose_of(page)):
        file = page.parent / target if target else page
        assert file.exists(), target
        if anchor:
            headings = re.findall(r"(?m)^#+ (.*)", file.read_text())
            assert anchor in [re.sub(r"[^\w -]", "", each).lower().replace(" ", "-") for each in headings], target


@pytest.mark.parametrize("page", MANUAL, ids=lambda page: page.name)
def test_semicolons_separate_the_statements_of_a_block(page):
    """Without them, `iotdb-cluster sql` takes a block on its standard input for one statement."""
    blocks = [each for each in blocks_in(page.read_text()) if each.language == "sql"]
    scripts = [each.code.splitlines() for each in blocks if not {"skip", "postgres"} & set(each.options)]
    assert [] == [line for lines in scripts if len(lines) > 1 for line in lines if not line.endswith(";")]


def test_make_targets_exist():
    targets = set(re.findall(r"(?m)^([a-z-]+):", (PROJECT / "Makefile").read_text()))
    named = {name for page in PAGES for name in re.findall(r"(?m)(?:`|^)make ([a-z][a-z-]*)", page.read_text())}
    assert "test" in named
    assert set() == named - targets


@each_page
def test_commands_and_their_options_exist(page):
    known = commands()
    for name, rest in COMMAND.findall(page.read_text()):
        assert name in known, name
        options = {flag for each in known[name].params for flag in (*each.opts, *each.secondary_opts)}
        assert set(re.findall(r" (--?[a-zA-Z][\w-]*)", re.sub(r'".*?"', "", rest))) <= options | {"--help"}, rest


@pytest.mark.parametrize(
    "page", [page for page in MANUAL if not page.name.startswith(("reference", "sql"))], ids=lambda page: page.name
)
def test_settings_exist(page):
    named = SETTING.findall(page.read_text())
    assert set(named) <= {item.name for item in fields(Settings)}
