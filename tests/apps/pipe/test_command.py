"""`iotdb-cluster pipe` between real nodes, together with the other features."""

import shlex
from contextlib import closing
from itertools import count
from pathlib import Path
from random import Random

import pytest
from typer.testing import CliRunner

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.pace import Pace, Timer
from iotdb_cluster.apps.pipe.sender import PipeSender
from iotdb_cluster.apps.standard_sql.engine import Engine, parse
from iotdb_cluster.cli.main import app
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeOptions, PipeView
from iotdb_cluster.demo.link import Link
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from tests.apps.backup.conftest import command
from tests.apps.gateway.rig import gateway, metrics
from tests.apps.pipe.rig import EIGHT, SOURCE, TARGET, Command, pipe_line, sending, site
from tests.process.conftest import wait_for


@pytest.mark.parametrize(
    ("flags", "words"),
    [
        ("--verify --once", "takes neither --once nor --adopt"),
        ("--verify --repair", "takes neither --repair nor --overwrite"),
        (f"--overwrite '{__file__}'", "cannot be saved in"),
        (f"--overwrite '{Path(__file__).parent}'", "has other files"),
        ("--every 10", "choose a duration from 100ms to 31d"),
        ("--as plant", "does not begin with 'root'"),
        ("--to anna:a-secret@127.0.0.1:1", "--to has a login: set IOTDB_TO_USER"),
        ("--verify --to-ca-file missing.pem", "missing.pem"),
    ],
)
def test_a_wrong_option_gives_the_status_2(flags, words):
    done = CliRunner().invoke(app, shlex.split(pipe_line("127.0.0.1:1", "127.0.0.1:1", flags))[1:])
    assert (2, True, False) == (done.exit_code, words in done.output, "a-secret" in done.output), done.output


@pytest.fixture
def edge(edge):
    edge.put("press.bar", [EIGHT, EIGHT + 1_000])
    return edge


@pytest.mark.slow
def test_verify_advises_only_what_can_change_the_differences(edge, centre):
    def advised(flags):
        done = command(*shlex.split(pipe_line(edge.nodes, centre.nodes, f"--verify {flags}"))[1:])
        remedies = ("--repair", "--overwrite", "A series is left out", "without --deletes")
        return done.status, [remedy for remedy in remedies if remedy in " ".join(done.err.split())]

    assert 0 == command(*shlex.split(pipe_line(edge.nodes, centre.nodes, "--once --deletes"))[1:]).status
    centre.put("press.bar", [7])
    assert (1, ["without --deletes"]) == advised("--deletes")
    centre.put("pump.rpm", [7], "fast")
    assert (1, ["without --deletes"]) == advised("--deletes")
    assert (0, []) == advised("")
    edge.execute(f"CREATE TIMESERIES {SOURCE}.pump.rpm DOUBLE")
    assert (1, ["A series is left out"]) == advised("")
    centre.delete("press.bar", EIGHT, EIGHT)
    assert (1, ["--repair", "A series is left out", "without --deletes"]) == advised("--deletes")
    centre.put("press.bar", [EIGHT + 1_000], 2.5)
    assert (1, ["--overwrite", "A series is left out"]) == advised("")


@pytest.mark.slow
def test_once_ends_if_the_edge_has_no_such_database(edge, centre, monkeypatch):
    monkeypatch.setattr(PipeSender, "_after_failure", lambda _, error: pytest.fail(f"it waits after: {error}"))
    line = pipe_line(edge.nodes, centre.nodes, "--once").replace(SOURCE, "root.plnat")
    done = command(*shlex.split(line)[1:])
    assert (1, True) == (done.status, "at the edge: there is no database root.plnat" in done.err), done.err


@pytest.fixture
def run(tmp_path):
    """Runs the command, checks its exit status, and returns its output."""

    def run(edge, centre, flags, status, **environment):
        return Command(tmp_path, pipe_line(edge.nodes, centre.nodes, flags), **environment).ends_with(status)

    return run


