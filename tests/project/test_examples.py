"""The examples of each page work on a new node, and print what the page shows."""

import pytest

from tests.apps.gateway.rig import gateway
from tests.apps.standard_sql.port.rig import sql_port
from tests.nodes.rig import one_node
from tests.project.pages import MANUAL, NODE, Reader, examples_of

ELSEWHERE = {"README.md", "deploy.md", "nodes.md"}
"""These pages start their own nodes: see tests/process/test_first_hour.py."""
PAGES = [page for page in MANUAL if page.name not in ELSEWHERE and examples_of(page)]


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_the_examples_of_a_page_work(page, tmp_path):
    with (
        one_node(tmp_path, enable_auto_create_schema=True) as node,
        sql_port(node) as port,
        gateway([node.client_address], pg_address=("127.0.0.1", port.number)) as http,
    ):
        client, meta = (f"{host}:{port}" for host, port in (node.client_address, node.meta_address))
        actual = {
            NODE: client,
            "127.0.0.1:55561": client,
            "http://127.0.0.1:18080": http.url,
            "/var/lib/iotdb-cluster": str(node.directory),
        }
        environment = {"IOTDB_NODE": client, "IOTDB_META": meta, "IOTDB_CLUSTER_SECRET": node.settings.cluster_secret}
        reader = Reader(tmp_path, actual, environment)
        for example in examples_of(page):
            reader.run(example)
