"""A real node stores a wrong value. An operator follows the advice, and every replica ends with the chosen points.

Either side is killed during each `resolve`. The disks are 80 % full. Mounting them needs root.
"""

import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from random import Random
from threading import Event

import pytest

from iotdb_cluster import Session
from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.client.admin.series import SeriesReader
from iotdb_cluster.client.admin.status import ask_cluster
from tests.certificates import as_settings, issued
from tests.process import small_disks
from tests.process.clusters import has_settled, log_of, report_of, running
from tests.process.conftest import wait_for
from tests.process.scenes import SceneNodes, wait_for_tiles_before

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(600)]

on_both_layouts = pytest.mark.parametrize("is_ordered", [False, True], ids=["days", "tiles"])

METER = "root.plant.meter"
RIGHT, WRONG = 4711.25, 4712.25
DAY_MS = 86_400_000
AFTER_SPAN = 32 * DAY_MS
NEIGHBOURS = ["root.plant.boiler", "root.plant.oven", "root.plant.press"]
PARTITION_CELLS = 60_000


def meta_address(node):
    return f"{node.ip}:{node.meta_port}"


class Plant:
    def __init__(self, cluster, scene, run_command, switch, **tls):
        self.cluster = cluster
        self.points = {}
        self._neighbour_points = {}
        self._scene = scene
        self._run_command = run_command
        self._switch = switch
        self._tls = tls
        self.session = Session(
            [(node.ip, node.client_port) for node in cluster.nodes],
            timeout_ms=120_000,
            repeatable=True,
            elapsed_times=True,
            **tls,
        )
        wait_for(lambda: has_settled(cluster, len(cluster.nodes)), "nothing changes")
        self.write({0: 1.5})
        self.header = report_of(cluster.nodes[0]).header_of(METER)

    def write(self, points):
        self.session.insert_tablet(METER, ["kwh"], ["DOUBLE"], list(points), [list(points.values())])
        self.points |= points

    def write_day(self, day, rows):
        noise = Random(day)
        self.write({day * DAY_MS + row: noise.random() for row in range(rows)})
        self.session.execute("FLUSH")

    def order_first_span(self):
        """The neighbours give the span several tiles with the same times."""
        times = range(0, 4 * DAY_MS, 10_000)
        for device in NEIGHBOURS:
            noise = Random(device)
            values = [noise.random() for _ in times]
            self.session.insert_tablet(device, ["kwh"], ["DOUBLE"], list(times), [values])
            self._neighbour_points[device] = dict(zip(times, values, strict=True))
        self.write({AFTER_SPAN: 1.5})
        self.session.execute("FLUSH")
        wait_for_tiles_before(self.cluster.nodes, AFTER_SPAN)

    def break_memory(self, node):
        self._switch.write_text(str(report_of(node).pid))

    def status(self):
        node = self.cluster.nodes[0]
        return ask_cluster((node.ip, node.meta_port))

    def leader(self):
        return running(self.cluster).get(
            next(each.leader for each in self.status().groups if each.header == self.header)
        )

    def wait_for_message(self, text):
        wait_for(lambda: any(text in problem.message for problem in self.status().problems), text, 90)

    def command(self, *words):
        node = self.cluster.nodes[0]
        tls = ("--ca-file", self._tls["ca_file"]) if self._tls else ()
        return self._run_command(*words, "--node", f"{node.ip}:{node.client_port}", *tls)

    def resolve(self, faulty, chosen):
        shown = self.command("resolve")
        assert (3, True) == (shown.returncode, f"{METER}.kwh" in shown.stdout), shown
        for node in self.cluster.nodes:
            assert f"{meta_address(node)}  {WRONG if node is faulty else RIGHT}" in shown.stdout
        advice = re.search(r"iotdb-cluster (resolve \w+ --take) HOST", shown.stdout)[1]
        self._scene.hold_copies()
        with ThreadPoolExecutor(1) as pool:
            resolution = pool.submit(self.command, *advice.split(), meta_address(chosen), "--timeout", "90")
            self._scene.kill_either_side(self.cluster)
        taken = resolution.result()
        assert 0 == taken.returncode, taken
        assert "replicas_differ" not in {problem.kind for problem in self.status().problems}

    def points_at(self, node, device=METER):
        with SeriesReader((node.ip, node.meta_port)) as reader:
            series = reader.read(f"{device}.kwh")
        return dict(zip(series.times.tolist(), series.values.tolist(), strict=True))

    def restart_all(self):
        for node in self.cluster.nodes:
            self.cluster.kill(node)
        self.cluster.start()
        self.cluster.wait_until_ready()

    def check_after_kill(self):
        self.restart_all()
        for node in self.cluster.nodes:
            for device, points in {METER: self.points, **self._neighbour_points}.items():
                assert set() == points.items() ^ self.points_at(node, device).items(), (node.name, device)


