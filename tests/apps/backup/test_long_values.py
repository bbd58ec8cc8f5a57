"""A restore and a published copy take long values a few at a time."""

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.apps.backup import day_files, restores, rows
from iotdb_cluster.apps.backup.decoded_size import decoded_bytes
from iotdb_cluster.client.tables import parquet_footer
from iotdb_cluster.client.tables.arrow import in_pieces
from iotdb_cluster.columns.row_sizes import text_bytes
from iotdb_cluster.system.machine_memory import Memory
from iotdb_cluster.types.helpers.sizes import MIB

VALUES = [str(number).ljust(9_000 if number % 10 < 3 else 0) for number in range(100)]


@pytest.mark.slow
def test_the_pieces_of_a_restore_and_the_published_row_groups_end_by_their_bytes(server, tmp_path, monkeypatch):
    sizes, block_calls = [], restores.block_calls
    monkeypatch.setattr(rows, "PIECE_TEXT_BYTES", 20_000)
    monkeypatch.setattr(day_files, "TEXT_BYTES_IN_MEMORY", 45_000)
    monkeypatch.setattr(restores, "block_calls", lambda *both: sizes.append(text_bytes(both[1])) or block_calls(*both))
    with server.session() as session:
        session.insert_tablet("root.a.d", ["v"], ["TEXT"], range(100), [VALUES])
        server.run("backup", tmp_path / "saved")
        server.run("restore", tmp_path / "saved", "--database", "root.a", "--as", "root.b")
        server.run("publish", tmp_path / "copy")
        assert list(enumerate(VALUES)) == list(session.query("SELECT v FROM root.b.d"))
    assert max(sizes) <= 20_000
    with pq.ParquetFile(tmp_path / "copy" / "root.a" / "date=1970-01-01" / "data.parquet") as day:
        assert (7, VALUES) == (day.num_row_groups, day.read()["v"].to_pylist())


@pytest.mark.slow
def test_a_parquet_footer_that_would_take_the_reserve_stops_its_command_and_leaves_no_file(
    server, tmp_path, monkeypatch
):
    with server.session() as session:
        session.insert_tablet("root.a.d", ["v"], ["INT32"], [1], [[1]])
    monkeypatch.setattr(parquet_footer, "ENTRY_BYTES", 40 * MIB)
    monkeypatch.setattr(parquet_footer, "read_memory", lambda: Memory(2_048, 560))
    for words in (["publish", tmp_path / "out"], ["export", "root.a", tmp_path / "all.parquet"]):
        assert "this machine has only 560 MB left" in server.refusal(*words)
    assert [] == [*tmp_path.glob("out/*/date=*/*"), *tmp_path.glob("all.parquet")]

    monkeypatch.setattr(parquet_footer, "read_memory", lambda: Memory(2_048, 700))
    server.run("publish", tmp_path / "out")
    assert 1 == len(list(tmp_path.glob("out/*/date=*/*")))


@pytest.mark.parametrize("length", [1, 3, 100])
def test_the_borders_of_pieces_do_not_depend_on_the_tables(length):
    table = pa.table({"v": ["abcde", "f", "ghijklmnop", None, "", "q", "r", "s"]})
    tables = [table.slice(low, length) for low in range(0, len(table), length)]
    assert [2, 1, 4, 1] == [len(piece) for piece in in_pieces(tables, 4, text_bytes=6)]


def test_the_size_of_a_repeated_long_value_is_counted_only_up_to_the_limit(tmp_path):
    repeated = pa.DictionaryArray.from_arrays([0] * 10_000, [bytes(9 * MIB)])
    pq.write_table(pa.table({"v": repeated}), tmp_path / "file", store_schema=False)
    assert 20 * MIB < decoded_bytes(tmp_path / "file", 20 * MIB) < 40 * MIB
