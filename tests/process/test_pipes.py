"""A pipe between clusters of processes."""

import random

import pytest

from iotdb_cluster.demo.link import Link
from iotdb_cluster.types.formats import NEWEST_FORMAT
from tests.apps.pipe.rig import SOURCE, TARGET, Command, Site, pipe_line, sending
from tests.certificates import as_settings, issued
from tests.nodes.rig import IP
from tests.process.clusters import leader_of_most
from tests.upgrade.releases import PROJECT, Machine, Release, kill_all, wait_until_settled

pytestmark = [pytest.mark.process, pytest.mark.long]

PASSWORDS = {"IOTDB_PASSWORD": "secret-of-the-edge", "IOTDB_TO_PASSWORD": "secret-of-the-centre"}


def site_of(cluster, database, **options):
    return Site([(node.ip, node.client_port) for node in cluster.nodes], database, repeatable=True, **options)


def test_tls_and_logins_fail_clearly_and_no_password_enters_a_log(cluster_of, tmp_path):
    files, foreign = issued(tmp_path, "certificate", IP), tmp_path / "others" / "ca.pem"
    issued(tmp_path, "stranger", IP, by="others")
    clusters = cluster_of(1, tmp_path / "edge"), cluster_of(1, tmp_path / "centre", **as_settings(files))
    with site_of(clusters[0], SOURCE) as edge, site_of(clusters[1], TARGET, ca_file=files["ca_file"]) as centre:
        for session, password, grants in (
            (edge, PASSWORDS["IOTDB_PASSWORD"], (f"READ ON {SOURCE}.**", "USE_PIPE ON root.**")),
            (centre, PASSWORDS["IOTDB_TO_PASSWORD"], (f"WRITE ON {TARGET}.**",)),
        ):
            session.execute(f"CREATE USER station '{password}'")
            for grant in grants:
                session.execute(f"GRANT {grant} TO USER station")
        edge.put("press.bar", [1, 2])

        def run(flags, status, **changed):
            line = pipe_line(edge.nodes, centre.nodes, f"--user station --to-user station --deletes {flags}")
            return Command(tmp_path, line, **PASSWORDS | changed).ends_with(status)

        trusting = f"--to-ca-file {files['ca_file']}"
        assert "--to-ca-file" in run("--once", 1)
        assert "not from a trusted authority" in run(f"--once --to-ca-file {foreign}", 1)
        assert "at the centre: " in run(f"--once {trusting}", 1, IOTDB_TO_PASSWORD="secret-of-nobody")
        run(f"--once {trusting}", 0)
        edge.delete("press.bar", 1, 1)
        run(f"--once {trusting}", 0)
        run(f"--verify {trusting}", 0)
        assert {("press.bar", 2): 1.5} == centre.content()
    written = [path for path in tmp_path.rglob("*") if path.is_file()]
    assert {"node.log", "command-0.txt"} <= {path.name for path in written}
    assert [] == [path for path in written if b"secret-of-" in path.read_bytes()]


def test_spread_databases_end_equal_while_the_link_fails_and_a_leader_dies_on_each_side(cluster_of, tmp_path):
    clusters, chance = [cluster_of(3, tmp_path / name) for name in ("edge", "centre")], random.Random(1)
    with (
        site_of(clusters[0], SOURCE) as edge,
        site_of(clusters[1], TARGET) as centre,
        Link(centre.addresses[0]) as first,
        Link(centre.addresses[1]) as second,
    ):
        for each in (edge, centre):
            each.execute(f"CREATE DATABASE {each.database} WITH DATA_REGION_GROUP_NUM=3")
        links = ",".join("{}:{}".format(*link.address) for link in (first, second))
        with sending(tmp_path, pipe_line(edge.nodes, links, "--every 200ms --deletes")):
            for turn in range(12):
                for link in (first, second):
                    link.fail_after(chance.randrange(3_000))
                for device in range(8):
                    edge.put(f"d{device}.v", chance.sample(range(0, 10**7, 10**4), 50), turn + 0.25)
                edge.delete(f"d{turn % 8}.v", begin := chance.randrange(10**7), begin + 10**6)
                if turn in (4, 8):
                    clusters[turn // 8].kill(leader_of_most(clusters[turn // 8]))
                edge.wait_until_delivered()
        assert (edge.content(), []) == (centre.content(), edge.rows("SHOW PIPE LOSSES"))
        Command(tmp_path, pipe_line(edge.nodes, links, "--verify --deletes")).ends_with(0)


def test_a_sender_waits_until_the_release_before_pipes_is_upgraded(cluster_of, tmp_path):
    machine, old = Machine(tmp_path / "old", IP), Release.unpacked(5, tmp_path)
    try:
        machine.start(old, [machine])
        wait_until_settled([machine])
        with site_of(cluster_of(1), SOURCE) as edge:
            edge.put("press.bar", [1])
            said = Command(tmp_path, pipe_line(machine.address, edge.nodes, "--once")).ends_with(1)
            assert (True, True) == ("at the edge: " in said, "needs nodes of release 0.13.0" in said), said
            with sending(tmp_path, pipe_line(edge.nodes, machine.address)) as sender:
                sender.wait_for("needs nodes of release 0.13.0")
                machine.stop()
                machine.start(Release(PROJECT, NEWEST_FORMAT), [machine])
                edge.wait_until_delivered()
            with Site([(IP, machine.client_port)], TARGET) as centre:
                assert edge.content() == centre.content()
    finally:
        kill_all([machine])
