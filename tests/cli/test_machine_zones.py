"""The commands read and print the times that `date` shows, however the zone of the machine is set."""

import os
import subprocess
import sys
import time
from datetime import UTC, datetime
from importlib import resources

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
import yaml
from typer.testing import CliRunner

from iotdb_cluster import machine_zones
from iotdb_cluster.cli import main
from iotdb_cluster.client.encoding.local_time import local_time_zone
from iotdb_cluster.client.session import Session
from iotdb_cluster.server.node.configuration.config import YAML_NAME, load
from iotdb_cluster.server.node.configuration.config_text import as_yaml
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.zone_rules import zones_in_use
from tests.nodes.rig import logged_in, one_node

ZONE_FILES = resources.files("tzdata") / "zoneinfo"
RULES_OF_NO_PLACE = "AAA-1BBB,M5.1.0,M8.1.0"
NOON_MS = 1_782_900_000_000
"""Noon of 1 July 2026 in Berlin."""


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as node:
        yield "{}:{}".format(*node.client_address)


@pytest.fixture
def set_tz():
    """Sets the zone of the C library, on a machine whose settings have the given name."""
    if not hasattr(time, "tzset"):
        pytest.skip("this Python was built without time.tzset")
    with pytest.MonkeyPatch.context() as patch:

        def set_tz(value, claimed="Etc/UTC"):
            patch.setenv("TZ", str(value))
            patch.setattr(machine_zones, "_configured_name", lambda: claimed)
            time.tzset()

        yield set_tz
    time.tzset()


def run(*arguments):
    return CliRunner().invoke(main.app, list(map(str, arguments)))


@pytest.mark.parametrize(
    ("variable", "zone"),
    [
        ("Europe/Berlin", "Europe/Berlin"),
        ("Asia/Calcutta", "Asia/Calcutta"),
        (":Etc/UTC", "UTC"),
        ("UTC0", "UTC"),
        ("+08:00", "+08:00"),
    ],
)
def test_the_variable_sets_the_zone(set_tz, variable, zone):
    set_tz(variable)
    assert zone == local_time_zone()


@pytest.mark.parametrize(
    ("rules", "claimed"),
    [
        (f":{ZONE_FILES / 'Europe/Berlin'}", "Etc/UTC"),
        (f":{ZONE_FILES / 'Europe/London'}", "Etc/UTC"),
        (f":{ZONE_FILES / 'Africa/Cairo'}", "Europe/Athens"),
        (f":{ZONE_FILES / 'Asia/Shanghai'}", None),
        ("GMT-8", "no zone"),
    ],
)
def test_a_name_that_the_clock_does_not_follow_is_not_used(set_tz, rules, claimed):
    set_tz(rules, claimed)
    before = zones_in_use()
    zone = machine_zones.machine_zone()
    assert not zone.is_known
    assert datetime.now(UTC).astimezone().utcoffset() == datetime.now(zone_of(zone.zone_id)).utcoffset()
    assert before == zones_in_use()


def test_a_name_that_the_clock_follows_is_used(set_tz):
    set_tz("CET-1CEST,M3.5.0,M10.5.0/3", claimed="Europe/Oslo")
    assert "Europe/Oslo" == local_time_zone()


def test_a_container_without_zone_files_is_in_utc(set_tz):
    set_tz("UTC0", claimed=None)
    assert "UTC" == local_time_zone()


def test_without_a_zone_a_node_starts_with_the_offset_and_says_so(set_tz, tmp_path):
    set_tz(RULES_OF_NO_PLACE)
    offset = datetime.now(UTC).astimezone().isoformat()[-6:]
    (tmp_path / YAML_NAME).write_text(as_yaml())
    (notice,) = load(tmp_path).notices
    assert offset in notice and "time_zone: Europe/Berlin" in notice
    assert () == load(tmp_path, environment={"IOTDB_TIME_ZONE": "Europe/Berlin"}).notices
    with one_node(tmp_path / "node") as node, logged_in(node) as session:
        assert offset == session.client.getTimeZone(session.id).timeZone


def test_without_a_zone_a_session_and_sql_warn_and_take_the_offset(set_tz, address):
    set_tz(RULES_OF_NO_PLACE)
    offset = datetime.now(UTC).astimezone().isoformat()[-6:]
    with pytest.warns(RuntimeWarning, match="time_zone="):
        assert offset == Session(address).time_zone
    result = run("sql", "--node", address, "-e", "SHOW VERSION")
    assert 0 == result.exit_code
    assert offset in result.stderr and "--time-zone" in result.stderr


