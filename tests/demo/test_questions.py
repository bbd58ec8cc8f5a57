"""The main job's SQL: right answers are told from wrong ones."""

import io
from types import SimpleNamespace

import pyarrow as pa
import pytest
from rich.console import Console

from iotdb_cluster.client.session import Session
from iotdb_cluster.demo.questions import ask_in_sql, ask_site
from iotdb_cluster.demo.stations import load_sites
from iotdb_cluster.examples import EXAMPLES
from tests.nodes.rig import IP, one_node


@pytest.fixture(scope="module")
def sites():
    return load_sites(EXAMPLES)


def test_every_answer_is_worked_out_from_the_files_and_a_spoilt_point_is_noticed(sites, tmp_path):
    with one_node(tmp_path, enable_auto_create_schema=True) as node, Session([node.client_address]) as session:
        for site in sites[:2]:
            session.insert_tablet(site.device, pa.concat_tables(site.station.tablets))
            asked = ask_site(session, site)
            assert 4 == len(asked)
            assert [] == [each for each in asked if not each.is_right]
        warmest = ask_site(session, sites[0])[0]
        time = warmest.answer[0][0]
        session.insert_tablet(sites[0].device, ["temperature"], ["FLOAT"], [time + 60_000], [[40.5]])
        assert [False, False, False, True] == [each.is_right for each in ask_site(session, sites[0])]


def test_names_and_times_are_whole_in_80_columns(sites, tmp_path):
    console = Console(width=80, record=True, file=io.StringIO())
    with one_node(tmp_path) as node, Session([node.client_address]) as session:
        for site in sites[:2]:
            session.insert_tablet(site.device, pa.concat_tables(site.station.tablets))
        assert ask_in_sql([SimpleNamespace(ip=IP, client_port=node.settings.local_client_port)], sites, console)

    text = console.export_text()
    rows = [" ".join(line.split()) for line in text.splitlines()]
    assert "…" not in text
    assert "greensboro the warmest hour 35.6 1981-07-09 19:00 equal" in rows
    assert "sand_point the wind between two readings 6.6 1991-07-01 10:20 equal" in rows
