"""The console imports a list as a table without time."""

import pytest
from playwright.sync_api import expect

from tests.apps.gateway.console_rig import browser, needs_chromium, visit
from tests.client.internal import internal

__all__ = ["browser", "visit"]
pytestmark = [pytest.mark.process, pytest.mark.long, needs_chromium]

MACHINES = b"id;model;built;note\n2;<b>press</b>;2020-01-31;x\n1;lathe;;y\n"


def test_a_list_becomes_a_table_and_is_replaced_only_on_request(visit, http, session, database):
    page = visit(http, "/#import")
    start = page.get_by_role("button", name="Import", exact=True)

    def choose(content):
        page.locator("input[type=file]").set_input_files({"name": "m.csv", "mimeType": "text/csv", "buffer": content})
        expect(page.get_by_role("alert")).to_be_visible()
        page.get_by_label("Or as a table without time").fill(f"{database}.machines")

    def stored():
        return internal(session).relations.read_table(f"root.{database}", "machines")[1]

    choose(MACHINES)
    expect(page.locator(".preview")).to_contain_text("<b>press</b>")
    expect(page.get_by_label("Store below")).to_be_disabled()
    expect(page.get_by_label("Column built")).to_contain_text("Value (date)")
    page.get_by_label("Column note").select_option("Skip")
    page.get_by_label("Column id").select_option("TEXT")
    start.click()
    expect(page.get_by_role("status")).to_contain_text("2 rows imported")
    assert (["id", "model", "built"], ["2", "1"]) == (stored().column_names, stored()["id"].to_pylist())

    choose(b"id,model\n3,saw\n")
    expect(page.get_by_role("alert")).to_contain_text("exists already")
    expect(start).to_be_disabled()
    page.get_by_role("button", name="Replace the table").click()
    expect(page.locator(".preview .note")).to_contain_text("this replaces the 2 rows")
    start.click()
    expect(page.get_by_role("status")).to_contain_text("1 row imported")
    assert {"id": [3], "model": ["saw"]} == stored().to_pydict()
