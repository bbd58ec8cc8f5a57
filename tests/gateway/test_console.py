"""The web console in a real browser: a first visit, a file, a wrong password, and a node that is lost."""

import re
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from time import time_ns
from typing import Any
from zoneinfo import ZoneInfo

import pyarrow as pa
import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

from iotdb_cluster.client.session import Session
from iotdb_cluster.files.time_text import TimeReader
from tests.gateway.rig import Http, gateway
from tests.nodes.rig import new_nodes, one_node, running

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
QUIET = ["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--disable-sync"]

pytestmark = [pytest.mark.process, pytest.mark.skipif(CHROMIUM is None, reason="needs chromium on the PATH")]


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with sync_playwright() as playwright:
        started = playwright.chromium.launch(executable_path=CHROMIUM, args=QUIET)
        yield started
        started.close()


@pytest.fixture
def visit(browser: Browser) -> Iterator[Callable[..., Page]]:
    """Opens pages in contexts of their own; no script of them may fail."""
    errors: list[str] = []

    def opened(http: Http, path: str = "/", **options: Any) -> Page:
        context = browser.new_context(**options)
        page = context.new_page()
        page.set_default_timeout(20_000)
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.goto(http.url + path)
        return page

    yield opened
    for context in browser.contexts:
        context.close()
    assert [] == errors


@pytest.fixture(scope="module")
def machine(session: Session, new_name: Callable[[], str]) -> str:
    """A device with an hour of seconds, and names that look like HTML."""
    device = f"root.{new_name()}.press"
    times = [1_700_000_000_000 + 1_000 * second for second in range(3_600)]
    session.insert_tablet(device, ["temperature"], ["DOUBLE"], times, [[20 + at % 60 / 10 for at in range(3_600)]])
    session.insert_row(device, times[-1], ["<img src=x onerror=alert(1)>"], ["<script>alert(2)</script>"])
    return device


def show(page: Page, machine: str, series: str) -> None:
    """Find a series of the machine in the tree, and choose it."""
    page.get_by_label("Find a series").fill(f"{machine.removeprefix('root.')}.")
    page.get_by_role("treeitem", name=re.compile(f"^{series}")).click()


def test_a_first_visit_shows_a_chart_without_a_login(visit: Callable[..., Page], http: Http, machine: str) -> None:
    page = visit(http)
    expect(page.locator(".legend tbody tr")).to_have_count(1)
    expect(page.locator(".plot canvas")).to_be_visible()
    expect(page.locator(".health")).to_have_text("healthy")


def test_zooming_in_loads_finer_points(visit: Callable[..., Page], http: Http, machine: str) -> None:
    page = visit(http)
    page.get_by_role("button", name="Remove").click()
    show(page, machine, "temperature")
    page.get_by_role("button", name="All").click()
    expect(page.locator(".chart.busy")).to_have_count(0)
    points = page.locator(".legend tbody .number").first
    expect(points).to_have_text("3600")
    asked: list[str] = []
    page.on("request", lambda request: asked.append(request.post_data or ""))
    chart = page.locator(".u-over").bounding_box()
    assert chart is not None
    page.mouse.move(chart["x"] + 100, chart["y"] + 50)
    page.mouse.down()
    page.mouse.move(chart["x"] + 150, chart["y"] + 60, steps=3)
    page.mouse.up()
    expect(points).not_to_have_text("3600")
    expect(page.locator(".chart.busy")).to_have_count(0)
    assert any("SELECT" in each and "GROUP BY" not in each and "count" not in each for each in asked)


