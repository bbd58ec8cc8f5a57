"""`python -m bench.plants PLANT DAYS DIR`: builds a stopped cluster with a plant's history, for trials by hand."""

import argparse
from contextlib import ExitStack
from pathlib import Path

from bench.plants.history import build
from bench.plants.plant import END_MS, LINE, PLANTS
from bench.systems.cluster import Cluster, EarlierRelease


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.plants", description=__doc__)
    parser.add_argument("plant", choices=PLANTS)
    parser.add_argument("days", type=int)
    parser.add_argument("dir", type=Path, help="a new directory")
    parser.add_argument("--nodes", type=int, default=1, help="size of the cluster (default: 1)")
    parser.add_argument("--release", type=int, metavar="FORMAT", help="let the release of this format bootstrap it")
    parser.add_argument("--unmigrated", action="store_true", help="leave the history as it is just after an upgrade")
    options = parser.parse_args()
    if options.days < 1:
        parser.error(f"{options.days} days: give 1 or more")
    if options.dir.exists():
        parser.error(f"{options.dir} exists: name a new directory")

    directory = options.dir.resolve()
    if options.release is None:
        cluster = Cluster(directory / "cluster", options.nodes)
    else:
        cluster = EarlierRelease(directory, options.release, options.nodes)
    with ExitStack() as running:
        running.callback(cluster.stop)
        cluster.start()
        build(cluster, PLANTS[options.plant], options.days, is_migrated=not options.unmigrated)
    print(f"The rows of {LINE}.* end before the time {END_MS}. To start the nodes, run:")
    print(f"iotdb-cluster local --dir {cluster.directory} --nodes {options.nodes}")


if __name__ == "__main__":
    main()
