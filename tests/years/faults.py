"""What happens to a plant in each year. The plant has caught up with all its work when a fault begins."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import numpy as np
import pyarrow as pa

from iotdb_cluster.cluster.datagroup.flushing.room import CHECK_INTERVAL_MS, REPORT_VALID_MS
from iotdb_cluster.errors import Busy, RequestError
from tests.apps.pipe.rig import SOURCE, Site
from tests.process.clusters import report_of
from tests.process.conftest import wait_for
from tests.process.small_disks import OTHER_FILE, fill_while_suspended, incompressible_values
from tests.years.plant import DAY_MS, HOUR_MS

TTL_CHECK_MS = 1_000


def wrong_clock(plant):
    """All clocks are ten years ahead for several checks of expiry."""
    plant.calendar.show(plant.calendar.today + 3_650 * DAY_MS)
    time.sleep(4 * TTL_CHECK_MS / 1_000)
    plant.write([("press3", plant.calendar.today - HOUR_MS)])
    assert plant.unexpired() == plant.edge.content()
    plant.calendar.show(plant.calendar.today)


def flipped_bits(plant):
    """A node loses its power, and comes back with a damaged data file and a damaged schema."""
    node = plant.cluster.nodes[2]
    plant.cluster.kill(node)
    for pattern in ("data/*/*/*.parquet", "data/*/schema-*"):
        path = plant.random.choice(sorted(node.directory.glob(pattern)))
        content = bytearray(path.read_bytes())
        content[plant.random.randrange(len(content))] ^= 1
        path.write_bytes(content)
    plant.cluster.start()
    plant.cluster.wait_until_ready()
    wait_for(lambda: not report_of(node).damaged_groups, "the node has repaired its files")


def full_disks(plant):
    """Another program fills all disks. Dropping an experiment of 48 MB lets the plant write again."""
    nodes = plant.cluster.nodes
    _load_experiment(plant, 600_000)
    plant.edge.execute("FLUSH")
    wait_for(lambda: all(_file_bytes(node) > 40e6 for node in nodes), "the experiment is in files")

    def are_full():
        for node in nodes:
            fill_while_suspended(node)
        return all(report_of(node).is_disk_full for node in nodes)

    wait_for(are_full, "all disks are full")
    assert plant.unexpired() == plant.edge.content()
    plant.edge.execute("DROP DATABASE root.experiment")
    wait_for(lambda: not any(map(_file_bytes, nodes)), "the space is free")
    wait_for(lambda: not any(report_of(node).is_disk_full for node in nodes), "all nodes have room")
    for node in nodes:
        (node.directory / OTHER_FILE).unlink()
    # Each leader refuses writes until its followers' last reports expire, and the presses may not be in all groups.
    time.sleep((CHECK_INTERVAL_MS + REPORT_VALID_MS) / 1_000)
    wait_for(lambda: _takes_writes(plant), "writes resume")


def too_much_work(plant):
    """32 connections ask one node at once. Each gets its answer or a refusal, and writes go on."""
    rows = 100_000
    _load_experiment(plant, rows)

    def ask():
        with Site(plant.edge.addresses[:1], SOURCE) as site:
            try:
                return site.query("SELECT s0 * s1, sin(s2) FROM root.experiment.d ORDER BY s3").to_arrow().num_rows
            except Busy:
                return None

    with ThreadPoolExecutor(32) as pool:
        answers = [pool.submit(ask) for _ in range(32)]
        plant.write([("press4", plant.calendar.today - HOUR_MS)])
    assert {rows} == {answer.result() for answer in answers} - {None}
    plant.edge.execute("DROP DATABASE root.experiment")


def _takes_writes(plant):
    try:
        plant.write([(f"press{press}", plant.calendar.today - 2 * HOUR_MS) for press in range(6)])
    except RequestError:
        return False
    return True


def _load_experiment(plant, rows):
    random = np.random.default_rng(rows)
    for first in range(0, rows, 20_000):
        times = np.arange(first, first + 20_000)
        values = {f"s{number}": incompressible_values(random, len(times)) for number in range(10)}
        table = pa.table({"time": times, "device": ["d"] * len(times), **values})
        plant.edge.insert_table(table, prefix="root.experiment")


def _file_bytes(node):
    """The size of the experiment's data files. Compaction may remove some meanwhile."""
    total = 0
    with suppress(FileNotFoundError):
        for path in node.directory.glob("data/*/root.experiment/*.parquet"):
            total += path.stat().st_size
    return total
