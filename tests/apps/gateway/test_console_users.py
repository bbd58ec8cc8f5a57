"""Nothing of one user of the console reaches the next, and a user's own work survives."""

import re

import pytest
from playwright.sync_api import expect

from tests.apps.gateway.console_rig import (
    BEGIN,
    browser,
    chart_of,
    counts,
    downloaded,
    log_in,
    needs_chromium,
    run,
    visit,
)
from tests.apps.gateway.rig import gateway
from tests.nodes.rig import one_node, wait_for

__all__ = ["browser", "visit"]
pytestmark = [pytest.mark.process, needs_chromium]

ALL_IN_BROWSER = (
    "JSON.stringify([localStorage, sessionStorage, location.href, document.title, document.body.innerText])"
)


@pytest.fixture
def scale(session, database):
    """A device that the users DATABASE_anna and DATABASE_ben may read."""
    device = f"root.{database}.scale"
    session.insert_row(device, BEGIN, ["recipe", "user"], [1.5, "poured into the tank"])
    for name in ("anna", "ben"):
        session.execute(f"CREATE USER {database}_{name} 'a secret'")
        session.execute(f"GRANT USER {database}_{name} PRIVILEGES READ_TIMESERIES ON {device}")
    return device


def editor(page):
    return page.get_by_label("SQL", exact=True)


def go_to(page, name):
    page.get_by_role("navigation").get_by_role("link", name=name).click()


def switch_user(page, user):
    page.get_by_role("button", name="Log out").click()
    log_in(page, user, "a secret")
    expect(page.get_by_title(f"Log out {user}")).to_be_visible()


def test_the_back_button_shows_nothing_of_the_last_user(visit, http, scale, database):
    page = visit(http, "/#import")
    expect(page.locator(".drop")).to_be_visible()
    page.goto(http.url + chart_of(scale, "recipe"))
    expect(counts(page)).to_have_text(["1"])
    go_to(page, "SQL")
    addresses = []
    page.on("framenavigated", lambda frame: addresses.append(frame.url))
    run(page, f"SELECT recipe FROM {scale}")
    expect(page.get_by_role("status")).to_contain_text("1 row")
    run(page, "SET PASSWORD 'hush'")
    expect(page.get_by_role("alert")).to_be_visible()
    assert [] == [address for address in addresses if re.search("recipe|hush", address)]
    wait_for(
        lambda: "hush" not in page.evaluate("JSON.stringify([localStorage, sessionStorage])"), "no password is stored"
    )
    go_to(page, "Data")
    expect(page).to_have_title(re.compile("recipe"))

    page.get_by_role("button", name="Log out").click()
    assert "recipe" not in page.evaluate(ALL_IN_BROWSER)
    for _ in range(2):
        page.go_back()
        expect(page).not_to_have_url(re.compile("recipe"))
    page.go_forward()
    log_in(page, f"{database}_ben", "a secret")
    expect(editor(page)).to_have_value("SHOW DATABASES")
    expect(page.get_by_label("History")).not_to_contain_text("recipe")


def test_the_next_user_does_not_get_a_chart_by_going_back(visit, http, scale, database):
    page = visit(http, chart_of(scale, "user"))
    expect(counts(page)).to_have_text(["1"])
    go_to(page, "Import")
    switch_user(page, f"{database}_ben")
    page.go_back()
    # A first visit shows the first numeric series.
    expect(page).to_have_title("recipe – iotdb-cluster")


def test_tabs_share_only_within_one_user_and_log_out_together(visit, http, scale, database):
    page = visit(http, "/#sql")
    same, other = page.context.new_page(), page.context.new_page()
    other.route("**/api/login", lambda route: route.fulfill(json={"is_needed": True}))
    run(page, f"SELECT recipe FROM {scale}")
    wait_for(lambda: page.evaluate("JSON.stringify(localStorage)").count("recipe") == 2, "draft and history are stored")
    other.goto(http.url + "/#sql")
    log_in(other, f"{database}_ben", "a secret")
    expect(editor(other)).to_have_value("SHOW DATABASES")
    expect(other.get_by_label("History")).not_to_contain_text("recipe")
    same.goto(http.url + "/#sql")
    expect(editor(same)).to_have_value(f"SELECT recipe FROM {scale}")

    page.get_by_role("button", name="Log out").click()

    expect(same.get_by_role("alert")).to_have_text("You have logged out in another tab.")
    assert "recipe" not in same.evaluate(ALL_IN_BROWSER)
    expect(editor(other)).to_be_visible()


def test_a_logout_reaches_a_tab_that_shows_another_page_meanwhile(visit, http):
    page = visit(http, "/#sql")
    away = page.context.new_page()
    away.goto(http.url + "/#sql")
    expect(editor(away)).to_be_visible()
    away.goto(http.url + "/icon.svg")
    page.get_by_role("button", name="Log out").click()
    away.go_back()
    expect(away.get_by_role("alert")).to_have_text("You have logged out in another tab.")


