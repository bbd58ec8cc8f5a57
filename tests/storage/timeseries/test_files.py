"""Data files: others open them as they are, damage is refused by name, and nothing is left over."""

import errno
import io
import threading
from contextlib import suppress
from itertools import product
from pathlib import Path
from typing import Any

import duckdb
import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.errors import Corruption, FileDamaged, StorageFailure
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.jobs.check import damage_in
from iotdb_cluster.storage.timeseries.parquet.file_health import FileHealth
from iotdb_cluster.storage.timeseries.parquet.format import _SHARED_MAX_BYTES, _shared_names, column_names
from iotdb_cluster.storage.timeseries.parquet.manifest import CHECK_BLOCK_BYTES
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFile, OpenedFiles
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess, FileReader, load_index
from iotdb_cluster.types.identity import EntryId
from iotdb_cluster.types.plans import DeletePlan, DeleteStorageGroupPlan, DeleteTimeseriesPlan, SetStorageGroupPlan
from iotdb_cluster.types.schema import DataType
from tests.storage.logstore.look_ups import fail_look_ups
from tests.storage.timeseries.aggregates import aggregated
from tests.storage.timeseries.content_hash import indexed_files
from tests.storage.timeseries.timeseries_disk import Crash
from tests.storage.timeseries.timeseries_model import create, read_all, tablet

B, I, L, F, D, T = DataType  # noqa: E741
DIRECTORY = "data/7"


@pytest.fixture
def flushed(bench_over: Any, tmp_path: Path) -> Any:
    """Two devices with all six types on a real disk, flushed; the second lacks a point here and there."""
    found = bench_over(RealDisk(tmp_path))
    types = {"b": B, "i": I, "l": L, "f": F, "d": D, "t": T}
    found.device("root.sg.d1", **types)
    found.device("root.sg.d2", **types)
    columns = {
        "b": (B, [True, False]),
        "i": (I, [1, -(2**31)]),
        "l": (L, [2**63 - 1, 0]),
        "f": (F, [1.5, float("nan")]),
        "d": (D, [float("inf"), -0.0]),
        "t": (T, [b"x", "é".encode()]),
    }
    found.write(
        tablet("root.sg.d1", columns, [2000, 1000]),
        tablet("root.sg.d2", {name: columns[name] for name in "bit"}, [1, 2]),
        tablet("root.sg.d2", {"d": columns["d"]}, [2, 3]),
    )
    found.flush()
    return found


def parquet_of(bench: Any) -> str:
    snapshot = bench.store.snapshots.take()
    bench.store.snapshots.release(snapshot)
    (file,) = snapshot.files
    return str(bench.disk.root / file.path)


