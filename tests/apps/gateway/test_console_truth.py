"""The console never stops, hides or misstates anything silently."""

import re

import pytest
from playwright.sync_api import expect

from tests.apps.gateway.console_rig import (
    BEGIN,
    browser,
    chart_of,
    counts,
    download,
    hours,
    log_in,
    needs_chromium,
    run,
    visit,
)
from tests.apps.gateway.test_console_imports import choose, start_button
from tests.apps.gateway.test_console_users import ALL_IN_BROWSER, editor, go_to
from tests.nodes.rig import wait_for

__all__ = ["browser", "visit"]
pytestmark = [pytest.mark.process, needs_chromium]


def hold(page, part):
    """Keep the statements with this text from the gateway, and return the list that collects their routes."""
    held = []
    page.route("**/api/sql*", lambda route: held.append(route) if part in route.request.post_data else route.fallback())
    return held


def wait_in(page, condition, what):
    """Wait for a condition. Playwright handles routes only during its own calls."""
    wait_for(lambda: page.evaluate("true") and condition(), what)


@pytest.fixture
def device(session, database):
    path = f"root.{database}.d"
    session.insert_tablet(path, ["a", "b", "c"], ["DOUBLE"] * 3, [BEGIN, BEGIN + 7_200_000], [[1.5, 2.5]] * 3)
    return path


def start_script(visit, http, device, last="VALUES (3, 3)"):
    """Start three statements, and hold the second one."""
    page = visit(http, "/#sql")
    held = hold(page, "(2, 2)")
    run(page, ";".join(f"INSERT INTO {device}(time, n) {rows}" for rows in ("VALUES (1, 1)", "VALUES (2, 2)", last)))
    wait_in(page, lambda: held, "the second statement is sent")
    return page, held[0]


@pytest.mark.parametrize(("last", "state", "stored"), [("VALUES (3, 3)", "done", 3), ("oops", "stopped", 2)])
def test_a_script_goes_on_behind_another_page(visit, http, session, device, last, state, stored):
    page, second = start_script(visit, http, device, last)
    go_to(page, "Cluster")
    expect(page.locator("[data-page=sql]")).to_have_attribute("data-state", "running")
    second.continue_()
    expect(page.locator("[data-page=sql]")).to_have_attribute("data-state", state)
    assert stored == len(list(session.query(f"SELECT n FROM {device}")))
    go_to(page, "SQL")
    expect(page.get_by_role("status").filter(has_text="Done")).to_have_count(stored)
    expect(page.get_by_label("History")).to_contain_text(f"INSERT INTO {device}")


def test_a_logout_asks_before_it_stops_a_script_and_says_how_far_that_got(visit, http, device):
    page, _ = start_script(visit, http, device)
    page.once("dialog", lambda dialog: dialog.dismiss())
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_role("button", name="Stop")).to_be_visible()
    page.once("dialog", lambda dialog: dialog.accept())
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_role("alert")).to_contain_text("A script has stopped after 1 of 3 statements")


def test_a_draft_that_the_history_or_a_link_replaces_can_be_restored(visit, http):
    page = visit(http, "/#sql")
    editor(page).fill("SELECT unfinished")
    page.get_by_label("History").select_option("SHOW DATABASES")
    expect(editor(page)).to_have_value("SHOW DATABASES")
    page.keyboard.press("Control+z")
    expect(editor(page)).to_have_value("SELECT unfinished")
    editor(page).fill("SELECT another")
    go_to(page, "Import")
    page.goto(f"{http.url}/#sql?sql=SHOW+DEVICES")
    expect(editor(page)).to_have_value("SHOW DEVICES")
    page.get_by_label("History").select_option("Draft: SELECT another")
    expect(editor(page)).to_have_value("SELECT another")


def test_a_password_is_not_stored_before_the_gateway_has_checked_the_draft(visit, http):
    page = visit(http, "/#sql")
    page.route("**/api/sql/split*", lambda route: None)
    editor(page).fill("ALTER USER anna SET PASSWORD 'a secret'")
    go_to(page, "Import")
    expect(page.locator(".drop")).to_be_visible()
    assert "a secret" not in page.evaluate(ALL_IN_BROWSER)


