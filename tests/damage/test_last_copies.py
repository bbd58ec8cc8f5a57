"""After `check --set-aside`, backups, published days and the centres of pipes keep the rows that the node has lost."""

import re
from pathlib import Path
from time import time_ns

import pyarrow.parquet as pq
import pytest

from tests.apps.backup.conftest import Server, command
from tests.apps.pipe.rig import SOURCE, TARGET, Command, pipe_line, sending, site
from tests.damage.advice import words_of
from tests.damage.faults import flip
from tests.nodes.rig import new_nodes, running, wait_for
from tests.project.followers import COUNTS, Followers, points_below, quick_queries, send_once

pytestmark = pytest.mark.slow

DAY_MS = 86_400_000
SERIES = f"{SOURCE}.d.s"
POINTS = {(SERIES, 1): 1.5, (SERIES, 2): 20.5, (SERIES, DAY_MS): 3.5}


def write(server, rows):
    server.sql(f"INSERT INTO {SOURCE}.d(time, s) VALUES {rows}", "FLUSH")


def fill(server):
    """The second file has a correction, and the only point of the second day."""
    write(server, "(1, 1.5), (2, 2.5)")
    write(server, f"(2, 20.5), ({DAY_MS}, 3.5)")


def data_files(node):
    return sorted(node.directory.glob(f"data/*/{SOURCE}/*.parquet"))


def lose_newest_file(node):
    node.stop()
    flip(data_files(node)[-1], 0.5)
    assert 0 == command("check", node.directory, "--set-aside").status
    node.start()
    wait_for(lambda: node.is_ready, "the node is ready")


def points_of(server):
    with server.session() as session:
        return {(f"{SOURCE}.{series}", time): value for (series, time), value in points_below(session, SOURCE).items()}


def generations():
    return [int(line.split()[0]) for line in command("backup", "nightly", "--list").out.splitlines()]


def published_values(directory):
    return [
        value for path in sorted(Path(directory).rglob("*.parquet")) for value in pq.read_table(path)["s"].to_pylist()
    ]


def test_keep_spares_the_last_generation_from_before_the_loss(server):
    fill(server)
    followers = Followers(server.node.client_address, SOURCE)
    for _ in range(2):
        server.run("backup", "nightly")
    lose_newest_file(server.node)
    for _ in range(2):
        said = server.run("backup", "nightly", "--keep", 1)
    assert [2, 4] == generations()

    restore = words_of("restore", said)
    assert restore == words_of("restore", command("restore", "nightly", "--merge", "--node", server.address).err)
    server.run(*restore, "--overwrite")
    assert POINTS == points_of(server)
    followers.check()

    (kept,) = re.findall(r"delete (\S+)", said)
    Path(kept).unlink()
    server.run("backup", "nightly", "--keep", 1)
    assert [5] == generations()


DAILY = f"CREATE CQ days BEGIN SELECT sum(s) INTO root.days.d(s) FROM {SOURCE}.d GROUP BY(1d) END"
DAYS = "SELECT s FROM root.days.d"


def lose_points_of_results(server):
    fill(server)
    server.sql("SET TIME_ZONE = 'UTC'", DAILY)
    wait_for(lambda: [(0, 22), (DAY_MS, 3.5)] == server.sql(DAYS), "the sums")
    server.run("backup", "nightly")
    lose_newest_file(server.node)


def test_results_outlive_their_lost_points_and_follow_late_ones_once_a_merge_has_brought_those_back(server):
    with quick_queries():
        lose_points_of_results(server)
        write(server, f"(5, 1), ({DAY_MS + 5}, 1)")
        wait_for(lambda: server.sql("SHOW CQ LOSSES"), "the late points are listed")
        assert [(0, 22), (DAY_MS, 3.5)] == server.sql(DAYS)

        server.run("restore", "nightly", "--merge", "--overwrite", "--database", SOURCE)
        wait_for(lambda: [(0, 23), (DAY_MS, 4.5)] == server.sql(DAYS), "the late points count")
    assert [] == server.sql("SHOW CQ LOSSES")


