"""Uploads, and the processes that read them."""

import json
import sys
import tempfile
from http.client import HTTPConnection
from pathlib import Path

import psutil
import pytest

from iotdb_cluster.apps.gateway.console import import_process, imports, uploads
from iotdb_cluster.client.connections import cluster_secrets
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import Busy
from iotdb_cluster.system.machine_memory import Memory
from tests.apps.gateway.rig import ROOT, Http, gateway
from tests.certificates import as_settings, issued
from tests.environments import NEEDED, SECRET, SECRETS, lacking, names_with_secret
from tests.nodes.rig import ALONE, IP, RunningNode, new_nodes, running, wait_for

CSV = b"time,level\n2024-03-04T08:00:00Z,1.5\n2024-03-04T08:00:01Z,2.5\n"


def reserve(http: Http, size: int, headers=ROOT) -> str:
    return "/api/uploads/" + http.post("/api/uploads", headers=headers, name="tank.csv", size=str(size)).json["id"]


def put(http: Http, path: str, piece: bytes, offset: int, headers=ROOT) -> int:
    return http.ask("PUT", path, piece, headers, {"offset": str(offset)}).status


def outcome(http: Http, path: str, options, **parameters: str):
    return json.loads(http.post(f"{path}/import", options, **parameters).body.splitlines()[-1])


def uploaded(http: Http, headers=ROOT) -> str:
    path = reserve(http, len(CSV), headers)
    assert 200 == put(http, path, CSV, 0, headers)
    return path


def new_user(session: Session, name: str, *statements: str) -> dict[str, str]:
    for statement in (f"CREATE USER {name} 'a secret'", *statements):
        session.execute(statement)
    return {"Authorization": f"Token {name}:a secret"}


def replace_importer(monkeypatch: pytest.MonkeyPatch, *lines: str) -> None:
    """The real process runs these lines in place of the importer, as if a file had made it do that."""
    program = [
        "from iotdb_cluster.apps.gateway.console import import_worker as worker",
        "def open_import(*arguments, on_progress, **more):",
        *(f"    {line}" for line in lines),
        "worker.open_import = open_import",
        "worker.main()",
    ]
    monkeypatch.setattr(import_process, "COMMAND", (sys.executable, "-c", "\n".join(program)))


@pytest.mark.slow
def test_a_file_arrives_in_pieces_and_only_a_whole_one_is_read(http: Http, session: Session, database: str) -> None:
    path, options = reserve(http, len(CSV)), {"prefix": f"root.{database}.tank"}
    assert [200, 200, 409, 409] == [
        put(http, path, *piece) for piece in ((CSV[:20], 0), (CSV[:20], 0), (CSV[30:], 30), (CSV, 20))
    ]
    assert 409 == http.post(f"{path}/import", options).status
    assert 200 == put(http, path, CSV[20:], 20)
    assert "no option 'colour'" in outcome(http, path, {"colour": "red"})["error"]
    (layout,) = outcome(http, path, options, dry_run="true")["layouts"]
    assert ("tank.csv", 2, []) == (layout["file"], layout["rows"], session.paths(f"root.{database}"))
    assert 2 == outcome(http, path, options)["result"]["points"]
    assert [1.5, 2.5] == [level for _, level in session.query(f"SELECT level FROM root.{database}.tank")]


def test_an_upload_needs_a_privilege_to_write(http: Http, session: Session, database: str) -> None:
    user, place = f"{database}_rita", f"root.{database}"
    rita = new_user(session, user, f"GRANT USER {user} PRIVILEGES 'READ_TIMESERIES' ON {place}")
    refusal = http.post("/api/uploads", headers=rita, size="1")
    assert (403, True) == (refusal.status, "GRANT WRITE_DATA" in refusal.json["message"])
    session.execute(f"CREATE ROLE {user}")
    session.execute(f"GRANT ROLE {user} PRIVILEGES 'INSERT_TIMESERIES' ON {place}")
    session.execute(f"GRANT {user} TO {user}")
    path = uploaded(http, rita)
    session.execute(f"REVOKE {user} FROM {user}")
    assert 403 == http.post(f"{path}/import", {}, headers=rita).status


@pytest.mark.slow
def test_an_upload_belongs_to_its_user_and_writes_only_where_the_user_may(
    http: Http, session: Session, database: str
) -> None:
    user = f"{database}_dora"
    dora = new_user(session, user, f"GRANT USER {user} PRIVILEGES 'ALL' ON root.{database}.own")
    assert 404 == put(http, reserve(http, len(CSV)), CSV, 0, dora)
    refused = outcome(http, uploaded(http, dora), {"prefix": f"root.{database}.d"}, headers=dora)
    assert f"{user} lacks" in refused["error"]


