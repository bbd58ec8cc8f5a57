"""A real S3 server, and the engines of analysts. `make analysts` installs them."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import duckdb
import pandas as pd
import pytest
from pyarrow import fs

from iotdb_cluster.apps.backup.places import open_place
from tests.apps.backup.conftest import Server, fill_plant
from tests.nodes.rig import free_ports
from tests.process.clusters import address, has_settled
from tests.process.conftest import cluster_of, run_command, wait_for

__all__ = ["cluster_of", "run_command"]
pytestmark = [pytest.mark.process, pytest.mark.long]

HOUR = 3_600_000
PORTS = [f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")]


@pytest.fixture
def bucket(tmp_path, monkeypatch):
    """The bucket `vault` on a SeaweedFS. Keys and region are explicit, so the client looks nowhere else."""
    ports = dict(zip([*PORTS, "s3.port.iceberg"], free_ports(len(PORTS) + 1), strict=True))
    endpoint = f"http://127.0.0.1:{ports['s3.port']}"
    environment = {"ENDPOINT_URL": endpoint, "DEFAULT_REGION": "us-east-1", "EC2_METADATA_DISABLED": "true"}
    for name, value in (environment | {"ACCESS_KEY_ID": "key", "SECRET_ACCESS_KEY": "secret"}).items():
        monkeypatch.setenv(f"AWS_{name}", value)
    identity = {"name": "me", "credentials": [{"accessKey": "key", "secretKey": "secret"}], "actions": ["Admin"]}
    (tmp_path / "s3.json").write_text(json.dumps({"identities": [identity]}))
    command = [
        Path(sys.prefix, "seaweedfs", "bin", "weed"), "server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
        "-master.telemetry=false", "-master.volumeSizeLimitMB=64", f"-dir={tmp_path}",
        f"-s3.config={tmp_path / 's3.json'}", *(f"-{name}={port}" for name, port in ports.items()),
    ]  # fmt: skip
    files = fs.S3FileSystem(
        access_key="key",
        secret_key="secret",
        region="us-east-1",
        endpoint_override=endpoint,
        allow_bucket_creation=True,
    )

    def is_created():
        try:
            files.create_dir("vault")
        except OSError:
            return False
        return True

    with (tmp_path / "weed.log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            wait_for(is_created, "the S3 server takes a bucket")
            yield files
        finally:
            process.kill()


def test_a_bucket_takes_backups_and_a_published_copy(server, other, bucket, monkeypatch):
    fill_plant(server)
    fill_plant(server, "root.short")
    server.run("backup", "s3://vault/backups")
    server.run("publish", "s3://vault/copy")
    assert "; 0 bytes copied" in server.run("backup", "s3://vault/backups")
    server.sql("DROP DATABASE root.short", "DELETE FROM root.plant.** WHERE time < 0")

    server.run("backup", "s3://vault/backups", "--keep", "1")
    assert "generation 3 is whole\n" == server.run("backup", "s3://vault/backups", "--verify")
    other.run("restore", "s3://vault/backups")
    assert server.content("root.plant") == other.content("root.plant")

    other.sql("DELETE FROM root.plant.**")
    other.run("restore", "s3://vault/backups", "--merge")
    assert server.content("root.plant") == other.content("root.plant")

    assert "root.plant: 1 day, 1 changed" in server.run("publish", "s3://vault/copy")
    assert 25 == pd.read_parquet("vault/copy/root.plant", filesystem=bucket)["force_FLOAT"].sum()
    left = [info.path for info in bucket.get_file_info(fs.FileSelector("vault", recursive=True)) if info.is_file]
    assert [] == [path for path in left if "root.short" in path or ".upload" in path or ".restore" in path]
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    assert "AWS_SECRET_ACCESS_KEY" in server.refusal("backup", "s3://vault/backups")


def test_an_interrupted_upload_replaces_no_object(bucket, monkeypatch):
    def cut(source, target, length):
        target.write(source.read(2))
        raise KeyboardInterrupt

    with open_place("s3://vault/copy", "a test", ("day",), to_write=True) as place:
        place.write("day", b"good")
        with monkeypatch.context() as patch:
            patch.setattr(shutil, "copyfileobj", cut)
            with pytest.raises(KeyboardInterrupt):
                place.write("day", b"better")
        assert {"day": len(b"good")} == place.sizes("")


def test_four_engines_agree_with_our_sql(cluster_of, run_command, tmp_path, monkeypatch):
    import polars
    from pyspark.sql import SparkSession

    cluster, copy = cluster_of(4), tmp_path / "copy"
    server, databases = Server((cluster.nodes[0].ip, cluster.nodes[0].client_port)), [f"root.p{n}" for n in range(6)]

    def write(hours, factor):
        with server.session() as session:
            for database in databases:
                values = [hour * factor for hour in hours]
                session.insert_tablet(f"{database}.d", ["v"], ["DOUBLE"], [hour * HOUR for hour in hours], [values])

    write(range(100, 400), 0.5)
    server.run("publish", copy)
    write(range(50, 150), 2.0)
    server.sql(f"DELETE FROM root.** WHERE time >= {200 * HOUR} AND time < {260 * HOUR}")
    wait_for(lambda: has_settled(cluster, 4), "nothing changes")
    assert 0 == run_command("remove", address(cluster.nodes[3]), "--meta", address(cluster.nodes[0])).returncode
    write(range(390, 420), -1.0)
    server.run("publish", copy)

    monkeypatch.setenv("SPARK_LOCAL_IP", "127.0.0.1")
    with SparkSession.builder.master("local[1]").config("spark.ui.enabled", "false").getOrCreate() as spark:
        for database in databases:
            directory, files = copy / database, f"{copy / database}/*/*.parquet"
            in_pandas, in_polars = pd.read_parquet(directory)["v"], polars.scan_parquet(files).collect()["v"]
            assert set(server.sql(f"SELECT count(v), sum(v) FROM {database}.d")) == {
                duckdb.sql(f"SELECT count(v), sum(v) FROM '{files}'").fetchall()[0],
                (in_pandas.count(), in_pandas.sum()),
                (in_polars.count(), in_polars.sum()),
                tuple(spark.read.parquet(str(directory)).selectExpr("count(v)", "sum(v)").first()),
            }