def test_without_a_zone_only_local_times_stop_an_import(set_tz, address, tmp_path):
    set_tz(RULES_OF_NO_PLACE)
    file = tmp_path / "in.csv"
    command = ("import", file, "--node", address, "--prefix", "root.unknown.d")
    file.write_text("time,v\n2026-07-01 12:00:00,1.5\n")
    assert "--time-zone" in str(run(*command).exception)
    assert 0 == run(*command, "--time-zone", "Europe/Berlin").exit_code
    file.write_text("time,v\n2026-07-01T10:00:01Z,2.5\n")
    assert 0 == run(*command).exit_code
    with Session(address, time_zone="UTC") as session:
        assert [(NOON_MS, 1.5), (NOON_MS + 1_000, 2.5)] == list(session.query("SELECT v FROM root.unknown.d"))


def test_without_a_zone_init_needs_the_option(set_tz, tmp_path):
    set_tz(RULES_OF_NO_PLACE)
    init = ("init", "--dir", tmp_path)
    assert "--time-zone" in str(run(*init).exception)
    assert "is not a time zone" in str(run(*init, "--time-zone", "Europe/Olso").exception)
    assert [] == list(tmp_path.iterdir())
    assert 0 == run(*init, "--time-zone", "Europe/Oslo").exit_code
    written = yaml.safe_load((tmp_path / "conf/iotdb-cluster.yaml").read_text())
    assert "Europe/Oslo" == written["time_zone"]
    assert "http_time_zone" not in written
    assert 0 == run(*init, "--if-needed", "--time-zone", "Europe/Oslo").exit_code
    assert "instead of 'UTC'" in str(run(*init, "--if-needed", "--time-zone", "UTC").exception)
    assert "no effect" in str(run(*init, "10.0.0.4", "--join", "--time-zone", "UTC").exception)


IN_CONTAINER = """
mount --bind "$BERLIN" /usr/share/zoneinfo/Etc/UTC
mount --bind "$BERLIN" /etc/localtime
mount -t tmpfs none /usr/share/zoneinfo/Asia
cli() { "$0" -m iotdb_cluster.cli.main "$@"; }
cli import in.csv --prefix root.mounted.d 2>&1 | grep -q -e --time-zone
export TZ=Europe/Berlin
cli import in.csv in.parquet --prefix root.mounted.d --types seen=TEXT >&2
cli export root.mounted.d.v out.csv --time-zone UTC >&2
cli import out.csv >&2
for zone in UTC Etc/UTC Asia/Calcutta; do cli read root.mounted.d.v --time-zone $zone | tail -n +2; done
cli read root.mounted.d.seen | tail -n +2
"$0" -c "
from iotdb_cluster import Session
for zone in 'UTC', 'Etc/UTC', 'Asia/Calcutta':
    print(Session('$IOTDB_NODE', time_zone=zone).query('SELECT v FROM root.mounted.d').to_pandas().index[0])"
"""


@pytest.mark.process
def test_a_mount_on_etc_localtime_moves_no_time(address, tmp_path):
    """In Debian's images, that mount lands on the file of UTC. Debian 13 also lacks old names of zones."""
    (tmp_path / "in.csv").write_text("time,v\n2026-07-01 12:00:00,1.5\n")
    noon = pa.array([NOON_MS], pa.timestamp("ms", "UTC"))
    pq.write_table(pa.table({"time": noon, "seen": noon}), tmp_path / "in.parquet")
    variables = {**os.environ, "IOTDB_NODE": address, "BERLIN": str(ZONE_FILES / "Europe/Berlin")}
    del variables["TZ"]
    command = ["unshare", "--mount", "--map-root-user", "sh", "-ec", IN_CONTAINER, sys.executable]
    assert [
        "2026-07-01T10:00:00.000Z,1.5",
        "2026-07-01T10:00:00.000+00:00,1.5",
        "2026-07-01T15:30:00.000+05:30,1.5",
        "2026-07-01T12:00:00.000+02:00,2026-07-01 10:00:00.000Z",
        "2026-07-01 10:00:00+00:00",
        "2026-07-01 10:00:00+00:00",
        "2026-07-01 15:30:00+05:30",
    ] == subprocess.check_output(command, cwd=tmp_path, env=variables, text=True).splitlines()
