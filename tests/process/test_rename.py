"""A device is renamed on three nodes beside a TTL, two tiers of queries and two writers, while things are killed."""

import subprocess
import sys
import threading
import time
from collections import Counter

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.process.clusters import has_settled, report_of
from tests.process.conftest import wait_for
from tests.process.moving import leader_of

pytestmark = [pytest.mark.process, pytest.mark.long]

OLD, NEW = "root.raw.pmup", "root.raw.pump"
MINUTE_MS = 60_000
WINDOWS_MS = {"root.fine": 2_000, "root.coarse": 10_000}
TTLS_MS = {"root.raw": 10 * MINUTE_MS, "root.fine": 15 * MINUTE_MS}
HISTORY_MS = 20 * MINUTE_MS

TALKING_COMMAND = """
from iotdb_cluster.apps.copying.calls import ClusterCalls
from iotdb_cluster.cli.main import main
from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.renames import RenameRequest

def call(self, method, *arguments, plain_call=ClusterCalls.call, **options):
    print(decode_message(RenameRequest, arguments[0]).action.name if method == "renameStep" else method, flush=True)
    return plain_call(self, method, *arguments, **options)

ClusterCalls.call = call
main()
"""
"""The command, which also prints the name of each call as it sends it. So a kill meets that call on its way."""

BESIDE_BOTH_WRITERS = [
    ("mergeSchema", 1, "root.coarse"),
    ("WRITE", 1, "root.coarse"),
    ("WRITE", 2, "root.fine"),
    ("WRITE", 2, "root.raw"),
    ("DELETE", 1, "root.raw"),
]
BESIDE_THE_NEW_WRITER = [
    ("WATCH", 1, "root.raw"),
    ("DELETE", 1, "root.raw"),
    ("LIST_BUSY_QUERIES", 1, None),
    ("DELETE", 1, "root.fine"),
    ("DELETE", 1, "root.coarse"),
]
"""When to kill: a call, its number in the run, and the database whose leader dies. None is the meta group."""


def now_ms():
    return time.time_ns() // 1_000_000


class Writer:
    """Writes a point every 50 ms, and repeats it until it is acknowledged. The two writers use different timestamps."""

    def __init__(self, addresses, device, parity):
        self.points = {}
        self._end = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(addresses, device, parity))
        self._thread.start()

    def _run(self, addresses, device, parity):
        with Session(addresses, timeout_ms=30_000) as session:
            while not self._end.wait(0.05):
                at = now_ms() // 2 * 2 + parity
                wait_for(lambda at=at: self._is_written(session, device, at), "a point is acknowledged")

    def _is_written(self, session, device, at):
        try:
            session.insert_row(device, at, ["kw"], [float(at % 97)])
        except RequestError:
            return False
        self.points[at] = float(at % 97)
        return True

    def stop(self):
        self._end.set()
        self._thread.join()


def sums(points, window_ms):
    found = Counter()
    for at, value in points.items():
        found[at - at % window_ms] += value
    return dict(found)


def differences(session, database, device, expected):
    """Return the wrong and the missing points. A point that is older than its TTL may be missing."""
    found = dict(session.query(f"SELECT kw FROM {database}.{device}"))
    kept_from = now_ms() - TTLS_MS.get(database, 2 * HISTORY_MS) + 1
    needed = {at for at in expected if at >= kept_from} | found.keys()
    return {at: (found.get(at), expected.get(at)) for at in needed if found.get(at) != expected.get(at)}


def has_results(session, device, points):
    try:
        return not any(differences(session, path, device, sums(points, ms)) for path, ms in WINDOWS_MS.items())
    except RequestError:
        return False  # The series of the results may not exist yet.


def kill_at(cluster, arguments, call, number, database):
    header = database and report_of(cluster.nodes[0]).storage_groups[database]
    leaders = []
    wait_for(lambda: leaders.append(leader_of(cluster, header)) or leaders[-1], "a leader")
    printed = []
    command = [sys.executable, "-c", TALKING_COMMAND, *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        for line in process.stdout:
            printed.append(line.strip())
            if printed.count(call) == number:
                break
        process.kill()
        cluster.kill(leaders[-1])
    assert printed.count(call) == number, printed
    cluster.start()
    wait_for(lambda: has_settled(cluster, 3), "the node is back")


@pytest.mark.timeout(1_200)
def test_ten_kills_of_the_command_and_a_leader_lose_no_point_and_no_result(cluster_of, run_command):
    cluster = cluster_of(3, ttl_check_interval_ms=1_000)
    addresses = [(node.ip, node.client_port) for node in cluster.nodes]
    arguments = ["rename", OLD, NEW, "--yes", "--node", ",".join(f"{ip}:{port}" for ip, port in addresses)]
    begin = now_ms() // MINUTE_MS * MINUTE_MS - HISTORY_MS
    history = {at: float(at // 250 % 89) for at in range(begin, now_ms() - 20_000, 250)}
    with Session(addresses, timeout_ms=60_000) as session:
        session.execute(f"CREATE TIMESERIES {OLD}.kw(power) DOUBLE TAGS(hall=north) ATTRIBUTES(unit=kW)")
        session.insert_tablet(OLD, ["kw"], ["DOUBLE"], list(history), [list(history.values())])
        session.execute("CREATE CQ fine BEGIN SELECT sum(**) INTO root.fine.::(::) FROM root.raw GROUP BY(2s) END")
        session.execute(
            "CREATE CQ coarse BEGIN SELECT sum(**) INTO root.coarse.::(::) FROM root.fine GROUP BY(10s) END"
        )
        wait_for(lambda: has_results(session, "pmup", history), "the history has its results")
        for database, ttl_ms in TTLS_MS.items():
            session.execute(f"SET TTL TO {database} {ttl_ms}ms")
        wait_for(lambda: next(iter(session.query(f"SELECT kw FROM {OLD}")))[0] > begin, "points have expired")

    old_writer, new_writer = Writer(addresses, OLD, 0), Writer(addresses, NEW, 1)
    try:
        for moment in BESIDE_BOTH_WRITERS:
            kill_at(cluster, arguments, *moment)
        refused = run_command(*arguments)
        assert (3, True) == (refused.returncode, "is still in use" in refused.stderr), refused
        old_writer.stop()
        for moment in BESIDE_THE_NEW_WRITER:
            kill_at(cluster, arguments, *moment)
        finished = run_command(*arguments)
        assert 0 == finished.returncode, finished
    finally:
        old_writer.stop()
        new_writer.stop()

    points = history | old_writer.points | new_writer.points
    assert min(len(old_writer.points), len(new_writer.points)) > 50
    for address in addresses:
        with Session([address], timeout_ms=60_000) as session:
            assert {} == differences(session, "root.raw", "pump", points)
            wait_for(lambda session=session: has_results(session, "pump", points), "all results agree", 60)
            series = {row[0]: row for row in session.query("SHOW TIMESERIES root.**")}
            assert {f"{database}.pump.kw" for database in ("root.raw", *WINDOWS_MS)} == series.keys()
            assert {"power", '{"hall":"north"}', '{"unit":"kW"}'} <= set(series[f"{NEW}.kw"])
