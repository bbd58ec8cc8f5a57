"""Gives each node of a cluster a file system with 256 MB of room. Mounting it needs root."""

import os
import shutil
import signal
import subprocess
from contextlib import ExitStack, contextmanager

import numpy as np

from iotdb_cluster.cli.local.running_clusters import note_cluster
from iotdb_cluster.system.free_space import NO_SPACE
from iotdb_cluster.types.helpers.sizes import MIB

OTHER_FILE = "other"
"""The file of the program that fills a disk."""

MAKE_COMMANDS = {
    "ext4": ("256M", "mkfs.ext4 -q -m 0 -b 4096"),
    # These two need a part of the image for themselves.
    "xfs": ("340M", "mkfs.xfs -q"),
    "btrfs": ("360M", "mkfs.btrfs -q"),
    "quota": ("2G", "mkfs.btrfs -q"),
}
"""The size of the image, and its format. With `quota`, `df` shows much more room than the files may take."""


def incompressible_values(random, shape):
    """Return finite doubles that take about eight bytes each in any encoding, so that a scene has its planned size."""
    return random.integers(2**62, size=shape).view(np.float64) * random.choice([-1.0, 1.0], size=shape)


def run(*words):
    subprocess.run(words, check=True, stdout=subprocess.DEVNULL)


@contextmanager
def small_disk(directory, image, kind):
    """Mount a file system at a directory, which keeps its files."""
    size, make = MAKE_COMMANDS[kind]
    run("truncate", "-s", size, image)
    run(*make.split(), image)
    files = directory.rename(image.with_suffix(".files"))
    directory.mkdir()
    run("mount", "-o", "loop", image, directory)
    try:
        if kind == "quota":
            run("btrfs", "quota", "enable", directory)
            set_quota(directory, 256)
        shutil.copytree(files, directory, dirs_exist_ok=True)
        yield
    finally:
        # A test may remove the image, but the node's log must outlast a failure.
        for log in directory.glob("log/*.log"):
            shutil.copy(log, files)
        run("umount", "--lazy", directory)


def set_quota(directory, size_mb):
    run("btrfs", "qgroup", "limit", f"{size_mb}M", directory)


@contextmanager
def running_on_small_disks(cluster, kind="ext4"):
    with ExitStack() as stack:
        for node in cluster.nodes:
            stack.enter_context(small_disk(node.directory, cluster.directory.parent / f"{node.name}.img", kind))
        stack.callback(cluster.stop)
        cluster.start_on_free_ports()
        note_cluster(cluster.directory)
        yield


def fill_to_80_percent(directory):
    usage = shutil.disk_usage(directory)
    with open(directory / OTHER_FILE, "wb") as file:
        os.posix_fallocate(file.fileno(), 0, max(1, usage.free - usage.total // 5))


def fill(directory, name=OTHER_FILE):
    """Take all free space, also what the file system gives back only when it has placed the earlier writes."""
    with open(directory / name, "ab", buffering=0) as file:
        for size in (MIB, 4096, 4096):
            try:
                while True:
                    file.write(bytes(size))
            except OSError as error:
                if error.errno not in NO_SPACE:
                    raise
            os.fsync(file.fileno())


def fill_while_suspended(node):
    """Take the space that is free on the disk of a running node, and leave the node its ballast.

    A node that ran meanwhile would give up ballast for each refused write, and `fill` would take that, too. Chance
    would then decide whether enough is left to rewrite a file.
    """
    node.process.send_signal(signal.SIGSTOP)
    try:
        fill(node.directory)
    finally:
        node.process.send_signal(signal.SIGCONT)
