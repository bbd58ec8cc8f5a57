"""`publish` computes only the days that may have changed."""

import json
from unittest.mock import Mock

import pytest

from iotdb_cluster.apps.backup import publishing
from iotdb_cluster.apps.backup.publishing import Publisher
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import CommandRefused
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


@pytest.fixture
def interrupt(server, dest, monkeypatch):
    """Publishes, and stops before it makes a day."""
    monkeypatch.setattr(publishing, "SAVE_FACTOR", 0)

    def publish(before_day, *options):
        make_day = Publisher._make_day

        def failing(publisher, update, day, tables):
            if day == before_day:
                raise CommandRefused("interrupted")
            make_day(publisher, update, day, tables)

        with monkeypatch.context() as patch:
            patch.setattr(Publisher, "_make_day", failing)
            assert "interrupted" in server.refusal("publish", dest, *options)

    return publish


def test_an_interrupted_run_goes_on_where_it_was(server, dest, computed_days, interrupt):
    add_device(server, "old", "north", *range(5))
    interrupt(2)
    interrupt(3)
    assert [3, 4] == computed_days()
    assert [(day, "north") for day in range(5)] == sites(dest)
    assert [] == computed_days()


@pytest.mark.parametrize(
    "change",
    [
        "INSERT INTO root.a.old(time, v) VALUES (0, 7.5)",
        "DELETE FROM root.a.old.v WHERE time = 0",
        "ALTER TIMESERIES root.a.old.v SET site=north",
        "CREATE TIMESERIES root.a.new.w DOUBLE",
    ],
)
def test_finished_days_follow_a_change_after_the_interruption(server, dest, tmp_path, interrupt, change):
    add_device(server, "old", "north", *range(4))
    server.run("publish", dest)
    server.sql("ALTER TIMESERIES root.a.old.v SET site=west")
    interrupt(2)
    server.sql(change)
    copies = dest, tmp_path / "fresh"
    for copy in copies:
        server.run("publish", copy)
    resumed, fresh = ({file.parent.name: file.read_bytes() for file in copy.glob("root.a/*/*")} for copy in copies)
    assert fresh == resumed


def test_an_emptied_day_before_the_interruption_is_still_removed(server, dest, computed_days, interrupt):
    add_device(server, "old", "north", 0, 1, 2)
    computed_days()
    server.sql("DELETE FROM root.a.old.v WHERE time = 0")
    interrupt(2)
    assert [0, 2] == computed_days()
    assert [(1, "north"), (2, "north")] == sites(dest)


def test_expired_days_get_a_new_column_across_an_interruption(server, dest, computed_days, interrupt):
    add_device(server, "old", "north", 0, 1, 2)
    computed_days("--keep-expired")
    server.sql("SET TTL TO root.a 1d", "CREATE TIMESERIES root.a.new.w DOUBLE")
    interrupt(2)
    assert [2] == computed_days()
    assert [(1.5, None, "north")] * 3 == in_duckdb(dest / "root.a", "v, w, site")


def test_a_long_file_is_read_once_for_days_that_lie_apart(server, dest, computed_days, monkeypatch):
    add_device(server, "long", "north", *range(5))
    computed_days()
    add_device(server, "short", "south", 1)
    computed_days()
    before = sites(dest)
    for file in sorted(dest.glob("root.a/*/*"))[::2]:
        file.unlink()
    final_rows = Mock(wraps=publishing.final_rows)
    monkeypatch.setattr(publishing, "final_rows", final_rows)
    assert [0, 2, 4] == computed_days()
    assert (1, before) == (final_rows.call_count, sites(dest))


def test_the_offer_is_renewed_while_days_are_made(server, computed_days, monkeypatch):
    add_device(server, "old", "north", 0, 1)
    responses, periods = [], RemoteHistory.periods

    async def noting(*arguments):
        responses.append(await periods(*arguments))
        return responses[-1]

    monkeypatch.setattr(RemoteHistory, "periods", noting)
    monkeypatch.setattr(publishing, "RENEW_S", 0)
    computed_days()
    assert responses.count([]) >= 3
