"""A Python that was compiled without the headers of xz and bzip2 runs a node, and imports files that need neither."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.process

PROGRAM = """
import sys
from pathlib import Path

sys.modules.update(_lzma=None, _bz2=None)

import iotdb_cluster.cli.main, iotdb_cluster.server.node.process
from iotdb_cluster.apps.import_export.importer.sources.containers import Spool, inputs_of
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.services.current.encoded_tablets import Compression, _decompressed


def attempt(work):
    try:
        print(work())
    except RequestError as error:
        print(error.message)


for content in (b"time,v", b"BZh91AY&SY", b"\\xfd7zXZ\\0"):
    Path("file").write_bytes(content)
    attempt(lambda: inputs_of("file", Path("file"), Spool(Path(), 1_000, int), "")[0].kind)
attempt(lambda: _decompressed(b"tablet\\0\\0\\0\\1", Compression.LZMA2, 1_000))
"""


def test_only_data_that_needs_a_missing_module_is_refused(tmp_path):
    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "" == done.stderr
    plain, bzip2, xz, tablet = done.stdout.splitlines()
    assert "text" == plain
    assert "lacks the module _bz2" in bzip2 and "lacks the module _lzma" in xz and "lacks the module lzma" in tablet
