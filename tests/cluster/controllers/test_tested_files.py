"""The background check decodes a file only until this node has once tested all of it."""

from dataclasses import replace
from math import inf
from random import Random
from unittest.mock import patch

import pyarrow as pa
import pytest

from iotdb_cluster.cluster.controllers.repairs import file_checks, history_checks
from iotdb_cluster.cluster.controllers.repairs.file_checks import checking_steps, miswritten_in
from tests.sim.disk import SimDisk
from tests.storage.timeseries.conftest import DIRECTORY
from tests.storage.timeseries.miswritten import miswrite, wrong_page
from tests.storage.timeseries.replicas import Source, copy
from tests.storage.timeseries.test_copies import files_of, replica


@pytest.fixture
def bench():
    return replica(days_per_flush=1, days=1, disk=SimDisk(Random(1)))


def restart(bench):
    bench.store.history.cache.save(inf)
    bench.reopen()


def is_decoded_by_check(bench):
    (file,) = files_of(bench)
    with patch.object(file_checks, "content_steps", wraps=file_checks.content_steps) as decoding:
        list(checking_steps(bench.disk, bench.store, file.directory_path))
    return decoding.called


def test_a_proved_file_is_not_decoded_again_but_its_decay_is_found(bench):
    history_checks._forget_outdated(bench)
    restart(bench)
    assert not is_decoded_by_check(bench)
    assert None is bench.store.health.damage
    bench.disk.flip(bench.data_paths[0], 10)
    assert not is_decoded_by_check(bench)
    assert "the checksum of bytes 0 to" in str(bench.store.health.damage)


def test_another_version_of_pyarrow_decodes_each_file_once(bench, monkeypatch):
    monkeypatch.setattr(pa, "__version__", "1000.0.0")
    assert is_decoded_by_check(bench)
    restart(bench)
    assert not is_decoded_by_check(bench)


def test_the_proof_of_another_replica_does_not_count(bench):
    other = replica(days_per_flush=1, days=0, disk=SimDisk(Random(2)))
    copy(Source(bench.store, bench.disk), other.store, other.disk)
    assert is_decoded_by_check(other)


def test_a_miswritten_file_is_found_after_each_start(bench):
    miswrite(bench.disk, DIRECTORY, "root.sg", wrong_page)
    for _ in range(2):
        restart(bench)
        assert is_decoded_by_check(bench)
        assert "not a valid data file" in str(bench.store.health.damage)


@pytest.mark.parametrize("has_decayed", [False, True], ids=["too little memory", "decayed bytes that decode"])
def test_only_a_complete_test_of_the_right_bytes_is_recorded(bench, has_decayed):
    bench.reopen()
    if has_decayed:
        bench.disk.flip(bench.data_paths[0], 10)
    with patch.object(file_checks, "content_steps", side_effect=[() if has_decayed else MemoryError]):
        assert is_decoded_by_check(bench)
    assert files_of(bench)[0] not in bench.store.history.tested


@pytest.mark.parametrize("only_footers", [False, True])
def test_a_repair_records_the_files_that_it_has_tested_whole(bench, only_footers):
    bench.reopen()
    fetched = zip(files_of(bench), bench.data_paths, strict=True)
    assert [] == miswritten_in(bench.disk, bench.store.history.tested, fetched, only_footers=only_footers)
    assert only_footers == is_decoded_by_check(bench)


def test_a_record_outlasts_a_new_name_but_no_other_claim_of_the_catalog(bench):
    (file,) = files_of(bench)
    tested = bench.store.history.tested
    assert replace(file, name="other.parquet", version=9, clean=9) in tested
    assert replace(file, max_time=file.max_time - 1) not in tested
    assert replace(file, series=file.series._replace(last_device="root.sg.z")) not in tested
