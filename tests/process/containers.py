"""Containers without an engine: the services of docs/containers.md, each in namespaces on a `Site`.

A container is PID 1, with a read-only root, a user that /etc/passwd lacks, and no home. It has a new address at each
start, and its name resolves only while it runs. This machine's installation stands in for the image.
"""

import json
import os
import shlex
import signal
import subprocess
import sys
from itertools import count
from pathlib import Path

import psutil
import yaml

from tests.apps.gateway.rig import Http
from tests.process.conftest import wait_for
from tests.process.machines import PASSWORD, Machine
from tests.project.pages import PROJECT, blocks_in

SECRETS = {"cluster_secret": "the-secret-of-this-cluster", "root_password": PASSWORD}

ENTER = """
mount -t tmpfs none "$ROOT"
cd "$ROOT"
for entry in /*; do
    case $entry in /run|"$MOUNT_POINT") continue ;; esac
    if [ -L "$entry" ]; then cp -P "$entry" .
    elif [ -d "$entry" ]; then mkdir ".$entry" && mount --rbind "$entry" ".$entry"
    fi
done
mkdir -p ".$MOUNT_POINT" run old
mount --bind "$VOLUME" ".$MOUNT_POINT"
cp -r "$SECRETS" run/secrets
resolver=$(readlink -f /etc/resolv.conf)
case $resolver in /run/*) install -D "$resolver" ".$resolver" ;; esac
pivot_root . old
umount -l /old
for target in $(findmnt -rn -o TARGET); do
    case $target in /proc*|/dev*|/sys*|"$MOUNT_POINT") continue ;; esac
    mount -o remount,bind,ro "$target"
done
exec "$@"
"""


class Page:
    """The Dockerfile and the Compose file."""

    def __init__(self):
        blocks = {block.language: block.code for block in blocks_in((PROJECT / "docs/containers.md").read_text())}
        instructions = [line.split(" ", 1) for line in blocks["dockerfile"].splitlines() if line]
        assignments = [pair for name, rest in instructions if name == "ENV" for pair in rest.split()]
        self.variables = dict(pair.split("=", 1) for pair in assignments)
        self.command = json.loads(dict(instructions)["CMD"])
        self.user = dict(instructions)["USER"]
        self.services = yaml.safe_load(blocks["yaml"])["services"]


def containers_on(site):
    page = Page()
    addresses = (f"10.77.0.{number}" for number in count(100))
    return [Container(site, page, name, number, addresses) for number, name in enumerate(page.services, 1)]


class Container:
    def __init__(self, site, page, name, number, addresses):
        self.name = name
        self._site, self._page, self._addresses = site, page, addresses
        self._service = page.services[name]
        self._machine = Machine(site, number, name)
        self._process = None
        self.volume = self._machine.home / "volume"
        self.log = self._machine.home / "log"
        for directory in (self.volume, self._machine.home / "root", self._machine.home / "secrets"):
            directory.mkdir(parents=True)
        for secret in self._service["secrets"]:
            (self._machine.home / "secrets" / secret).write_text(f"{SECRETS[secret]}\n")

    def _as_user(self, command):
        installed = {"PATH": f"{Path(sys.executable).parent}:/usr/bin:/bin", "IOTDB_PASSWORD_HASH_ROUNDS": "1"}
        variables = self._page.variables | self._service["environment"] | installed
        user = ["unshare", f"--map-user={self._page.user}", f"--map-group={self._page.user}"]
        return [*user, "env", "-i", "-C", "/", *(f"{name}={value}" for name, value in variables.items()), *command]

    def start(self):
        assert self._service["read_only"]
        machine = self._machine
        machine.change_ip(next(self._addresses))
        self._site.records[self.name] = [machine.ip]
        (volume,) = self._service["volumes"]
        places = {
            "ROOT": machine.home / "root",
            "SECRETS": machine.home / "secrets",
            "VOLUME": self.volume,
            "MOUNT_POINT": volume.partition(":")[2],
        }
        isolated = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        command = [*machine.inside, *isolated, "sh", "-ec", ENTER, "-", *self._as_user(self._page.command)]
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(command, env=os.environ | places, stdout=log, stderr=log)

    @property
    def pid(self):
        """The first process of the container, as the site sees it."""
        (first,) = psutil.Process(self._process.pid).children()
        return first.pid

    def stop(self):
        os.kill(self.pid, signal.SIGTERM)
        assert 0 == self._process.wait(120), self.log.read_text()[-3_000:]
        del self._site.records[self.name]

    def kill(self):
        os.kill(self.pid, signal.SIGKILL)
        self._process.wait(120)
        del self._site.records[self.name]

    def execute(self, *command):
        """What `docker compose exec` does."""
        inside = ["nsenter", f"--target={self.pid}", "--mount", "--net", "--pid"]
        streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.run([*inside, *self._as_user(command)], text=True, check=False, **streams)

    def run(self, words, status=0):
        done = self.execute("iotdb-cluster", *shlex.split(words))
        sys.stdout.write(f"{self.name}$ iotdb-cluster {words}\n{done.stdout}")
        assert status == done.returncode, done
        return done.stdout

    def is_healthy(self):
        """By the health check of the Compose file."""
        kind, *command = self._service["healthcheck"]["test"]
        assert "CMD" == kind
        return 0 == self.execute(*command).returncode

    def get(self, path, port=None):
        """The status and the text of a response; 0 without one. A container that has exited fails the test."""
        assert self._process.poll() is None, self.log.read_text()[-3_000:]
        port = port or self._page.variables["IOTDB_HTTP_PROBE_PORT"]
        try:
            answer = Http(f"http://{self._machine.ip}:{port}").get(path, headers={})
        except OSError as error:
            return 0, str(error)
        return answer.status, answer.body.decode()

    def wait_until_ready(self):
        wait_for(lambda: 200 == self.get("/readyz")[0], f"{self.name} is ready")

    def wait_until_removed(self):
        wait_for(lambda: "was removed" in self.get("/readyz", 18080)[1], f"{self.name} stays out")
        assert [(200, "ok\n"), (503, "failed\n")] == [self.get("/livez"), self.get("/readyz")]
