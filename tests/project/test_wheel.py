"""What is installed from a wheel is whole, without anything that only people and tests need."""

import re
import subprocess
import zipfile
from pathlib import Path

import pytest

from iotdb_cluster.examples import EXAMPLES
from tests.project.installing import PROJECT, build_wheel, install

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    return build_wheel(tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module")
def bare_python(wheel, tmp_path_factory):
    """A fresh environment with the wheel and what a node needs."""
    return install(tmp_path_factory.mktemp("venv"), "-c", PROJECT / "constraints.txt", wheel)


def test_the_idl_travels_in_the_wheel(wheel):
    names = zipfile.ZipFile(wheel).namelist()
    for name in ("cluster.thrift", "rpc.thrift", "extension.thrift", "admin.thrift", "client.thrift"):
        assert f"iotdb_cluster/idl/{name}" in names
    assert not [name for name in names if name.startswith(("tests/", "bench/", "data/"))]


def test_a_node_runs_from_it_and_loads_nothing_that_only_people_and_the_gateway_need(bare_python, tmp_path):
    code = (
        "import sys, iotdb_cluster.server.node.process, iotdb_cluster.protocol.wire.idl as idl;"
        "assert 'site-packages' in str(idl.thrift_directory()), idl.thrift_directory();"
        "unneeded = {'pandas', 'duckdb', 'matplotlib', 'typer', 'starlette', 'uvicorn'} & set(sys.modules);"
        "assert not unneeded, unneeded"
    )
    subprocess.run([bare_python, "-c", code], check=True, cwd=tmp_path)


@pytest.mark.parametrize(
    "arguments",
    [["--help"], ["gateway", "--help"], ["init", "--systemd"], pytest.param(["demo"], marks=pytest.mark.long)],
)
def test_commands_need_no_extras_and_no_clone(bare_python, tmp_path, arguments):
    command = bare_python.parent / "iotdb-cluster"
    done = subprocess.run([command, *arguments], capture_output=True, text=True, cwd=tmp_path, check=True)
    assert "iotdb-cluster" in done.stdout


def test_messages_lead_to_the_pages_of_the_installed_manual(bare_python, tmp_path):
    command = bare_python.parent / "iotdb-cluster"
    shown = subprocess.run([command, "--help"], capture_output=True, text=True, cwd=tmp_path, check=True).stdout
    manual = Path(re.search(r"/\S+/docs/README\.md", shown)[0]).parent
    assert manual.is_relative_to(bare_python.parents[1])
    sources = "".join(file.read_text() for file in (PROJECT / "iotdb_cluster").rglob("*.py"))
    cited = set(re.findall(r"docs/([\w/-]+\.md)", sources))
    assert "recovery.md" in cited
    assert [] == [page for page in cited if not (manual / page).is_file()]

    code = "from iotdb_cluster.cli.options import complain; complain('see docs/recovery.md, not my/docs/sql.md')"
    told = subprocess.run([bare_python, "-c", code], capture_output=True, text=True, cwd=tmp_path, check=True).stderr
    assert f"iotdb-cluster: see {manual}/recovery.md, not my/docs/sql.md\n" == told


def test_the_examples_travel_in_the_wheel(wheel):
    expected = {f"iotdb_cluster/examples/{file.name}" for file in EXAMPLES.glob("*.*")}
    assert expected
    assert expected <= set(zipfile.ZipFile(wheel).namelist())
