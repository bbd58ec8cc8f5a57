"""A slow link makes a transfer slow, and nothing else. Real nodes with default timeouts; every point is compared."""

import sys
import threading
import time
from contextlib import suppress
from itertools import count, pairwise

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.errors import RequestError
from tests.process.conftest import wait_for
from tests.process.links import Relay, limit_rate, received_bytes
from tests.process.machines import CLIENT_PORT, Machine, play, start_all

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(1_200)]

SENSORS = list("abcdefghi")
ROW_BYTES = 8 * (1 + len(SENSORS))
FIRST_TIME = 1_700_000_000_000


class Rows:
    """Random numbers, which nothing can compress. They take so many MB in a log."""

    def __init__(self, device, mb):
        self.device = device
        self.times = FIRST_TIME + np.arange(int(mb * 1e6 / ROW_BYTES))
        self.columns = np.random.default_rng(len(self.times)).random((len(SENSORS), len(self.times)))

    def insert(self, machine):
        with machine.session(timeout_ms=120_000) as session:
            session.insert_tablet(self.device, SENSORS, ["DOUBLE"] * len(SENSORS), self.times, list(self.columns))
        return self

    def save(self, file):
        columns = {f"{self.device}.{name}": values for name, values in zip(SENSORS, self.columns, strict=True)}
        pq.write_table(pa.table({"Time": self.times, **columns}), file)
        return file

    def assert_stored(self, machine, device=None, level="STRONG"):
        with machine.session(timeout_ms=120_000) as session:
            session.execute(f"SET CONSISTENCY LEVEL {level}")
            table = session.query(f"SELECT {', '.join(SENSORS)} FROM {device or self.device}").to_arrow()
        times, *columns = table.columns
        assert np.array_equal(self.times, times.cast(pa.int64()).to_numpy())
        assert np.array_equal(self.columns, [column.to_numpy() for column in columns])


class Collector(threading.Thread):
    """Writes a few rows five times a second, and remembers when each request was acknowledged."""

    def __init__(self, machine, database, rows=1):
        super().__init__(daemon=True)
        self._machine = machine
        self._device = f"{database}.meter{machine.port}"
        self._rows = rows
        self._is_over = threading.Event()
        self._acknowledged = set()
        self.answered_at_s = []
        self.start()
        wait_for(lambda: self.answered_at_s, "the collector writes")

    def run(self):
        with self._machine.session() as session:
            for first in count(0, self._rows):
                if self._is_over.wait(0.2):
                    return
                times = np.arange(first, first + self._rows)
                with suppress(RequestError):
                    session.insert_tablet(self._device, ["v"], ["DOUBLE"], times, [np.sin(times)])
                    self._acknowledged.update(zip(times.tolist(), np.sin(times).tolist(), strict=True))
                    self.answered_at_s.append(time.monotonic())

    def gaps_s(self):
        return [later - earlier for earlier, later in pairwise([*self.answered_at_s, time.monotonic()])]

    def finish(self):
        answers = len(self.answered_at_s)
        wait_for(lambda: len(self.answered_at_s) > answers, "the collector still writes")
        self._is_over.set()
        self.join()
        sys.stdout.write(f"{len(self.answered_at_s)} writes, the longest gap was {max(self.gaps_s()):.1f} s\n")
        with self._machine.session(timeout_ms=120_000) as session:
            assert self._acknowledged <= {tuple(row) for row in session.query(f"SELECT v FROM {self._device}")}


def report_of(machine):
    with machine.session() as session:
        return session.report()


def terms(machines):
    return [{group.header: group.term for group in report_of(machine).groups} for machine in machines]


def leads_own_group(machine):
    report = report_of(machine)
    return any(group.header == group.leader == report.node.identifier for group in report.groups)


def cluster(site, *options):
    """Three machines. Each has a `database` whose group it leads."""
    machines = site.machines(3)
    site.init(machines, *options, http_port=0, pg_port=0)
    start_all(machines)
    with machines[0].session() as session:
        for number in range(24):
            session.set_storage_group(f"root.hall{number}")
    databases = {header: name for name, header in report_of(machines[0]).storage_groups.items()}
    for machine in machines:
        machine.database = databases[report_of(machine).node.identifier]
    wait_for(lambda: all(each.header in (None, each.leader) for each in report_of(machines[0]).groups), "headers lead")
    return machines


def client_of(site, machine):
    """A machine without a node, and the options with which its commands reach one."""
    client = Machine(site, 9)
    client.home.mkdir()
    return client, f"--node {machine.host}:{CLIENT_PORT}" + (f" --ca-file {machine.ca_file}" if machine.ca_file else "")


def slowly(condition):
    """Reports are large, so frequent ones would fill a slow link."""
    return lambda: time.sleep(2) or condition()


def have_caught_up(machines):
    applied = [{group.header: group.last_applied for group in report_of(machine).groups} for machine in machines]
    return all(each == applied[0] for each in applied)


