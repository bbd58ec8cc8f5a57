"""Every library is declared with a lower bound, and the product works with the lowest and the newest versions."""

import ast
import json
import re
import subprocess
import sys
import tomllib
from importlib.metadata import packages_distributions
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from tests.apps.gateway.rig import ROOT
from tests.project.installing import PROJECT, build_wheel, install, local_cluster

PACKAGE = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]
EXTRAS = sorted(PACKAGE["optional-dependencies"].keys() - {"test", "interop", "analysts", "peers", "bench", "docs"})
"""Those for users."""
REQUIREMENTS = [
    Requirement(text)
    for texts in (PACKAGE["dependencies"], *(PACKAGE["optional-dependencies"][extra] for extra in EXTRAS))
    for text in texts
]


def lower_bound(requirement: Requirement) -> str | None:
    return next((each.version for each in requirement.specifier if each.operator in (">=", "==")), None)


def imported_libraries() -> set[str]:
    statement = re.compile(r"(?m)^ *(?:import (\w+)[\w.]*(?: as \w+)?$|from (\w+)[\w.]* import )")
    # Users run this script in an environment of its own, with IoTDB's client. The product never imports it.
    script = PROJECT / "iotdb_cluster" / "examples" / "iotdb_schema.py"
    texts = (file.read_text() for file in (PROJECT / "iotdb_cluster").rglob("*.py") if file != script)
    names = {"".join(found) for text in texts for found in statement.findall(text)}
    return names - sys.stdlib_module_names - {"iotdb_cluster"}


def test_every_imported_library_is_declared():
    declared = {canonicalize_name(each.name) for each in REQUIREMENTS}
    providers = packages_distributions()
    libraries = imported_libraries()
    assert "pyarrow" in libraries
    assert set() == {name for name in libraries if not declared & set(map(canonicalize_name, providers[name]))}


def test_every_dependency_has_a_lower_bound_and_a_pin():
    pins = [line.partition("==")[0] for line in (PROJECT / "constraints.txt").read_text().splitlines()]
    assert [] == [each.name for each in REQUIREMENTS if lower_bound(each) is None]
    assert set() == {canonicalize_name(each.name) for each in REQUIREMENTS} - set(map(canonicalize_name, pins))


FIRST_UNTESTED_RELEASES = {
    "duckdb": "2.1.0",
    "paho-mqtt": "2.3.0",
    "pyarrow": "28.0.0",
    "sqlglot": "30.44.1",
    "thriftpy2": "0.8.0",
    "typer": "0.38.0",
    "uvicorn": "0.60.0",
}


@pytest.mark.parametrize(("name", "untested"), FIRST_UNTESTED_RELEASES.items())
def test_a_library_whose_private_parts_we_use_is_bound_to_tested_releases(name, untested):
    (requirement,) = [each for each in REQUIREMENTS if each.name == name]
    pinned = Version(re.search(rf"(?m)^{name}==(.*)", (PROJECT / "constraints.txt").read_text())[1])
    assert pinned in requirement.specifier
    assert untested not in requirement.specifier


def test_every_writer_of_parquet_files_names_the_version_of_its_pages():
    writers = {
        (path.name, "data_page_version" in [keyword.arg for keyword in call.keywords])
        for path in (PROJECT / "iotdb_cluster").rglob("*.py")
        if "parquet" in (text := path.read_text())
        for call in ast.walk(ast.parse(text))
        if isinstance(call, ast.Call)
        and re.search(r"ParquetWriter$|\b(pq|parquet)\.write_table$", ast.unparse(call.func))
    }
    assert ("column_encodings.py", True) in writers
    assert [] == [name for name, names_version in writers if not names_version]


def test_only_one_module_uses_the_undocumented_reader_of_parquet_files():
    use = re.compile(r"\.reader\.(read_row_group|read_all|iter_batches|column_paths)")
    users = [file.name for file in (PROJECT / "iotdb_cluster").rglob("*.py") if use.search(file.read_text())]
    assert ["parquet_leaves.py"] == users


def test_nothing_private_is_imported_from_a_library():
    private = re.compile(r"(?m)^ *(?:from|import) (?!iotdb_cluster|__future__)(?:\w+\._|[\w.]+ import _[a-z])")
    assert [] == [file.name for file in (PROJECT / "iotdb_cluster").rglob("*.py") if private.search(file.read_text())]


