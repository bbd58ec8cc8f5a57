"""`backup --check-every`: which old files a run reads."""

from unittest.mock import Mock

import pytest

from iotdb_cluster.apps.backup import backups, saved_files
from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.storage.timeseries.history import tested_files
from iotdb_cluster.storage.timeseries.parquet.usable import Miswritten
from iotdb_cluster.types.helpers.sizes import MIB
from tests.apps.backup.conftest import command

pytestmark = pytest.mark.slow

RARELY = ("--check-every", 2**100)
"""No file has its turn."""


@pytest.fixture
def dest(tmp_path):
    return tmp_path / "backup"


@pytest.fixture
def read(monkeypatch):
    """The names of the files that runs have read to check them."""
    names, check = [], backups.discard_if_damaged

    def noting(disk, file, path):
        names.append(file.name)
        return check(disk, file, path)

    monkeypatch.setattr(backups, "discard_if_damaged", noting)
    return names


def files_of(dest):
    return set(dest.glob("files/*/*"))


def flip_a_bit(file):
    data = bytearray(file.read_bytes())
    data[10] ^= 1
    file.write_bytes(data)


def test_each_file_is_read_once_in_so_many_runs(server, dest, read):
    server.sql(*(f"INSERT INTO root.db{number}.d(time, v) VALUES (1, {number})" for number in range(8)))
    server.run("backup", dest)
    flip_a_bit(min(files_of(dest)))
    for _ in range(3):
        server.run("backup", dest, "--check-every", 3, "--keep", 2)
    assert sorted(file.name for file in files_of(dest)) == sorted(read)
    assert 0 == command("backup", dest, "--verify").status


def test_a_file_of_the_wrong_size_is_replaced_at_once(server, dest, read):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1)")
    server.run("backup", dest)
    (file,) = files_of(dest)
    file.write_bytes(file.read_bytes()[:-1])
    server.run("backup", dest, *RARELY)
    assert ([], 0) == (read, command("backup", dest, "--verify").status)


@pytest.mark.parametrize("is_old_generation_damaged", [False, True])
def test_a_file_is_read_before_an_older_copy_of_its_points_is_pruned(server, dest, read, is_old_generation_damaged):
    server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1), (2, 2)", "INSERT INTO root.b.d(time, v) VALUES (1, 1)")
    server.run("backup", dest)
    older = files_of(dest)
    server.sql("DROP DATABASE root.a", "INSERT INTO root.a.d(time, v) VALUES (2, 2), (3, 3)")
    server.run("backup", dest, *RARELY, "--keep", 3)
    (newer,) = files_of(dest) - older
    flip_a_bit(newer)
    server.sql("INSERT INTO root.a.d(time, v) VALUES (9, 9)")
    server.run("backup", dest, *RARELY, "--keep", 3)
    assert [] == read

    if is_old_generation_damaged:
        flip_a_bit(min(dest.glob("generations/*")))
    server.run("backup", dest, *RARELY, "--keep", 3)
    assert (3 if is_old_generation_damaged else 1) == len(read)
    assert 0 == command("backup", dest, "--verify").status


def test_an_older_copy_stays_while_a_damaged_file_of_a_kept_generation_has_its_times(server, dest):
    """The cluster has lost these points since, so no run can copy the damaged file again."""
    server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1), (2, 2)")
    server.run("backup", dest)
    older = files_of(dest)
    server.sql("DROP DATABASE root.a", "INSERT INTO root.a.d(time, v) VALUES (2, 2), (3, 3)")
    server.run("backup", dest)
    flip_a_bit(*files_of(dest) - older)
    server.sql("DROP DATABASE root.a")

    assert "generation 1 is kept" in server.run("backup", dest, *RARELY, "--keep", 2)
    assert older < files_of(dest)
    server.run("backup", dest, *RARELY, "--keep", 2)
    assert set() == files_of(dest)


def test_verify_does_not_take_the_option(dest):
    assert "always reads all files" in command("backup", dest, "--verify", "--check-every", 2).err


def test_a_backup_decodes_a_file_once_for_each_decoder_but_verify_does_so_always(server, tmp_path, monkeypatch):
    decode = Mock(wraps=saved_files.check_content)
    monkeypatch.setattr(saved_files, "check_content", decode)
    with server.session() as session:
        session.insert_tablet("root.a.d", ["v"], ["INT32"], [1], [[1]])
    for _ in range(3):
        server.run("backup", tmp_path / "saved")
    assert 1 == decode.call_count

    monkeypatch.setattr(tested_files, "pa", Mock(__version__="99.0.0"))
    server.run("backup", tmp_path / "saved")
    assert 2 == decode.call_count

    server.run("backup", tmp_path / "saved", "--verify")
    assert 3 == decode.call_count


def test_only_a_file_that_was_decoded_without_a_fault_counts_as_tested(server, tmp_path, monkeypatch):
    saved = tmp_path / "saved"

    def status_and_tested():
        done = command("backup", saved, "--node", server.address)
        with open_archive(str(saved), to_write=False) as archive:
            return done.status, len(archive.load(archive.chosen(None)).tested)

    server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1)")
    with monkeypatch.context() as too_large:
        too_large.setattr(saved_files, "decoded_bytes", lambda path, limit_bytes: limit_bytes + MIB)
        assert (0, 0) == status_and_tested()
    assert (0, 1) == status_and_tested()

    with open_archive(str(saved), to_write=False) as archive:
        (file,) = archive.load(archive.chosen(None)).files
        with archive.files.reading([file], tests_rows=False):
            assert not archive.files.has_passed(file)

    # A file that is copied again is tested again. Its fault then outweighs the earlier record.
    (saved / saved_files.path_of(file)).unlink()
    monkeypatch.setattr(saved_files, "check_content", Mock(side_effect=Miswritten(file.name, "a wrong page")))
    assert (3, 0) == status_and_tested()
