"""`restore --merge` writes the missing points into a live database."""

import itertools
import random
import time
from contextlib import closing
from unittest.mock import AsyncMock

import pytest

from iotdb_cluster.apps.backup import missing_points
from iotdb_cluster.apps.copying import watched_writes, write_calls
from iotdb_cluster.apps.copying.calls import ClusterCalls
from iotdb_cluster.apps.copying.live_database import LiveDatabase
from iotdb_cluster.apps.copying.watched_writes import WatchedWriter
from iotdb_cluster.client.connections.logins import Account
from iotdb_cluster.cluster.datagroup.planning.series_limit import too_many_series
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.requests.continuous.run import ContinuousQueryRun
from iotdb_cluster.server.requests.databases import Databases
from iotdb_cluster.server.services.devices import DeviceService
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.storage.timeseries.watches import WRITTEN_MAX
from tests.apps.backup.conftest import Server, command, fill_plant
from tests.apps.backup.faults import power_cut
from tests.client.internal import internal
from tests.nodes.rig import one_node, wait_for
from tests.project.followers import quick_queries

pytestmark = pytest.mark.slow

HOUR = 3_600_000
SUM_QUERY = "CREATE CQ c BEGIN SELECT sum(v) INTO root.sums.d(v) FROM root.raw.d GROUP BY(1h) END"
SUMS = "SELECT v FROM root.sums.d"


@pytest.fixture(scope="module")
def shared_server(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("merge"), ttl_check_interval_ms=200) as node:
        yield Server(node.client_address, node)


@pytest.fixture
def server(shared_server):
    yield shared_server
    for name, *_ in shared_server.sql("SHOW CONTINUOUS QUERIES"):
        shared_server.sql(f"DROP CQ {name}")
    for database, *_ in shared_server.sql("SHOW DATABASES"):
        shared_server.sql(f"DROP DATABASE {database}")


@pytest.fixture
def dest(tmp_path):
    return tmp_path / "backup"


@pytest.fixture
def merge(server, dest):
    return lambda *words: [line.strip() for line in server.run("restore", dest, "--merge", *words).splitlines()]


@pytest.mark.parametrize("mistake", ["DELETE FROM root.plant.**", "DELETE TIMESERIES root.**", "DROP DATABASE root.*"])
def test_a_mistake_is_undone_with_all_properties_and_a_repetition_changes_nothing(server, dest, merge, mistake):
    fill_plant(server)
    with server.session() as session:
        keys = internal(session).tag_keys("root.plant.cpu", ["host"])
        before = server.content("root.plant")
        server.run("backup", dest)
        server.sql(mistake)
        after = server.content("root.plant"), server.sql("SHOW DATABASES")

        assert "root.plant: 13 points would be written" == merge("--dry-run")[0]
        assert after == (server.content("root.plant"), server.sql("SHOW DATABASES"))
        assert "root.plant: 13 points written" == merge()[0]
        assert before == server.content("root.plant")
        assert keys == internal(session).tag_keys("root.plant.cpu")
    assert ["root.plant: 0 points written", "13 points there already"] == merge("--overwrite")
    assert [] == list(dest.glob("generations/*restore*"))