def test_a_brief_state_between_the_extremes_of_its_window_is_visible(visit, http, session, database):
    rare = {100_001: "FAULT", 100_002: "E'STOP", 150_001: "JAM"}
    states = [rare.get(at, "RUN" if at // 30 % 2 else "CLEAN") for at in range(216_000)]
    free_text = [f"note {at % 50}" for at in range(len(states))]
    times = [BEGIN + 1_000 * at for at in range(len(states))]
    session.insert_tablet(f"root.{database}.d", ["state", "note"], ["TEXT"] * 2, times, [states, free_text])
    page = visit(http, chart_of(f"root.{database}.d", "state") + hours(0, 60))
    expect(page.locator(".states small")).to_have_count(5)
    assert {"CLEAN", "RUN", *rare.values()} == set(page.locator(".states small").all_inner_texts())
    expect(page.locator(".keys")).not_to_contain_text("may be missing")
    page.goto(http.url + chart_of(f"root.{database}.d", "note") + hours(0, 60))
    expect(page.locator(".keys")).to_contain_text("brief states may be missing")


def test_a_result_that_arrives_during_a_drag_is_drawn_after_it(visit, http, device):
    page = visit(http, chart_of(device, "a") + hours(0, 1))
    expect(counts(page)).to_have_text(["1"])
    held = hold(page, "count(")
    page.get_by_role("button", name="All").click()
    wait_in(page, lambda: held, "the chart is loading")
    plot = page.locator(".u-over").element_handle()
    box = plot.bounding_box()
    page.mouse.move(box["x"] + 100, box["y"] + 50)
    page.mouse.down()
    page.mouse.move(box["x"] + 150, box["y"] + 60, steps=2)
    held[0].continue_()
    expect(counts(page)).to_have_text(["2"])
    assert plot.evaluate("plot => plot.isConnected")
    page.mouse.move(box["x"] + 100, box["y"] + 50, steps=2)
    page.mouse.up()
    wait_for(lambda: not plot.evaluate("plot => plot.isConnected"), "the plot is replaced")
    expect(counts(page)).to_have_text(["2"])


def test_a_link_has_the_colours_of_its_chart(visit, http, device):
    def colours(page):
        expect(counts(page)).to_have_text(["2"] * 2)
        return page.locator(".legend .dot").evaluate_all("dots => dots.map((dot) => dot.style.background)")

    page = visit(http, chart_of(device, "a", "b", "c"))
    expect(counts(page)).to_have_text(["2"] * 3)
    page.get_by_role("button", name="Remove a").click()
    assert colours(page) == colours(visit(http, page.url.removeprefix(http.url)))


def test_only_a_user_who_may_alter_a_series_is_offered_to_keep_a_choice(visit, http, session, device, database):
    session.execute(f"CREATE USER {database}_rita 'a secret'")
    session.execute(f"GRANT USER {database}_rita PRIVILEGES READ_TIMESERIES ON {device}")
    session.execute(f"GRANT USER {database}_rita PRIVILEGES CREATE_TIMESERIES, DELETE_TIMESERIES ON {device}.b")
    page = visit(http, "/#import")
    page.get_by_role("button", name="Log out").click()
    log_in(page, f"{database}_rita", "a secret")
    expect(page.locator(".drop")).to_be_visible()
    page.goto(f"{http.url}{chart_of(device, 'a', 'b')}&join={device}.a&join={device}.b")
    expect(counts(page)).to_have_text(["2"] * 2)
    keep = page.get_by_role("button", name="Keep the choice")
    expect(keep).to_have_accessible_name("Keep the choice for b")
    keep.click()
    expect(keep).to_have_count(0)


def test_a_range_may_begin_at_a_time_that_the_clocks_skip(visit, http, device):
    page = visit(http, chart_of(device, "a"), timezone_id="Europe/Berlin")
    expect(counts(page)).to_have_text(["2"])
    page.get_by_label("From", exact=True).fill("2024-03-31 02:30")
    end = page.get_by_label("To", exact=True)
    end.fill("2024-03-31 03:00")
    end.press("Enter")
    expect(page.locator(".ranges .problem")).to_contain_text("the clocks skip")
    end.fill("2024-03-31 03:15")
    end.press("Enter")
    expect(page).to_have_url(re.compile("from=2024-03-31T01:00:00Z&to=2024-03-31T01:15:00Z"))


def test_a_phone_shows_all_digits_of_a_range_and_names_the_logo(visit, http, device):
    ends = "&from=2023-11-14T22:13:20.008Z&to=2023-11-14T23:13:20.008Z"
    for width in (360, 390, 412):
        page = visit(http, chart_of(device, "a") + ends, viewport={"width": width, "height": 800})
        expect(counts(page)).to_have_text(["0"])
        assert page.locator(".ends input").evaluate_all("all => all.every((it) => it.scrollWidth <= it.clientWidth)")
    expect(page.locator(".brand")).to_have_accessible_name("iotdb-cluster")


def test_the_advice_on_a_problem_stays_selected_and_a_lost_console_leads_to_the_others(visit, http):
    responses = []

    def with_problem(route):
        state = route.fetch().json()
        responses.append(state)
        message = f"it has been full for {10 ** len(responses)} s: run iotdb-cluster remove db2"
        state["cluster"]["problems"] = [{"kind": "disk_full", "severity": "warning", "message": message}]
        (own,) = state["nodes"].values()
        urls = {"1": "https://db2:18080", "2": "javascript:alert(1)", "3": ""}
        state["nodes"] |= {name: own | {"gateway_url": url} for name, url in urls.items()}
        route.fulfill(json=state)

    page = visit(http, "/#cluster")
    page.clock.install()
    page.route("**/api/cluster", with_problem)
    page.reload()
    advice = page.locator(".problems span").first
    advice.evaluate(
        "span => getSelection().setBaseAndExtent(span.firstChild, span.textContent.indexOf('iotdb'), span, 1)"
    )
    expect(advice).not_to_have_text(advice.inner_text())
    assert "iotdb-cluster remove db2" == page.evaluate("String(getSelection())")

    page.route("**/api/cluster", lambda route: route.abort())
    expect(page.locator(".health")).to_have_text("no connection")
    expect(page.locator("#page a")).to_have_text(["https://db2:18080"])


def test_the_import_button_waits_for_a_preview_of_the_present_choices(visit, http, database):
    page = visit(http, "/#import")
    choose(page, "tank.csv", f"time,level\n{BEGIN},1.5\n", f"root.{database}.d")
    expect(page.locator(".preview")).to_contain_text(database)
    page.route("**/import?*", lambda route: route.abort())
    page.get_by_label("Store below").fill(f"root.{database}.other")
    expect(page.get_by_role("alert")).to_contain_text("does not respond")
    expect(start_button(page)).to_be_disabled()
    expect(page.locator(".preview")).to_be_empty()


def test_a_lost_upload_has_written_nothing_and_keeps_the_choices(visit, http, session, database):
    page = visit(http, "/#import")
    with page.expect_response("**/api/uploads?*") as upload:
        choose(page, "tank.csv", f"time,level\n{BEGIN},1.5\n", f"root.{database}.d")
    expect(page.locator(".preview")).to_contain_text(database)
    http.ask("DELETE", f"/api/uploads/{upload.value.json()['id']}", b"", {"Authorization": "Token root:root"}, {})
    start_button(page).click()
    expect(page.get_by_role("alert")).to_contain_text("Nothing was written")
    page.get_by_role("button", name="Try again").click()
    start_button(page).click()
    expect(page.get_by_role("status")).to_contain_text("1 point imported")
    assert [(BEGIN, 1.5)] == list(session.query(f"SELECT level FROM root.{database}.d"))


def test_a_download_has_a_space_in_its_times_and_no_quotes_around_the_last_numbers(visit, http, session, database):
    session.insert_row(f"root.{database}.d", BEGIN, ["level", "code"], [-4.5, "007"])
    page = visit(http, "/#sql")
    run(page, f"SELECT LAST level, code FROM root.{database}.d")
    start = f'"2023-11-14 22:13:20.000","UTC+00:00","root.{database}.d'
    rows = download(page).read_text(encoding="utf-8-sig").splitlines()[1:]
    assert [f'{start}.code","007","TEXT"', f'{start}.level",-4.5,"DOUBLE"'] == sorted(rows)
