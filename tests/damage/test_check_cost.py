"""`check` decodes years of files while their node is off. So it reads no file in vain, and shows how far it is."""

from unittest.mock import patch

import pytest

from iotdb_cluster.cli.progress_bar import ProgressBar
from iotdb_cluster.storage.timeseries.jobs import check
from tests.apps.backup.conftest import Server, command
from tests.damage.faults import flip
from tests.damage.test_last_copies import data_files, fill
from tests.nodes.rig import new_nodes, running

pytestmark = pytest.mark.slow


@pytest.fixture
def node(tmp_path):
    """A stopped node with two data files, of which the second is damaged."""
    with running(new_nodes(tmp_path, 1)) as (node,):
        fill(Server(node.client_address))
    flip(data_files(node)[1], 0.5)
    return node


@pytest.fixture
def tested_names():
    with patch.object(check, "check_whole", wraps=check.check_whole) as check_whole:
        yield lambda: [call.args[2].name for call in check_whole.call_args_list]


def test_setting_aside_decodes_an_intact_file_once(node, tested_names):
    intact, _ = data_files(node)
    done = command("check", node.directory, "--set-aside")
    assert "nothing is damaged" in done.out
    assert 1 == tested_names().count(intact.name)


def test_giving_a_file_up_reads_no_other_one_and_says_so(node, tested_names):
    intact, damaged = data_files(node)
    done = command("check", node.directory, "--give-up", damaged.relative_to(node.directory))
    assert (0, [intact]) == (done.status, data_files(node))
    assert {damaged.name} == set(tested_names())
    assert "the other data files were not read" in done.out
    assert "nothing is damaged" not in done.out


def test_the_progress_counts_the_bytes_of_all_data_files(node):
    first, second = [path.stat().st_size for path in data_files(node)]
    with patch.object(ProgressBar, "update") as update:
        assert 1 == command("check", node.directory).status
    assert [(first, first + second), (first + second, first + second)] == [call.args for call in update.call_args_list]