@pytest.fixture
def plant_of(is_ordered, run_command, monkeypatch, tmp_path):
    switch = tmp_path / "faulty"
    switch.write_text("")
    monkeypatch.setenv("FAULTY_MEMORY_FILE", str(switch))
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).with_name("faulty_memory")))
    scene = SceneNodes(monkeypatch, tmp_path, PARTITION_CELLS if is_ordered else 0)
    # A fifth of the disk must exceed the default reserve. The image is sparse.
    monkeypatch.setitem(small_disks.MAKE_COMMANDS, "ext4", ("12G", "mkfs.ext4 -q -m 0 -b 4096 -N 20000"))

    def start(nodes, tls=None, **settings):
        cluster = LocalCluster.open(tmp_path / "cluster", node_count=nodes, settings=settings)
        stack.enter_context(small_disks.running_on_small_disks(cluster))
        for node in cluster.nodes:
            small_disks.fill_to_80_percent(node.directory)
        plant = Plant(cluster, scene, run_command, switch, **(tls or {}))
        stack.callback(plant.session.close)
        return plant

    with ExitStack() as stack:
        yield start
    for image in tmp_path.glob("*.img"):
        image.unlink()


@on_both_layouts
def test_an_outvoted_leader_overwrites_no_replica(plant_of, is_ordered, tmp_path):
    plant = plant_of(3, memtable_limit_mb=2, log_keep_mb=1, segment_max_mb=1)
    cluster = plant.cluster
    for day in range(1, 3):
        plant.write_day(day, rows=20_000)
    if is_ordered:
        plant.order_first_span()
    faulty = plant.leader()
    plant.break_memory(faulty)
    plant.write({DAY_MS + 7: RIGHT})
    plant.session.execute("FLUSH")
    plant.wait_for_message(f"A majority disagrees with {meta_address(faulty)}")
    wait_for(lambda: plant.leader() not in (faulty, None), "another node leads")

    cluster.kill(faulty)
    cluster.start_node(faulty)
    cluster.wait_until_ready()
    absent = next(node for node in cluster.nodes[1:] if node is not faulty)
    cluster.kill(absent)
    for day in range(3, 8):
        plant.write_day(day, rows=60_000)
    cluster.start_node(absent)
    wait_for(lambda: "snapshot_installed" in log_of(absent), "it has taken a snapshot", 90)
    assert RIGHT == plant.points_at(absent)[DAY_MS + 7]

    saved = plant.command("backup", str(tmp_path / "backup"))
    assert (0, True) == (saved.returncode, "replicas of root.plant differ" in saved.stderr), saved
    plant.resolve(faulty, chosen=absent)
    assert list((faulty.directory / "damaged").rglob("*.parquet"))
    plant.check_after_kill()


@on_both_layouts
def test_a_wrong_value_is_found_and_replaced_while_its_partition_is_being_written(plant_of, is_ordered):
    """Five seconds stand for the hour between two flushes. After its restart, one node flushes at other rows."""
    plant = plant_of(3, flush_interval_s=5)
    if is_ordered:
        plant.order_first_span()
    begin = max(plant.points)
    faulty = plant.cluster.nodes[2]
    next_values = []
    end = Event()

    def write_steadily():
        while not end.wait(0.1):
            plant.write({begin + 60_000 * len(plant.points): next_values.pop() if next_values else 1.5})

    def is_compared_in_part():
        comparison = plant.status().comparisons.get(plant.header)
        return comparison is not None and (comparison.equal_before or 0) > begin + 100 * 60_000

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write_steadily)
        try:
            plant.cluster.kill(faulty)
            plant.cluster.start_node(faulty)
            plant.cluster.wait_until_ready()
            wait_for(is_compared_in_part, "the older rows are found equal", 90)
            plant.break_memory(faulty)
            next_values.append(RIGHT)
            plant.wait_for_message(f"A majority disagrees with {meta_address(faulty)}")
            plant.resolve(faulty, chosen=plant.cluster.nodes[0])
        finally:
            end.set()
        writer.result()
    plant.check_after_kill()


@on_both_layouts
def test_two_replicas_are_resolved_over_tls(plant_of, is_ordered, tmp_path):
    files = issued(tmp_path, "a", "127.0.0.1")
    plant = plant_of(2, tls={"ca_file": files["ca_file"]}, **as_settings(files, "require"))
    if is_ordered:
        plant.order_first_span()
    faulty, other = plant.cluster.nodes
    plant.break_memory(faulty)
    plant.write({7: RIGHT})
    plant.session.execute("FLUSH")
    plant.wait_for_message("no majority for one side")
    plant.resolve(faulty, chosen=other)
    plant.check_after_kill()


@pytest.mark.parametrize("is_ordered", [True], ids=["tiles"])
def test_a_wrong_value_has_gone_into_a_tile_before_the_first_comparison(plant_of, monkeypatch):
    monkeypatch.setenv("FIRST_COMPARISON_MS", str(DAY_MS))
    plant = plant_of(3)
    chosen, _, faulty = plant.cluster.nodes
    plant.break_memory(faulty)
    plant.write({DAY_MS + 7: RIGHT})
    plant.order_first_span()
    monkeypatch.delenv("FIRST_COMPARISON_MS")
    plant.restart_all()
    plant.wait_for_message(f"A majority disagrees with {meta_address(faulty)}")
    plant.resolve(faulty, chosen)
    wait_for_tiles_before(plant.cluster.nodes, AFTER_SPAN)
    plant.check_after_kill()