@pytest.mark.long
def test_a_large_file_reaches_a_node_that_requires_certificates(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It is large enough for the importer to work with its full batches, within the limit on memory."""
    monkeypatch.setattr(cluster_secrets, "_known_tls", {})
    nodes = new_nodes(tmp_path, 1, **ALONE, **as_settings(issued(tmp_path, "a", IP)), tls_client_certificates=True)
    cluster_secrets.remember_configuration(nodes[0].settings)
    rows = 1_000_000
    csv = b"time,a,b\n" + b"".join(b"%d,%d,1.5\n" % (1_710_410_400 + row, row) for row in range(rows))
    with running(nodes), gateway([nodes[0].client_address]) as http:
        path = reserve(http, len(csv))
        assert 200 == put(http, path, csv, 0)
        assert 2 * rows == outcome(http, path, {"prefix": "root.plant.d"})["result"]["points"]


def test_uploads_are_bounded_and_leave_no_files(
    node: RunningNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with gateway([node.client_address], uploads_max_bytes=100) as http:
        assert "run iotdb-cluster import" in http.post("/api/uploads", size="101").json["message"]
        first = reserve(http, 60)
        assert 503 == http.post("/api/uploads", size="60").status
        monkeypatch.setattr(uploads, "IDLE_S", -1)
        second = reserve(http, 60)
        assert (404, 1) == (put(http, first, b"x", 0), len(list(tmp_path.iterdir())))
        http.ask("DELETE", second, b"", ROOT, {})
        assert [] == list(tmp_path.iterdir())


@pytest.mark.parametrize("sizes", [[100], [1] * uploads.UPLOADS_OF_USER_MAX_COUNT])
def test_one_user_cannot_take_all_uploads(node: RunningNode, session: Session, database: str, sizes) -> None:
    user = f"{database}_greedy"
    greedy = new_user(session, user, f"GRANT USER {user} PRIVILEGES 'INSERT_TIMESERIES' ON root.{database}")
    with gateway([node.client_address], uploads_max_bytes=100) as http:
        paths = [(reserve(http, size, greedy), greedy) for size in sizes]
        refusal = http.post("/api/uploads", headers=greedy, size="1")
        assert (503, True) == (refusal.status, "may have 8 uploads with 100 bytes" in refusal.json["message"])
        for path, headers in [*paths, (reserve(http, 100), ROOT)]:
            assert 200 == http.ask("DELETE", path, b"", headers, {}).status


def test_one_user_cannot_fill_the_queue_of_imports() -> None:
    queue = imports.ImportQueue()
    users = ["anna", "anna", "anna", "root", "root"]
    assert [True, True, False, True, False] == [queue.take(user, 0) for user in users]
    queue.release("anna")
    assert queue.take("root", 0)
    with queue.request_of("anna"), queue.request_of("anna"), queue.request_of("anna"):
        with queue.request_of("anna"), queue.request_of("root"), pytest.raises(Busy, match="4 other imports"):
            queue.request_of("anna").__enter__()
        with queue.request_of("anna"):
            pass


@pytest.mark.parametrize(("count", "taken"), [(2, [True, False, True]), (1, [True, False, False])])
def test_one_user_leaves_a_place_for_others_on_a_small_machine_if_it_has_two(count: int, taken: list[bool]) -> None:
    queue = imports.ImportQueue(count)
    assert taken == [queue.take(user, 0) for user in ("anna", "anna", "root")]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("bytearray(2**30)", "needs more than the 1,024 MB of memory that an upload gets"),
        pytest.param("while True: pass", "needs more than the 3 s of CPU time", marks=pytest.mark.long),
        pytest.param("worker.os.abort()", "its reader has stopped with status -6", marks=pytest.mark.long),
        pytest.param("raise worker.ClusterError('x' * 2**25)", "larger than 16 MB", marks=pytest.mark.long),
    ],
)
def test_a_reader_that_exceeds_a_limit_ends_alone(
    http: Http, monkeypatch: pytest.MonkeyPatch, line: str, message: str
) -> None:
    monkeypatch.setattr(imports, "CPU_MAX_S", 3 if "CPU" in message else 60)
    replace_importer(monkeypatch, line)
    path = uploaded(http)
    assert message in outcome(http, path, {})["error"]
    assert 200 == http.ask("DELETE", path, b"", ROOT, {}).status


def test_an_import_stops_when_the_machine_runs_out_of_memory(http: Http, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(import_process, "read_memory", lambda: Memory(2_048, 300))
    replace_importer(monkeypatch, "worker.time.sleep(600)")
    path = uploaded(http)
    assert "has only 300 of its 2,048 MB of memory left" in outcome(http, path, {})["error"]
    assert 200 == http.ask("DELETE", path, b"", ROOT, {}).status


def test_the_process_gets_what_it_needs_from_the_environment_and_no_secret(
    http: Http, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, value in (NEEDED | SECRETS | {"IOTDB_GATEWAY_KEY": SECRET}).items():
        monkeypatch.setenv(name, value)
    replace_importer(monkeypatch, "worker._print({'environment': dict(worker.os.environ)})", "worker.os._exit(0)")
    path = uploaded(http)
    found = outcome(http, path, {})["environment"]
    assert [] == lacking(found, NEEDED)
    assert [] == names_with_secret(found)
    assert 200 == http.ask("DELETE", path, b"", ROOT, {}).status


def test_an_import_reports_progress_and_ends_with_its_client(
    http: Http, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = uploaded(http)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    replace_importer(
        monkeypatch,
        "import tempfile; tempfile.mkstemp()",
        "on_progress(worker.Progress(worker.os.getpid(), 0))",
        "worker.threading.Event().wait()",
    )
    connection = HTTPConnection(*http.address, timeout=60)
    connection.request("POST", f"{path}/import", "{}", ROOT)
    with connection.getresponse() as lines:
        process = psutil.Process(next(event for event in map(json.loads, lines) if event["step"] == "reading")["done"])
        assert 1 == len(list(tmp_path.glob("*/*")))
    connection.close()
    wait_for(lambda: not process.is_running() and not any(tmp_path.iterdir()), "the process and its files are gone")


def test_a_gateway_without_a_temporary_directory_names_the_remedy(
    node: RunningNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.setattr(tempfile, "_candidate_tempdir_list", list)
    with gateway([node.client_address]) as http:
        refusal = http.post("/api/uploads", size="1")
    assert (507, True) == (refusal.status, "set TMPDIR" in refusal.json["message"])
