"""The headings of device columns become tag keys, and the paths stay as they are."""

from pathlib import Path

import pytest

from iotdb_cluster import Session
from tests.apps.import_export.rig import Store, imported
from tests.apps.import_export.test_import import node, run
from tests.apps.standard_sql.port.rig import sql_port

__all__ = ["node", "run"]

TABLE = "root.shop.machine"


def load(tmp_path, headings, cells, prefix=TABLE, store=None):
    path = tmp_path / "a.csv"
    path.write_text(f"time,{headings},kw\n" + "".join(f"2024-03-14 10:00,{row},1.5\n" for row in cells))
    return imported(path, prefix=prefix, device_columns=headings.split(","), store=store)


@pytest.mark.parametrize(
    ("prefix", "headings", "cells", "owners"),
    [
        (TABLE, "asset", ["1", "2"], {(TABLE, 1): ("asset",)}),
        (TABLE, "site,asset", ["ulm,1", ",2"], {(TABLE, 2): ("site", "asset")}),
        ("root.shop", "kind,asset", ["a,1", "b,1"], {("root.shop.a", 1): ("asset",), ("root.shop.b", 1): ("asset",)}),
        (TABLE, "Device", ["1", "2"], {}),
        (TABLE, "site,device", ["ulm,1"], {}),
        (TABLE, "asset", ["hall.1", "hall.2"], {}),
        (TABLE, "asset", ["root.other.machine.1"], {}),
        ("root.shop.`a,b`", "asset", ["1"], {}),
    ],
)
def test_each_level_below_a_table_gets_the_heading_of_its_column(tmp_path, prefix, headings, cells, owners):
    store = load(tmp_path, headings, cells, prefix)
    assert owners == store.owners
    assert len(cells) == len(store.points)


def test_a_heading_called_time_is_no_tag_key(tmp_path):
    (tmp_path / "a.csv").write_text("at,TIME,kw\n2024-03-14 10:00,early,1.5\n")
    store = imported(tmp_path / "a.csv", prefix=TABLE, time_columns=["at"], device_columns=["TIME"])
    assert ([f"{TABLE}.early.kw"], {}) == (list(store.points), store.owners)


def test_a_detected_device_column_becomes_a_tag_too(tmp_path):
    (tmp_path / "a.csv").write_text("time,tag,value\n2024-03-14 10:00,oven,180.5\n2024-03-14 10:00,door,1.5\n")
    assert {(TABLE, 1): ("tag",)} == imported(tmp_path / "a.csv", prefix=TABLE).owners


@pytest.mark.parametrize("prefix", ["root.shop", "root.shop.hall.machine"])
def test_a_note_names_the_prefix_that_a_tag_needs(tmp_path, prefix):
    store = load(tmp_path, "asset", ["1"], prefix)
    assert ([f"{prefix}.1.kw"], {}) == (list(store.points), store.owners)
    assert "for asset to become a tag, pass a --prefix of the form root.DATABASE.TABLE" == store.notes


def test_the_keys_of_a_collector_stay(tmp_path):
    store = load(tmp_path, "asset", ["1"], store=Store(owners={(TABLE, 1): ("host",)}))
    assert ([f"{TABLE}.1.kw"], {(TABLE, 1): ("host",)}) == (list(store.points), store.owners)
    assert f"{TABLE} keeps its tag keys, so asset is stored as host" == store.notes


@pytest.mark.slow
def test_both_kinds_of_sql_know_the_column_and_lines_continue_its_series(node, run):
    Path("a.csv").write_text("time,asset,kw\n2024-03-14 10:00,1,1.5\n2024-03-14 10:00,2,2.5\n")
    Path("b.lp").write_text("machine,asset=2 kw=4 1710500000000\n")
    command = "import", "a.csv", "--prefix", TABLE, "--device-column", "asset"
    with Session([node.client_address]) as session:
        assert 0 == run(*command).exit_code
        by_tag = f"SELECT sum(kw) FROM {TABLE}.* GROUP BY TAGS(asset)"
        assert [("1", 1.5), ("2", 2.5)] == sorted(map(tuple, session.query(by_tag)))
        with sql_port(node) as port, port.connect(dbname="shop") as connection:
            assert [(2.5,)] == connection.execute("SELECT kw FROM machine WHERE asset = '2'").fetchall()
        assert 0 == run("import", "b.lp", "--prefix", "root.shop").exit_code
        assert [("1", 1.5), ("2", 6.5)] == sorted(map(tuple, session.query(by_tag)))


@pytest.mark.slow
def test_a_device_column_called_unit_is_no_unit_of_measurement(node, run):
    command = "import", "a.csv", "--prefix", "root.station.engine", "--device-column", "unit"
    for hour, value, exit_code in ((10, "20.5", 0), (11, "21.5 °C", 0), (12, "70.5 °F", 1)):
        Path("a.csv").write_text(f"time,unit,temp\n2024-03-14 {hour}:00,A,{value}\n")
        result = run(*command)
        assert exit_code == result.exit_code, result.exception
    assert "the series has '°C'" in str(result.exception)
