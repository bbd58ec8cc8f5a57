"""On x86 without AVX2, everything but standard SQL works, and whoever misses that is told why."""

import sys

import psycopg
import pytest

from tests.apps.gateway.rig import Http
from tests.platforms.machines import Machine, configure_node, x86_python

pytestmark = [pytest.mark.process, pytest.mark.long]

ATOM = "Denverton"
REMEDY = "set the processor type to 'host'"


def test_a_node_on_an_atom_serves_and_explains_the_lack_of_standard_sql(tmp_path):
    atom = Machine(x86_python(tmp_path / "python", ATOM), tmp_path)
    client = Machine([sys.executable], tmp_path)
    settings = configure_node(tmp_path)
    with atom.node() as printed:
        assert "warning: standard SQL is not served" in printed and REMEDY in printed
        assert "psql" not in printed
        assert REMEDY in " ".join(client.cli("status").split())
        with pytest.raises(psycopg.OperationalError, match=REMEDY):
            psycopg.connect(host="127.0.0.1", port=settings["pg_port"], user="root", password="root")
        response = Http(f"http://127.0.0.1:{settings['http_port']}").post("/api/standard_sql", {"sql": "SELECT 1"})
        assert 503 == response.status and REMEDY in response.body.decode()
        script = "INSERT INTO root.a.d(timestamp, v) VALUES (1, 21.5); FLUSH; SELECT sum(v) FROM root.a.d"
        assert "21.5" in atom.cli("sql", stdin=script)


def test_the_demo_passes_on_an_atom(tmp_path):
    assert "after a crash, addNode and removeNode" in Machine(x86_python(tmp_path / "python", ATOM), tmp_path).cli(
        "demo"
    )


def test_start_explains_a_processor_that_cannot_run_a_node(tmp_path):
    configure_node(tmp_path)
    assert REMEDY in Machine(x86_python(tmp_path / "python", "kvm64"), tmp_path).cli("start", "-d", status=1)
