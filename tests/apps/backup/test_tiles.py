"""`backup`, `restore` and `publish` of a single node whose history is written again as tiles."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from iotdb_cluster.apps.backup import backups, publishing, reuse, saved_files, sources
from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.apps.backup.saved_checksums import SavedChecksums
from iotdb_cluster.apps.copying.calls import ClusterCalls
from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.errors import OutcomeUnknown
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.payloads.periods import Detail, PeriodsRequest, decode_message
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.helpers.sizes import MIB
from tests.apps.backup.conftest import Server
from tests.apps.backup.faults import flip_a_bit
from tests.apps.backup.published import DAY, in_duckdb
from tests.nodes.rig import one_node, wait_for
from tests.storage.timeseries.conftest import run
from tests.storage.timeseries.ordered import PUMPS, begin_ordering

pytestmark = pytest.mark.slow

DAYS = 5
SETTINGS = StoreSettings(partition_cells=16, compacted_max_cells=20, ordering_partitions=4, tile_cells=16)
"""Four pumps fill a partition in a day, and a span in four days. A tile has one of them."""


@pytest.fixture
def server(tmp_path, monkeypatch):
    monkeypatch.setattr("iotdb_cluster.server.node.process.store_settings", lambda settings: SETTINGS)
    with one_node(tmp_path / "node") as node:
        server = Server(node.client_address, node)
        for day in range(DAYS):
            rows = ", ".join(f"({day * DAY + row * DAY // 4}, {day}.{row})" for row in range(4))
            server.sql(*(f"INSERT INTO root.a.{pump}(time, v) VALUES {rows}" for pump in PUMPS), "FLUSH")
        yield server


@pytest.fixture
def dest(tmp_path):
    return tmp_path / "dest"


def order(server):
    (member,) = server.node._process._node.groups

    def try_to_order():
        job = None if member.flushing.is_busy else begin_ordering(member.store, "root.a")
        if job is not None:
            run(job)
            run(member.store.ordering.begin_switch())
        return all(file.is_tile for file in member.store.files.data_files() if file.min_time < (DAYS - 1) * DAY)

    async def in_turn():
        return await member.context.runtime.run_in_turn(try_to_order)

    wait_for(lambda: drive(in_turn(), MonotonicClock()), "all days but the last are ordered")


def saved_tiles(server, dest):
    """Back up, and count the tiles of the new generation."""
    server.run("backup", dest)
    with open_archive(str(dest), to_write=False) as archive:
        return sum(file.is_tile for file in archive.load(archive.chosen(None)).files)


def back_up_without_checksums(server, dest, monkeypatch):
    """As from a single node of an earlier release."""
    with monkeypatch.context() as patch:
        patch.setattr(backups, "part_to_save", lambda *arguments: replace(reuse.part_to_save(*arguments), checksums={}))
        server.run("backup", dest)


def check_restore(server, dest):
    server.run("restore", dest, "--as", "root.restored")
    assert server.content("root.a") == server.content("root.restored")


def test_a_backup_keeps_its_files_until_a_late_point_changes_the_span(server, dest):
    server.run("backup", dest)
    order(server)
    assert [0, 0] == [saved_tiles(server, dest), saved_tiles(server, dest)]
    server.sql("INSERT INTO root.a.pump1(time, v) VALUES (5, 9.5)")
    assert len(PUMPS) == saved_tiles(server, dest)
    check_restore(server, dest)


def test_a_backup_without_checksums_reads_its_own_files_once(server, dest, monkeypatch):
    server.sql(f"DELETE FROM root.a.pump2.v WHERE time = {DAY}")
    back_up_without_checksums(server, dest, monkeypatch)
    order(server)
    assert 0 == saved_tiles(server, dest)
    monkeypatch.delattr(SavedChecksums, "computed")
    assert 0 == saved_tiles(server, dest)
    check_restore(server, dest)


@pytest.mark.parametrize("cause", ["overwrite", "decay", "loss"])
def test_a_backup_without_checksums_keeps_no_file_that_differs(server, dest, monkeypatch, cause):
    back_up_without_checksums(server, dest, monkeypatch)
    if cause == "overwrite":
        server.sql(f"INSERT INTO root.a.pump1(time, v) VALUES ({DAY}, 9.5)", "FLUSH")
    for file in dest.glob("files/*/*"):
        if cause == "decay":
            flip_a_bit(file)
        elif cause == "loss":
            file.unlink()
    order(server)
    assert saved_tiles(server, dest)
    check_restore(server, dest)


def test_a_backup_waits_for_a_checksum_that_outlasts_its_requests(server, dest, monkeypatch):
    server.run("backup", dest)
    order(server)
    monkeypatch.setattr(PeriodChecksums, "known", lambda checksums, period: None)
    timeouts = [OutcomeUnknown("no response in time")] * sources.ATTEMPTS
    call = ClusterCalls.call

    def slow(calls, method, *arguments, **options):
        detail = method == "backupPeriods" and decode_message(PeriodsRequest, arguments[1]).detail
        if detail is Detail.ALL_CHECKSUMS and timeouts:
            raise timeouts.pop()
        return call(calls, method, *arguments, **options)

    monkeypatch.setattr(ClusterCalls, "call", slow)
    assert 0 == saved_tiles(server, dest)
    assert [] == timeouts


@pytest.mark.parametrize("command", ["backup", "publish"])
def test_a_finished_command_leaves_no_offer_that_would_stop_the_ordering(server, dest, command):
    server.run(command, dest)
    (member,) = server.node._process._node.groups
    assert 0 == len(member.offers._sender._offered)


def test_a_restore_counts_the_memory_of_only_those_files_that_it_reads_together(server, dest, monkeypatch):
    order(server)
    monkeypatch.setattr(saved_files, "decoded_bytes", lambda path, limit_bytes: 300 * MIB)
    server.run("backup", dest)
    check_restore(server, dest)
    server.sql("INSERT INTO root.a.pump1(time, v) VALUES (5, 9.5)")
    server.run("backup", dest)
    assert "--decoded-max-mb" in server.refusal("restore", dest, "--database", "root.a", "--as", "root.again")


def test_publish_recognises_its_days_in_tiles_and_reads_a_span_once(server, dest, tmp_path, monkeypatch):
    server.run("publish", dest)
    order(server)
    final_rows = Mock(wraps=publishing.final_rows)
    monkeypatch.setattr(publishing, "final_rows", final_rows)
    monkeypatch.setattr(publishing, "WINDOW_BYTES", 1)
    server.run("publish", dest)
    assert 0 == final_rows.call_count

    server.run("publish", tmp_path / "fresh")
    assert [len(PUMPS), 1] == [len(call.args[2]) for call in final_rows.call_args_list]
    columns = "device, epoch_ms(time), v"
    assert in_duckdb(dest / "root.a", columns) == in_duckdb(tmp_path / "fresh/root.a", columns)
