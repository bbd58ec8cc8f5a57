"""What the requests to an offer cost its node."""

from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.payloads.periods import Detail
from iotdb_cluster.storage.timeseries.history.checksums import PeriodChecksums
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from tests.cluster.transfer.test_copy_steps import SCHEMA, day
from tests.storage.timeseries.conftest import DIRECTORY, Bench
from tests.storage.timeseries.replicas import Source
from tests.storage.timeseries.timeseries_disk import MemoryDisk


@pytest.fixture
def source():
    """It has one period, whose checksum it does not know."""
    bench = Bench(MemoryDisk(), StoreSettings())
    bench.write(*SCHEMA, day(0))
    bench.flush()
    bench.store.history.cache.keep_only(())
    return Source(bench.store, bench.disk)


def periods_in(source, snapshot, detail):
    offer = RemoteHistory.of(snapshot, source.list_periods)
    return drive(offer.periods("root.sg", detail=detail), MonotonicClock())


def test_a_request_that_is_repeated_after_a_timeout_waits_for_the_checksum_of_the_first_one(source, monkeypatch):
    first_read, second_read = Event(), Event()
    read = PeriodChecksums._read

    def read_slowly(*arguments):
        (second_read if first_read.is_set() else first_read).set()
        second_read.wait(0.3)
        return read(*arguments)

    monkeypatch.setattr(PeriodChecksums, "_read", read_slowly)
    with source.offer() as snapshot, ThreadPoolExecutor() as pool:
        abandoned = pool.submit(periods_in, source, snapshot, Detail.ALL_CHECKSUMS)
        assert first_read.wait(60)
        repeated = periods_in(source, snapshot, Detail.ALL_CHECKSUMS)
    assert abandoned.result() == repeated
    assert not second_read.is_set()


@pytest.mark.parametrize("detail", Detail)
def test_a_node_serves_a_copy_once_it_has_to_read_files_for_it(source, detail):
    (file,) = source.store.files.data_files()
    with source.offer() as snapshot:
        periods_in(source, snapshot, detail)
        assert (detail is Detail.ALL_CHECKSUMS) == source.offered.serves_copy
        source.offered.read(f"{DIRECTORY}/{file.directory_path}", 0, 1)
        assert source.offered.serves_copy
    assert not source.offered.serves_copy
