"""The package brings its own Python, and an installation with pip refuses one that its services cannot run."""

import subprocess

import pytest

from tests.package.building import install_python
from tests.package.containers import network_of, on_host, wait_until
from tests.project.pages import PROJECT

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(2_400)]

QUERY = """curl -sSf -u root:root localhost:18080/api/standard_sql --json '{"sql": "SELECT 6 * 7"}'"""
SYSTEM_FILES = "import ssl, zoneinfo; print(ssl.get_default_verify_paths().cafile, *zoneinfo.TZPATH)"


def test_the_package_depends_on_no_python(packages):
    assert "python" not in on_host("dpkg-deb", "--field", packages[0], "Depends", "Pre-Depends")


def test_a_node_runs_on_a_machine_without_python(base, packages, tmp_path):
    with network_of(base, tmp_path, [1]) as (machine,):
        assert "" == machine.shell("find /usr/bin /usr/local /opt -name 'python*'")
        machine.receive(packages[0])
        machine.follow("guide/set-up.md", "On each machine: install")
        machine.shell("iotdb-cluster init --install; systemctl start iotdb-cluster")
        wait_until(lambda: "[[42]]" in machine.attempt(QUERY).stdout, "standard SQL answers")

        # Neither a package in a user's home nor a path of the build machine takes part.
        machine.shell("mkdir -p .local/lib/python3.14/site-packages; cd $_; echo 'exit(1)' > usercustomize.py")
        machine.shell("mkdir -p /etc/ssl/certs; touch /etc/ssl/certs/ca-certificates.crt")
        printed = machine.shell(f"/usr/lib/iotdb-cluster/python -c '{SYSTEM_FILES}'")
        assert "/etc/ssl/certs/ca-certificates.crt /usr/share/zoneinfo\n" == printed


def test_the_build_fails_if_the_copy_of_python_lacks_a_module(packages, tmp_path):
    on_host("dpkg-deb", "--extract", packages[0], tmp_path)
    shipped = tmp_path / "usr/lib/iotdb-cluster/shipped"
    next(shipped.glob("lib/python*/lib-dynload/_lzma.*")).unlink()
    assert "is not complete: No module named '_lzma'" in failed_check(shipped / "bin/python", "/opt/python3.14")


def test_the_build_fails_if_the_copy_of_python_uses_its_original(built, packages, tmp_path):
    on_host("dpkg-deb", "--extract", packages[0], tmp_path)
    shipped, original = tmp_path / "usr/lib/iotdb-cluster/shipped", install_python(built).parents[1]
    (shipped / "lib/libffi.so.8").unlink()
    (shipped / "lib/libffi.so.8").symlink_to(original / "lib/libffi.so.8")
    assert f"its copy still uses {original}/lib/libffi" in failed_check(shipped / "bin/python", original)


def failed_check(python, original):
    command = [python, "-I", "-B", PROJECT / "debian/interpreter.py", "check", original]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert 1 == done.returncode
    return done.stderr


def test_pip_installs_with_the_python_of_the_recipe_unless_only_root_can_run_it(built, base, packages, tmp_path):
    with network_of(base, tmp_path, [1]) as (machine,):
        on_host("cp", "-a", install_python(built).parents[1], machine.root / "opt/python3.14")
        machine.receive(packages[0].parent / "wheels")
        machine.shell(
            "/opt/python3.14/bin/python3.14 -m venv /opt/iotdb-cluster;"
            "/opt/iotdb-cluster/bin/pip install --no-index --no-compile --find-links wheels iotdb-cluster;"
            "ln -s /opt/iotdb-cluster/bin/iotdb-cluster /usr/bin/; chmod o-x /opt/python3.14"
        )
        refused = machine.attempt("iotdb-cluster init --install")
        assert (True, True) == (0 != refused.returncode, "Permission denied" in refused.stdout), refused.stdout
        assert "" == machine.shell("grep iotdb /etc/passwd || find /etc -name '*iotdb*'")

        machine.shell("chmod o+x /opt/python3.14; iotdb-cluster init --install; systemctl start iotdb-cluster")
        wait_until(lambda: "[[42]]" in machine.attempt(QUERY).stdout, "standard SQL answers")
