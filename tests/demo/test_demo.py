"""The main job can tell good from bad: what it expects, what it finds missing, and what it calls an outage."""

import contextlib
import io
import sys
from collections import Counter
from types import SimpleNamespace

import numpy as np
import pytest
from rich.console import Console

from iotdb_cluster.columns.frames import Points
from iotdb_cluster.demo import comparison, grow_and_shrink, load_and_lose, writers
from iotdb_cluster.demo import scenes as main_job
from iotdb_cluster.demo.comparison import compare_all, tell_temperatures
from iotdb_cluster.demo.plot import draw_temperatures
from iotdb_cluster.demo.stations import load_sites
from iotdb_cluster.demo.time_line import TimeLine
from iotdb_cluster.demo.writers import Loader, Writers
from iotdb_cluster.errors import CommandRefused, OutcomeUnknown, StartRefused
from iotdb_cluster.examples import EXAMPLES
from iotdb_cluster.topology.hashing import slot_of
from iotdb_cluster.topology.table import PartitionTable
from iotdb_cluster.types.identity import Node, NodeId


@pytest.fixture(scope="module")
def sites():
    return load_sites(EXAMPLES)


def expected_reader(sites):
    """Reads what the files hold."""
    stations = {site.device: site.station for site in sites}

    def read(_port, path):
        device, _, measurement = path.rpartition(".")
        return stations[device].points[measurement]

    return read


NODES = [SimpleNamespace(ip="127.0.0.1", meta_port=port, name=f"node{port}") for port in range(3)]


def read_with(monkeypatch, module, read):
    def reader(address):
        return contextlib.nullcontext(SimpleNamespace(read=lambda path: read(address[1], path)))

    monkeypatch.setattr(module, "SeriesReader", reader)


# ---- what is expected


def test_every_cell_of_the_files_is_expected(sites):
    for site in sites[:2]:
        lines = (EXAMPLES / f"{site.station.name}.csv").read_text().splitlines()[1:]
        assert 8760 == len(lines)
        points = sum(map(len, site.station.points.values()))
        assert sum(cell != "" for line in lines for cell in line.split(",")[1:]) == points


def test_expected_times_ascend_although_the_files_go_back(sites):
    for site in sites[:2]:
        sent = np.concatenate([rows["time"].cast("int64").to_numpy() for rows in site.station.tablets])
        assert (np.diff(sent) < 0).any()
        for points in site.station.points.values():
            assert (np.diff(points.times) > 0).all()


def test_every_data_group_of_three_nodes_holds_some_sites(sites):
    nodes = [Node("127.0.0.1", port, NodeId(port), port + 10) for port in (1, 2, 3)]
    table = PartitionTable.initial(nodes, replica_num=3)
    held = Counter(table.header_of(slot_of(site.path)) for site in sites)
    assert {1, 2, 3} == set(held)
    assert 16 == held.total()


def test_a_data_group_without_a_site_stops_it(sites, monkeypatch):
    nodes = [Node("127.0.0.1", port, NodeId(port), port + 10) for port in (1, 2, 3)]
    table = PartitionTable.initial(nodes, replica_num=3)
    owners = {site.path: table.header_of(slot_of(site.path)) for site in sites}
    report = SimpleNamespace(slots={1: 1, 2: 1, 3: 1}, storage_groups=owners)
    cluster = SimpleNamespace(nodes=[SimpleNamespace(report=lambda: report)])
    monkeypatch.setattr(load_and_lose, "create_databases", lambda nodes, names: None)
    line = TimeLine(Console(file=io.StringIO()))
    load_and_lose._spread(cluster, sites, line)
    of_two = [site for site in sites if 3 != table.header_of(slot_of(site.path))]
    with pytest.raises(CommandRefused, match="data group 3 holds no site"):
        load_and_lose._spread(cluster, of_two, line)


def test_a_missing_file_stops_it():
    with pytest.raises(StartRefused, match="there is no such file"):
        load_sites(EXAMPLES / "nowhere")


# ---- how it ends


@pytest.mark.parametrize(("scene", "status"), [("all right", 0), ("a difference", 1), ("an error", 1)])
def test_the_exit_status_is_0_only_when_all_was_right(monkeypatch, tmp_path, scene, status):
    def play(cluster, data, plot, console):
        if scene == "an error":
            raise CommandRefused("nothing came of it")
        return scene == "all right"

    monkeypatch.setitem(main_job.SCENES, "load-and-lose", play)
    assert status == main_job.run_scene("load-and-lose", tmp_path)
    # What went wrong can be looked into.
    assert status == len(list(tmp_path.glob("*/cluster")))


@pytest.mark.parametrize("scene", main_job.SCENES)
def test_the_series_that_is_suggested_for_a_kept_cluster_is_one_that_the_scene_loads(monkeypatch, tmp_path, scene):
    def stop_at_first_site(*arguments):
        raise CommandRefused(load_sites(*arguments)[0].device)

    play = main_job.SCENES[scene]
    monkeypatch.setattr(sys.modules[play.__module__], "load_sites", stop_at_first_site)
    with pytest.raises(CommandRefused) as caught:
        play(None, EXAMPLES, tmp_path, None)
    assert f"{caught.value}.temperature" == main_job.suggested_series(scene)


# ---- what is found


