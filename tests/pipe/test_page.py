"""The examples of docs/pipes.md work. Each needs two clusters, and a sender does not exit by itself."""

from contextlib import contextmanager

import pytest

from tests.certificates import as_settings, issued
from tests.nodes.rig import IP, one_node
from tests.pipe.rig import EIGHT, SOURCE, TARGET, Command, Site, sending
from tests.process.conftest import wait_for
from tests.project.pages import PROJECT, blocks_in, missing_line
from tests.project.tagged_examples import tagged_examples

pytestmark = pytest.mark.process

PAGE = PROJECT / "docs" / "pipes.md"


def example(tag):
    (found,) = tagged_examples(PAGE, tag)
    return found


@contextmanager
def site(directory, database, files=None):
    """A cluster of one node. With the `files` of a certificate, it requires TLS."""
    settings = as_settings(files) | {"peer_tls": "off"} if files else {}
    options = {"ca_file": files["ca_file"]} if files else {}
    with (
        one_node(directory, enable_auto_create_schema=True, **settings) as node,
        Site([node.client_address], database, **options) as session,
    ):
        yield session


def test_each_example_has_a_test():
    tags = {block.options[-1] for block in blocks_in(PAGE.read_text()) if block.language != "text"}
    assert {"first", "proof", "centre", "station", "stations"} == tags


def test_a_pipe_sends_the_history_and_verify_names_what_is_missing(tmp_path):
    with site(tmp_path / "edge", SOURCE) as edge, site(tmp_path / "centre", TARGET) as centre:

        def typed(tag):
            return example(tag).code.replace("EDGE:6667", edge.nodes).replace("CENTRE:6667", centre.nodes)

        edge.put("press.bar", range(EIGHT - 5_000, EIGHT + 5_000, 1_000))
        with sending(tmp_path, typed("first")):
            wait_for(lambda: edge.content() == centre.content(), "the history has arrived")
        centre.delete("press.bar", EIGHT, EIGHT + 2_000)
        assert missing_line(example("proof").expected, Command(tmp_path, typed("proof")).ends_with(1)) is None


@pytest.mark.long
def test_a_station_sends_over_tls_with_few_rights(tmp_path):
    files = issued(tmp_path, "certificate", IP)
    (tmp_path / "centre-ca.pem").symlink_to(files["ca_file"])
    with site(tmp_path / "edge", SOURCE) as edge, site(tmp_path / "centre", TARGET, files) as centre:
        for session, tag in ((centre, "centre"), (edge, "station")):
            for statement in example(tag).code.splitlines():
                session.execute(statement)
        edge.put("press.bar", [EIGHT])
        passwords = {"IOTDB_PASSWORD": "another-password", "IOTDB_TO_PASSWORD": "a-long-password"}
        line = example("stations").code.replace("centre.example:6667", centre.nodes)
        with sending(tmp_path, line, IOTDB_NODE=edge.nodes, **passwords) as sender:
            wait_for(lambda: edge.content() == centre.content(), "the history has arrived")
        assert not any(password in sender.output for password in passwords.values())
