import pytest

from tests.apps.backup.conftest import Server
from tests.nodes.rig import one_node


@pytest.fixture
def server(tmp_path):
    with one_node(tmp_path / "plant data") as node:
        yield Server(node.client_address, node)


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path, monkeypatch):
    """The advised backup goes to a relative path. Folds would replace the files that a test is about to damage."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("iotdb_cluster.cluster.datagroup.flushing.compaction_timing.FOLD_DELAY_MS", 10**12)