def test_what_the_files_hold_is_equal(sites, monkeypatch):
    read_with(monkeypatch, comparison, expected_reader(sites))
    assert [""] * 48 == [each.fault for each in compare_all(sites, NODES)]


@pytest.mark.parametrize(
    ("spoil", "expected"),
    [
        (lambda p: Points(p.times[1:], p.values[1:]), (1, 0, 0)),
        (lambda p: Points(np.append(p.times, p.times[-1] + 1), np.append(p.values, p.values[-1])), (0, 1, 0)),
        (lambda p: Points(p.times, np.nextafter(p.values, np.float32(1000))), (0, 0, 8760)),
        (lambda p: Points(p.times[:0], p.values[:0]), (8760, 0, 0)),
        (lambda p: Points(p.times, p.values.astype(np.float64)), (0, 0, 8760)),
    ],
)
def test_a_single_spoilt_point_is_found(sites, monkeypatch, spoil, expected):
    good = expected_reader(sites)

    def read(node, path):
        points = good(node, path)
        return spoil(points) if (node, path) == (1, "root.site05.sand_point.temperature") else points

    read_with(monkeypatch, comparison, read)
    bad = [(each.site.path, each.node, each.fault) for each in compare_all(sites[4:6], NODES) if each.fault]
    assert [("root.site05", "node1", "{} missing, {} extra, {} different".format(*expected))] == bad


def test_without_matplotlib_only_the_picture_is_skipped(monkeypatch, tmp_path, capsys):
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    tell_temperatures([], tmp_path / "t.png", Console())
    assert "pip install matplotlib" in capsys.readouterr().out


def test_the_plot_is_written(sites, tmp_path):
    draw_temperatures({site.station.name: site.station.points["temperature"] for site in sites[:2]}, tmp_path / "t.png")
    assert (tmp_path / "t.png").read_bytes().startswith(b"\x89PNG")


# ---- loading


def having_written(*acknowledged):
    found = Writers()
    found.acknowledged += acknowledged
    return found


def test_the_outage_is_the_longest_wait_after_the_loss():
    report = having_written((0.0, 5.0, "a"), (9.9, 10.1, "b"), (9.9, 11.4, "c"), (11.5, 11.6, "b"))
    assert (pytest.approx(1.5), "c") == report.longest_wait_s(since=10.0)
    assert pytest.approx(1.3) == report.longest_silence_s(since=10.0)


def load_with(monkeypatch, sites, insert_tablet):
    session = SimpleNamespace(insert_tablet=insert_tablet, close=lambda: None)
    monkeypatch.setattr(writers, "connect", lambda nodes: session)
    loader = Loader(sites, NODES)
    loader.start()
    return loader


def test_each_site_is_loaded_in_the_order_of_its_file(sites, monkeypatch):
    kept = {site.device: [] for site in sites}
    loader = load_with(monkeypatch, sites, lambda device, tablet: kept[device].append(tablet))
    loader.wait_for(1.0)
    loader.join()
    assert loader.total == len(loader.acknowledged)
    assert {site.device: site.station.tablets for site in sites} == kept


def test_a_writer_that_fails_ends_the_job(sites, monkeypatch):
    def fail(device, tablet):
        raise OutcomeUnknown("no answer")

    loader = load_with(monkeypatch, sites, fail)
    with pytest.raises(OutcomeUnknown):
        loader.wait_for(1.0)
    with pytest.raises(OutcomeUnknown):
        loader.join()


# ---- growing and shrinking


@pytest.mark.parametrize("restarted", NODES, ids=lambda node: node.name)
def test_the_node_that_crashed_stays_for_the_comparison(restarted):
    assert load_and_lose.node_to_remove(NODES, restarted) not in (NODES[0], restarted)


def test_the_time_line_shows_the_longest_wait_in_each_step():
    console = Console(width=120, record=True, file=io.StringIO())
    line = TimeLine(console)
    with line.step("a node joins") as step:
        pass
    step.begin, step.end = line.begun + 1.0, line.begun + 3.5
    begun = line.begun
    console.print(line.table(having_written((begun + 1.5, begun + 2.25, "a"), (begun + 0.5, begun + 0.75, "b"))))
    assert ["1.0", "a", "node", "joins", "2.5", "0.75"] == console.export_text().splitlines()[-2].split()


def test_the_details_of_a_step_follow_it_and_stay_indented():
    console = Console(width=30, record=True, file=io.StringIO())
    line = TimeLine(console)
    with line.step("node4 joins"):
        line.tell("it catches up in 3 data groups")
    step, *details = console.export_text().splitlines()
    assert step.endswith(" s  node4 joins")
    assert ["          it catches up in 3", "            data groups"] == details


@pytest.mark.parametrize(("found", "is_good"), [([1, 2, 3], True), ([1, 3], False), ([1, 2, 3, 4], False)])
def test_a_beat_that_is_missing_or_too_many_is_found(monkeypatch, found, is_good):
    points = Points(np.array(found, np.int64), np.array(found, np.float64))
    read_with(monkeypatch, grow_and_shrink, lambda port, path: points)
    faults = list(grow_and_shrink.wrong_beats(NODES[1], {"root.site00": 3}))
    assert ([] if is_good else ["root.site00.beat.number on node1"]) == faults
