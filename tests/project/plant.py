"""Machines on which the recipes of the manual run: the blocks that are marked `plant`.

A machine is a directory with a loopback address. Absolute paths and addresses in a recipe are replaced by those of the
machine, so a recipe changes nothing outside of it. Programs, certificates and connections are real. These are not:

- Packages are installed already, and there is only one user. So `apt-get` and `chown` do nothing.
  A test sets `Machine.release` instead of installing another release.
- `systemctl` runs the `ExecStart` of a unit with its `EnvironmentFile`, but without its sandbox. A timer never fires.
- A unit with `DynamicUser` does not find the node's configuration, because that user may not read it.

`tests/package` follows the same recipes in containers with a real systemd.
"""

import fnmatch
import os
import re
import shlex
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

from iotdb_cluster.cli.local.installation import ROOT_VARIABLE
from tests.apps.mqtt.mosquitto import PROGRAM as MOSQUITTO
from tests.project.pages import PROJECT, Example, blocks_in, missing_line

PATIENCE_S = 90
"""How long an `eventually` block is repeated. Only a failing test waits that long."""

STAND_INS = """
apt-get() { :; }
chown() { :; }
systemctl() { echo "$@" >> "$HOME/systemctl.calls"; }
"""

DIRECTORIES = "root etc/systemd/system etc/mosquitto/conf.d etc/prometheus var/lib/mosquitto mnt/backups mnt/copy"
"""Those that Debian, its packages and the mounts of the shares provide."""

DEBIAN_FILES = {
    "/etc/mosquitto/mosquitto.conf": (
        "user root\npersistence true\npersistence_location /var/lib/mosquitto/\ninclude_dir /etc/mosquitto/conf.d\n"
    ),
    "/etc/systemd/system/mosquitto.service": "ExecStart=mosquitto -c /etc/mosquitto/mosquitto.conf\n",
    "/etc/systemd/system/prometheus.service": (
        "ExecStart=prometheus --config.file=/etc/prometheus/prometheus.yml --storage.tsdb.path=/var/lib/prometheus"
        " --web.listen-address=127.0.0.1:9090\n"
    ),
    "/etc/systemd/system/prometheus-alertmanager.service": (
        "Environment=SSL_CERT_FILE=/etc/prometheus/mail-ca.pem\n"
        "ExecStart=prometheus-alertmanager --config.file=/etc/prometheus/alertmanager.yml"
        " --storage.path=/var/lib/alertmanager --web.listen-address=127.0.0.1:9093 --cluster.listen-address=\n"
    ),
}
"""What the packages of Mosquitto and Prometheus bring.

`user root` keeps Mosquitto from changing its user, and `SSL_CERT_FILE` lets Alertmanager trust a test's mail server.
"""


def recipe(page: str, heading: str) -> list[Example]:
    """The blocks of a plant from this heading to the next one."""
    _, found, rest = (PROJECT / "docs" / page).read_text().partition(f"# {heading}\n")
    assert found, f"{page} has no heading {heading!r}"
    blocks = [each for each in blocks_in(re.split(r"(?m)^##+ ", rest)[0]) if "plant" in each.options]
    assert blocks, f"{page} has no recipe under {heading!r}"
    return blocks


