"""Makes a node a service of this machine: `iotdb-cluster install` and `init --install`."""

import os
import pwd
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import iotdb_cluster
from iotdb_cluster.cli.local.permit import write_permit
from iotdb_cluster.cli.local.systemd_units import (
    SERVICE_CONF,
    SERVICE_DATA_DIR,
    SERVICE_USER,
    UNITS,
    runs_from_package,
    unit_text,
)
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.protocol.network.listening_socket import bound_socket
from iotdb_cluster.server.node.configuration.config import files_in, load_file
from iotdb_cluster.settings import Settings
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, PERMIT_FILE
from iotdb_cluster.system.lookups import exists, files_below
from iotdb_cluster.system.new_files import make_directories, make_private_directory, sync_directory, write_file

ROOT_VARIABLE = "IOTDB_INSTALL_ROOT"
"""The environment variable that names a directory to use in place of `/`.

If it is set, the command only writes files, and they belong to the user who runs it.
"""

UNIT_DIRECTORY = Path("/etc/systemd/system")
START_COMMAND = "systemctl enable --now iotdb-cluster"

HIDDEN_DIRECTORIES = ("/home", "/root", "/run/user", "/tmp", "/var/tmp", SERVICE_DATA_DIR)
"""The directories that the sandbox of at least one unit hides."""
_NOBODY = 65534


class Installation:
    """The installation of a node as a service on this machine: its system user, systemd units and configuration.

    It never replaces a configuration, and starts nothing.
    """

    def __init__(self) -> None:
        self._root = Path(os.environ.get(ROOT_VARIABLE) or "/")
        self._is_real = self._root == Path("/")
        self.conf = self._placed(SERVICE_CONF)
        self.default_data_dir = self._placed(Path(SERVICE_DATA_DIR))
        if self._is_real and os.geteuid() != 0:
            raise CommandRefused(f"only root can install a service in {SERVICE_CONF}: run this command with sudo")

    @property
    def has_units(self) -> bool:
        return runs_from_package() or all((self._placed(UNIT_DIRECTORY) / name).exists() for name in UNITS)

    def check(self, settings: Settings) -> None:
        """Raise `CommandRefused` unless this machine can get a node with these settings."""
        if existing := files_in(self.conf):
            raise CommandRefused(f"{existing[0]} exists already, so this machine has a node: edit that file instead")
        if not Path(settings.data_dir).is_absolute():
            raise CommandRefused(
                f"data_dir = {settings.data_dir}: a service needs an absolute path; 'init --systemd' writes one"
            )
        if not can_listen_on(settings.bind_address):
            raise CommandRefused(
                f"{settings.bind_address} is no address of this machine: install the node on its own machine, or "
                "give this one the address first"
            )
        self._check_python()

    def _check_python(self) -> None:
        if self._is_real and not self.has_units:
            check_services_can_run(Path(sys.executable), Path(iotdb_cluster.__file__).parent)

    def add_node(self, home: Path) -> list[str]:
        """Install the node whose `conf/` is in `home`. Returns what to tell the user.

        A permit for a bootstrap moves from `home` to the data directory, so `home` cannot begin a second cluster.
        """
        source = home / "conf"
        if not files_in(source):
            raise CommandRefused(f"{source} has no configuration: pass a directory that 'init --systemd' has written")
        configuration = load_file(source)
        assert configuration.file is not None
        self.check(Settings(**configuration.chosen))
        lines = self.add_units()
        for file in files_below(source):
            if file != configuration.file:
                self._copy(file, self.conf / file.relative_to(source))
        permit = home / PERMIT_FILE
        if exists(permit):
            self._leave_permit(Settings(**configuration.chosen))
        # This file comes last, so an interrupted installation can be repeated.
        self._copy(configuration.file, self.conf / configuration.file.name)
        if os.access(home, os.W_OK):
            permit.unlink(missing_ok=True)
        return [*lines, f"installed the node {configuration.settings.local_ip} in {self.conf}"]

    def add_units(self) -> list[str]:
        """Add the system user and the units that are missing, and return messages for the user.

        No unit is added if this command runs from the Debian package, and no user if `ROOT_VARIABLE` replaces `/`.
        """
        self._check_python()
        lines = self._add_user() if self._is_real else []
        _make_public_directory(self.conf)
        if runs_from_package():
            return lines
        for name in UNITS:
            file = self._placed(UNIT_DIRECTORY) / name
            lines.append(f"kept {file}" if exists(file) else write_file(file, unit_text(name).encode(), 0o644))
        if self._is_real and has_systemd():
            run_tool(["systemctl", "daemon-reload"])
        return lines

    def _leave_permit(self, settings: Settings) -> None:
        directory = self._placed(Path(settings.data_dir))
        if exists(directory / IDENTITY_FILE):
            return
        if not directory.exists():
            _make_public_directory(directory.parent)
            make_private_directory(directory)
            if self._is_real:
                shutil.chown(directory, SERVICE_USER, pwd.getpwnam(SERVICE_USER).pw_gid)
        write_permit(directory, settings.cluster_id)

    def _add_user(self) -> list[str]:
        try:
            pwd.getpwnam(SERVICE_USER)
        except KeyError:
            run_tool(["useradd", "--system", "--user-group", "--shell", "/usr/sbin/nologin", SERVICE_USER])
            return [f"created the user {SERVICE_USER}"]
        return []

    def _copy(self, source: Path, target: Path) -> None:
        """Copy a configuration file so that only the service's user can read it, because it may hold secrets.

        The exception is the authority's certificate, which every user may read. If `ROOT_VARIABLE` replaces `/`, the
        copy belongs to the user who runs this command instead.
        """
        _make_public_directory(target.parent)
        is_public = target.name == Path(Settings().tls_ca).name
        write_file(target, source.read_bytes(), 0o600)
        if self._is_real and not is_public:
            user = pwd.getpwnam(SERVICE_USER)
            os.chown(target, user.pw_uid, user.pw_gid)
        target.chmod(0o644 if is_public else 0o600)
        sync_directory(target.parent)

    def _placed(self, path: Path) -> Path:
        return self._root / path.relative_to("/")