@pytest.mark.parametrize("accident", ["lost file", "DELETE"])
def test_a_merge_that_skips_expired_points_replaces_no_result_while_their_expiry_waits(server, accident):
    with quick_queries():
        write(server, f"(1, 1.5), ({DAY_MS - 1}, 20.5), ({DAY_MS}, 3.5)")
        server.sql("SET TIME_ZONE = 'UTC'", DAILY)
        wait_for(lambda: [(0, 22), (DAY_MS, 3.5)] == server.sql(DAYS), "the sums")
        server.run("backup", "nightly")
        send_once(server.node.client_address, "up", SOURCE, TARGET)
        if accident == "DELETE":
            server.sql(f"DELETE FROM {SOURCE}.d.s")
            wait_for(lambda: [] == server.sql(DAYS), "the DELETE has reached the results")
        else:
            lose_newest_file(server.node)
        # The pipe is off, so this point holds the expiry back. The TTL ends in the middle of the first day.
        server.sql(f"INSERT INTO {SOURCE}.other(time, s) VALUES (-1, 1)")
        server.sql(f"SET TTL TO {SOURCE} {time_ns() // 10**6 - DAY_MS // 2}ms")

        server.run("restore", "nightly", "--merge", "--database", "root.days")
        server.run("restore", "nightly", "--merge", "--database", SOURCE)
        for value in (1, 2):
            write(server, f"({DAY_MS + 5}, {value})")
            wait_for(lambda value=value: (DAY_MS, 3.5 + value) in server.sql(DAYS), "the query has run")
    assert [(0, 22), (DAY_MS, 5.5)] == server.sql(DAYS)


@pytest.mark.parametrize("options", [["--merge"], []])
def test_a_backup_from_after_the_loss_refills_nothing_and_its_restore_keeps_the_results(server, options):
    with quick_queries():
        lose_points_of_results(server)
        write(server, f"({3 * DAY_MS}, 7)")
        server.run("backup", "nightly")
        server.sql("DROP CQ days", *([] if options else ["DROP DATABASE root.**"]))
        server.run("restore", "nightly", *options)
        server.sql("SET TIME_ZONE = 'UTC'", *([DAILY] if options else []))
        write(server, f"({4 * DAY_MS}, 8)")
        wait_for(lambda: (4 * DAY_MS, 8) in server.sql(DAYS), "the query has run")
    assert [(0, 22), (DAY_MS, 3.5), (3 * DAY_MS, 7), (4 * DAY_MS, 8)] == server.sql(DAYS)


def test_a_backup_of_the_stopped_node_has_the_results_of_the_lost_points(server):
    fill(server)
    Followers(server.node.client_address, SOURCE)
    server.node.stop()
    flip(data_files(server.node)[-1], 0.5)
    done = command("check", server.node.directory, "--set-aside")
    assert 0 == done.status
    assert 0 == command(*words_of("backup results", done.out)).status
    server.node.start()
    wait_for(lambda: server.node.is_ready, "the node is ready")
    server.run("restore", "results", "--database", COUNTS, "--as", "root.saved")
    with server.session() as session:
        assert {("d.s", 0): 2, ("d.s", DAY_MS): 1} == points_below(session, "root.saved")


def test_keep_spares_that_generation_and_its_files_even_if_it_is_damaged(server):
    fill(server)
    server.run("backup", "nightly")
    only_copies = set(Path("nightly").rglob("*.parquet"))
    lose_newest_file(server.node)
    flip(next(Path("nightly").glob("generations/*")), 0.5)
    assert "generation 1 is kept: it is damaged" in server.run("backup", "nightly", "--keep", 1)
    assert only_copies <= set(Path("nightly").rglob("*.parquet"))


