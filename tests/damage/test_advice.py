"""The advice about damage costs no only copy, even if a collector keeps writing."""

import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count
from threading import Event

import pytest

from iotdb_cluster.errors import ClusterError, RequestError
from tests.apps.backup.conftest import command
from tests.damage.advice import brought_back, words_of
from tests.damage.faults import flip
from tests.damage.history import points_of
from tests.nodes.rig import wait_for
from tests.project.followers import COUNTS, Followers

pytestmark = pytest.mark.slow

SERIES = "root.a.d.s"


@contextmanager
def collector(server, acknowledged):
    """Write all the time, also while the node is down. Yields a function that waits for the next acknowledged point."""
    should_end = Event()

    def write():
        for time in count(100):
            if should_end.wait(0.02):
                return
            with suppress(ClusterError, OSError):
                server.sql(f"INSERT INTO root.a.d(time, s) VALUES ({time}, {time})")
                acknowledged[SERIES, time] = time

    def next_point():
        before = len(acknowledged)
        wait_for(lambda: len(acknowledged) > before, "the collector writes")

    with ThreadPoolExecutor() as pool:
        writing = pool.submit(write)
        try:
            yield next_point
        finally:
            should_end.set()
        writing.result()


def test_the_advice_of_status_keeps_the_points_since_the_last_backup(server):
    node = server.node
    server.sql("INSERT INTO root.a.d(time, s) VALUES (1, 1)")
    followers = Followers(node.client_address, "root.a")
    server.run("backup", "BACKUP")
    (file,) = node.directory.glob("data/*/root.a/*.parquet")
    acknowledged = {(SERIES, 1): 1}
    with collector(server, acknowledged) as next_point:
        next_point()
        flip(file, 0.5)
        with pytest.raises(RequestError, match="iotdb-cluster status"):
            points_of(server)
        status = " ".join(command("status", "--meta", "{}:{}".format(*node.meta_address)).out.split())
        node.stop()
        done = command(*words_of("check", status.replace("DATA_DIR", f'"{node.directory}"')))
        node.start()
        next_point()
        server.run(*words_of("restore", done.out))
    assert acknowledged.items() <= points_of(server).items()
    assert (node.directory / "damaged" / file.relative_to(node.directory)).exists()
    followers.check()


@pytest.mark.long
@pytest.mark.parametrize("damaged", ["identity", "raft/*.log", "data/*/manifest", "data/*/schema-*"])
def test_a_rescue_keeps_the_results_and_the_centre_of_a_deleted_series_and_both_go_on(server, damaged):
    node = server.node
    server.sql("INSERT INTO root.a.d(time, s, old) VALUES (1, 1, 7)")
    followers = Followers(node.client_address, "root.a")
    server.sql("DELETE TIMESERIES root.a.d.old", "FLUSH", "INSERT INTO root.a.d(time, s) VALUES (2, 2)")
    node.stop()
    flip(next(node.directory.glob(damaged)), 0.01)
    with brought_back(node) as said:
        assert said is not None
        server.sql("INSERT INTO root.a.d(time, s) VALUES (3, 3)")
        followers.check(gone={("d.old", 1): 7}, may_adopt=True)


def test_a_rescue_loses_nothing_if_a_collector_reaches_the_empty_node_first(server):
    node = server.node
    acknowledged = {}
    server.sql("INSERT INTO root.a.d(time, s) VALUES (1, 1)")
    followers = Followers(node.client_address, "root.a")
    with collector(server, acknowledged) as next_point:
        next_point()
        server.sql("FLUSH")
        next_point()
        node.stop()
        flip(next(node.directory.glob("data/*/manifest")), 0.5)
        done = command(*words_of("backup", command("check", node.directory).out))
        subprocess.run(["sh", "-c", *re.findall("mkdir .*", done.out)], check=True)
        node.start()
        next_point()
        restore = words_of("restore rescued", done.out)
        assert "with --merge" in server.refusal(*restore)
        server.run(*restore, "--merge")
    assert acknowledged.items() <= points_of(server).items()
    assert (f"{COUNTS}.d.s", 0) in points_of(server)
    # A merge brings the results, but no continuous query.
    followers.create_query()
    followers.check(may_adopt=True)
