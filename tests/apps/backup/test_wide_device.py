"""A device may have more series than a row may have fields. Every way of copying it must still work."""

import pytest

from iotdb_cluster.apps.copying import write_calls
from iotdb_cluster.apps.import_export.exporter import lines, sparse_texts
from iotdb_cluster.apps.import_export.importer import table_parts
from iotdb_cluster.apps.line_protocol import parser
from iotdb_cluster.columns import sparse
from iotdb_cluster.server.requests.ingest import layout
from iotdb_cluster.server.services.v2020 import values
from iotdb_cluster.types import write_limits

pytestmark = pytest.mark.slow

BEGIN = 1_700_000_000_000
LIMIT = 30
NAMES = [f"s{number:02}" for number in range(70)]


@pytest.fixture(params=[0, 200], ids=["dense", "sparse"])
def plant(server, monkeypatch, request):
    """The first row has all series, as when a PLC reports its state. The others have one value each."""
    monkeypatch.setattr(sparse, "CELLS_PER_POINT", 4)
    with server.session() as session:
        session.insert_row("root.plant.plc", BEGIN, NAMES, [0.5] * len(NAMES))
        session.insert_rows(
            [("root.plant.plc", BEGIN + 1 + at, [NAMES[at % 70]], [1.5]) for at in range(request.param)]
        )
    for module in (write_limits, layout, values, parser, write_calls, lines, sparse_texts):
        monkeypatch.setattr(module, "ROW_FIELDS_MAX", LIMIT)
    monkeypatch.setattr(table_parts, "_DENSE_COLUMNS_MAX", LIMIT // 2)
    monkeypatch.setattr(table_parts, "_SPARSE_COLUMNS_MAX", LIMIT // 2)
    return points_of(server, "root.plant")


def points_of(server, database):
    return server.sql(f"SELECT {', '.join(NAMES)} FROM {database}.plc")


def test_it_is_restored_merged_renamed_and_copied(server, plant, tmp_path):
    server.run("backup", tmp_path / "backup")
    for number, options in enumerate([(), ("--merge",)]):
        server.run("restore", tmp_path / "backup", "--database", "root.plant", "--as", f"root.r{number}", *options)
        assert plant == points_of(server, f"root.r{number}")
    for name in NAMES:
        server.sql(f"INSERT INTO root.plant.plc(time, {name}) VALUES ({BEGIN}, -1)")
    server.run("restore", tmp_path / "backup", "--merge", "--overwrite")
    server.run("rename", "root.plant", "root.works", "--yes")
    server.sql("SELECT * INTO root.copy.plc(::) FROM root.works.plc")
    assert plant == points_of(server, "root.copy")


def test_it_is_piped(server, other, plant):
    server.run("pipe", "edge", "--database", "root.plant", "--to", other.address, "--once")
    assert plant == points_of(other, "root.plant")


@pytest.mark.parametrize("ending", ["csv", "parquet", "lp"])
def test_its_export_is_imported(server, other, plant, tmp_path, ending):
    server.run("export", "root.plant", tmp_path / f"plant.{ending}")
    other.run("import", tmp_path / f"plant.{ending}")
    assert plant == points_of(other, "root.plant")
