"""The Parquet files of `publish` and `export` come back with their series, types and tag keys, and nothing more."""

import json
import shutil

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.apps.import_export.importer.importer import open_import
from iotdb_cluster.apps.import_export.importer.layout import ImportOptions
from iotdb_cluster.apps.import_export.importer.loader import load
from iotdb_cluster.apps.line_protocol.writer import LineWriter
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import ValueRefused
from tests.apps.backup.published import DAY
from tests.client.internal import internal

pytestmark = pytest.mark.slow

NOW = 1_710_410_400_000
KINDS = {
    "INT32": "7", "INT64": "-8", "FLOAT": "-999.9", "DOUBLE": "0.1", "BOOLEAN": "true",
    "TEXT": "''", "STRING": "'1.10'", "BLOB": "X'ff00'", "DATE": "'2024-02-29'", "TIMESTAMP": "5",
}  # fmt: skip


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def collect(server, *lines, database="p"):
    with server.session() as session:
        for line in lines:
            assert {} == LineWriter().write(internal(session), database, f"{line} {NOW}".encode(), "ms").refused


def add_series(server, device, name, kind, value=None, time=NOW):
    server.sql(
        f"CREATE TIMESERIES root.p.{device}.{name} {kind}",
        f"INSERT INTO root.p.{device}(time, {name}) VALUES ({time}, {value or KINDS[kind]})",
    )


def content(server):
    """The type, the tags and the points of each series."""
    return {path: (facts[0], facts[3], points) for path, (_, facts, points) in server.content("root.p").items()}


@pytest.mark.parametrize(
    "command",
    [
        ["publish", "copy"],
        ["export", "root.p", "p.parquet"],
        ["export", "--dialect", "current", "SELECT * FROM root.p.** ALIGN BY DEVICE", "p.parquet"],
    ],
    ids=["publish", "export", "by device"],
)
def test_a_database_comes_back_as_it_was(server, command):
    collect(server, "press,line=a force=1.5,date=1,Force=2", "press,site=a force=2i", r'press,line=b\  line="x",a.b=1')
    for day, kind in enumerate(KINDS):
        add_series(server, f"d{day}", "mixed", kind, time=NOW + day % 2 * DAY)
        if day < 4:
            add_series(server, f"d{day}", "number", kind)
    before = content(server)
    server.run(*command)
    source = "copy/root.p" if command[0] == "publish" else "p.parquet"
    server.sql("DROP DATABASE root.p")

    assert f"{len(before)} points" in server.run("import", source)

    assert before == content(server)
    server.run("import", "--verify", source)
    collect(server, "press,hall=a force=9")
    assert before["press.a.force"] == content(server)["press.a.force"]


def test_a_device_with_its_keys_in_its_path_keeps_its_tags(server):
    collect(server, "press,line=a force=1", "press,site=a force=2")
    before = content(server)
    server.run("export", "root.p.`press,site`", "p.parquet")
    server.sql("DROP DATABASE root.p")

    server.run("import", "p.parquet")

    assert {"`press,site`.a.force": before["`press,site`.a.force"]} == content(server)


def test_a_path_that_has_other_tag_keys_in_the_cluster_is_refused(server):
    collect(server, "press,line=a force=1")
    server.run("export", "root.p", "p.parquet")
    server.sql("DROP DATABASE root.p")
    server.run("import", "p.parquet", "--dry-run")
    collect(server, "press,site=a force=2")
    before = content(server)

    assert "root.p.press has the tag keys (line)" in server.refusal("import", "p.parquet", "--dry-run")
    assert "root.p.press has the tag keys (line)" in server.refusal("import", "p.parquet")
    assert before == content(server)


def test_a_collector_that_claims_other_keys_while_the_files_are_read_stops_the_import(server, tmp_path):
    collect(server, "press,line=a force=1")
    server.run("export", "root.p", "p.parquet")
    server.sql("DROP DATABASE root.p")

    with (
        Session(server.address, dialect="2020") as session,
        open_import({"p": tmp_path / "p.parquet"}, ImportOptions(), "UTC", internal(session)) as job,
    ):
        collect(server, "press,site=a force=2")
        with pytest.raises(ValueRefused, match="wrong tags"):
            load(job, internal(session))


def test_an_archive_keeps_the_types_of_deleted_series_and_rounds_none(server):
    add_series(server, "a", "day", "DATE")
    add_series(server, "a", "v", "DOUBLE", "0.123456789012")
    before = content(server)
    server.run("publish", "copy", "--keep-expired")
    server.sql("SET TTL TO root.p 1d")
    server.run("publish", "copy")
    server.sql("DELETE TIMESERIES root.p.a.*", "CREATE TIMESERIES root.p.a.v FLOAT")
    server.sql("CREATE TIMESERIES root.p.a.new TEXT")
    assert "1 changed" in server.run("publish", "copy")
    server.sql("DROP DATABASE root.p")

    server.run("import", "copy/root.p")

    assert before == content(server)


def test_options_hold_for_all_series_of_a_published_column(server):
    for name in ("v", "w"):
        add_series(server, "a", name, "INT32")
        add_series(server, "b", name, "DOUBLE")
    server.run("publish", "copy")
    server.sql("DROP DATABASE root.p")

    server.run("import", "copy/root.p", "--skip-column", "date", "--skip-column", "w", "--types", "v=DOUBLE")

    assert {"a.v": "DOUBLE", "b.v": "DOUBLE"} == {path: facts[0] for path, facts in content(server).items()}


def test_a_tag_of_one_database_does_not_hide_a_series_of_another(server):
    collect(server, "press,line=a force=1")
    collect(server, 'log line="started"', database="q")
    server.run("publish", "copy")
    for name in ("root.p", "root.q"):
        shutil.copytree(f"copy/{name}", f"both/{name}")

    assert "as in copy/root.*" in server.refusal("import", "copy")
    assert "differ in the column 'line'" in server.refusal("import", "both")
    assert "2 points" in server.run("import", "copy/root.p", "copy/root.q")


def test_a_damaged_footer_is_refused(server):
    table = pa.table({"Time": pa.array([NOW], pa.timestamp("ms", "UTC")), "root.p.d.v": [1.5]})
    footers = [
        [],
        {"tag_keys": [[1, ["a"]]], "types": []},
        {"tag_keys": [], "types": [[{"v": "REAL"}, ["root.p.d"]]]},
        {"tag_keys": [], "types": [[{"v": "FLOAT"}, ["a", "b", "c"]]]},
    ]
    for text in ["{", *map(json.dumps, footers)]:
        pq.write_table(table.replace_schema_metadata({"iotdb_series": text}), "p.parquet")
        assert "iotdb_series is damaged" in server.refusal("import", "p.parquet")
