"""Containers with Debian and a real systemd, on a network of their own. This needs root.

Each container has a network namespace, and their bridge is in a further one. So the host's network does not change,
the containers reach nothing else, and they can have the addresses that the manual uses.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import psutil

from tests.project.pages import missing_line
from tests.project.plant import PATIENCE_S, recipe

ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "DEBIAN_FRONTEND": "noninteractive"}
NAME = f"iotdb-test-{os.getpid()}"


def on_host(*command: str | Path) -> str:
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert 0 == done.returncode, f"{command}\n{done.stdout[-5000:]}"
    return done.stdout


def wait_until(holds, what: str) -> None:
    ends_at = time.monotonic() + 2 * PATIENCE_S
    while not holds():
        assert time.monotonic() < ends_at, f"waited in vain until {what}"
        time.sleep(0.5)


@contextmanager
def namespace(name: str) -> Iterator[str]:
    on_host("ip", "netns", "add", name)
    try:
        on_host("ip", "-n", name, "link", "set", "lo", "up")
        yield name
    finally:
        on_host("ip", "netns", "delete", name)


@contextmanager
def control_groups(name: str) -> Iterator[list[Path]]:
    """A group in each hierarchy that systemd uses. Two containers in one group would take each other's services."""
    top = Path("/sys/fs/cgroup")
    hierarchies = [top] if (top / "cgroup.procs").exists() else [top / "systemd", top / "unified"]
    groups = [each / name for each in hierarchies if each.exists()]
    for group in groups:
        group.mkdir()
    try:
        yield groups
    finally:
        for group in groups:
            for directory, _, _ in os.walk(group, topdown=False):
                wait_until(lambda: not Path(directory, "cgroup.procs").read_text(), "a group is empty")  # noqa: B023
                os.rmdir(directory)


