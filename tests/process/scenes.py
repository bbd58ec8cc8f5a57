"""Lets the scenes of real nodes run on ordered history, and kills either side of their copies."""

import os
import sys

from iotdb_cluster.cli.local import background_node
from iotdb_cluster.errors import Corruption
from tests.process import scene_node
from tests.process.conftest import PROJECT, wait_for
from tests.storage.timeseries.manifests import load_manifest
from tests.storage.timeseries.timeseries_disk import MemoryDisk

TIMEOUT_S = 90


class SceneNodes:
    """From its creation on, local clusters run `scene_node.py`. With `partition_cells`, they order their history."""

    def __init__(self, monkeypatch, directory, partition_cells=0):
        self._hold_file = directory / "hold"
        command = [sys.executable, "-m", scene_node.__name__, str(self._hold_file), str(partition_cells)]
        monkeypatch.setenv("PYTHONPATH", str(PROJECT), prepend=os.pathsep)
        monkeypatch.setattr(background_node, "command_for", lambda module, *arguments: [*command, *arguments])

    def hold_copies(self):
        self._hold_file.touch()

    def kill_either_side(self, cluster):
        """Kill the receiver of a held copy, and during its next attempt all its sources. Then let the copies go on."""
        nodes = [node for node in cluster.nodes if node.is_running]
        try:
            wait_for(lambda: any(map(self._is_held, nodes)), "a copy begins", TIMEOUT_S)
            receiver = next(filter(self._is_held, nodes))
            cluster.kill(receiver)
            cluster.start_node(receiver)
            wait_for(lambda: self._is_held(receiver), "the copy begins again", TIMEOUT_S)
            sources = [node for node in nodes if node is not receiver]
            for node in sources:
                cluster.kill(node)
        finally:
            self._hold_file.unlink()
        for node in sources:
            cluster.start_node(node)

    def _is_held(self, node):
        return scene_node.held_mark(self._hold_file, node.process.pid).exists()


def files_before(data_directory, time):
    """The files of `root.plant` that begin before a time, by path. Empty if a job replaces the catalog meanwhile."""
    files = {}
    for directory in (path.parent for path in data_directory.glob("data/*/root.plant")):
        try:
            catalog = [directory / "manifest", *directory.glob("files-*")]
            manifest = load_manifest(MemoryDisk({f"g/{path.name}": path.read_bytes() for path in catalog}), "g")
        except Corruption, FileNotFoundError:
            return {}
        files |= {directory / file.directory_path: file for file in manifest.files if file.min_time < time}
    return files


def has_only_tiles_before(data_directory, time):
    return {True} == {file.is_tile for file in files_before(data_directory, time).values()}


def wait_for_tiles_before(nodes, time):
    for node in nodes:
        wait_for(lambda node=node: has_only_tiles_before(node.directory, time), f"{node.name} has tiles", TIMEOUT_S)
