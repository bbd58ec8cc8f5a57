"""Gives each node of a cluster an ext4 file system of 256 MB. Mounting it needs root."""

import errno
import os
import subprocess
from contextlib import ExitStack, contextmanager

import pytest

from iotdb_cluster.cli.local.running_clusters import note_cluster
from iotdb_cluster.types.sizes import MIB

OTHER_FILE = "other"
"""The file of the program that fills a disk."""


@contextmanager
def running_on_small_disks(cluster):
    with ExitStack() as stack:
        for node in cluster.nodes:
            image = cluster.directory.parent / f"{node.name}.img"
            make = ["mkfs.ext4", "-q", "-m", "0", "-b", "4096", "-d", node.directory, image, "256M"]
            subprocess.run(make, check=True)
            subprocess.run(["mount", "-o", "loop", image, node.directory], check=True)
            stack.callback(subprocess.run, ["umount", "--lazy", node.directory], check=True)
        stack.callback(cluster.stop)
        cluster.start_on_free_ports()
        note_cluster(cluster.directory)
        yield


def fill(directory):
    """Take all free space, also what ext4 gives back only when it has placed the earlier writes."""
    with open(directory / OTHER_FILE, "ab", buffering=0) as file:
        for size in (MIB, 4096, 4096):
            with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
                while True:
                    file.write(bytes(size))
            os.fsync(file.fileno())
