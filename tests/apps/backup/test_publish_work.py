"""`publish` computes only the days that may have changed."""

import json

import pytest

from iotdb_cluster.apps.backup.publishing import Publisher
from tests.apps.backup.published import DAY, in_duckdb

pytestmark = pytest.mark.slow


@pytest.fixture
def dest(tmp_path):
    return tmp_path / "copy"


@pytest.fixture
def computed_days(server, dest, monkeypatch):
    """Publishes, and returns the days that the run has computed."""
    days, make_day = [], Publisher._make_day

    def noting(publisher, update, day, tables):
        days.append(day)
        make_day(publisher, update, day, tables)

    def publish(*options):
        days.clear()
        server.run("publish", dest, *options)
        return sorted(days)

    monkeypatch.setattr(Publisher, "_make_day", noting)
    return publish


def add_device(server, name, site, *days):
    rows = ", ".join(f"({day * DAY}, 1.5)" for day in days)
    server.sql(
        f"CREATE TIMESERIES root.a.{name}.v DOUBLE TAGS(site={site})",
        f"INSERT INTO root.a.{name}(time, v) VALUES {rows}",
    )


def sites(dest):
    return in_duckdb(dest / "root.a", f"epoch_ms(time) // {DAY}, site")


def test_a_new_device_and_its_later_tags_concern_only_its_own_days(server, dest, computed_days):
    add_device(server, "old", "north", 0, 1, 2)
    assert [0, 1, 2] == computed_days()
    add_device(server, "new", "south", 2, 3)
    assert [2, 3] == computed_days()

    server.sql("ALTER TIMESERIES root.a.new.v SET site=west")
    assert [2, 3] == computed_days()
    assert [(0, "north"), (1, "north"), (2, "north"), (2, "west"), (3, "west")] == sites(dest)
    assert [] == computed_days()


def test_the_record_of_an_earlier_release_spares_the_days(server, dest, computed_days, monkeypatch):
    add_device(server, "old", "north", 0, 1)
    with monkeypatch.context() as patch:
        digests = []
        legacy, prepare = Publisher._digest_before_0_8, Publisher._prepare

        def noting(publisher, path, parts, before):
            update, new_form = prepare(publisher, path, parts, before)
            digests.append(legacy(publisher, path, update.form, parts))
            return update, new_form

        patch.setattr(Publisher, "_prepare", noting)
        computed_days()
    file = dest / ".published/root.a.json"
    record = json.loads(file.read_text())
    kept = ("cluster", "nodes", "inputs", "days", "stale", "expired")
    file.write_text(json.dumps({key: record[key] for key in kept} | {"columns": digests[0]}))

    assert [] == computed_days()
    server.sql("ALTER TIMESERIES root.a.old.v SET site=west")
    assert [0, 1] == computed_days()
    assert [(0, "west"), (1, "west")] == sites(dest)
