"""The package runs with the Python that it was built with, and does not install where its services cannot run that."""

import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.package.building import PYTHON, PYTHON_HOME, package_of
from tests.package.containers import network_of, on_host, wait_until
from tests.project.pages import PROJECT

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(2_400)]

DEBIAN_PYTHON = Path("/usr/bin/python3").resolve()
INSTALL = "apt-get install ./iotdb-cluster_*.deb"


def test_a_python_of_debian_is_provided_by_the_package_with_its_whole_standard_library(tmp_path):
    assert DEBIAN_PYTHON.name == package_of(DEBIAN_PYTHON)
    assert "" == package_of(shutil.copy(DEBIAN_PYTHON, tmp_path))


def test_the_package_depends_on_no_other_python(packages):
    dependencies = on_host("dpkg-deb", "--field", packages[0], "Depends").strip().split(", ")
    assert package_of(PYTHON).split() == [name for name in dependencies if "python" in name]


@pytest.mark.parametrize(
    ("path", "reason"),
    [
        ("/home/anna/.pyenv/versions/3.14/bin/python3.14", "their sandbox hides it"),
        ("/root/python/bin/python3.14", "their sandbox hides it"),
        ("/tmp/python/bin/python3.14", "their sandbox hides it"),
        ("/opt/my python/bin/python3.14", "has a space"),
    ],
)
def test_the_build_refuses_a_python_in_an_unusable_place(tmp_path, path, reason):
    shim = tmp_path / "shim"
    shim.write_text(f"#!/bin/sh\necho '{path}'\n")
    shim.chmod(0o755)

    command = [PROJECT / "debian/build", shim, tmp_path, tmp_path / "dist"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)

    assert 1 == done.returncode
    assert path in done.stderr and reason in done.stderr
    assert not (tmp_path / "dist").exists()


def test_an_installation_without_a_usable_python_changes_nothing(base, previous_package, packages, tmp_path):
    if package_of(PYTHON):
        pytest.skip(f"apt provides {sys.executable}: run this test with a Python that no Debian package owns")
    with network_of(base, tmp_path, [1]) as (machine,):
        machine.receive(packages[1])
        check_refusals(machine)
        assert "" == machine.shell("grep iotdb /etc/passwd /etc/group || find /usr /etc -name '*iotdb*'")

        machine.shell("mkdir previous")
        machine.receive(previous_package, to="previous")
        machine.shell("apt-get install ./previous/*.deb; iotdb-cluster init --install; systemctl start iotdb-cluster")
        before = installation_of(machine)
        check_refusals(machine)
        assert before == installation_of(machine)
        wait_until(lambda: 0 == machine.attempt("iotdb-cluster status --check").returncode, "the old node serves")

        machine.shell(INSTALL)


def check_refusals(machine):
    with interpreter_replaced(machine, ":"):
        check_refusal(machine, "this machine does not have it")
    with interpreter_replaced(machine, f"ln -s {DEBIAN_PYTHON} {PYTHON}"):
        check_refusal(machine, "on this machine it is cpython-3")
    with interpreter_replaced(machine, f"ln -s /home/python {PYTHON}"):
        check_refusal(machine, "it leads to /home/python, which the sandbox of the services hides")
    machine.shell(f"chmod o-x {PYTHON_HOME}")
    check_refusal(machine, "for a user other than root")
    machine.shell(f"chmod o+x {PYTHON_HOME}")


def check_refusal(machine, reason):
    done = machine.attempt(INSTALL)
    assert 0 != done.returncode
    assert f"was built for {PYTHON}" in done.stdout and reason in done.stdout, done.stdout
    assert "" == machine.shell("dpkg --audit")


@contextmanager
def interpreter_replaced(machine, command):
    """Moves the interpreter to /home/python, and runs a command that may put something in its place."""
    machine.shell(f"mv {PYTHON} /home/python; {command}")
    yield
    machine.shell(f"mv /home/python {PYTHON}")


def installation_of(machine):
    files = machine.shell("dpkg-query --status iotdb-cluster; find /usr/lib/iotdb-cluster -printf '%i %p %l\\n' | sort")
    return machine.pid_of("iotdb-cluster"), files