def test_each_loss_keeps_a_generation_that_has_its_rows(server):
    fill(server)
    server.run("backup", "nightly")
    server.node.stop()
    flip(data_files(server.node)[-1], 0.99)
    assert "lost: 2 rows" in command("backup", "empty", "--from-dir", server.node.directory).out
    # This destination has the file intact already.
    assert 0 == command("backup", "nightly", "--from-dir", server.node.directory).status
    assert 0 == command("check", server.node.directory, "--set-aside").status
    server.node.start()
    write(server, "(7, 7.5)")
    server.run("backup", "nightly", "--keep", 1)
    lose_newest_file(server.node)
    server.run("backup", "nightly", "--keep", 1)
    assert [2, 3, 4] == generations()
    server.run("restore", "nightly", "--at", 2, "--merge", "--overwrite")
    assert POINTS == points_of(server)


def test_publish_saves_the_days_of_the_loss_before_it_replaces_them(server):
    write(server, f"({5 * DAY_MS}, 5.5)")
    fill(server)
    followers = Followers(server.node.client_address, SOURCE)
    server.run("publish", "copy")
    lose_newest_file(server.node)
    for _ in range(2):
        server.run("publish", "copy")
        assert [1.5, 20.5, 3.5] == published_values("copy/_before_loss")
    assert [1.5, 2.5, 5.5] == published_values(f"copy/{SOURCE}")
    for path in Path("copy/_before_loss").rglob("*.parquet"):
        server.run("import", path, "--overwrite")
    assert POINTS.items() <= points_of(server).items()
    followers.check()


@pytest.mark.process
def test_a_pipe_neither_replaces_nor_removes_the_lost_points_at_its_centre(tmp_path):
    """The sender calls a node that does not have the data."""
    with running(new_nodes(tmp_path / "edge", 3, replica_num=1)) as nodes, site(tmp_path / "centre", TARGET) as centre:
        fill(Server(nodes[0].client_address))
        (owner,) = filter(data_files, nodes)
        edge = Server(next(node for node in nodes if node is not owner).client_address)
        line = pipe_line(edge.address, centre.nodes, "--once --deletes")
        Command(tmp_path, line).ends_with(0)
        before = centre.content()

        lose_newest_file(owner)
        write(edge, "(3, 4.5), (1, 10.5)")
        edge.sql(f"DELETE FROM {SERIES} WHERE time > 10")
        with Command(tmp_path, line) as sender:
            sender.process.wait()
        assert before | {("d.s", 1): 10.5, ("d.s", 3): 4.5} == centre.content(), sender.output
        assert 2 == len(edge.sql("SHOW PIPE LOSSES"))

        # Only the lost points stay protected, not their whole time range.
        write(edge, "(3, 40.5)")
        Command(tmp_path, line).ends_with(1)
        assert before | {("d.s", 1): 10.5, ("d.s", 3): 40.5} == centre.content()


@pytest.mark.process
@pytest.mark.long
def test_a_running_sender_goes_on_and_its_centre_gives_the_lost_points_back(server, tmp_path):
    server.sql(f"CREATE DATABASE {SOURCE} WITH DATA_REGION_GROUP_NUM=3")
    fill(server)
    followers = Followers(server.node.client_address, SOURCE)
    with (
        site(tmp_path / "centre", TARGET) as centre,
        sending(tmp_path, pipe_line(server.address, centre.nodes, "--every 200ms --deletes")),
    ):
        wait_for(lambda: len(POINTS) == len(centre.content()), "the history is sent")
        lose_newest_file(server.node)
        write(server, "(1, 1.5), (3, 4.5)")
        wait_for(lambda: ("d.s", 3) in centre.content(), "the pipe goes on")
        Server(centre.addresses[0]).run("backup", "of-centre")
        server.run("restore", "of-centre", "--database", TARGET, "--as", SOURCE, "--merge", "--overwrite")
    assert POINTS | {(SERIES, 3): 4.5} == points_of(server)
    followers.check()