@contextmanager
def network_of(base: Path, directory: Path, numbers: list[int]) -> Iterator[list[Container]]:
    """Booted copies of the system in `base`, with the addresses 10.0.0.NUMBER."""
    with ExitStack() as stack:
        switch = stack.enter_context(namespace(f"{NAME}-switch"))
        on_host("ip", "-n", switch, "link", "add", "bridge0", "up", "type", "bridge")
        containers = []
        for number in numbers:
            name, port = stack.enter_context(namespace(f"{NAME}-{number}")), f"port{number}"
            on_host("ip", "-n", switch, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", name)
            on_host("ip", "-n", switch, "link", "set", port, "master", "bridge0", "up")
            on_host("ip", "-n", name, "address", "add", f"10.0.0.{number}/24", "dev", "eth0")
            on_host("ip", "-n", name, "link", "set", "eth0", "up")
            container = Container(name, f"10.0.0.{number}", directory / f"machine{number}")
            stack.callback(on_host, "rm", "-rf", container.root)
            on_host("cp", "-a", base, container.root)
            stack.callback(container.cut_power)
            stack.callback(container.show_journal)
            container.boot()
            containers.append(container)
        yield containers


class Container:
    """A machine of the plant. `words` has what the reader types instead of the manual's words."""

    def __init__(self, name: str, address: str, root: Path) -> None:
        self.name, self.address, self.root = name, address, root
        self.home = root / "root"
        self.words: dict[str, str] = {}
        self.exported: dict[str, str] = {}
        self._running = ExitStack()
        self._systemd: psutil.Process | None = None

    def boot(self) -> None:
        groups = self._running.enter_context(control_groups(self.name))
        join_groups = "".join(f"echo $$ > {group}/cgroup.procs; " for group in groups)
        options = ["--boot", "--quiet", "--keep-unit", "--register=no", "--console=pipe", "--resolv-conf=off"]
        options += [f"--machine={self.name}", f"--directory={self.root}", "--link-journal=no"]
        options += [f"--network-namespace-path=/run/netns/{self.name}"]
        # systemd 252 does not know these calls of the SQL process, so it would deny them.
        options += ["--system-call-filter=landlock_create_ruleset landlock_add_rule landlock_restrict_self"]
        console = self.root.with_suffix(".console")
        with console.open("ab") as output:
            command = ["sh", "-ec", f'{join_groups}exec systemd-nspawn "$@"', "sh", *options]
            nspawn = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        self._running.callback(nspawn.wait)
        self._running.callback(nspawn.terminate)

        def has_booted() -> bool:
            assert nspawn.poll() is None, console.read_text()
            with suppress(psutil.NoSuchProcess):
                children = psutil.Process(nspawn.pid).children()
                self._systemd = next((each for each in children if each.name() == "systemd"), None)
            return self._systemd is not None and 0 == self.attempt("systemctl is-active basic.target").returncode

        wait_until(has_booted, f"{self.address} has booted")

    def kill(self) -> None:
        """Kill all processes at once. The host's cache of the files survives, unlike in a real power cut."""
        if self._systemd is not None:
            self._systemd.send_signal(signal.SIGKILL)
            self._systemd = None

    def cut_power(self) -> None:
        """Kill all processes, and wait until they are gone."""
        self.kill()
        self._running.close()

    def start(self, code: str) -> subprocess.Popen:
        """Start commands as root in the home directory."""
        assert self._systemd is not None
        enter = ["nsenter", "--target", str(self._systemd.pid), "--all", "--root"]
        return subprocess.Popen(
            [*enter, "bash", "-e", "-o", "pipefail", "-c", f"cd\n{code}"],
            env=ENVIRONMENT | self.exported,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def attempt(self, code: str, typed: str = "") -> subprocess.CompletedProcess:
        with self.start(code) as process:
            output, _ = process.communicate(typed)
        return subprocess.CompletedProcess(code, process.returncode, output)

    def shell(self, code: str, typed: str = "") -> str:
        done = self.attempt(code, typed)
        assert 0 == done.returncode, f"on {self.address}: {code}\n{typed}\n{done.stdout}"
        return done.stdout

    def receive(self, source: Path, to: str = ".") -> None:
        """Copy into the home directory, as `scp -rp` does."""
        on_host("cp", "-rp", source, self.home / to)

    def follow(self, page: str, heading: str) -> str:
        """Save the files of a section, run its commands, and check their output. Returns that output."""
        output = ""
        for block in recipe(page, heading):
            code = block.code
            for written, typed in self.words.items():
                code = code.replace(written, typed)
            if block.language == "sh":
                output += self._run(code, block.expected, PATIENCE_S if "eventually" in block.options else 0)
            elif block.language == "sql":
                output += self.shell("iotdb-cluster sql", code)
            else:
                self.shell(f"cat > {code.splitlines()[0].removeprefix('# ')}", code)
        return output

    def _run(self, code: str, expected: list[str], patience_s: float) -> str:
        ends_at = time.monotonic() + patience_s
        while (done := self.attempt(code)).returncode or missing_line(expected, done.stdout):
            assert time.monotonic() < ends_at, f"{self.address}: {code}\nshould print {expected}, not:\n{done.stdout}"
            time.sleep(1)
        exports = [line.removeprefix("export ") for line in code.splitlines() if line.startswith("export ")]
        self.exported |= dict(each.split("=", 1) for each in exports)
        return done.stdout

    def pid_of(self, unit: str) -> int:
        """0 if the unit does not run."""
        return int(self.property_of(unit, "MainPID"))

    def property_of(self, unit: str, name: str) -> str:
        return self.shell(f"systemctl show --property {name} --value {unit}").strip()

    def show_journal(self) -> None:
        """pytest shows it if a test has failed."""
        if self._systemd is not None:
            journal = self.attempt("journalctl --no-pager -n 60 -u 'iotdb-*'").stdout
            sys.stdout.write(f"--- {self.address}\n{journal}\n")
