"""The systemd units, `install` and `init --install`, below a directory that stands for `/`."""

import re
import shlex
import shutil
import stat
import subprocess
import sys
from pathlib import Path

import pytest
from typer.testing import CliRunner

from iotdb_cluster.cli.backup_commands import FAILED_AFTER_BACKUP
from iotdb_cluster.cli.local.client_environment import write_client_environment
from iotdb_cluster.cli.local.installation import ROOT_VARIABLE, check_services_can_run
from iotdb_cluster.cli.local.systemd_units import PACKAGE_PYTHON, UNITS, unit_text, write_units
from iotdb_cluster.cli.main import app
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.server.node.configuration.config import load

CONF = Path("machine/etc/iotdb-cluster")
SERVICES = [name for name in UNITS if name.endswith(".service")]
needs_systemd = pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd is not installed")


@pytest.fixture(autouse=True)
def on_an_empty_machine(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv(ROOT_VARIABLE, str(tmp_path / "machine"))


def run(*arguments):
    return CliRunner().invoke(app, arguments, catch_exceptions=False).output


def modes_in(directory):
    return {str(file.relative_to(directory)): stat.S_IMODE(file.stat().st_mode) for file in directory.rglob("*")}


@pytest.mark.parametrize(
    ("python", "package", "hidden"),
    [
        ("/root/.pyenv/bin/python3", "/opt/venv/iotdb_cluster", "/root/.pyenv/bin/python3"),
        ("/opt/venv/bin/python3", "/home/anna/clone/iotdb_cluster", "/home/anna/clone/iotdb_cluster"),
    ],
)
def test_no_service_is_installed_from_a_directory_that_its_sandbox_hides(python, package, hidden):
    with pytest.raises(CommandRefused, match=f"could not use {hidden}, because their sandbox hides it"):
        check_services_can_run(Path(python), Path(package))


def test_init_writes_all_units_for_this_python(tmp_path):
    run("init", "--systemd")
    assert set(UNITS) == {file.name for file in tmp_path.glob("iotdb-*")}
    unit = (tmp_path / "iotdb-cluster.service").read_text()
    command = re.search(r"(?m)^ExecStart=(.*)", unit)[1].replace("%%", "%")
    assert [sys.executable, "-P", "-m", "iotdb_cluster", "--auto", "-c", "/etc/iotdb-cluster"] == shlex.split(command)
    assert "StateDirectory=iotdb-cluster\n" in unit
    assert "/var/lib/iotdb-cluster" == load(tmp_path / "conf").settings.data_dir
    assert [] == [name for name in UNITS if re.search("@[A-Z]+@", (tmp_path / name).read_text())]


def test_the_units_of_the_package_outlast_its_releases(monkeypatch):
    monkeypatch.setattr(sys, "prefix", "/usr/lib/iotdb-cluster/release-0.5.0-1")
    assert f"ExecStart={PACKAGE_PYTHON} -P -m" in unit_text("iotdb-cluster.service")
    run("init", "--install")
    assert not Path("machine/etc/systemd").exists()


@pytest.mark.process
@needs_systemd
@pytest.mark.parametrize("name_of_python", ["python", "python with a space"])
def test_systemd_accepts_the_units(tmp_path, name_of_python):
    python = tmp_path / name_of_python
    python.symlink_to(sys.executable)
    write_units(tmp_path, python)
    command = ["systemd-analyze", "verify", *(tmp_path / name for name in UNITS)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    # It also speaks of units of the machine itself.
    assert [] == [line for line in done.stderr.splitlines() if "iotdb" in line]


@pytest.mark.process
@needs_systemd
@pytest.mark.parametrize("name", SERVICES)
def test_the_units_are_hardened(tmp_path, name):
    write_units(tmp_path)
    # These are exposures of 2.0 and 2.5 on systemd's scale up to 10. The backup runs as root.
    threshold = 25 if "backup" in name else 20
    command = ["systemd-analyze", "security", "--offline=true", f"--threshold={threshold}", tmp_path / name]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert 0 == done.returncode, done.stdout + done.stderr


@pytest.mark.process
@needs_systemd
@pytest.mark.parametrize("zone", ["Europe/London", "Europe/Berlin", "Europe/Helsinki", "America/Santiago"])
def test_the_backup_is_due_on_every_day_of_a_year(tmp_path, monkeypatch, zone):
    write_units(tmp_path)
    calendar = re.search(r"(?m)^OnCalendar=(.*)", (tmp_path / "iotdb-backup.timer").read_text())[1]
    monkeypatch.setenv("TZ", zone)
    command = ["systemd-analyze", "calendar", "--iterations=365", "--base-time=2026-12-31 12:00", calendar]
    done = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60)
    assert "2027-12-31" == re.search(r"#365: \w+ (\S+)", done.stdout)[1]


def test_a_failed_backup_is_repeated_but_not_for_a_failed_publish(tmp_path):
    write_units(tmp_path)
    unit = (tmp_path / "iotdb-backup.service").read_text()
    script = re.search(r"/bin/sh -c '([^']*)'", unit)[1].replace("$$", "$")
    command = ["/bin/sh", "-c", script, "-", "false"]
    assert FAILED_AFTER_BACKUP == subprocess.run(command, env={"PUBLISH_ARGUMENTS": "copy"}, check=False).returncode
    assert {"Restart=on-failure", f"RestartPreventExitStatus={FAILED_AFTER_BACKUP}"} < set(unit.splitlines())


def test_init_installs_the_first_host_and_writes_directories_for_the_others():
    printed = run("init", "127.0.0.2", "127.0.0.3", "127.0.0.4", "--tls", "--install")
    assert "systemctl enable --now iotdb-cluster" in printed
    assert ["127.0.0.3", "127.0.0.4"] == sorted(path.name for path in Path().glob("127.*"))
    own, other = load(CONF).settings, load(Path("127.0.0.3/conf")).settings
    assert ("127.0.0.2", other.cluster_secret, other.data_dir) == (own.local_ip, own.cluster_secret, own.data_dir)
    assert set(UNITS) == {file.name for file in Path("machine/etc/systemd/system").iterdir()}


def test_only_the_authority_of_an_installed_node_is_public():
    run("init", "127.0.0.2", "127.0.0.3", "--tls", "--systemd")
    for file in Path("127.0.0.3").rglob("*.*"):
        file.chmod(0o777)  # as after a copy on a USB stick
    run("install", "127.0.0.3")
    secret = dict.fromkeys(["iotdb-cluster.yaml", "tls/node.key", "tls/node.pem"], 0o600)
    assert {"tls": 0o755, "tls/ca.pem": 0o644} | secret == modes_in(CONF)


def test_the_step_after_install_also_fits_a_node_that_joins():
    run("init", "127.0.0.2", "127.0.0.3", "--systemd")
    output = run("install", "127.0.0.3")
    assert "next: run 'systemctl enable --now iotdb-cluster'" in output
    assert "'Adding or replacing a machine' in docs/nodes.md" in output


def test_an_installed_node_and_edited_units_are_never_replaced():
    run("install")
    unit = Path("machine/etc/systemd/system/iotdb-backup.timer")
    unit.write_text("edited")
    run("init", "127.0.0.2", "127.0.0.3", "--install")
    before = load(CONF)
    for arguments in (["install", "127.0.0.3"], ["init", "--install", "--tls"]):
        with pytest.raises(CommandRefused, match="exists already, so this machine has a node"):
            run(*arguments)
    assert (before, "edited", False) == (load(CONF), unit.read_text(), Path("authority").exists())


@pytest.mark.parametrize(
    ("init", "message"),
    [
        (["192.0.2.1", "--systemd"], "192.0.2.1 is no address of this machine"),
        (["127.0.0.2"], "data_dir = data: a service needs an absolute path"),
        (["--systemd", "--dir", "elsewhere"], "conf has no configuration"),
    ],
)
def test_a_directory_that_does_not_fit_is_refused(init, message):
    run("init", *init)
    with pytest.raises(CommandRefused, match=message):
        run("install", ".")
    assert not Path("machine").exists()


def test_services_get_the_addresses_and_the_authority_but_no_secret(tmp_path):
    run("init", "127.0.0.3", "127.0.0.2", "--tls", "--install")
    write_client_environment(CONF, Path("run/mqtt.env"))
    assert [
        'IOTDB_NODE="127.0.0.3:55560,127.0.0.2:55560"',
        'IOTDB_TLS="require"',
        f'IOTDB_CA_FILE="{tmp_path / CONF}/tls/ca.pem"',
    ] == Path("run/mqtt.env").read_text().splitlines()


def test_services_on_a_machine_without_a_node_get_nothing():
    write_client_environment(CONF, Path("mqtt.env"))
    assert "" == Path("mqtt.env").read_text()