@pytest.mark.process
@pytest.mark.long
class TestOnNodes:
    def test_the_exit_status_says_whether_the_sides_are_equal(self, edge, centre, run):
        assert "at the centre: there is no database root.ulm" in run(edge, centre, "--verify", 2)
        assert "sent 2 points in " in run(edge, centre, "--once", 0)
        centre.put("press.bar", [7])
        assert "the centre has all 2 points of the edge" in run(edge, centre, "--verify", 0)
        assert "root.plant.press: 1 point only at the centre" in run(edge, centre, "--verify --deletes", 1)
        centre.put("pump.rpm", [7], "fast")
        edge.put("pump.rpm", [8])
        assert "root.plant.pump.rpm is DOUBLE, but TEXT at the centre" in run(edge, centre, "--once", 1)

    def test_verify_does_not_claim_the_points_that_it_has_skipped(self, edge, centre, run):
        edge.delete("press.bar", EIGHT, EIGHT + 1_000)
        edge.put("press.bar", [1, 2, 3])
        centre.execute(f"CREATE DATABASE {TARGET} WITH TTL=3600000ms")
        run(edge, centre, "--once", 0)
        assert [
            "skipped 3 points of the edge: older than the TTL of the centre",
            "the centre has the 0 compared points of the edge",
        ] == run(edge, centre, "--verify", 0).splitlines()[-2:]

    def test_drop_database_names_the_pipe_that_it_ends(self, edge, centre, run):
        run(edge, centre, "--once", 0)
        edge.execute(f"DROP DATABASE {SOURCE}")
        assert "these pipes have ended with their database: ulm" in edge.warning

    @pytest.mark.parametrize("packs_well", [False, True])
    def test_a_row_that_is_too_large_is_named_and_sent_once_it_fits(self, packs_well, edge, run, tmp_path):
        edge.put("log.text", [1_000], "a" * 3_000_000 if packs_well else Random(1).randbytes(1_500_000).hex())
        words = "a row of 3,000,000 bytes for root.ulm.log.text at 1970-01-01T00:00:01+00:00 cannot be sent"
        with site(tmp_path / "centre", TARGET, frame_max_mb=1, append_max_bytes=1 << 19) as centre:
            with sending(tmp_path, pipe_line(edge.nodes, centre.nodes, "--every 200ms")) as sender:
                wait_for(lambda: words in str(edge.rows("SHOW PIPES")), "the pipe names the row")
                edge.put("press.bar", [EIGHT + 5_000])
                wait_for(lambda: ("press.bar", EIGHT + 5_000) in centre.content(), "a new point arrives")
            assert "pipe_continues" not in sender.output
            assert words in run(edge, centre, "--once", 1)
        with site(tmp_path / "larger", TARGET) as centre:
            run(edge, centre, "--once", 0)
            assert edge.content() == centre.content()

    def test_both_sides_show_a_failing_pipe_in_the_console_and_the_metrics(self, edge, centre, run):
        centre.put("press.bar", [7], "high")
        run(edge, centre, "--once", 1)
        for each in (edge, centre):
            with gateway(each.addresses) as http:
                (problem,) = http.get("/api/cluster").json["cluster"]["problems"]
                assert ("pipe_failing", True) == (problem["kind"], "pipe ulm leaves out series" in str(problem))
                assert 1 == metrics(http)["iotdb_problems", "warning"]

    def test_a_sender_that_is_too_old_is_refused_and_loses_nothing(self, edge, centre, run, monkeypatch):
        run(edge, centre, "--once --deletes", 0)
        before = centre.content()
        edge.delete("press.bar", EIGHT, EIGHT)
        edge.put("press.bar", [7])
        with monkeypatch.context() as old:
            old.setattr("iotdb_cluster.server.requests.clients.PROGRESS_NOTES", "no client sends this")
            assert "Upgrade iotdb-cluster on the sender's machine" in run(edge, centre, "--once --deletes", 2)
        assert before == centre.content() != edge.content()
        run(edge, centre, "--once --deletes", 0)
        assert (edge.content(), []) == (centre.content(), edge.rows("SHOW PIPE LOSSES"))

    def test_a_node_of_an_earlier_release_is_refused(self, edge, centre, run, monkeypatch):
        monkeypatch.setattr("iotdb_cluster.server.services.v2020.client.NEWEST_FORMAT", MINIMUM_FORMAT - 1)
        assert "runs an earlier release. This client needs nodes of release 0.13.0" in run(edge, centre, "--once", 1)

    def test_a_cluster_that_stores_no_notes_is_named_as_too_old(self, edge, centre, run, monkeypatch):
        monkeypatch.setattr(PipeView, "encode_notes", lambda view: None)
        said = run(edge, centre, "--once", 1)
        assert "at the edge: the cluster stores no notes for pipes. This client needs nodes of release 0.13.0" in said

    def test_a_sender_on_a_dead_link_says_so_and_stops_at_a_signal(self, edge, centre, tmp_path):
        with Link(centre.addresses[0]) as link:
            link.cut()
            line = pipe_line(edge.nodes, "{}:{}".format(*link.address), "--once")
            with Command(tmp_path, line) as sender:
                sender.wait_for("pipe_waits")
                sender.process.terminate()
                sender.ends_with(1)
        assert ["STOPPED"] == [row["State"] for row in edge.rows("SHOW PIPES")]

    def test_a_dropped_pipe_ends_its_sender(self, edge, centre, tmp_path):
        with Command(tmp_path, pipe_line(edge.nodes, centre.nodes, "--every 200ms")) as sender:
            edge.wait_until_delivered()
            edge.execute("DROP PIPE ulm")
            said = sender.ends_with(2)
        assert ("was dropped at the edge" in said, "keeps unsent points" in said) == (True, False)
        assert ([], ["STOPPED"]) == (edge.rows("SHOW JOBS"), [row["State"] for row in centre.rows("SHOW PIPES")])

    def test_another_precision_is_refused(self, edge, run, tmp_path):
        with site(tmp_path / "centre", TARGET, timestamp_precision="ns") as centre:
            said = run(edge, centre, "", 2)
            assert ([], []) == (centre.rows("SHOW DATABASES"), centre.rows("SHOW JOBS"))
        assert "the edge counts time in ms, and the centre in ns" in said
        assert "until you run DROP PIPE `ulm`" in said

    def test_nanoseconds_arrive_and_verify_names_them(self, run, tmp_path):
        with (
            site(tmp_path / "edge", SOURCE, timestamp_precision="ns") as edge,
            site(tmp_path / "centre", TARGET, timestamp_precision="ns") as centre,
        ):
            edge.put("press.bar", [first := EIGHT * 1_000_000 + 1, first + 1])
            run(edge, centre, "--once --deletes", 0)
            edge.delete("press.bar", first, first)
            assert "at 2026-03-01T08:00:00.000000001+00:00" in run(edge, centre, "--verify --deletes", 1)
            run(edge, centre, "--once --deletes", 0)
            assert {("press.bar", first + 1): 1.5} == centre.content()

    def test_the_centre_has_the_same_tables_in_standard_sql(self, edge, centre, run):
        lines = (
            'air,hall=north,site=ulm temp=20.5,fan=true,note="a b",count=3i 1000\n'
            "air,hall=south,site=ulm temp=21 2000\n"
            "air,site=b.c temp=22 3000\n"
            "power\\ use watts=1e3 4000\n"
        )
        with gateway(edge.addresses) as http:
            assert 204 == http.post("/write", lines.encode(), db="plant", precision="ms").status
        run(edge, centre, "--once", 0)

        def tables(side, schema):
            with InternalSession(side.addresses, dialect="current") as session, closing(Engine(session)) as engine:
                found = {}
                for name in engine.tables(schema).keys() - {"all_devices", "all_series"}:  # These have whole paths.
                    result = engine.execute(parse(f'SELECT * FROM {schema}."{name}" ORDER BY time'))
                    rows = [row for batch in result for row in batch.to_pylist()]
                    for row in rows:
                        row["device"] = row["device"].removeprefix(f"root.{schema}.")
                    found[name] = result.schema, rows
                return found

        at_edge = tables(edge, "plant")
        assert ["north", "south", None] == [row["hall"] for row in at_edge["air"][1]]
        assert at_edge == tables(centre, "ulm")

    def test_a_restored_centre_gets_its_missing_points_and_a_restored_edge_erases_none(
        self, edge, centre, run, tmp_path
    ):
        def restored(name, original):
            Command(tmp_path, f"iotdb-cluster restore backup-of-{name} --node {original.nodes}").ends_with(0)

        run(edge, centre, "--once --deletes", 0)
        for name, each in (("edge", edge), ("centre", centre)):
            each.count_by_hour()
            Command(tmp_path, f"iotdb-cluster backup backup-of-{name} --node {each.nodes}").ends_with(0)
        edge.put("press.bar", [EIGHT + 2_000])
        edge.put("pump.rpm", [EIGHT])
        run(edge, centre, "--once --deletes", 0)
        expected = edge.content()
        with site(tmp_path / "new centre", TARGET) as new_centre, site(tmp_path / "new edge", SOURCE) as new_edge:
            restored("centre", new_centre)
            run(edge, new_centre, "--once --deletes", 0)
            assert expected == new_centre.content()
            restored("edge", new_edge)
            assert "--adopt" in run(new_edge, new_centre, "--once --deletes", 2)
            new_edge.put("press.bar", [EIGHT + 3_000])
            run(new_edge, new_centre, "--once --deletes --adopt", 0)
            assert expected | {("press.bar", EIGHT + 3_000): 1.5} == new_centre.content()
            for each in (new_edge, new_centre):
                each.wait_for_counts(each.content())

    def test_long_strings_and_many_numbers_reach_a_centre_with_the_smallest_messages(self, edge, run, tmp_path):
        for low in range(0, 400, 100):
            edge.put("log.text", range(low, low + 100), "again " * 40_000)
        edge.insert_tablet(f"{SOURCE}.meter", ["n"], ["INT64"], list(range(900_000)), [list(range(900_000))])
        with site(tmp_path / "centre", TARGET, frame_max_mb=1, append_max_bytes=1 << 19) as centre:
            assert "sent 900,402 points" in run(edge, centre, "--once", 0)
            for name, expected in (("log", 400), ("meter", 900_000)):
                assert [(expected,)] == [tuple(row) for row in centre.query(f"SELECT count(*) FROM {TARGET}.{name}")]

    def test_the_link_may_fail_at_any_byte(self, edge, centre):
        """It fails once in each run of the sender, each time a little later, until a whole run passes."""
        timer = Timer(sleep=lambda seconds: None)
        with Link(centre.addresses[0]) as link:
            for turn in count():
                edge.put("press.bar", [turn, EIGHT], turn + 0.5)
                edge.delete("press.bar", turn - 1, turn - 1)
                before, cut = link.sent_bytes + link.received_bytes, 23 * turn
                link.fail_after(cut)
                with (
                    PipeClient("edge", edge.addresses, "root", "root", SOURCE, Pace(timer)) as near,
                    PipeClient("centre", [link.address], "root", "root", TARGET, Pace(timer)) as far,
                ):
                    sender = PipeSender(near, far, PipeOptions("ulm", SOURCE, "", TARGET, 1_000, True), once=True)
                    sender.run()
                    sender.end(None)
                assert (edge.content(), ()) == (centre.content(), sender.pipe.losses), cut
                if link.sent_bytes + link.received_bytes - before < cut:
                    break
        assert turn > 50

    def test_long_work_shows_its_progress(self, edge, centre, tmp_path):
        values = [[number * 7_919 % 1_009 / 3 for number in range(50_000)]]
        edge.insert_tablet(f"{SOURCE}.meter", ["v"], ["DOUBLE"], [number**2 for number in range(50_000)], values)
        with Link(centre.addresses[0]) as link:
            line = pipe_line(edge.nodes, "{}:{}".format(*link.address), "--max-kbit 8")
            with sending(tmp_path, line) as sender:
                sender.wait_for("pipe_catches_up")
            assert 0 < len(centre.content()) < 50_000