class Installation:
    """The commands of one environment."""

    def __init__(self, python: Path, home: Path) -> None:
        self.python = python
        self.command = python.with_name("iotdb-cluster")
        self._options = {"cwd": home, "stdout": subprocess.PIPE, "text": True}

    def run(self, *arguments: str) -> str:
        return subprocess.run([self.command, *arguments], check=True, **self._options).stdout

    def script(self, code: str) -> str:
        return subprocess.run([self.python, "-c", code], check=True, **self._options).stdout

    def count(self, series: str) -> int:
        device, _, name = series.rpartition(".")
        (row,) = json.loads(self.run("sql", "--format", "json", "-e", f"SELECT count({name}) FROM {device}"))
        return row[f"count({series})"]


FRAMES = """
import pandas, iotdb_cluster
with iotdb_cluster.Session("127.0.0.1:{client_port}") as session:
    session.insert_tablet("root.frames.d", pandas.DataFrame({{"time": [1, 2], "v": [1.5, 2.5], "t": ["a", None]}}))
    print(session.query("SELECT v, t FROM root.frames.d").to_pandas()["root.frames.d.v"].sum())
"""

# The FLOAT that is nearest to 0.1 is above it. NumPy 1 and 2 have different rules for mixed widths.
MIXED_WIDTHS = """
import numpy
from iotdb_cluster.columns.filters import CompareOp, DataType, compare
print(compare(CompareOp.GT, numpy.array([0.1], "float32"), DataType.FLOAT, 0.1).tolist())
"""


@pytest.mark.process
@pytest.mark.long
@pytest.mark.parametrize("versions", ["lowest", "newest"])
def test_data_goes_in_is_stored_and_comes_out(versions, tmp_path):
    """First without extras, because Arrow takes other paths where pandas is installed."""
    pins = tmp_path / "pins.txt"
    pins.write_text("".join(f"{each.name}=={lower_bound(each)}\n" for each in REQUIREMENTS if versions == "lowest"))
    wheel = build_wheel(tmp_path)
    user = Installation(install(tmp_path / "venv", "-c", pins, wheel), tmp_path)
    assert "[True]\n" == user.script(MIXED_WIDTHS)
    rows = "".join(f"2024-01-01 00:00:{second:02},{second}.5,t{second}\n" for second in range(60))
    (tmp_path / "in.csv").write_text(f"time,v,t\n{rows}")

    with local_cluster(user.command, tmp_path / "cluster") as (printed, http):
        lines = "".join(f"m,host=a v={number}.5,n={number}i {number}\n" for number in range(100))
        assert 204 == http.post("/write", lines, db="lines", precision="ms").status
        user.run("import", "in.csv", "--prefix", "root.file.d")
        user.run("sql", "-e", "FLUSH")
        assert "iotdb_up 1" in http.get("/metrics").body.decode()
        assert 200 == http.get("/").status
        assert "leader" in user.run("status")

    with local_cluster(user.command, tmp_path / "cluster") as (printed, http):
        query = {"sql": "SELECT sum(v) FROM root.lines.m.a WHERE n < 10"}
        assert [[50.0]] == http.post("/rest/v2/query", query).json["values"]
        assert b"50" in http.post("/rest/v2/query", query, headers={**ROOT, "Accept": "text/csv"}).body
        median = {"sql": "SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY v) FROM lines.m WHERE host = 'a'"}
        assert [[50.0]] == http.post("/api/standard_sql", median).json["columns"]
        assert "59.5" in user.run("sql", "-e", "SELECT max_value(v) FROM root.file.d")
        assert "59.5" in user.run("sql", "-e", "\\plot SELECT v FROM root.file.d")
        for file in ("out.csv", "out.parquet"):
            user.run("export", "root.file.d", file)
            user.run("sql", "-e", "DELETE FROM root.file.d.v WHERE time > 0")
            user.run("import", file)
            assert 60 == user.count("root.file.d.v")

        install(tmp_path / "venv", "-c", pins, f"{wheel}[{','.join(EXTRAS)}]")
        assert "4.0\n" == user.script(FRAMES.format(**printed["nodes"][0]))
    user.run("demo")
