"""Writes the fixtures of `test_interrupted_work.py`: `python -m tests.upgrade.make_interrupted_fixtures`."""

import json
import tempfile
from pathlib import Path

from iotdb_cluster.types.formats import FORMAT_12
from tests.upgrade.make_fixtures import FIXTURES, save
from tests.upgrade.releases import Release


def main():
    with tempfile.TemporaryDirectory() as scratch:
        release = Release.unpacked(FORMAT_12, Path(scratch))
        clusters = Path(scratch, "clusters")
        assert 0 == release.python(Path(__file__).with_name("interrupted_work.py"), clusters).wait()
        for cluster in clusters.iterdir():
            directories = {node.name: node for node in sorted(cluster.glob("n*"))}
            save(FIXTURES / f"{cluster.name}.tar.xz", directories, json.loads((cluster / "content.json").read_text()))


if __name__ == "__main__":
    main()
