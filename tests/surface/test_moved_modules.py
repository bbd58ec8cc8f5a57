"""The module paths of earlier releases give the same objects as the present ones."""

import re
import subprocess
import sys
from importlib import import_module

import pytest

import iotdb_cluster
from iotdb_cluster.moved_modules import MOVED_MODULES, present_name
from tests.project.pages import PROJECT


@pytest.mark.parametrize(("old", "new"), MOVED_MODULES.items())
def test_an_old_path_is_the_present_module(old, new):
    module = import_module(f"iotdb_cluster.{old}")
    assert module is import_module(f"iotdb_cluster.{new}")
    assert present_name(f"iotdb_cluster.{new}") == module.__spec__.name


@pytest.mark.parametrize(
    ("old", "name"),
    [
        ("metagroup.member", "MetaGroupMember"),
        ("datagroup.member", "DataGroupMember"),
        ("replication.raft_member", "RaftMember"),
        ("services.peers.raft", "RaftService"),
        ("services.peers.meta", "MetaService"),
        ("services.peers.data", "DataService"),
        ("services.v2020.client", "ClientService"),
        ("wire.idl", "thrift_directory"),
        ("node.config", "load"),
        ("partition.slots", "slot_of"),
        ("storage.partition.slots", "slot_of"),
        ("storage.partition.table", "PartitionTable"),
    ],
)
def test_a_name_below_a_moved_package_exists_only_once(old, name):
    by_old_path = getattr(import_module(f"iotdb_cluster.{old}"), name)
    assert by_old_path is getattr(import_module(present_name(f"iotdb_cluster.{old}")), name)


def test_a_module_that_never_existed_is_missing_under_the_given_name():
    with pytest.raises(ModuleNotFoundError, match=r"iotdb_cluster\.wire\.nothing"):
        import_module("iotdb_cluster.wire.nothing")


def test_a_directory_that_an_upgrade_left_behind_hides_nothing(tmp_path, monkeypatch):
    (tmp_path / "wire" / "__pycache__").mkdir(parents=True)
    monkeypatch.setattr(iotdb_cluster, "__path__", [str(tmp_path), *iotdb_cluster.__path__])
    monkeypatch.delitem(sys.modules, "iotdb_cluster.wire", raising=False)
    assert "iotdb_cluster.protocol.wire" == import_module("iotdb_cluster.wire").__name__


def outcome_of(module):
    command = [sys.executable, "-m", module, "--help"]
    done = subprocess.run(command, input="", capture_output=True, text=True, check=False)
    return done.returncode, done.stdout, done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("child", ["gateway", "gateway.console.import_worker", "standard_sql"])
def test_the_children_of_release_0_6_0_run_by_their_old_names(child):
    assert outcome_of(f"iotdb_cluster.apps.{child}") == outcome_of(f"iotdb_cluster.{child}")


def test_our_own_code_uses_no_old_path():
    files = [file for top in ("iotdb_cluster", "bench", "tests") for file in (PROJECT / top).rglob("*.py")]
    texts = [file.read_text() for file in files if not file.samefile(__file__)]
    names = {name for text in texts for name in re.findall(r"iotdb_cluster(?:\.\w+)+", text)}
    assert "iotdb_cluster.cluster.metagroup.member" in names
    assert set() == {name for name in names if present_name(name) != name}