def an_import_at_10_mbit(site, slow, *options):
    leader, *followers = machines = cluster(site, *options)
    client, node = client_of(site, leader)
    rows = Rows(f"{leader.database}.press", 13)
    for machine in machines if slow == "all" else followers[:1]:
        limit_rate(machine, 10)
    terms_before = terms(machines)
    bytes_before = [received_bytes(machine) for machine in followers]

    client.run(f"import {rows.save(client.home / 'press.parquet')} {node}")
    with followers[0].session() as session:
        counted = [tuple(row)[-1] for row in session.query(f"SELECT count(a) FROM {rows.device}")]
    assert [len(rows.times)] == counted, "a node that is behind answers, too"
    wait_for(slowly(lambda: have_caught_up(machines)), "all replicas have caught up")

    shares = [(received_bytes(each) - before) / 13e6 for each, before in zip(followers, bytes_before, strict=True)]
    sys.stdout.write(f"the followers received {shares} times the bytes of the entries\n")
    assert max(shares) <= 1.3
    assert terms_before == terms(machines)
    for machine in machines:
        rows.assert_stored(machine, level="WEAK")


def a_tablet_of_32_mb_at_100_mbit(site):
    leader, follower, _ = machines = cluster(site)
    for machine in machines:
        limit_rate(machine, 100)
    before = terms(machines)
    collector = Collector(follower, leader.database)
    rows = Rows(f"{leader.database}.press", 32).insert(follower)
    collector.finish()
    assert before == terms(machines)
    rows.assert_stored(leader)


def a_node_joins_and_leaves(site, mbit, round_trip_ms, mb):
    first, *_ = machines = cluster(site)
    stored = [Rows(f"root.hall{number}.press", float(mb) / 8).insert(first) for number in range(8)]
    with first.session() as session:
        session.execute("FLUSH")
    new = Machine(site, 4)
    first.run(f"init {new.host} --join")
    new.home = first.home / new.host
    new.configure(http_port=0, pg_port=0)
    for machine in (*machines, new):
        limit_rate(machine, float(mbit))
        if int(round_trip_ms):
            Relay(machine, round_trip_s=int(round_trip_ms) / 2_000)  # Each way crosses two links.
    collector = Collector(first, first.database)

    def is_settled(node_count):
        report = report_of(first)
        return len(report.members) == node_count and not (report.change or report.moves or report.slots_to_move)

    new.run("add -d")
    wait_for(slowly(lambda: is_settled(4)), "the addition has ended", 500)
    assert received_bytes(new) > 1e6
    first.run(f"remove {new.host}:9003")
    wait_for(slowly(lambda: is_settled(3)), "the removal has ended", 500)

    for machine in machines:
        limit_rate(machine, 1_000)
    collector.finish()
    for rows in stored:
        rows.assert_stored(first)


def the_link_of_a_header_drops_large_packets(site, *options):
    header, *others = machines = cluster(site, *options)
    tunnel = Relay(header)
    collectors = [Collector(machine, header.database, rows=200) for machine in others]
    tunnel.frame_max_bytes = 1_400
    time.sleep(30)
    answers = [len(collector.answered_at_s) for collector in collectors]
    # The healthy node that notices the fault first may count as partly cut off. It gets its group back after one pause.
    wait_for(slowly(lambda: all(map(leads_own_group, others))), "the healthy nodes lead their own groups", 45)
    before = terms(others)
    time.sleep(45)

    assert before == terms(others), "the leaders stay"
    for collector, count_then in zip(collectors, answers, strict=True):
        assert max(collector.gaps_s()) < 30, collector.gaps_s()
        assert max(collector.gaps_s()[count_then:]) < 5
    problems = others[0].problems()
    assert ["link_drops_packets"] == list(problems)
    assert problems["link_drops_packets"].startswith(f"{header.host}:9003 has a link")

    tunnel.frame_max_bytes = 2_000
    for collector in collectors:
        collector.finish()
    wait_for(slowly(lambda: have_caught_up(machines)), "the header has caught up")


def the_link_of_a_client_has_half_a_mbit(site):
    first, *_ = cluster(site)
    client, node = client_of(site, first)
    limit_rate(client, 0.5)
    rows = Rows(f"{first.database}.press", 1.6)
    client.run(f"import {rows.save(client.home / 'press.parquet')} {node}")
    client.run(f"backup saved {node}")
    client.run(f"restore saved --database {first.database} --as root.restored {node}")
    assert received_bytes(client) < 1.5 * 1.6e6, "the backup has fetched each byte once"
    rows.assert_stored(first)
    rows.assert_stored(first, "root.restored.press")


@pytest.mark.parametrize("arguments", [("one",), ("all",), ("all", "--tls")], ids=" ".join)
def test_an_import_at_10_mbit_reaches_all_replicas_once_and_without_an_election(tmp_path, arguments):
    play(an_import_at_10_mbit, tmp_path, *arguments)


def test_a_tablet_of_32_mb_is_written_at_100_mbit_without_an_election(tmp_path):
    play(a_tablet_of_32_mb_at_100_mbit, tmp_path)


@pytest.mark.parametrize(("mbit", "round_trip_ms", "mb"), [("2", "100", "16"), ("0.4", "0", "4")])
def test_an_addition_and_a_removal_end_beside_a_writer(tmp_path, mbit, round_trip_ms, mb):
    play(a_node_joins_and_leaves, tmp_path, mbit, round_trip_ms, mb)


@pytest.mark.parametrize("options", [(), ("--tls",)], ids=["plain", "tls"])
def test_writes_resume_and_stay_up_if_the_link_of_a_header_drops_large_packets(tmp_path, options):
    play(the_link_of_a_header_drops_large_packets, tmp_path, *options)


def test_import_backup_and_restore_end_at_half_a_mbit(tmp_path):
    play(the_link_of_a_client_has_half_a_mbit, tmp_path)
