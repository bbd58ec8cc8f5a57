"""The client in a Python for Windows, under Wine, against a node on Linux."""

import os
import subprocess
import zipfile

import openpyxl
import pytest

from tests import ports
from tests.certificates import as_settings, issued
from tests.nodes.rig import one_node
from tests.platforms.machines import Machine, windows_python

pytestmark = [pytest.mark.process, pytest.mark.long]


@pytest.fixture(scope="module")
def windows(tmp_path_factory):
    """A machine in New York. Python brings Microsoft's C library, which has functions that Wine's own lacks."""
    directory = tmp_path_factory.mktemp("windows")
    wine = {
        "WINEPREFIX": str(directory / "wine"),
        "WINEDEBUG": "-all",
        # Wine 8 aborts on an answer of WMI (wbemprox). Python's module `platform` does not need one.
        "WINEDLLOVERRIDES": "mscoree,mshtml,winedbg.exe,wbemprox=;ucrtbase=n,b",
        "LC_ALL": "C.UTF-8",
        "TZ": "America/New_York",
    }
    python = windows_python(directory / "python")
    # Wine sets the zone of Windows by this variable. A real Windows does not have it.
    (directory / "python/Lib/site-packages/no_tz.pth").write_text("import os; os.environ.pop('TZ', None)")
    subprocess.run(["wine", "winecfg", "-v", "win10"], env=os.environ | wine, check=True)
    tls = as_settings(issued(directory, "certificates", "127.0.0.1"), "allow")
    with one_node(directory / "node", enable_auto_create_schema=True, **tls) as node:
        own = {"IOTDB_NODE": "{}:{}".format(*node.client_address), "AUTHORITY": tls["tls_ca"]}
        yield Machine(python, directory, wine | own)
    subprocess.run(["wineserver", "--wait"], env=os.environ | wine, check=True)


PROGRAM = """
import os, socket, numpy, pandas, iotdb_cluster
from iotdb_cluster.errors import RequestError

for name, options in {"plain": {}, "tls": {"ca_file": os.environ["AUTHORITY"]}}.items():
    with iotdb_cluster.Session(os.environ["IOTDB_NODE"], **options) as session:
        numbers = numpy.arange(300_000)
        session.insert_tablet(f"root.program.{name}", pandas.DataFrame({"time": numbers, "v": numbers}))
        frame = session.query(f"SELECT v FROM root.program.{name}").to_pandas()
        print(session.time_zone, frame.index[0], (frame.iloc[:, 0] == numbers).all())
with iotdb_cluster.connect(os.environ["IOTDB_NODE"]) as connection:
    cursor = connection.cursor()
    cursor.execute("SELECT count(v) FROM root.program.tls WHERE v < ?", (7,))
    print(cursor.fetchone()[-1])
with socket.create_server(("127.0.0.1", 0)) as silent:
    try:
        iotdb_cluster.Session([silent.getsockname()], timeout_ms=1_000).open()
    except RequestError as error:
        print("gave no answer" in str(error) or error)
"""


def test_a_program_writes_reads_and_times_out(windows):
    session = "America/New_York 1969-12-31 19:00:00-05:00 True"
    assert [session, session, "7", "True"] == windows.python("-", stdin=PROGRAM).splitlines()


def test_files_go_in_and_out(windows):
    (windows.directory / "log1.csv").write_bytes(b"time;v\r\n2026-01-01 12:00;1,5\r\n")
    with zipfile.ZipFile(windows.directory / "log2.zip", "w") as archive:
        archive.writestr("inner.csv", "time,v\n2026-07-01 12:00,2.5\n")
    workbook = openpyxl.Workbook()
    for row in (["time", "v"], ["2026-07-02 12:00", 3.5]):
        workbook.active.append(row)
    workbook.save(windows.directory / "log3.xlsx")
    assert "3 points\n" == windows.cli("import", "log*", "--prefix", "root.files.d")
    for file in ("out.csv", "out.parquet"):
        windows.cli("export", "root.files.d", file)
        assert "3 points\n" == windows.cli("import", file)
    assert [
        "2026-01-01T17:00:00.000Z,1.5",
        "2026-07-01T16:00:00.000Z,2.5",
        "2026-07-02T16:00:00.000Z,3.5",
    ] == windows.cli("read", "root.files.d.v", "--time-zone", "UTC").splitlines()[1:]


def test_a_refused_import_names_its_cause(windows):
    """Windows cannot delete a temporary file that is still open."""
    rows = "time,v\n" + "".join(f"2026-01-01 12:{minute:02},1\n" for minute in range(60)) + "never,2\n2026-01-02,3\n"
    assert "never" in windows.cli("import", "-", "--prefix", "root.refused.d", stdin=rows, status=1)


def test_strings_pass_the_command_line_and_pipes_unchanged(windows):
    windows.cli("sql", stdin="\ufeffINSERT INTO root.texts.d(timestamp, t) VALUES (1, 'Tür 温度')")
    windows.cli("sql", "-e", 'INSERT INTO root.texts.d(timestamp, t) VALUES (2, "$$ %PATH%")')
    printed = windows.cli("sql", "-e", "SELECT * FROM root.texts.d")
    assert "Tür 温度" in printed and "$$ %PATH%" in printed


def test_a_closed_port_is_named(windows):
    assert "refused" in windows.cli("sql", "--node", f"localhost:{next(ports.unused_ports())}", status=1)


def test_the_rest_needs_linux(windows):
    assert windows.cli("--version").startswith("iotdb-cluster ")
    assert "'start' needs Linux" in windows.cli("start", status=1)
    assert "a node needs Linux" in windows.python("-m", "iotdb_cluster", "-s", status=1)
