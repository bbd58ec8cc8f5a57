"""The preview of an import in the console tells the truth, and an import that stops early says so."""

from time import time_ns

import pytest
from playwright.sync_api import expect

from tests.apps.gateway.console_rig import BEGIN, browser, log_in, needs_chromium, visit

__all__ = ["browser", "visit"]
pytestmark = [pytest.mark.process, needs_chromium]

PROGRESS = '{"step": "writing", "done": 1, "total": 9, "points": 5}\n'


def choose(page, name, text, prefix=None):
    page.locator("input[type=file]").set_input_files({"name": name, "mimeType": "text/csv", "buffer": text.encode()})
    expect(page.get_by_label("Store below")).not_to_have_value("")
    if prefix:
        page.get_by_label("Store below").fill(prefix)


def start_button(page):
    return page.get_by_role("button", name="Import", exact=True)


def test_a_mark_for_no_value_may_have_a_decimal_comma(visit, http, session, database):
    page = visit(http, "/#import")
    rows = [f"{BEGIN + at};{value}\n" for at, value in enumerate(["0,0", "-9999,0", "-999,9", "9,0"])]
    choose(page, "frost.csv", "time;air\n" + "".join(rows), f"root.{database}.d")
    page.get_by_text("More options").click()
    page.get_by_label("No value").fill("-9999,0\n-999,9")
    start_button(page).dblclick()
    expect(page.get_by_role("status")).to_contain_text("2 points imported")
    assert [0.0, 9.0] == [value for _, value in session.query(f"SELECT air FROM root.{database}.d")]


def test_numbered_files_get_devices_of_their_own_and_nothing_is_replaced_unasked(visit, http, session, database):
    device = f"root.{database}.d"
    session.insert_row(device, BEGIN, ["level"], [1.5])
    page = visit(http, "/#import")
    choose(page, "sensor.2.csv", f"time,level\n{BEGIN},2.5\n{BEGIN + 1},3.5\n")
    expect(page.get_by_label("Store below")).to_have_value("root.files.`sensor.2`")
    page.get_by_label("Store below").fill(device)
    expect(page.get_by_role("alert")).to_contain_text("would replace 1 stored point by other values")
    expect(page.get_by_role("alert")).to_contain_text("2.5 in the file, 1.5 in the cluster")
    expect(start_button(page)).to_be_disabled()
    page.get_by_role("button", name="Replace stored points").click()
    expect(page.locator(".preview .note")).to_contain_text("would replace 1 stored point")
    start_button(page).click()
    expect(page.get_by_role("status")).to_contain_text("2 points imported")
    assert [2.5, 3.5] == [value for _, value in session.query(f"SELECT level FROM {device}")]


@pytest.mark.long
def test_the_preview_notices_missing_privileges(visit, http, session, database):
    user, own = f"{database}_dora", f"root.{database}.`hall 1`"
    session.execute(f"CREATE USER {user} 'a secret'")
    session.execute(f"GRANT USER {user} PRIVILEGES INSERT_TIMESERIES ON {own}")
    session.insert_row(own, BEGIN, ["level"], [1.5])
    page = visit(http, "/#import")
    page.get_by_role("button", name="Log out").click()
    log_in(page, user, "a secret")
    choose(page, "tank.csv", f"time,level\n{BEGIN},2.5\n")
    expect(page.get_by_role("alert")).to_contain_text("lacks the privilege to write root.files.tank.level")
    expect(start_button(page)).to_be_disabled()
    page.get_by_label("Store below").fill(own)
    expect(page.locator(".preview .note")).to_contain_text("stored points may be replaced without notice")
    expect(start_button(page)).to_be_enabled()


@pytest.mark.long
def test_the_preview_notices_rows_beyond_the_ttl(visit, http, session, database):
    session.execute(f"CREATE DATABASE root.{database}")
    session.execute(f"SET TTL TO root.{database} 2592000000ms")
    page, old = visit(http, "/#import"), f"time,level\n{BEGIN},1.5\n{BEGIN + 1},2.5\n"
    choose(page, "old.csv", old, f"root.{database}.d")
    expect(page.get_by_role("alert")).to_contain_text("only points that are older than their TTL (2 points)")
    expect(start_button(page)).to_be_disabled()
    choose(page, "both.csv", f"{old}{time_ns() // 1_000_000},3.5\n", f"root.{database}.d")
    expect(page.locator(".preview")).to_contain_text("1 point to store, 2 too old")
    start_button(page).click()
    expect(page.locator(".note[role=status]")).to_contain_text("1 point imported")


@pytest.mark.long
def test_columns_keep_their_roles_under_new_names(visit, http, session, database):
    page = visit(http, "/#import")
    choose(page, "tank.csv", f"time,a,b,c\n{BEGIN},1.5,2.5,3\n", f"root.{database}.d")
    page.get_by_label("Column a").select_option("Skip")
    page.get_by_label("Column c").select_option("FLOAT")
    page.get_by_text("More options").click()
    page.get_by_label("Column names").fill("time\nspare\nlevel, m\na")
    start_button(page).click()
    expect(page.get_by_role("status")).to_contain_text("2 points imported")
    with session.query(f"SELECT `level, m`, a FROM root.{database}.d") as result:
        assert ([(BEGIN, 2.5, 3.0)], ["DOUBLE", "FLOAT"]) == (list(result), list(result.type_names))


@pytest.mark.long
def test_an_import_that_ends_early_says_so_and_a_logout_asks_first(visit, http, database):
    page = visit(http, "/#import")
    choose(page, "tank.csv", f"time,level\n{BEGIN},1.5\n", f"root.{database}.d")
    imports = []
    page.route("**/import?dry_run=false*", lambda route: imports.append(route))
    with page.expect_request("**/import?dry_run=false*"):
        start_button(page).click()
    questions = []
    page.once("dialog", lambda dialog: (questions.append(dialog.message), dialog.dismiss()))
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_role("button", name="Stop")).to_be_visible()
    assert ["Stop the import of tank.csv? The rest of the file will not be stored."] == questions

    imports[0].fulfill(body=PROGRESS, content_type="application/jsonl")
    expect(page.get_by_role("alert")).to_contain_text("stopped before the end of the file")

    start_button(page).click()
    page.once("dialog", lambda dialog: dialog.accept())
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_role("alert")).to_contain_text("An import has stopped before the end of its file")