def test_a_range_can_be_selected_while_the_chart_follows_new_points(
    visit: Callable[..., Page], http: Http, session: Session, database: str
) -> None:
    times = [time_ns() // 1_000_000 - 60_000 * at for at in range(30)]
    session.insert_tablet(f"root.{database}.live", ["level"], ["DOUBLE"], times, [[1.5] * 30])
    page = visit(http)
    page.get_by_role("button", name="Remove").click()
    show(page, f"root.{database}", "level")
    expect(page.locator(".chart.busy")).to_have_count(0)
    followed = page.locator(".chart [aria-pressed=true]")
    expect(followed).to_have_count(1)
    chart = page.locator(".u-over").bounding_box()
    assert chart is not None
    page.mouse.move(chart["x"] + 100, chart["y"] + 50)
    page.mouse.down()
    page.mouse.move(chart["x"] + 150, chart["y"] + 60, steps=3)
    with page.expect_response(lambda response: "level" in (response.request.post_data or "")):
        pass
    expect(page.locator(".chart.busy")).to_have_count(0)
    expect(page.locator(".u-select")).to_have_css("width", "50px")
    page.mouse.up()
    expect(followed).to_have_count(0)


def test_statements(visit: Callable[..., Page], http: Http, machine: str) -> None:
    page = visit(http, "/#sql")
    editor = page.get_by_label("SQL", exact=True)
    editor.fill("SELECT avg(temp")
    editor.fill("")
    editor.press_sequentially(f"SELECT avg(temperature) FROM {machine[:-2]}")
    expect(page.get_by_role("option", name="press", exact=True)).to_be_visible()
    editor.press("Tab")
    expect(editor).to_have_value(f"SELECT avg(temperature) FROM {machine}")
    editor.press("Control+Enter")
    expect(page.locator(".answer td")).to_have_text("22.95")
    editor.fill("SELECT avg( FROM root")
    page.get_by_role("button", name="Run").click()
    expect(page.get_by_role("status")).to_contain_text("line 1, column 13")


def test_large_integers_are_not_rounded(
    visit: Callable[..., Page], http: Http, session: Session, database: str
) -> None:
    device, times = f"root.{database}.counter", [1_700_000_000_000, 1_700_000_001_000]
    session.insert_tablet(
        device, ["ticks", "note"], ["INT64", "TEXT"], times, [[2**53 + 1, -(2**63)], ['"9007199254740993,', "x\\"]]
    )
    page = visit(http, "/#sql")
    page.get_by_label("SQL", exact=True).fill(f"SELECT ticks, note FROM {device}")
    page.get_by_role("button", name="Run").click()
    expect(page.locator(".answer td.number")).to_have_text(["9007199254740993", "-9223372036854775808"])
    expect(page.locator(".answer td:last-child")).to_have_text(['"9007199254740993,', "x\\"])
    page.get_by_role("button", name="Chart").click()
    page.locator(".u-over").hover()
    either = re.compile("^(9,007,199,254,740,993|-9,223,372,036,854,775,808)$")
    expect(page.locator(".tip strong")).to_have_text(either)
    page.get_by_role("link", name="Data").click()
    page.get_by_role("button", name="Remove").click()
    show(page, device, "ticks")
    expect(page.locator(".legend").get_by_title("9007199254740993")).to_have_text("9,007,199,254,740,993")
    expect(page.get_by_role("treeitem", name=re.compile("^ticks"))).to_contain_text("-9,223,372,036,854,775,808")


def test_values_are_shown_with_all_digits(
    visit: Callable[..., Page], http: Http, session: Session, database: str
) -> None:
    session.insert_row(f"root.{database}.gauge", 1_700_000_000_000, ["pressure"], [101_325.4])
    page = visit(http, "/#sql")
    page.get_by_label("SQL", exact=True).fill(f"SELECT pressure FROM root.{database}.gauge")
    page.get_by_role("button", name="Run").click()
    expect(page.locator(".answer td.number")).to_have_text("101325.4")
    page.get_by_role("link", name="Data").click()
    page.get_by_role("button", name="Remove").click()
    show(page, f"root.{database}", "pressure")
    expect(page.locator(".legend").get_by_title("101325.4")).to_have_text(["101330"] * 3)


def test_names_and_values_that_look_like_html_are_text(visit: Callable[..., Page], http: Http, machine: str) -> None:
    page = visit(http, "/#sql")
    dialogs: list[str] = []
    page.on("dialog", lambda dialog: dialogs.append(dialog.message))
    page.get_by_label("SQL", exact=True).fill(f"SELECT * FROM {machine} WHERE time >= 1700003599000")
    page.get_by_role("button", name="Run").click()
    expect(page.locator(".answer")).to_contain_text("<script>alert(2)</script>")
    expect(page.locator(".answer")).to_contain_text("<img src=x onerror=alert(1)>")
    page.get_by_role("link", name="Data").click()
    page.get_by_label("Find a series").fill("img src")
    expect(page.locator(".tree")).to_contain_text("<img src=x onerror=alert(1)>")
    assert (0, []) == (page.locator("img[src=x]").count(), dialogs)


def test_a_file_is_imported(
    visit: Callable[..., Page], http: Http, session: Session, database: str, tmp_path: Path
) -> None:
    file = tmp_path / "oven.csv"
    rows = "".join(f"2024-03-04 08:{minute:02}:00;{minute},5;on\n" for minute in range(60))
    file.write_text(f"Time;temperature (°C);state\n{rows}never;1;off\n", encoding="utf-8")
    page = visit(http, "/#import", timezone_id="Europe/Berlin")
    page.locator("input[type=file]").set_input_files(file)
    page.get_by_label("Device").fill(f"root.{database}.oven")
    page.get_by_role("button", name="Import", exact=True).click()
    expect(page.get_by_role("status")).to_contain_text(
        "60 rows imported; 1 had no readable time or value. Row 62: 'never' is not a time, such as 2024-02-01 10:00"
    )
    first, *_ = session.query(f"SELECT `temperature (°C)`, state FROM root.{database}.oven")
    assert (1_709_535_600_000, 0.5, "on") == first


@pytest.mark.parametrize("day_first", [True, False])
def test_times_in_files_are_read_as_by_the_command_import(
    visit: Callable[..., Page], http: Http, day_first: bool
) -> None:
    texts = [
        *("2/13/2024 3:05 PM", "13/02/2024 15:05", "3/4/2024 12:30 am", "2024/02/13 15:05", "13.2.2024 9:05"),
        *("2024-02-13", "2024-02-13T15:05:07.123456+05:30", "2024-02-13 15-08", "2024-07-01 24:00", "2024-07-01 24:01"),
        *("13.02.24", "31.04.2024", "2024-13-01", "13-02/2024", "2024-02-13T15:05Z", "never", ""),
    ]
    times, bad = TimeReader(ZoneInfo("Europe/Berlin"), day_first=day_first).read(pa.array(texts))
    found = visit(http, "/icon.svg", timezone_id="Europe/Berlin").evaluate(
        "([texts, dayFirst]) => import('/import.js').then(({ timeOf }) =>"
        " texts.map((text) => timeOf(text, dayFirst)).map((time) => (Number.isNaN(time) ? null : time)))",
        [texts, day_first],
    )
    expected = [None if is_bad else int(time) for time, is_bad in zip(times, bad, strict=True)]
    assert dict(zip(texts, expected, strict=True)) == dict(zip(texts, found, strict=True))


def test_later_rows_of_a_file_show_whether_the_day_comes_first(
    visit: Callable[..., Page], http: Http, session: Session, database: str, tmp_path: Path
) -> None:
    file = tmp_path / "press.csv"
    file.write_text('Time,load,parts\n3/4/2024 10:00,1.5,"1,234"\n')
    page = visit(http, "/#import", timezone_id="UTC")
    page.locator("input[type=file]").set_input_files(file)
    page.get_by_role("button", name="Import", exact=True).click()
    expect(page.get_by_role("status")).to_contain_text("'3/4/2024 10:00' does not say whether the day or the month")
    file.write_text('Time,load,parts\n3/4/2024 10:00,1.5,"1,234"\n13/4/2024 10:00,2.5,"1,235"\n')
    page.locator("input[type=file]").set_input_files([])
    page.locator("input[type=file]").set_input_files(file)
    page.get_by_label("Device").fill(f"root.{database}.press")
    page.get_by_role("button", name="Import", exact=True).click()
    expect(page.get_by_role("status")).to_contain_text("2 rows imported")
    # With three digits behind it, a comma may separate thousands.
    assert [(1_712_138_400_000, 1.5, "1,234"), (1_713_002_400_000, 2.5, "1,235")] == list(
        session.query(f"SELECT load, parts FROM root.{database}.press")
    )


def test_expired_rows_of_a_file_are_counted_and_left_out(
    visit: Callable[..., Page], http: Http, session: Session, database: str, tmp_path: Path
) -> None:
    session.execute(f"SET STORAGE GROUP TO root.{database}")
    session.execute(f"SET TTL TO root.{database} 86400000")
    now = time_ns() // 1_000_000
    file = tmp_path / "old.csv"
    file.write_text(f"time,level,unused\n1700000000000,1,\n1700000001000,2,7\n{now - 1},3,\n{now},4,\n")
    page = visit(http, "/#import")
    page.locator("input[type=file]").set_input_files(file)
    page.get_by_label("Device").fill(f"root.{database}.tank")
    page.get_by_role("button", name="Import", exact=True).click()
    status = page.get_by_role("status")
    expect(status).to_contain_text(f"2 rows imported. Rows not written: 2. root.{database} keeps points for 1 day only")
    assert [(now - 1, 3.0), (now, 4.0)] == list(session.query(f"SELECT level FROM root.{database}.tank"))
    page.get_by_role("link", name="Look at them").click()
    expect(page.locator(".legend tbody .name")).to_contain_text(["level"])


def test_a_file_from_excel_keeps_its_umlauts(
    visit: Callable[..., Page], http: Http, session: Session, database: str, tmp_path: Path
) -> None:
    file = tmp_path / "tank.csv"
    file.write_text("Zeit;Öl (°C);Schicht\n27.10.2024 08:00;61,5;früh\n", encoding="utf-16")
    page = visit(http, "/#import")
    page.locator("input[type=file]").set_input_files(file)
    expect(page.get_by_role("alert")).to_contain_text("is not UTF-8")
    file.write_text("Zeit;Öl (°C);Schicht\n27.10.2024 08:00;61,5;früh\n", encoding="cp1252")
    with page.expect_file_chooser() as chooser:  # A browser tells nothing when the same file is chosen twice.
        page.get_by_role("button", name="Drop a CSV file here").click()
    chooser.value.set_files(file)
    page.get_by_label("Device").fill(f"root.{database}.tank")
    page.get_by_role("button", name="Import", exact=True).click()
    expect(page.get_by_role("status")).to_contain_text("imported")
    assert [(61.5, "früh")] == [
        row[1:] for row in session.query(f"SELECT `Öl (°C)`, Schicht FROM root.{database}.tank")
    ]


def test_an_hour_that_comes_twice_is_two_hours_in_a_file_that_goes_forward(
    visit: Callable[..., Page], http: Http, session: Session, database: str, tmp_path: Path
) -> None:
    clocks = ["01:30", "02:00", "02:30", "02:00", "02:30", "03:00"]
    file = tmp_path / "night.csv"
    rows = "".join(f"27.10.2024 {clock};;{at},5\n" for at, clock in enumerate(clocks))
    file.write_text(f"Zeit;leer;Strom (A)\n{rows}")
    page = visit(http, "/#import", timezone_id="Europe/Berlin")
    page.locator("input[type=file]").set_input_files(file)
    page.get_by_label("Device").fill(f"root.{database}.night")
    page.get_by_role("button", name="Import", exact=True).click()
    expect(page.get_by_role("status")).to_contain_text("6 rows imported")
    begin = 1_729_985_400_000  # 01:30 in Berlin
    assert [(begin + 1_800_000 * at, at + 0.5) for at in range(6)] == list(
        session.query(f"SELECT `Strom (A)` FROM root.{database}.night")
    )
    page.get_by_role("link", name="Look at them").click()
    expect(page.locator(".legend tbody tr")).to_contain_text(["Strom (A)"])
    expect(page.locator(".legend tbody .number").first).to_have_text("6")


def test_a_series_is_shown_where_it_has_points_until_somebody_chooses_a_range(
    visit: Callable[..., Page], http: Http, session: Session, machine: str, database: str
) -> None:
    for time in (1_500_000_000_000, 1_800_000_000_000):  # on both sides of the machine's hour
        session.insert_row(f"root.{database}.old", time, ["level"], [1.5])
    page = visit(http)
    page.get_by_role("button", name="Remove").click()
    show(page, machine, "temperature")
    show(page, f"root.{database}", "level")
    points = page.locator(".legend tbody td.number:nth-child(3)")
    expect(points).to_have_text(["0", "1"])
    page.get_by_role("button", name="Remove level").click()
    page.get_by_role("button", name="All").click()
    expect(points).to_have_text(["3600"])
    show(page, f"root.{database}", "level")
    expect(points).to_have_text(["3600", "0"])
    page.get_by_role("button", name="Remove temperature").click()
    expect(page.get_by_role("alert")).to_contain_text("no points in this range")


def test_times_below_the_chart_have_names_of_months_and_24_hours(
    visit: Callable[..., Page], http: Http, machine: str
) -> None:
    page = visit(http, timezone_id="UTC")
    page.get_by_role("button", name="Remove").click()
    page.evaluate(
        "() => { const fill = CanvasRenderingContext2D.prototype.fillText;"
        " CanvasRenderingContext2D.prototype.fillText = function (text, ...more)"
        " { document.documentElement.dataset.drawn += ` ${text}`; return fill.call(this, text, ...more); }; }"
    )
    show(page, machine, "temperature")
    page.get_by_role("button", name="All").click()
    expect(page.locator("html")).to_have_attribute("data-drawn", re.compile(r" 22:15 14 Nov 2023 22:20 "))


def test_times_are_right_in_a_cluster_that_counts_in_nanoseconds(visit: Callable[..., Page], tmp_path: Path) -> None:
    file = tmp_path / "fine.csv"
    file.write_text("time,s\n2024-03-04T08:00:00.123Z,1.5\n1709539210123456789,2.5\n")
    with (
        one_node(tmp_path, timestamp_precision="ns") as node,
        gateway([node.client_address]) as http,
        Session([node.client_address]) as session,
    ):
        page = visit(http, "/#import", timezone_id="UTC")
        page.locator("input[type=file]").set_input_files(file)
        page.get_by_label("Device").fill("root.fine.d")
        page.get_by_role("button", name="Import", exact=True).click()
        expect(page.get_by_role("status")).to_contain_text("2 rows imported")
        assert [1_709_539_200_123_000_000, 1_709_539_210_123_000_000] == [
            time for time, _ in session.query("SELECT s FROM root.fine.d")
        ]
        page.get_by_role("link", name="Data").click()
        expect(page.locator(".legend tbody .number").first).to_have_text("2")
        page.get_by_role("link", name="SQL").click()
        page.get_by_label("SQL", exact=True).fill("SELECT s FROM root.fine.d")
        page.get_by_role("button", name="Run").click()
        expect(page.locator(".answer td.time").first).to_have_text("2024-03-04 08:00:00.123")


def test_times_in_nanoseconds_are_shown_with_all_digits(visit: Callable[..., Page], tmp_path: Path) -> None:
    with (
        one_node(tmp_path, timestamp_precision="ns") as node,
        gateway([node.client_address]) as http,
        Session([node.client_address]) as session,
    ):
        session.insert_row("root.fine.d", 1_709_539_200_123_456_789, ["s"], [1.5])
        page = visit(http, timezone_id="UTC")
        expect(page.get_by_title("2024-03-04 08:00:00.123456789")).to_have_text("1.5")
        page.locator(".chart .u-over").hover()
        expect(page.locator(".tip b")).to_have_text("2024-03-04 08:00:00.123456789")
        for time in (-1, 0, 1_000):
            session.insert_row("root.fine.d", time, ["s"], [2.5])
        page.get_by_role("link", name="SQL").click()
        page.get_by_label("SQL", exact=True).fill("SELECT s FROM root.fine.d")
        page.get_by_role("button", name="Run").click()
        expect(page.locator(".answer td.time")).to_have_text(
            [
                "1969-12-31 23:59:59.999999999",
                "1970-01-01 00:00:00",
                "1970-01-01 00:00:00.000001",
                "2024-03-04 08:00:00.123456789",
            ]
        )


def test_a_wrong_password_is_asked_for_again(visit: Callable[..., Page], http: Http, session: Session) -> None:
    session.execute("CREATE USER anna 'better secret'")
    page = visit(http)
    page.get_by_role("button", name="Log out").click()
    page.get_by_label("User").fill("anna")
    page.get_by_label("Password").fill("wrong")
    page.get_by_role("button", name="Log in").click()
    expect(page.get_by_role("alert")).to_contain_text("user name or password is wrong")
    page.get_by_label("Password").fill("better secret")
    page.keyboard.press("Enter")
    expect(page.get_by_role("button", name="Log out")).to_be_visible()


def test_a_series_that_the_user_may_not_read_does_not_block_others(
    visit: Callable[..., Page], http: Http, session: Session, machine: str, database: str
) -> None:
    for device in (f"root.{database}.scale", f"root.{database}_closed.scale"):
        session.insert_row(device, 1_700_000_000_000, ["weight"], [1.5])
    session.execute("CREATE USER carla 'secret'")
    session.execute(f"GRANT USER carla PRIVILEGES READ_TIMESERIES ON root.{database}")
    page = visit(http)
    page.get_by_role("button", name="Log out").click()
    page.get_by_label("User").fill("carla")
    page.get_by_label("Password").fill("secret")
    page.keyboard.press("Enter")
    problem = page.locator(".chart").get_by_role("alert")
    expect(problem).to_contain_text("user carla lacks READ_TIMESERIES")
    page.get_by_label("Find a series").fill(database)
    page.get_by_role("treeitem", name="scale").first.click()
    expect(page.locator(".tree .series .value")).to_have_text(["1.5", ""])
    show(page, f"root.{database}", "weight")
    expect(page.locator(".legend tbody .name")).to_contain_text(["weight"])
    expect(problem).to_be_hidden()
    show(page, machine, "temperature")
    expect(problem).to_contain_text("user carla lacks READ_TIMESERIES")
    expect(page.locator(".legend tbody .name")).to_contain_text(["weight"])


def test_passwords_in_statements_do_not_stay_in_the_browser(visit: Callable[..., Page], http: Http) -> None:
    page = visit(http, "/#sql")
    editor = page.get_by_label("SQL", exact=True)
    for statement in ("SHOW TTL", "CREATE USER berta 'secret'"):
        editor.fill(statement)
        page.get_by_role("button", name="Run").click()
        expect(page.get_by_role("status")).to_contain_text(" ms")
    stored = page.evaluate("JSON.stringify(localStorage)")
    assert (True, False) == ("SHOW TTL" in stored, "berta" in stored)
    page.get_by_role("button", name="Log out").click()
    assert "SHOW TTL" not in page.evaluate("JSON.stringify(localStorage)")
    page.get_by_label("Password").fill("root")
    page.keyboard.press("Enter")
    expect(editor).to_have_value("SHOW TIMESERIES root")


def test_an_operator_sees_which_node_is_lost(
    visit: Callable[..., Page], tmp_path_factory: pytest.TempPathFactory
) -> None:
    with (
        running(new_nodes(tmp_path_factory.mktemp("three"), 3)) as nodes,
        gateway([node.client_address for node in nodes]) as http,
    ):
        page = visit(http, "/#cluster")
        expect(page.locator(".fine")).to_have_text("Everything is in order.")
        expect(page.locator(".node-card .lamp.good")).to_have_count(3)
        nodes[2].stop()
        address = ":".join(map(str, nodes[2].meta_address))
        expect(page.get_by_role("alert")).to_contain_text(f"{address} does not answer")
        expect(page.locator(".node-card .lamp.bad")).to_have_count(1)


def test_a_phone_has_everything_within_its_width(visit: Callable[..., Page], http: Http, machine: str) -> None:
    page = visit(http, viewport={"width": 390, "height": 800}, is_mobile=True, has_touch=True)
    for name in ("SQL", "Import", "Cluster", "Data"):
        page.get_by_role("navigation").get_by_role("link", name=name).tap()
        expect(page.locator("main > *:visible").first).to_be_visible()
        assert page.evaluate("document.documentElement.scrollWidth") <= 390


def test_the_tree_is_used_by_keyboard(visit: Callable[..., Page], http: Http, machine: str) -> None:
    page = visit(http)
    page.get_by_label("Find a series").fill(machine.removeprefix("root."))
    expect(page.get_by_role("treeitem", name=re.compile("^temperature"))).to_be_visible()
    page.keyboard.press("Tab")
    for _ in range(3):
        page.keyboard.press("ArrowDown")
    chosen = page.locator(":focus")
    before = chosen.get_attribute("aria-selected")
    page.keyboard.press("Enter")
    expect(chosen).not_to_have_attribute("aria-selected", before or "")


def test_the_range_is_changed_by_keyboard(visit: Callable[..., Page], http: Http, machine: str) -> None:
    page = visit(http)
    expect(page.locator(".legend tbody tr")).to_have_count(1)
    wider = page.get_by_role("button", name="Zoom out")
    wider.focus()
    for _ in range(2):
        page.keyboard.press("Enter")
        expect(wider).to_be_focused()


def test_the_page_may_load_nothing_from_elsewhere(http: Http) -> None:
    page = http.get("/", headers={})
    assert (200, "text/html; charset=utf-8") == (page.status, page.headers["content-type"])
    assert "default-src 'self'" in page.headers["content-security-policy"]
    assert "http" not in re.sub(r"<!doctype html>", "", page.body.decode())
    assert 404 == http.get("/../settings.py", headers={}).status
