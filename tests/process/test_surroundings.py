"""A node on a machine that offers little: only variables, no home, no temporary directory, and no init process."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import psutil
import pytest

from iotdb_cluster import Session
from tests.nodes.rig import free_ports
from tests.process.conftest import COMMAND, wait_for

pytestmark = pytest.mark.process

UNKNOWN_USER = ["unshare", "--map-user=54321", "--map-group=54321"]
AS_PID_1 = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child"]


class Machine:
    def __init__(self, directory, shell_pid):
        self._as_user = ["nsenter", "--user", "--preserve-credentials", f"--target={shell_pid}"]
        self.directory = directory
        meta, data, self.client_port = free_ports(3)
        self.variables = {name: value for name, value in os.environ.items() if name not in ("HOME", "XDG_STATE_HOME")}
        self.variables |= {
            "IOTDB_DATA_DIR": str(directory / "volume"),
            "IOTDB_LOCAL_META_PORT": str(meta),
            "IOTDB_LOCAL_DATA_PORT": str(data),
            "IOTDB_LOCAL_CLIENT_PORT": str(self.client_port),
            **dict.fromkeys(("IOTDB_RPC_PORT", "IOTDB_HTTP_PORT", "IOTDB_PG_PORT"), "0"),
        }

    def run(self, words, status=0, **variables):
        """The output of a command of a user who has no home directory."""
        done = subprocess.run(
            [*self._as_user, *COMMAND, *words.split()],
            env=self.variables | variables,
            cwd=self.directory,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        assert status == done.returncode, done.stdout
        return done.stdout


@pytest.fixture
def machine(tmp_path):
    """All commands share one user namespace, because `stop` must see the open files of the node."""
    shell = [*UNKNOWN_USER, "sh", "-c", "echo; read line"]
    with subprocess.Popen(shell, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as user:
        user.stdout.readline()
        made = Machine(tmp_path, user.pid)
        yield made
        made.run("stop --if-needed")


def test_a_node_lives_on_variables_alone(machine):
    (machine.directory / "password").write_text("from a file\n")
    machine.variables["IOTDB_ROOT_PASSWORD_FILE"] = str(machine.directory / "password")
    assert "warning: IOTDB_HOME: there is no such variable" in machine.run("start -d --if-needed", IOTDB_HOME="/opt")
    assert machine.run("start -d --if-needed").startswith("nothing to do")
    Session([("127.0.0.1", machine.client_port)], "root", "from a file").open()
    machine.run("status")
    elsewhere = {"IOTDB_DATA_DIR": "", "IOTDB_NODE": f"127.0.0.1:{machine.client_port}"}
    assert "root has a password" in machine.run("status", 1, **elsewhere)
    machine.run("status", IOTDB_CLUSTER_SECRET_FILE=str(machine.directory / "volume" / "owner-secret"), **elsewhere)
    assert "node stopped" in machine.run("stop --if-needed")
    assert "has no home directory: pass -c CONF_DIR" in machine.run("start", 1, IOTDB_DATA_DIR="")
    assert "next: " in machine.run("init 10.0.0.1 --dir elsewhere")


def test_a_new_cluster_refuses_a_placeholder_and_an_existing_one_warns(machine):
    placeholder = {"IOTDB_CLUSTER_SECRET": "${MY_CLUSTER_SECRET}"}
    assert "a new cluster needs a real value" in machine.run("start -d", 2, **placeholder)
    machine.run("start -d")
    machine.run("stop")
    assert "warning: cluster_secret is only a placeholder" in machine.run("start -d", **placeholder)


def test_a_command_without_a_temporary_directory_names_the_remedy(machine):
    (machine.directory / "two.csv").write_text("Time,root.a.d.v\n1,2.5\n")
    machine.run("start -d")
    program = (
        "import tempfile; tempfile._candidate_tempdir_list = list; from iotdb_cluster.cli.main import main; main()"
    )
    done = subprocess.run(
        [sys.executable, "-c", program, "import", "two.csv"],
        env=machine.variables,
        cwd=machine.directory,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (1, True) == (done.returncode, "temporary files: set TMPDIR to one" in done.stderr), done.stderr


@contextmanager
def as_pid_1(command, **options):
    """Gives the process outside of the namespace, and PID 1 once that has begun to do the work of an init process."""
    # In the namespace, the user is root, whose real home directory would get the owner's secret.
    options["env"] = options["env"] | {"HOME": str(options["cwd"])}
    with subprocess.Popen([*AS_PID_1, *command], **options) as outside:
        try:
            wait_for(lambda: len(psutil.Process(outside.pid).children(recursive=True)) >= 2, "PID 1 has a child", 60)
            yield outside, psutil.Process(outside.pid).children()[0]
        finally:
            outside.kill()


@pytest.mark.parametrize("command", [[*COMMAND, "start"], [sys.executable, "-m", "iotdb_cluster", "-s"]])
def test_pid_1_obeys_an_early_sigterm(machine, command):
    with as_pid_1(command, env=machine.variables, cwd=machine.directory) as (outside, first):
        first.terminate()
        assert outside.wait(60) in (0, 128 + signal.SIGTERM)


def test_pid_1_exits_with_the_status_of_a_stopped_node(machine):
    with as_pid_1([*COMMAND, "start"], env=machine.variables, cwd=machine.directory) as (outside, first):
        wait_for(Path(machine.directory, "volume/node.pid").exists, "the node serves")
        first.terminate()
        assert 0 == outside.wait(60)


def test_commands_recognise_their_node_in_another_process_namespace(machine):
    with as_pid_1(["--mount-proc", *COMMAND, "start"], env=machine.variables, cwd=machine.directory) as (
        outside,
        first,
    ):
        wait_for(Path(machine.directory, "volume/node.pid").exists, "the node serves")
        assert " is in" in machine.run("add -d --timeout 20")
        assert machine.run("start -d --if-needed").startswith("nothing to do")
        first.terminate()
        assert 0 == outside.wait(60)


def test_pid_1_reaps_orphans_but_leaves_the_command_its_own_children():
    program = """if True:
        import os, subprocess, time
        from iotdb_cluster.system.init_process import run_under_init
        run_under_init()
        own = subprocess.Popen(["sh", "-c", "exit 7"])
        orphan = int(subprocess.check_output(["sh", "-c", "true & echo $!"]))
        try:
            while True:
                os.kill(orphan, 0)  # This succeeds for a zombie, too.
                time.sleep(0.01)
        except ProcessLookupError:
            raise SystemExit(own.wait())
    """
    assert 7 == subprocess.run([*AS_PID_1, sys.executable, "-c", program], timeout=60, check=False).returncode