def test_edits_that_have_not_run_survive_a_reload(visit, http, scale):
    page = visit(http, "/#sql")
    run(page, f"SELECT recipe FROM {scale}")
    expect(page.get_by_role("status")).to_contain_text("1 row")
    draft = f"CREATE TIMESERIES {scale}2.user TEXT"
    editor(page).fill(draft)
    page.reload()
    expect(editor(page)).to_have_value(draft)
    wait_for(lambda: draft in page.evaluate("JSON.stringify(localStorage)"), "other tabs get the draft")


@pytest.mark.parametrize("cause", ["logout", "password"])
def test_draft_and_view_survive_a_new_login(visit, http, session, scale, database, cause):
    page, anna = visit(http, "/#import"), f"{database}_anna"
    switch_user(page, anna)
    page.goto(http.url + chart_of(scale, "user"))
    expect(counts(page)).to_have_text(["1"])
    go_to(page, "SQL")
    editor(page).fill("SELECT unfinished")
    session.execute(f"ALTER USER {anna} SET PASSWORD '{'another one' if cause == 'password' else 'a secret'}'")
    if cause == "logout":
        page.get_by_role("button", name="Log out").click()
    log_in(page, anna, "another one" if cause == "password" else "a secret")
    expect(editor(page)).to_have_value("SELECT unfinished")
    go_to(page, "Data")
    expect(page).to_have_title("user – iotdb-cluster")


def test_users_who_change_their_own_password_stay_logged_in(visit, http, scale, database):
    page, anna = visit(http, "/#sql"), f"{database}_anna"
    switch_user(page, anna)
    run(page, f"ALTER USER {anna} SET PASSWORD 'another one'; SELECT recipe FROM {scale}")
    expect(page.get_by_role("status")).to_contain_text(["Done", "1 row"])
    old = {"Authorization": f"Token {anna}:a secret"}
    wait_for(lambda: http.get("/grafana/v1/login", headers=old).status == 401, "the old password is refused")
    page.reload()
    expect(page.get_by_title(f"Log out {anna}")).to_be_visible()


def test_any_query_has_a_download_and_a_link(visit, http, scale):
    page = visit(http, "/#sql")
    run(page, f"-- all\nSELECT* FROM {scale} WHERE user = 'poured into the tank'")
    assert 1 == len(downloaded(page))
    link = page.get_by_role("link", name="Link").get_attribute("href")
    expect(visit(http, f"/{link}").get_by_role("status")).to_contain_text("1 row")


def test_a_double_click_runs_a_statement_once(visit, http, session, database):
    page = visit(http, "/#sql")
    editor(page).fill(f"INSERT INTO root.{database}.d(s) VALUES (1.5)")
    page.get_by_role("button", name="Run").dblclick()
    expect(page.get_by_role("status")).to_contain_text("Done")
    assert 1 == len(list(session.query(f"SELECT s FROM root.{database}.d")))


def test_a_refresh_renews_open_privileges_and_the_tree_hides_other_databases(visit, http, session, scale, database):
    session.insert_row(f"root.{database}_other.d", BEGIN, ["s"], [1.5])
    page, anna = visit(http, "/#admin"), f"{database}_anna"
    switch_user(page, anna)
    page.get_by_label(f"Privileges of {anna}").click()
    expect(page.locator("details[open]")).to_contain_text(scale)
    go_to(page, "Data")
    expect(page.locator(".tree [aria-level='1']")).to_have_text([database])
    page.go_back()
    page.get_by_label(f"Privileges of {anna}").click()
    expect(page.locator("details[open]")).to_contain_text(scale)
    session.execute(f"REVOKE USER {anna} PRIVILEGES READ_TIMESERIES ON {scale}")
    page.get_by_role("button", name="Refresh").click()
    expect(page.locator("details[open]")).to_have_text("Shownone")


def test_an_empty_console_shows_the_first_points_when_they_arrive(visit, tmp_path):
    with one_node(tmp_path) as node, gateway([node.client_address]) as http:
        page = visit(http)
        expect(page.locator(".plot")).to_contain_text("No data yet")
        assert 204 == http.post("/write", "tank level=1.5", db="plant").status
        expect(page.locator(".tree .series")).to_contain_text("level")
        expect(counts(page)).to_have_text(["1"])


def test_a_heading_keeps_a_name_with_a_dot_whole(visit, http, session, database):
    session.insert_row(f"root.{database}.`hall 1.2`", BEGIN, ["`PM2.5`"], [1.5])
    page = visit(http, "/#sql")
    run(page, f"SELECT * FROM root.{database}.*")
    expect(page.locator(".answer th small")).to_have_text(f"{database}.`hall 1.2`")