@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 30))])
def test_points_and_counts_are_those_of_a_model(server, dest, merge, monkeypatch, seed):
    monkeypatch.setattr(StoreSettings, "rows_per_piece_with", lambda settings, columns: 17)
    monkeypatch.setattr(write_calls, "CALL_BYTES", 300)
    chance = random.Random(seed)
    cells = [(f"root.a.d{n}", name, at) for n in range(6) for name in "vw" for at in range(-3, 9 if n else 40)]

    def write_some():
        points = {cell: float(chance.randrange(3)) for cell in chance.sample(cells, len(cells) // 3)}
        with server.session() as session:
            session.insert_rows([(device, at, [name], [value]) for (device, name, at), value in points.items()])
        server.sql("FLUSH")
        return points

    saved = write_some() | write_some()
    server.run("backup", dest)
    server.sql("DELETE FROM root.a.** WHERE time >= 2")
    live = {cell: value for cell, value in saved.items() if cell[2] < 2} | write_some()
    first, last, overwrites = chance.randrange(-4, 2), chance.randrange(5, 40), seed % 2
    chosen = {
        (device, name, at): value
        for (device, name, at), value in saved.items()
        if first <= at <= last and (name == "v" or device == "root.a.d0")
    }

    options = ["--path", "root.**.v", "--path", "root.a.d0.*", "--start", first, "--end", last]
    lines = merge(*options, *["--overwrite"][:overwrites])

    rows = server.sql("SELECT v, w FROM root.a.* ALIGN BY DEVICE")
    found = {(device, name, at): value for at, device, *both in rows for name, value in zip("vw", both, strict=True)}
    expected = live | chosen if overwrites else chosen | live
    assert expected == {cell: value for cell, value in found.items() if value is not None}
    missing, equal = len(chosen.keys() - live.keys()), len(chosen.items() & live.items())
    assert f"root.a: {missing} points written" == lines[0]
    assert f"{equal} points there already" in lines
    assert any(line.startswith(f"{len(chosen) - missing - equal} points") and "another value" in line for line in lines)


def test_times_have_a_zone_and_as_names_the_live_database(server, dest, merge):
    server.sql(f"INSERT INTO root.a(time, v) VALUES (0, 1), ({HOUR}, NaN), ({2 * HOUR}, 3)")
    server.run("backup", dest)
    options = ("--as", "root.b", "--start", "1970-01-01T02:00", "--end", "1970-01-01T02:00", "--time-zone", "+01:00")
    merge(*options)
    assert f"[({HOUR}, nan)]" == repr(server.sql("SELECT v FROM root.b"))
    assert "1 point there already" in merge(*options)


@pytest.mark.parametrize("clock_is_late", [False, True])
def test_expired_points_are_skipped_and_counted(server, dest, merge, monkeypatch, clock_is_late):
    now = time.time_ns() // 10**6
    for device in ("short", "long"):
        server.sql(f"INSERT INTO root.a.{device}(time, v, w) VALUES ({now - 3 * HOUR}, 1, 1), ({now}, 2, null)")
    server.run("backup", dest)
    server.sql("DELETE FROM root.a.**", "SET TTL TO root.a.short 1h")
    if clock_is_late:
        monkeypatch.setattr("iotdb_cluster.cli.merge_command.time_ns", lambda: 0)

    written, skipped = merge()

    assert ("root.a: 4 points written", True) == (written, skipped.startswith("2 points skipped, older than the TTL"))
    server.sql("UNSET TTL TO root.a.short")
    assert "root.a: 2 points written" == merge()[0]


def test_a_changed_type_takes_exact_values_and_the_others_are_named(server, dest):
    types = {"wider": "INT64", "whole": "DOUBLE", "word": "DOUBLE", "day": "DATE", "text": "TEXT", "below": "INT32"}
    server.sql(
        *(f"CREATE TIMESERIES root.a.d.{name} {kind}" for name, kind in types.items()),
        "CREATE TIMESERIES root.a.d.old(nick) INT32",
        "INSERT INTO root.a.d(time, wider, whole, word, day, text, below, old) VALUES "
        f"(1, 5, 2.0, 1.5, '2024-02-05', 'a', 1, 1), (2, {2**53 + 1}, 2.5, 1.5, null, null, null, null)",
    )
    server.run("backup", dest)
    types = {"wider": "DOUBLE", "whole": "INT32", "word": "TEXT", "day": "INT32", "text": "STRING", "below.x": "INT32"}
    server.sql(
        "DELETE TIMESERIES root.**",
        *(f"CREATE TIMESERIES root.a.d.{name} {kind}" for name, kind in types.items()),
        "CREATE TIMESERIES root.a.d.new(nick) INT32",
    )

    done = command("restore", dest, "--merge", "--node", server.address)

    assert 1 == done.status
    assert {
        "root.a: 4 points written",
        "1 series created",
        "1 point skipped: root.a.d.wider was INT64, and is DOUBLE now",
        (
            "1 point skipped: root.a.d.whole was DOUBLE, and is INT32 now; "
            "ALTER TIMESERIES ... SET DATA TYPE DOUBLE widens the series"
        ),
        "2 points skipped: root.a.d.word was DOUBLE, and is TEXT now",
        "1 point skipped: root.a.d.day was DATE, and is INT32 now",
        "1 point skipped: root.a.d.below cannot be created, because other series lie above or below it now",
    } == set(map(str.strip, done.out.splitlines()))
    assert "root.a.d.old is created without its alias" in done.err
    assert [(1, 5.0, 2, "a", 1, None)] == server.sql("SELECT wider, whole, text, old, nick FROM root.a.d")


def test_a_continuous_query_computes_the_merged_points_again(server, dest, merge):
    server.sql(
        f"INSERT INTO root.raw.d(time, v) VALUES (0, 1), (1, 2), ({HOUR}, 4)",
        SUM_QUERY,
    )
    server.run("backup", dest)
    server.sql("DELETE FROM root.raw.d.v WHERE time >= 1")
    wait_for(lambda: server.sql("SELECT v FROM root.sums.d") == [(0, 1)], "the sums after the DELETE")
    merge("--database", "root.raw")
    wait_for(lambda: server.sql("SELECT v FROM root.sums.d") == [(0, 3), (HOUR, 4)], "the sums after the merge")


@pytest.mark.parametrize("options", [[], pytest.param(["--overwrite"], marks=pytest.mark.long)])
def test_points_that_expire_during_a_merge_reach_the_query_that_waits(server, dest, merge, monkeypatch, options):
    start = (time.time_ns() // 10**6 // HOUR - 3) * HOUR
    server.sql(f"INSERT INTO root.raw.d(time, v) VALUES ({start}, 1), ({start + 1}, 2)")
    server.run("backup", dest)
    server.sql(f"DELETE FROM root.raw.d.v WHERE time > {start}")
    with monkeypatch.context() as patch:
        patch.setattr(ContinuousQueryRun, "compute", AsyncMock(side_effect=RequestError("planted")))
        server.sql(SUM_QUERY, "SET TTL TO root.raw 1h")
        # When the merge began, no point had expired.
        patch.setattr("iotdb_cluster.cli.merge_command.time_ns", lambda: 0)
        assert "root.raw: 1 point written" in merge(*options)
    wait_for(lambda: [(start, 3)] == server.sql(SUMS), "the sum")


def save_a_cut_window(server, dest, query=SUM_QUERY):
    """Back up the sum 3 of an hour whose first point has expired, and forget everything. Returns that hour."""
    start = (time.time_ns() // 10**6 // HOUR - 10) * HOUR
    server.sql(f"INSERT INTO root.raw.d(time, v) VALUES ({start}, 1), ({start + HOUR - 1}, 2)", query)
    wait_for(lambda: [(start, 3)] == server.sql(SUMS), "the sum")
    server.sql(f"SET TTL TO root.raw {time.time_ns() // 10**6 - start - HOUR // 2}ms")
    wait_for(lambda: 1 == len(server.sql("SELECT v FROM root.raw.d")), "the first point expires")
    server.run("backup", dest)
    server.sql("DROP CQ c", "DROP DATABASE root.**")
    return start


@pytest.mark.parametrize("target", ["root.raw", "root.renamed"])
def test_a_query_that_is_created_again_keeps_the_merged_result_of_a_partly_expired_window(server, dest, merge, target):
    with quick_queries():
        start = save_a_cut_window(server, dest)
        # A device with an unset clock has come first. Its point is no history of the cut window.
        server.sql(f"INSERT INTO {target}.d(time, v) VALUES (0, 8), ({start + HOUR}, 4)")
        merge("--database", "root.raw", "--as", target)
        merge("--database", "root.sums")
        server.sql(SUM_QUERY.replace("root.raw", target))
        wait_for(lambda: (start + HOUR, 4) in server.sql(SUMS), "the query has run")
    assert [(0, 8), (start, 3), (start + HOUR, 4)] == server.sql(SUMS)


def test_a_merge_into_a_longer_history_lets_corrections_reach_its_results(server, dest, merge):
    with quick_queries():
        start = save_a_cut_window(server, dest)
        server.sql(f"INSERT INTO root.raw.d(time, v) VALUES ({start}, 1), ({start + HOUR}, 4)", SUM_QUERY)
        merge("--database", "root.raw")
        server.sql(f"INSERT INTO root.raw.d(time, v) VALUES ({start}, 5)")
        wait_for(lambda: [(start, 7), (start + HOUR, 4)] == server.sql(SUMS), "the corrected sum")


@pytest.mark.parametrize("patterns_max", [1, 2])
def test_the_history_of_another_device_does_not_cost_the_result_of_a_cut_window(
    server, dest, merge, monkeypatch, patterns_max
):
    monkeypatch.setattr(missing_points, "PATTERNS_MAX", patterns_max)
    query = "CREATE CQ c BEGIN SELECT sum(v) INTO root.sums.${2}(v) FROM root.raw.* GROUP BY(1h) ALIGN BY DEVICE END"
    other_sums = "SELECT v FROM root.sums.other"
    with quick_queries():
        server.sql("CREATE TIMESERIES root.raw.other.v DOUBLE", "CREATE TIMESERIES root.raw.third.v DOUBLE")
        start = save_a_cut_window(server, dest, query)
        server.sql(f"INSERT INTO root.raw.other(time, v) VALUES ({start}, 1), ({start + HOUR}, 4)")
        merge("--database", "root.raw")
        merge("--database", "root.sums")
        # Only a stored result can be frozen. A late point would give a window without one its first result.
        server.sql(f"INSERT INTO root.sums.other(time, v) VALUES ({start}, 1.0)", query)
        wait_for(lambda: (start + HOUR, 4) in server.sql(other_sums), "the query has run")
        server.sql(f"INSERT INTO root.raw.other(time, v) VALUES ({start}, 5), ({start + HOUR}, 6)")
        wait_for(lambda: (start + HOUR, 6) in server.sql(other_sums), "the query has run again")
    assert [(start, 3)] == server.sql(SUMS)
    # If one pattern must cover the two devices without history, the window of the other one counts as cut, too.
    assert [(start, 5 if patterns_max == 2 else 1), (start + HOUR, 6)] == server.sql(other_sums)


@pytest.mark.parametrize(
    ("name", "offset"),
    [
        ("v", HOUR // 3),
        ("w", 0),
    ],
    ids=["history begins within the window", "series is new to the device"],
)
def test_a_history_that_does_not_cover_a_merged_result_does_not_replace_it(server, dest, merge, name, offset):
    with quick_queries():
        start = save_a_cut_window(server, dest)
        server.sql(f"INSERT INTO root.raw.d(time, {name}) VALUES ({start + offset}, 8), ({start + HOUR}, 4)")
        merge("--database", "root.raw")
        merge("--database", "root.sums")
        server.sql(f"INSERT INTO root.raw.d(time, v) VALUES ({start + HOUR}, 4)", SUM_QUERY)
        wait_for(lambda: (start + HOUR, 4) in server.sql(SUMS), "the query has run")
    assert [(start, 3), (start + HOUR, 4)] == server.sql(SUMS)


def test_a_running_query_leaves_a_cut_window_to_its_merged_result(server, dest, merge):
    with quick_queries():
        start = save_a_cut_window(server, dest)
        server.sql("INSERT INTO root.raw.d(time, v) VALUES (0, 8)", SUM_QUERY)
        merge("--database", "root.raw")
        server.sql(f"INSERT INTO root.raw.d(time, v) VALUES ({start + HOUR}, 4)")
        wait_for(lambda: (start + HOUR, 4) in server.sql(SUMS), "the query has run")
        merge("--database", "root.sums")
    assert [(0, 8), (start, 3), (start + HOUR, 4)] == server.sql(SUMS)


def test_a_merge_that_undoes_a_delete_leaves_the_cut_window_to_its_merged_result_again(server, dest, merge):
    with quick_queries():
        start = save_a_cut_window(server, dest)
        server.sql("INSERT INTO root.raw.d(time, v) VALUES (0, 8)")
        merge()
        server.sql(SUM_QUERY, f"DELETE FROM root.raw.d.v WHERE time >= {start}")
        wait_for(lambda: [(0, 8)] == server.sql(SUMS), "the DELETE has reached the result")
        merge()
        server.sql(f"INSERT INTO root.raw.d(time, v) VALUES ({start + HOUR - 1}, 2), ({start + HOUR}, 4)")
        wait_for(lambda: (start + HOUR, 4) in server.sql(SUMS), "the query has run")
    assert [(0, 8), (start, 3), (start + HOUR, 4)] == server.sql(SUMS)


def test_a_delete_before_a_merge_mends_none_of_its_ranges_however_late_it_is_reported(server, dest, merge):
    with quick_queries():
        start = save_a_cut_window(server, dest)
        server.sql("INSERT INTO root.raw.d(time, v) VALUES (0, 8)", SUM_QUERY)
        wait_for(lambda: [(0, 8)] == server.sql(SUMS), "the query has run")
        server.sql("DROP CQ c", f"DELETE FROM root.raw.d.v WHERE time >= {start}")
        merge()
        server.sql(SUM_QUERY)
        for value in (4, 5):
            server.sql(f"INSERT INTO root.raw.d(time, v) VALUES ({start + HOUR}, {value})")
            wait_for(lambda value=value: (start + HOUR, value) in server.sql(SUMS), "the query has run")
    assert [(0, 8), (start, 3), (start + HOUR, 5)] == server.sql(SUMS)


def test_a_merge_stops_if_its_tag_keys_do_not_fit_the_limit_on_series(server, dest, monkeypatch):
    fill_plant(server)
    with server.session() as session:
        internal(session).tag_keys("root.plant.cpu", ["host"])
    server.run("backup", dest)
    server.sql("DROP DATABASE root.plant")
    monkeypatch.setattr(Databases, "claim_tag_keys", AsyncMock(side_effect=too_many_series("another node")))
    assert "too many series" in server.refusal("restore", dest, "--merge")


@pytest.mark.parametrize("comparison", [1, 2])
def test_a_write_just_after_the_merge_has_found_its_point_missing_stays(server, dest, merge, monkeypatch, comparison):
    for device in "de":
        server.sql(f"INSERT INTO root.a.{device}(time, v) VALUES (1, 1), (2, 1), (3, 1)")
    server.run("backup", dest)
    server.sql("DELETE FROM root.a.**")
    overlaps, numbers = LiveDatabase.overlaps, itertools.count(1)

    def before_a_write(live, rows):
        found = list(overlaps(live, rows))
        if next(numbers) == comparison:
            server.sql("INSERT INTO root.a.d(time, v) VALUES (2, 7)")
        return found

    monkeypatch.setattr(LiveDatabase, "overlaps", before_a_write)
    written, different = merge()
    assert [(1, 1, 1), (2, 7, 1), (3, 1, 1)] == server.sql("SELECT d.v, e.v FROM root.a")
    assert ("root.a: 5 points written", True) == (written, different.startswith("1 point there with another value"))


def test_a_merge_writes_more_devices_than_a_watch_lists(server, dest, merge, monkeypatch):
    with server.session() as session:
        session.insert_rows([(f"root.a.d{number}", 1, ["v"], [1.5]) for number in range(WRITTEN_MAX + 200)])
    server.run("backup", dest)
    server.sql("DELETE FROM root.a.**")
    monkeypatch.setattr(watched_writes, "_ATTEMPTS", 1)
    assert ["root.a: 1,200 points written"] == merge()


def test_a_merge_during_which_points_expire_refills_nothing(server, dest, merge, monkeypatch):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1), (2, 1)")
    server.run("backup", dest)
    server.sql("DELETE FROM root.a.d.v")
    changes = []
    monkeypatch.setattr(LiveDatabase, "change_ranges", lambda self, change: changes.append(change))
    monkeypatch.setattr(WatchedWriter, "write", lambda self, rows: [rows])
    merge()
    assert [] == changes


def test_a_point_from_a_wrong_clock_refills_no_times_after_its_backup(server, dest, merge, monkeypatch):
    tomorrow = time.time_ns() // 10**6 + 24 * HOUR
    server.sql(f"INSERT INTO root.a.d(time, v) VALUES (1, 1), ({tomorrow + HOUR}, 1)")
    server.run("backup", dest)
    refilled = []
    monkeypatch.setattr(LiveDatabase, "change_ranges", lambda self, change: refilled.extend(change.refilled))
    merge()
    assert [(True, False)] == [(one.first <= 1 <= one.last, one.last >= tomorrow) for one in refilled]


def test_a_dropped_target_gets_the_results_of_expired_points_back(server, dest, merge):
    recent = (time.time_ns() // 10**6 // HOUR - 3) * HOUR
    sums, results = "SELECT v FROM root.sums.d", [(0, 3), (recent, 4)]
    server.sql(
        "SET TIME_ZONE = 'UTC'",
        f"INSERT INTO root.raw.d(time, v) VALUES (0, 1), (1, 2), ({recent}, 4)",
        SUM_QUERY,
    )
    wait_for(lambda: server.sql(sums) == results, "the sums")
    server.sql("SET TTL TO root.raw 30d", "SET TTL TO root.sums 100y")
    server.run("backup", dest)
    server.sql("DROP DATABASE root.sums", f"INSERT INTO root.raw.d(time, v) VALUES ({recent}, 5)")
    wait_for(lambda: (recent, 5) in server.sql(sums), "the target again")

    refusal = server.refusal("restore", dest, "--database", "root.sums")
    assert ("query c " in refusal, "--merge" in refusal, "drop it" in refusal) == (True, True, False)
    assert "SET TTL" in merge("--database", "root.sums")[-1]

    server.sql(f"INSERT INTO root.raw.d(time, v) VALUES ({recent + HOUR}, 6)")
    wait_for(lambda: (recent + HOUR, 6) in server.sql(sums), "a later run")
    assert [(0, 3), (recent, 5), (recent + HOUR, 6)] == server.sql(sums)


def test_an_interrupted_merge_keeps_its_generation_and_is_completed(server, dest, merge, monkeypatch):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1)")
    server.run("backup", dest)
    server.sql("DELETE FROM root.a.**")
    with monkeypatch.context() as patch:
        patch.setattr(WatchedWriter, "write", power_cut)
        server.refusal("restore", dest, "--merge")
    merge("--dry-run")
    assert "generation 1 is kept" in server.run("backup", dest, "--keep", "1")
    assert ["root.a: 1 point written"] == merge("--at", "1")
    assert "removed generation 1" in server.run("backup", dest, "--keep", "1")


def test_existing_points_are_read_strongly_whatever_the_setting(server, dest, merge, monkeypatch):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1)")
    server.run("backup", dest)
    begin, levels = DeviceService._begin, set()
    monkeypatch.setattr(
        DeviceService, "_begin", lambda self, login, **more: levels.add(login.consistency) or begin(self, login, **more)
    )
    merge()
    assert {"strong"} == levels


def test_only_root_may_merge_or_count(server, dest):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1)")
    server.run("backup", dest)
    server.sql("CREATE USER anna 'first-word'", "GRANT BACKUP ON root.** TO USER anna")
    server.sql("GRANT WRITE ON root.** TO USER anna", "INSERT INTO root.a.d(time, v) VALUES (1, 2)")
    for more in ((), ("--dry-run",)):
        refusal = server.refusal("restore", dest, "--merge", *more, "--user", "anna", "--password", "first-word")
        assert "only root may" in refusal
    account = Account("anna", "first-word", "UTC")
    with (
        closing(ClusterCalls([server.node.client_address], account)) as calls,
        pytest.raises(RequestError, match="root"),
    ):
        LiveDatabase(calls, "root.new").create(None, [])
    assert [(1, 2)] == server.sql("SELECT v FROM root.a.d")


def test_wrong_options_are_refused_before_anything_is_written(server, dest):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1)")
    server.run("backup", dest)
    server.sql("DELETE FROM root.a.**")
    for words, advice in [
        (["--dry-run"], "need --merge"),
        (["--start", "0"], "need --merge"),
        (["--merge", "--with-ttl"], "changes no time to live"),
        (["--merge", "--path", "root.a.d.v", "--path", "root.a.d"], "root.a.d matches no series"),
        (["--merge", "--start", "2", "--end", "1"], "later than"),
        (["--merge", "--end", "noon"], "is not a time"),
        (["--merge", "--as", "root.a.d"], "lies in the database root.a"),
    ]:
        assert advice in server.refusal("restore", dest, *words)
    assert [] == server.sql("SELECT v FROM root.a.d")
    assert [] == list(dest.glob("generations/*restore*"))


def test_a_merge_of_expiring_points_that_a_query_reads_says_first_how_to_keep_its_results(server, dest, merge):
    server.sql("INSERT INTO root.raw.d(time, v) VALUES (now(), 1)", SUM_QUERY)
    server.run("backup", dest)
    assert "--as" not in "".join(merge("--dry-run"))
    server.sql("SET TTL TO root.raw 1d")
    assert "merge downsampled results with --as" in merge("--dry-run")[0]