@pytest.mark.parametrize("number", [errno.EIO, errno.EMFILE])
def test_a_bad_sector_in_a_data_file_is_damage_to_that_file(
    flushed: Any, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    path, read = parquet_of(flushed), RealDisk.read

    def refused(disk: RealDisk, name: str, offset: int = 0, length: int | None = None) -> bytes:
        if path.endswith(name):
            raise StorageFailure("read", name) from OSError(number, "")
        return read(disk, name, offset, length)

    monkeypatch.setattr(RealDisk, "read", refused)
    if number == errno.EIO:
        assert path.endswith(flushed.opened().health.damage.path)
    else:
        with pytest.raises(StorageFailure, match=Path(path).name):
            flushed.reopen()


def test_a_data_file_that_cannot_be_looked_up_is_damaged(flushed: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    path = parquet_of(flushed)
    fail_look_ups(monkeypatch, Path(path))
    damage = flushed.opened().health.damage
    assert path.endswith(damage.path)
    assert "it cannot be read" in damage.what and "the node fetches it from a replica" in str(damage)


def test_pandas_opens_a_data_file_as_it_is(flushed: Any) -> None:
    frame = pd.read_parquet(parquet_of(flushed))
    assert ["device", "time", "b", "d", "f", "i", "l", "t"] == list(frame.columns)
    assert [("root.sg.d1", 1000), ("root.sg.d1", 2000), *(("root.sg.d2", n) for n in (1, 2, 3))] == [
        (device, time.value // 10**6) for device, time in zip(frame.device, frame.time, strict=True)
    ]
    assert "datetime64[ms, UTC]" == str(frame.time.dtype)
    assert ["é", "x", "x", "é"] == frame.t.dropna().tolist()
    assert np.float32 == frame.f.dtype
    assert 1.5 == frame.f[1] and np.isnan(frame.f[0])
    assert [False, True] == frame.b.tolist()[:2]


def test_duckdb_opens_a_data_file_as_it_is(flushed: Any) -> None:
    with duckdb.connect() as connection:
        rows = connection.execute(
            f"select device, epoch_ms(time), b, i, l, d, t from '{parquet_of(flushed)}'"
            " where device = 'root.sg.d2' order by time"
        ).fetchall()
    assert ("root.sg.d2", 1, True, 1, None, None, "x") == rows[0]
    assert ("root.sg.d2", 2, False, -(2**31), None, float("inf"), "é") == rows[1]
    assert ("root.sg.d2", 3, None, None, None, -0.0, None) == rows[2]


def test_names_that_only_differ_in_case_and_names_of_our_own_columns_stay_apart(
    bench_over: Any, tmp_path: Path
) -> None:
    bench = bench_over(RealDisk(tmp_path))
    names = ("s", "S", "time", "Device", "`x.y`", "km/h", "温度")
    bench.device("root.sg.d", **dict.fromkeys(names, I))
    bench.write(tablet("root.sg.d", {name: (I, [at]) for at, name in enumerate(names)}, [7]))
    bench.flush()
    assert {name: [(7, at)] for at, name in enumerate(names)} == {
        name: read_all(bench.store, f"root.sg.d.{name}") for name in names
    }
    with duckdb.connect() as connection:
        found = connection.execute(f"select * from '{parquet_of(bench)}'")
        columns = [column[0] for column in found.description]
    assert len(names) + 2 == len({column.casefold() for column in columns})
    assert columns[2:] == column_names(sorted(names))
    assert "x.y" in columns


def test_the_indexes_of_files_share_names_and_columns(bench: Any) -> None:
    for device in ("d1", "d2", "d3"):
        bench.device(f"root.sg.{device}", a=I)
    for time, devices in enumerate([("d1", "d2"), ("d1", "d2"), ("d2", "d3")]):
        for device in devices:
            bench.write(tablet(f"root.sg.{device}", {"a": (I, [1])}, [time]))
        bench.flush()
    before = [index for _, index in indexed_files(bench.store)]
    bench.reopen()
    first, second, third = [index for _, index in indexed_files(bench.store)]
    assert before[0].devices is before[1].devices is first.devices is second.devices
    assert ("root.sg.d2", "root.sg.d3") == third.devices
    assert first.devices[1] is third.devices[0]
    assert first.columns is third.columns


def test_names_in_use_stay_shared_however_many_others_come_and_long_lists_push_out_the_rest() -> None:
    in_use = _shared_names(["root.sg.d1", "root.sg.d2"])
    unused = _shared_names(["root.sg.d3", "root.sg.d4"])
    for other in range(20):
        _shared_names([f"root.other.d{other}".ljust(_SHARED_MAX_BYTES // 10, "x")])
        assert in_use is _shared_names(["root.sg.d1", "root.sg.d2"])
    assert unused is not _shared_names(["root.sg.d3", "root.sg.d4"])


def test_a_device_may_be_named_like_a_key_of_the_footer(bench: Any) -> None:
    device = 'root.sg.`", "parts": [[1, 2]]}.x`'
    bench.device(device, a=I)
    bench.write(tablet(device, {"a": (I, [1, 2])}, [-(2**63), 2**63 - 1]))
    bench.flush()
    bench.reopen()
    assert [(-(2**63), 1), (2**63 - 1, 2)] == read_all(bench.store, f"{device}.a")


def test_devices_with_the_same_measurements_share_a_file(bench: Any) -> None:
    bench.device("root.sg.d1", a=I, b=D)
    bench.device("root.sg.d2", b=D, a=I)
    bench.device("root.sg.d3", a=D)
    for device in ("d1", "d2"):
        bench.write(tablet(f"root.sg.{device}", {"a": (I, [1])}, [1]))
    bench.write(tablet("root.sg.d3", {"a": (D, [1.0])}, [1]))
    bench.flush()
    with bench.store_snapshot() as snapshot:
        assert [["root.sg.d1", "root.sg.d2"], ["root.sg.d3"]] == [
            [device for device, _ in file.start_times] for file in snapshot.files
        ]


def test_many_kinds_of_devices_do_not_make_many_files(bench: Any) -> None:
    for number in range(40):
        common = I if number % 2 else L
        bench.device(f"root.sg.d{number}", **{f"s{number}": D, "common": common})
        bench.write(tablet(f"root.sg.d{number}", {f"s{number}": (D, [1.0]), "common": (common, [number])}, [number]))
    bench.flush()
    with bench.store_snapshot() as snapshot:
        assert 2 == len(snapshot.files)
    for number in range(40):
        assert [(number, 1.0)] == read_all(bench.store, f"root.sg.d{number}.s{number}")
        assert [(number, number)] == read_all(bench.store, f"root.sg.d{number}.common")


def test_text_that_is_no_utf8_survives_in_a_binary_column(bench: Any) -> None:
    bench.device("root.sg.d", t=T)
    bench.write(tablet("root.sg.d", {"t": (T, [b"fine", b"\xff\0", b""])}, [1, 2, 3]))
    bench.flush()
    bench.reopen()
    assert [(1, b"fine"), (2, b"\xff\0"), (3, b"")] == read_all(bench.store, "root.sg.d.t")


def test_long_texts_make_small_row_groups(bench_over: Any) -> None:
    bench = bench_over(group_text_bytes=10_000)
    bench.device("root.sg.d", t=T)
    texts = [b"%d" % n * 1000 for n in range(20)]
    bench.write(tablet("root.sg.d", {"t": (T, texts)}, list(range(20))))
    bench.flush()
    assert list(enumerate(texts)) == read_all(bench.store, "root.sg.d.t")


@pytest.mark.parametrize(
    "limits",
    [
        {"piece_cells": 40, "least_group_rows": 2},
        {"piece_cells": 16, "least_group_rows": 5},
        {"piece_cells": 16, "most_group_cells": 40},
    ],
)
def test_many_columns_make_small_row_groups(bench_over: Any, limits: dict[str, int]) -> None:
    bench = bench_over(**limits)
    names = [f"s{n}" for n in range(8)]
    bench.device("root.sg.d", **dict.fromkeys(names, I))
    for number in range(4):
        times = list(range(20 * number, 20 * number + 20))
        bench.write(tablet("root.sg.d", dict.fromkeys(names, (I, times)), times))
        bench.flush()
        rows = [list(index.row_groups) for _, index in indexed_files(bench.store)]
        assert [[5] * 4] * (number + 1) == rows
    assert bench.compact()
    assert [[5] * 16] == [list(index.row_groups) for _, index in indexed_files(bench.store)]
    assert [(time, time) for time in range(80)] == read_all(bench.store, "root.sg.d.s3")


@pytest.mark.parametrize("place", [0, 40, -9, -1])
def test_a_start_notes_a_damaged_file_with_its_name_and_place(bench: Any, place: int) -> None:
    bench.device("root.sg.d", a=D)
    bench.write(tablet("root.sg.d", {"a": (D, list(np.arange(1000.0)))}, list(range(1000))))
    bench.flush()
    (path,) = [name for name in bench.disk.files if name.endswith(".parquet")]
    bench.disk.files[path][place] ^= 4
    store = bench.opened()
    assert f"{path}, offset 0: " in str(store.health.damage)
    with pytest.raises(FileDamaged, match="iotdb-cluster status"):
        read_all(store, "root.sg.d.a")
    assert [path] == [found.path for found in damage_in(bench.disk, DIRECTORY)]


def checked_blocks(store: Any) -> int:
    return len([block for file in store.files.data_files() for block in store.health.check_file(file.directory_path)])


def test_damage_that_no_start_reads_is_found_by_the_check(bench: Any) -> None:
    bench.device("root.sg.d", t=T)
    noise = np.random.default_rng(1).bytes(3 << 20)
    bench.write(tablet("root.sg.d", {"t": (T, [noise[n : n + 1024] for n in range(0, len(noise), 1024)])}, range(3072)))
    bench.flush()
    (path,) = [name for name in bench.disk.files if name.endswith(".parquet")]
    bench.disk.files[path][(1 << 20) + 5] ^= 1
    bench.reopen()
    assert bench.store.health.damage is None
    assert 1 == checked_blocks(bench.store)
    assert "offset 1048576: the checksum of bytes 1048576 to 2097152" in str(bench.store.health.damage)


def test_a_file_is_mapped_to_memory_once_it_was_checked(bench: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    bench.device("root.sg.d", a=D, b=D)
    bench.write(tablet("root.sg.d", {"a": (D, [1.0, 2.0]), "b": (D, [3.0, 4.0])}, [1, 2]))
    bench.flush()
    bench.reopen()
    mapped: list[str] = []
    monkeypatch.setattr(bench.disk, "view", lambda path: mapped.append(path) or memoryview(bench.disk.read(path)))
    assert [(1, 1.0), (2, 2.0)] == read_all(bench.store, "root.sg.d.a")
    assert [] == mapped
    assert 1 == checked_blocks(bench.store)
    assert [(1, 3.0), (2, 4.0)] == read_all(bench.store, "root.sg.d.b")
    assert 1 == len(mapped)
    assert bench.store.health.damage is None


@pytest.mark.parametrize("moment", ["opening", "borrowed", "idle"])
def test_a_mapping_is_not_lent_again_once_its_file_is_damaged(bench, monkeypatch, moment):
    """A bad sector under a mapping would kill the process."""
    bench.device("root.sg.d", a=D)
    bench.write(tablet("root.sg.d", {"a": (D, [1.0])}, [1]))
    bench.flush()
    (path,) = [file.directory_path for file in bench.store.files.data_files()]
    health, damage = FileHealth(), Corruption(path, 0, "a bad sector", "repair it")
    opened = OpenedFiles(bench.disk, DIRECTORY, 1 << 20, health)

    def view(full_path):
        if moment == "opening":
            opened.note_damage(path, damage)
        return memoryview(bench.disk.read(full_path))

    monkeypatch.setattr(bench.disk, "view", view)
    with opened.borrow(path, lambda: None, list) as mapped:
        if moment == "borrowed":
            opened.note_damage(path, damage)
    if moment == "idle":
        health.damaged[path] = damage  # A compaction records damage in this way.

    with opened.borrow(path, lambda: None, list) as unmapped:
        assert unmapped is not mapped
    with opened.borrow(path, lambda: None, list) as cached:
        assert cached is unmapped


def test_only_the_calling_thread_reads_a_file_that_is_not_mapped():
    """If a thread of Arrow still holds a Python object when the program ends, the process aborts."""
    threads = set()

    class WatchedFile(io.BytesIO):
        def read(self, *arguments):
            threads.add(threading.get_ident())
            return super().read(*arguments)

    file = WatchedFile()
    pq.write_table(pa.table({"a": [1, 2]}), file)
    opened = OpenedFile(pa.PythonFile(file, mode="r"))
    assert 2 == opened.read_row_group(0, use_threads=False).num_rows
    assert [1, 1] == [table.num_rows for table in opened.batches(0, [0], 1)]
    assert {threading.get_ident()} == threads


def test_a_damaged_file_is_left_as_it_is_and_others_are_merged(bench_over: Any) -> None:
    bench = bench_over(compact_at_tiers=2, compact_at_deletions=1)
    for database in ("root.a", "root.b"):
        bench.write(SetStorageGroupPlan(database), create(f"{database}.d.x", D))
    values = np.random.default_rng(1).random(100).tolist()
    for first in (0, 50):
        for database in ("root.a", "root.b"):
            bench.write(tablet(f"{database}.d", {"x": (D, values[first : first + 50])}, range(first, first + 50)))
        bench.flush()
    damaged, other, *_ = [name for name in sorted(bench.disk.files) if name.endswith(".parquet")]
    assert "root.a" in damaged and "root.a" in other
    bench.disk.files[damaged][len(bench.disk.files[damaged]) // 3] ^= 1
    before = bytes(bench.disk.files[damaged])
    assert bench.compact()  # the job finds the damage and stops
    assert bench.store.health.damage is not None and damaged == bench.store.health.damage.path
    assert bench.compact()
    assert not bench.compact()
    files = [name for name in sorted(bench.disk.files) if name.endswith(".parquet")]
    assert 3 == len(files) and before == bytes(bench.disk.files[damaged])
    assert list(enumerate(values)) == read_all(bench.store, "root.b.d.x")
    for time in (100, 101):
        bench.write(tablet("root.a.d", {"x": (D, [0.5])}, [time]))
        bench.flush()
    assert bench.compact()  # merges what is newer than the damaged file
    assert before == bytes(bench.disk.files[damaged])


def test_a_compaction_does_not_hide_damage_outside_the_checksums_of_parquet(bench_over: Any) -> None:
    bench = bench_over(compact_at_tiers=2)
    bench.device("root.sg.d", t=T)
    # Each opening verifies the block with the footer, so the files must be longer than one block.
    noise = np.random.default_rng(1).bytes(CHECK_BLOCK_BYTES)
    for time in (1, 2):
        bench.write(tablet("root.sg.d", {"t": (T, [noise])}, [time]))
        bench.flush()
    paths = bench.data_paths
    # The first bytes name the format, and no reader of rows looks at them.
    bench.disk.files[paths[0]][0] ^= 1
    assert bench.compact()
    assert paths == bench.data_paths
    assert paths[0] == bench.store.health.damage.path


def test_the_files_before_and_after_a_damaged_one_are_not_merged(bench_over: Any) -> None:
    """The merged file would be the newest, so its old value would hide the correction in the damaged file."""
    bench = bench_over(compact_at_tiers=2)
    bench.device("root.sg.d", a=T)
    for time, value in [(1, b"old"), (1, b"corrected"), (2, b"later")]:
        bench.write(tablet("root.sg.d", {"a": (T, [value])}, [time]))
        bench.flush()
    _, correction, _ = bench.data_paths
    bench.store.health.note_damage(correction.removeprefix(f"{DIRECTORY}/"), "a bad sector")
    assert not bench.compact()


def test_a_page_that_is_damaged_while_the_node_runs_is_noticed_when_it_is_read(bench: Any) -> None:
    bench.device("root.sg.d", a=D)
    values = np.random.default_rng(1).random(50).tolist()
    bench.write(tablet("root.sg.d", {"a": (D, values)}, list(range(50))))
    bench.flush()
    (path,) = [name for name in bench.disk.files if name.endswith(".parquet")]
    bench.disk.files[path][len(bench.disk.files[path]) // 3] ^= 4
    with pytest.raises(FileDamaged, match=path):
        read_all(bench.store, "root.sg.d.a")
    assert bench.store.health.damage is not None and path == bench.store.health.damage.path


@pytest.mark.parametrize("is_sparse", [False, True])
def test_no_flipped_bit_changes_a_result_while_the_node_runs(
    bench: Any, monkeypatch: pytest.MonkeyPatch, is_sparse: bool
) -> None:
    """Parquet's own checksums leave out the footer and the headers of pages."""
    monkeypatch.setattr("iotdb_cluster.storage.timeseries.parquet.file_form.is_sparse", lambda *_: is_sparse)
    bench.device("root.sg.d", a=I)
    bench.write(tablet("root.sg.d", {"a": (I, [time * time for time in range(12)])}, range(12)))
    bench.flush()
    ((file, index),) = indexed_files(bench.store)
    assert is_sparse == index.is_sparse
    data = bench.disk.files[f"{DIRECTORY}/{file.directory_path}"]

    for at, bit in product(range(len(data)), (0x02, 0x10)):
        opened = OpenedFiles(bench.disk, DIRECTORY, 0, FileHealth())
        reader = FileReader(FileAccess(opened, ReadCache(0), ReadCache(0)), file, index)
        data[at] ^= bit
        with suppress(FileDamaged):
            (column,) = reader.whole_columns(0, [("a", I)], keep=False)
            assert [time * time for time in range(12)] == column.values.tolist(), at
        data[at] ^= bit


@pytest.mark.parametrize(("name", "column"), [("a", 2), ("t", 3)])
def test_a_page_that_loses_rows_in_an_open_file_is_noticed(bench, monkeypatch, name, column):
    """The footer is verified when a file is opened. A damaged page header still lets the reader skip the page."""
    monkeypatch.setattr(bench.disk, "view", lambda path: memoryview(bench.disk.files[path]))
    monkeypatch.setattr("iotdb_cluster.storage.timeseries.parquet.reader.LONG_TEXT_BYTES", 0)
    bench.device("root.sg.d", a=I, t=T, u=T)
    bench.write(tablet("root.sg.d", {"a": (I, [1, 2]), "t": (T, [b"v", b"w"]), "u": (T, [b"x", b"y"])}, [1, 2]))
    bench.flush()
    assert [(1, b"x"), (2, b"y")] == read_all(bench.store, "root.sg.d.u")
    (path,) = [name for name in bench.disk.files if name.endswith(".parquet")]
    data = bench.disk.files[path]
    page = pq.read_metadata(pa.BufferReader(bytes(data))).row_group(0).column(column).data_page_offset

    data[page + 1] ^= 0x02  # The type of the page is now one that readers skip.

    with pytest.raises(FileDamaged, match=path):
        read_all(bench.store, f"root.sg.d.{name}")


@pytest.mark.parametrize("is_inside", [False, True])
def test_damage_is_noticed_by_a_query_that_needs_only_the_statistics_of_a_file(
    bench_over: Any, is_inside: bool
) -> None:
    bench = bench_over(statistics_rows=2)
    bench.device("root.sg.d", a=I)
    bench.write(tablet("root.sg.d", {"a": (I, [1, 2])}, [1, 2]))
    bench.flush()
    (path,) = [name for name in bench.disk.files if name.endswith(".parquet")]
    data = bench.disk.files[path]
    data[data.index(b"iotdb_cluster.statistics") + 40 if is_inside else -1] ^= 4
    with pytest.raises(FileDamaged, match=path):
        aggregated(bench.store, {"root.sg.d.a": I}, [Function.MIN_VALUE])
    assert bench.store.health.damage is not None and path == bench.store.health.damage.path


def test_a_lack_of_memory_for_the_footer_is_no_damage(bench: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    bench.device("root.sg.d", a=D)
    bench.write(tablet("root.sg.d", {"a": (D, [1.0])}, [1]))
    bench.flush()
    (file,) = bench.store.files.data_files()

    def fail(*_: Any) -> None:
        raise pa.ArrowMemoryError("malloc of size 64 failed")

    monkeypatch.setattr("iotdb_cluster.storage.timeseries.parquet.reader._index_and_footer_in", fail)
    with pytest.raises(pa.ArrowMemoryError):
        load_index(bench.disk, "data", file)


def test_an_error_without_damage_is_no_damage(bench: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    bench.device("root.sg.d", a=D)
    bench.write(tablet("root.sg.d", {"a": (D, [1.0])}, [1]))
    bench.flush()

    def fail(*_: Any) -> None:
        raise pa.ArrowMemoryError("malloc of size 64 failed")

    monkeypatch.setattr("iotdb_cluster.storage.timeseries.parquet.opened_files.OpenedFiles._open", fail)
    with pytest.raises(pa.ArrowMemoryError):
        read_all(bench.store, "root.sg.d.a")
    assert bench.store.health.damage is None


def test_a_start_notes_a_missing_file_and_a_short_one(bench: Any) -> None:
    bench.device("root.sg.d", a=D)
    bench.write(tablet("root.sg.d", {"a": (D, [1.0])}, [1]))
    bench.flush()
    (path,) = [name for name in bench.disk.files if name.endswith(".parquet")]
    whole = bench.disk.files[path]
    for damaged in (whole[:-1], whole + b"x"):
        bench.disk.files[path] = damaged
        assert path == bench.opened().health.damage.path
    del bench.disk.files[path]
    store = bench.opened()
    assert f"{path}, offset 0: the file is missing" in str(store.health.damage)
    with pytest.raises(FileDamaged, match=path):
        read_all(store, "root.sg.d.a")


def test_every_flipped_byte_of_a_manifest_is_noticed(bench: Any) -> None:
    bench.device("root.sg.d", a=D)
    bench.write(tablet("root.sg.d", {"a": (D, [1.0])}, [1]), DeletePlan(0, "root.sg.*"))
    bench.flush()
    bench.write(DeletePlan(3, "root.sg.*"))
    bench.flush()
    path = f"{DIRECTORY}/manifest"
    whole = bytes(bench.disk.files[path])
    for place in range(len(whole)):
        bench.disk.files[path] = bytearray(whole)
        bench.disk.files[path][place] ^= 1 << place % 8
        with pytest.raises(Corruption, match=f"{path}, offset 0: "):
            bench.opened()
        assert [path] == [found.path for found in damage_in(bench.disk, DIRECTORY)]
    for length in range(len(whole)):
        bench.disk.files[path] = bytearray(whole[:length])
        with pytest.raises(Corruption):
            bench.opened()


def test_a_crash_leaves_no_files_that_nobody_names(bench: Any) -> None:
    bench.device("root.sg.d", a=D)
    bench.write(tablet("root.sg.d", {"a": (D, [1.0])}, [1]))
    job = bench.store.jobs.begin_flush(EntryId(1, bench.index), b"")
    bench.disk.crash_in = 3
    with pytest.raises(Crash):
        job.run()
    bench.disk = bench.disk.after_crash()
    assert bench.disk.files
    bench.reopen()
    assert {} == bench.disk.files
    assert EntryId(0, 0) == bench.store.covered


def test_a_flush_that_fails_raises_and_nothing_is_taken_for_written(bench: Any) -> None:
    bench.device("root.sg.d", a=D)
    bench.write(tablet("root.sg.d", {"a": (D, [1.0])}, [1]))
    bench.disk.failing = lambda operation, path: operation == "sync"
    job = bench.store.jobs.begin_flush(EntryId(1, bench.index), b"")
    with pytest.raises(StorageFailure):
        job.run()
    with pytest.raises(StorageFailure):
        job.finish()
    assert EntryId(0, 0) == bench.store.covered
    assert [(1, 1.0)] == read_all(bench.store, "root.sg.d.a")


def test_a_dropped_database_leaves_its_files_only_until_the_next_flush(bench: Any) -> None:
    bench.device("root.sg.d", a=D)
    bench.write(tablet("root.sg.d", {"a": (D, [1.0])}, [1]))
    bench.flush()
    bench.write(DeleteStorageGroupPlan("root.sg"), SetStorageGroupPlan("root.sg"), create("root.sg.d.a", I))
    assert [] == read_all(bench.store, "root.sg.d.a")
    assert 2 == len(bench.files)
    bench.flush()
    assert {f"{DIRECTORY}/manifest"} == bench.files
    bench.write(DeleteStorageGroupPlan("root.sg"))
    bench.flush()
    bench.reopen()
    assert [] == bench.store.schema.databases()


def test_a_series_made_again_with_another_type_shows_nothing_of_the_old_one(bench: Any) -> None:
    bench.device("root.sg.d", a=T, b=I)
    bench.write(tablet("root.sg.d", {"a": (T, [b"old"] * 3), "b": (I, [1, 2, 3])}, [1, 2, 3]))
    bench.flush()
    bench.write(tablet("root.sg.d", {"a": (T, [b"older"])}, [4]))
    job = bench.store.jobs.begin_flush(EntryId(1, bench.index), b"")
    bench.write(DeleteTimeseriesPlan("root.sg.d.a"), create("root.sg.d.a", D))
    bench.write(tablet("root.sg.d", {"a": (D, [2.5])}, [2]))
    assert [(2, 2.5)] == read_all(bench.store, "root.sg.d.a")
    assert bench.store.reads.value_at("root.sg.d.a", 4) is None
    job.run()
    job.finish()
    assert [(2, 2.5)] == read_all(bench.store, "root.sg.d.a")
    bench.flush()
    assert [(2, 2.5)] == read_all(bench.store, "root.sg.d.a")
    assert [(1, 1), (2, 2), (3, 3)] == read_all(bench.store, "root.sg.d.b")


def test_files_are_named_once_also_after_a_restart(bench: Any) -> None:
    bench.device("root.sg.d", a=D)
    names: list[str] = []
    for time in range(3):
        bench.write(tablet("root.sg.d", {"a": (D, [1.0])}, [time]))
        bench.flush()
        bench.reopen()
        with bench.store_snapshot() as snapshot:
            names = [file.path for file in snapshot.files]
    assert 3 == len(set(names))
