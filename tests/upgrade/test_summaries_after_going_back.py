"""A node may go back to the earlier release while an upgrade is incomplete. That release must accept its summaries."""

import json
import pickle
import subprocess
from dataclasses import replace

import pytest

from iotdb_cluster.types.formats import FORMAT_11
from tests.server.query.aged_store import DAY, SETTINGS
from tests.server.query.test_doubtful_minima import DAYS, StoreWithNans
from tests.server.query.test_summaries import summarize
from tests.upgrade.releases import Release

pytestmark = pytest.mark.process

READ_WITH_OLD_RELEASE = """
import json, pickle, sys
from structlog.testing import capture_logs
from iotdb_cluster.types.devices import PartialFunction
from tests.server.query.aged_store import HEAT, LOAD, SETTINGS
from tests.server.query.test_summaries import summarize, total
from tests.storage.timeseries.aged import CountingDisk
from tests.storage.timeseries.conftest import Bench

with capture_logs() as events:
    bench = Bench(CountingDisk(pickle.load(sys.stdin.buffer)), SETTINGS)
    minima = [total(bench, PartialFunction.LEAST, key, combine=min) for key in (LOAD, HEAT)]
    written = summarize(bench)
warnings = [event["event"] for event in events if event["log_level"] in ("warning", "error")]
print(json.dumps({"minima": minima, "written": written, "warnings": warnings}))
"""


def test_the_last_release_of_format_11_uses_new_summaries_and_reports_no_damage(tmp_path):
    store = StoreWithNans(DAYS, replace(SETTINGS, format=FORMAT_11))
    assert 2 == summarize(store)
    old = Release.unpacked(FORMAT_11, tmp_path)
    with old.python("-c", READ_WITH_OLD_RELEASE, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        output, _ = process.communicate(pickle.dumps(store.disk.durable))
    assert {"minima": [-DAYS * DAY, 0], "written": 0, "warnings": []} == json.loads(output)