class Machine:
    """The machine that the manual calls 10.0.0.`number`. `network` replaces the first three parts of that address."""

    def __init__(self, plant: Path, network: str, number: int) -> None:
        self.address = f"{network}{number}"
        self.root = plant / f"machine{number}"
        self.home = self.root / "root"
        self.words = {"10.0.0.": network, "127.0.0.1": f"{network}{100 + number}"}
        """What the reader types instead of the manual's words."""
        self.exported: dict[str, str] = {}
        self.release: Path | None = None
        """The source tree of the release that commands and services start with, unless it is this one."""
        self._services: dict[str, subprocess.Popen] = {}
        for directory in DIRECTORIES.split():
            (self.root / directory).mkdir(parents=True)
        for path, content in DEBIAN_FILES.items():
            Path(self.localized(path)).write_text(self.localized(content))
        (self.root / "opt/iotdb-cluster").mkdir(parents=True)
        (self.root / "opt/iotdb-cluster/bin").symlink_to(Path(sys.executable).parent)
        # Commands look for the node's configuration in the real /etc, and then here.
        (self.home / ".iotdb-cluster").mkdir()
        (self.home / ".iotdb-cluster/conf").symlink_to(self.root / "etc/iotdb-cluster")

    def localized(self, text: str) -> str:
        """The text with the paths and addresses of this machine."""
        text = self._with_own_paths(text)
        text = re.sub("|".join(map(re.escape, self.words)), lambda match: self.words[match[0]], text)
        text = re.sub(r"(?m)^listener \d+$", rf"\g<0> {self.address}", text)
        text = re.sub(r"(?m)^(install .*?) -[og] \w+", r"\1", text)
        return text.replace("_interval: 15s", "_interval: 1s")

    def _with_own_paths(self, text: str) -> str:
        kept = "|".join(re.escape(str(path)) for path in (sys.executable, self.root))
        python_or_path = rf"{kept}|(?<![\w./])(/(?:etc|mnt|opt|run|srv|usr|var)/)"
        return re.sub(python_or_path, lambda match: f"{self.root}{match[1]}" if match[1] else match[0], text)

    def receive(self, *sources: Path, to: str = ".") -> None:
        """Copy files into the home directory, as `scp -rp` does."""
        subprocess.run(["cp", "-rp", *sources, self.home / to], check=True)

    def follow(self, page: str, heading: str, *, directory: str = ".") -> str:
        """Save the files of a section, run its commands, and check their output. Returns that output."""
        output = ""
        for block in recipe(page, heading):
            code = self.localized(block.code)
            if block.language == "sh":
                output += self._run_block(block, code, directory)
            elif block.language == "sql":
                output += self.shell("iotdb-cluster sql", typed=code)
            else:
                file = Path(code.splitlines()[0].removeprefix("# "))
                assert file.is_relative_to(self.root), f"the first line of a file is its path: {block.code}"
                file.write_text(file.read_text() + code if "append" in block.options else code)
        return output

    def _run_block(self, block: Example, code: str, directory: str) -> str:
        ends_at = time.monotonic() + (PATIENCE_S if "eventually" in block.options else 0)
        while True:
            done = self._bash(code, directory)
            if done.returncode == 0 and missing_line(block.expected, done.stdout) is None:
                break
            assert time.monotonic() < ends_at, f"{code}\nshould print {block.expected}, but printed:\n{done.stdout}"
            time.sleep(0.5)
        self.exported |= dict(re.findall(r"(?m)^export (\w+)=(\S+)$", code))
        self._carry_out_systemctl()
        return done.stdout

    def shell(self, code: str, *, typed: str = "") -> str:
        """Run commands as root in the home directory, and return their output."""
        done = self._bash(code, ".", typed)
        assert 0 == done.returncode, f"{code}\n{typed}\n{done.stdout}"
        return done.stdout

    def _bash(self, code: str, directory: str, typed: str = "") -> subprocess.CompletedProcess:
        return subprocess.run(
            ["bash", "-e", "-o", "pipefail", "-c", STAND_INS + code],
            cwd=self.home / directory,
            env=self._environment(self.home) | self.exported,
            input=typed,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )

    def _environment(self, home: Path) -> dict[str, str]:
        assert MOSQUITTO is not None, "install the package mosquitto"
        inherited = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}:{Path(MOSQUITTO).parent}"
        if self.release is not None:
            inherited["PYTHONPATH"] = str(self.release)
        return inherited | {"PATH": path, "HOME": str(home), "XDG_STATE_HOME": str(home), ROOT_VARIABLE: str(self.root)}

    def _carry_out_systemctl(self) -> None:
        calls = self.home / "systemctl.calls"
        for call in calls.read_text().splitlines() if calls.exists() else []:
            match call.split():
                case ["daemon-reload"]:
                    pass
                case ["enable", "--now", timer] if timer.endswith(".timer"):
                    assert self._unit(timer)["OnCalendar"]
                    assert self._unit(timer.replace(".timer", ".service"))["ExecStart"]
                case ["enable", "--now", name] | ["start", name]:
                    self._start(name)
                case ["restart", name]:
                    self.restart(name)
                case ["stop", name]:
                    self.stop(name)
                case ["try-restart", *patterns]:
                    for name in [name for pattern in patterns for name in fnmatch.filter(self._services, pattern)]:
                        self.restart(name)
                case _:
                    raise AssertionError(f"a machine cannot run: systemctl {call}")
        calls.unlink(missing_ok=True)

    def _unit(self, name: str) -> dict[str, list[str]]:
        stem, _, kind = name.rpartition(".")
        template, at, instance = stem.partition("@")
        unit = defaultdict(list)
        for key, value in _assignments(self.root / "etc/systemd/system" / f"{template}{at}.{kind}"):
            unit[key].append(self._with_own_paths(value.replace("%i", instance).replace("%N", stem)))
        return unit

    def _start(self, name: str) -> None:
        assert name not in self._services, f"{name} runs already"
        unit = self._unit(f"{name}.service")
        for each in unit["StateDirectory"]:
            (self.root / "var/lib" / each).mkdir(exist_ok=True)
        for file in self.root.glob("etc/iotdb-cluster/*.yaml"):
            file.write_text(self._with_own_paths(file.read_text()))
        for command in unit["ExecStartPre"]:
            subprocess.run(shlex.split(command.removeprefix("+")), check=True)
        environment = self._environment(self.root if unit["DynamicUser"] else self.home)
        environment |= dict(word.split("=", 1) for line in unit["Environment"] for word in shlex.split(line))
        for file in unit["EnvironmentFile"]:
            environment |= {name: value.strip('"') for name, value in _assignments(Path(file.removeprefix("-")))}
        for command in unit["ExecStart"]:
            with (self.root / f"{name}.log").open("ab") as log:
                self._services[name] = process = subprocess.Popen(
                    _words_of(command, environment),
                    cwd=self.root,
                    env=environment,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                )
            if unit["Type"] == ["oneshot"]:
                assert 0 == process.wait(), self.journal(name)

    def restart(self, name: str) -> None:
        self.stop(name)
        self._start(name)

    def stop(self, name: str) -> None:
        if process := self._services.pop(name, None):
            process.terminate()
            process.wait()

    def journal(self, name: str) -> str:
        return (self.root / f"{name}.log").read_text()

    def shut_down(self) -> None:
        """Stop all services. pytest shows the end of their logs if the test has failed."""
        for name in reversed([*self._services]):
            sys.stdout.write(f"--- {name} on {self.address}\n{self.journal(name)[-3000:]}\n")
            self.stop(name)


def _words_of(command: str, environment: dict[str, str]) -> list[str]:
    """A word that is a variable becomes the words of its value, and `$$` becomes `$`."""
    words = []
    for word in shlex.split(command):
        is_variable = re.fullmatch(r"\$\w+", word)
        words += shlex.split(environment.get(word[1:], "")) if is_variable else [word.replace("$$", "$")]
    return words


def _assignments(file: Path) -> list[tuple[str, str]]:
    return re.findall(r"(?m)^(\w+)=(.*)", file.read_text())