def check_services_can_run(python: Path, package: Path) -> None:
    """Raise `CommandRefused` unless the services can run this interpreter, and import this project's `package` with it.

    Only root may call this. The user of the node may not exist yet, and subscribers and pipes get a new user at each
    start, so any user must be able to run the interpreter.
    """
    remedy = "Nothing was installed. Install Python and iotdb-cluster in /opt: see 'With systemd' in docs/deploy.md"
    for path in (python, python.resolve(), package):
        if any(path.is_relative_to(hidden) for hidden in HIDDEN_DIRECTORIES):
            raise CommandRefused(f"the services could not use {path}, because their sandbox hides it. {remedy}")
    command = [str(python), "-P", "-c", f"import ctypes, ssl, zlib, {package.name}"]
    try:
        subprocess.run(
            command, user=_NOBODY, group=_NOBODY, extra_groups=[], cwd="/", env={}, capture_output=True, check=True
        )
    except (PermissionError, subprocess.CalledProcessError) as error:
        cause = error.strerror if isinstance(error, OSError) else os.fsdecode(error.stderr).strip().rpartition("\n")[2]
        raise CommandRefused(f"the services could not run {python} without root's rights: {cause}. {remedy}") from error


def _make_public_directory(directory: Path) -> None:
    """Create a missing directory so that every user can enter it.

    Otherwise, a strict umask of root would keep the services out.
    """
    if not directory.exists():
        make_directories(directory)
        directory.chmod(0o755)


def can_listen_on(host: str) -> bool:
    try:
        bound_socket((host, 0)).close()
    except OSError:
        return False
    return True


def has_systemd() -> bool:
    """Tell whether this machine was booted with systemd."""
    return Path("/run/systemd/system").is_dir()


def run_tool(command: Sequence[str]) -> None:
    """Run a system program, and raise `CommandRefused` with its error output if it fails."""
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise CommandRefused(f"'{' '.join(command)}' has failed: {' '.join(done.stderr.split())}")
