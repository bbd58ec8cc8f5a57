"""A path that cannot be examined is an error wherever its absence would let a command skip or replace something."""

import errno
import os
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.apps.backup.places import Place
from iotdb_cluster.apps.import_export.exporter.target_file import TargetFile
from iotdb_cluster.cli.local.authority import Authority
from iotdb_cluster.cli.local.cluster import REMEMBERED, SECRET_FILE, remembered_nodes, secret_of
from iotdb_cluster.errors import StartRefused
from iotdb_cluster.server.node.configuration.config import YAML_NAME, files_in
from iotdb_cluster.server.node.configuration.paths import holds_node
from iotdb_cluster.storage.logstore.disk import RealDisk
from tests.apps.import_export.rig import imported


@pytest.fixture
def fail(monkeypatch):
    """Makes a function of `os` fail for some paths. Permissions would not do, because the tests may run as root."""

    def patch(function, *paths, code=errno.EIO):
        real = getattr(os, function)

        def failing(path=".", *arguments, **options):
            if not isinstance(path, int) and Path(path) in paths:
                raise OSError(code, os.strerror(code), str(path))
            return real(path, *arguments, **options)

        monkeypatch.setattr(os, function, failing)

    return patch


def write_rows(directory, time):
    directory.mkdir(parents=True)
    pq.write_table(pa.table({"time": pa.array([time], pa.timestamp("ms", "UTC")), "x": [1.5]}), directory / "a.parquet")


@pytest.fixture
def months(tmp_path):
    write_rows(tmp_path / "pq/jan", 1_704_067_200_000)
    write_rows(tmp_path / "pq/feb", 1_706_745_600_000)
    return tmp_path / "pq"


@pytest.mark.parametrize(("function", "name"), [("scandir", "feb"), ("stat", "feb/a.parquet")])
def test_an_import_does_not_leave_out_what_it_cannot_examine(months, fail, function, name):
    fail(function, months / name, code=errno.EACCES)
    with pytest.raises(PermissionError, match="feb"):
        imported(months)


@pytest.mark.parametrize("name", [".snapshot", "lost+found"])
def test_an_import_need_not_list_the_directories_of_the_system(months, fail, name):
    (months / name).mkdir()
    fail("scandir", months / name, code=errno.EACCES)
    assert 2 == len(imported(months).times)


def test_an_import_follows_a_linked_directory_and_refuses_a_broken_link(months, tmp_path):
    write_rows(tmp_path / "elsewhere", 1_709_251_200_000)
    (months / "mar").symlink_to(tmp_path / "elsewhere")
    assert 3 == len(imported(months).times)
    (months / "apr").symlink_to(tmp_path / "not mounted")
    with pytest.raises(FileNotFoundError, match="apr"):
        imported(months)


def test_a_place_does_not_forget_the_files_that_it_cannot_list(months, fail):
    place = Place("copy", RealDisk(months.parent, read_only=True))
    assert ({"pq/jan/a.parquet", "pq/feb/a.parquet"}, set()) == (place.files_below("pq"), place.files_below("none"))
    fail("scandir", months / "feb")
    with pytest.raises(OSError, match="feb"):
        place.files_below("pq")


def export_nothing(directory, *, may_replace):
    with TargetFile(directory / "old.csv", may_replace=may_replace).writing() as out:
        out.write(b"Time\n")


@pytest.mark.parametrize(
    ("names", "use"),
    [
        (["old.csv"], lambda directory: export_nothing(directory, may_replace=False)),
        (["old.csv"], lambda directory: export_nothing(directory, may_replace=True)),
        ([SECRET_FILE], secret_of),
        ([REMEMBERED], remembered_nodes),
        (["ca.pem", "ca.key"], Authority),
        ([YAML_NAME], files_in),
        (["identity"], holds_node),
    ],
)
def test_a_file_that_cannot_be_examined_is_not_taken_for_absent(tmp_path, fail, names, use):
    files = [tmp_path / name for name in names]
    for file in files:
        file.write_text("the only\ncopy\n")
    fail("stat", *files)
    with pytest.raises((OSError, StartRefused), match="Input/output error"):
        use(tmp_path)
    assert {"the only\ncopy\n"} == {file.read_text() for file in files}
