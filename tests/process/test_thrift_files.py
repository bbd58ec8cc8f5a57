"""A node works from the Thrift files themselves, and commands from a copy."""

import json
import subprocess
import sys

import pytest

from iotdb_cluster.client.admin.calls import ask_report
from tests.nodes.rig import free_ports
from tests.process.conftest import wait_for

pytestmark = pytest.mark.process

WITHOUT_THE_COPIES = """
import sys
from iotdb_cluster.protocol.wire import declarations
for copy in (declarations.INTERFACE_2020, declarations.CURRENT_INTERFACE):
    sys.modules[f"{declarations.__package__}.{copy}"] = None
"""
WITHOUT_THE_FILES = """
from pathlib import Path
from iotdb_cluster.protocol.wire import declarations
declarations.thrift_directory = lambda: Path("missing")
"""
START = "from iotdb_cluster.__main__ import main; raise SystemExit(main(['-s', '-c', 'conf']))"


@pytest.fixture
def meta_port(tmp_path):
    meta, data, client = free_ports(3)
    ports = {"local_meta_port": meta, "local_data_port": data, "local_client_port": client}
    others = {"seed_nodes": f"127.0.0.1:{meta}:{data}", "replica_num": 1, "rpc_port": 0, "http_port": 0, "pg_port": 0}
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf" / "iotdb-cluster.yaml").write_text(json.dumps(ports | others))
    return meta


def test_a_node_serves_without_the_copies(tmp_path, meta_port):
    with subprocess.Popen([sys.executable, "-c", WITHOUT_THE_COPIES + START], cwd=tmp_path) as node:
        try:
            wait_for(lambda: node.poll() is not None or ask_report(("127.0.0.1", meta_port)), "the node responds")
            assert None is node.poll()
        finally:
            node.terminate()


@pytest.mark.usefixtures("meta_port")
def test_a_node_without_the_files_says_so(tmp_path):
    command = [sys.executable, "-c", WITHOUT_THE_FILES + START]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120, check=False)
    assert (2, True) == (done.returncode, "the Thrift files in missing cannot be read" in done.stderr), done.stderr
