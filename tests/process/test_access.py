"""Passwords and rights on every port of real nodes, whose clients are on another machine."""

import json
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from itertools import count
from types import SimpleNamespace

import pytest

from iotdb_cluster import Session
from iotdb_cluster.errors import DefaultPasswordRefused, RequestError
from iotdb_cluster.types.status.report import Report
from tests.apps.gateway.rig import Http
from tests.nodes.current_client import DOUBLE, CurrentSession, connected, open_session
from tests.nodes.rig import stock
from tests.process.conftest import wait_for
from tests.process.machines import CLIENT_PORT, PASSWORD, play, start_all

pytestmark = pytest.mark.process

DEVICE = "root.plant.press"
SELECT = f"SELECT bar FROM {DEVICE}"
DELETE = f"DELETE FROM {DEVICE}.bar WHERE time < 0"
STANDARD_SELECT = "SELECT bar FROM plant.press"
WRITE_GRACE_S = 5
SHUT_OUTS = {
    "dropped": "DROP USER {name}",
    "revoked": "REVOKE ALL ON root.** FROM USER {name}",
    "changed": "ALTER USER {name} SET PASSWORD 'second'",
}
TIMES = count(1)


def postgres(machine, user, password):
    import psycopg  # It is not among the libraries that every test may import.

    return psycopg.connect(
        host=machine.ip, port=15432, user=user, password=password, dbname="root", autocommit=True, connect_timeout=60
    )


class Doors:
    """The ways in which a user can reach one node. Each is a function that tells whether its request has succeeded.

    Each way has a connection of its own, so that all can be tried at the same moment.
    """

    def __init__(self, machine, user, password, stack):
        self._machine, self._login, self._stack = machine, (user, password), stack
        self._http = Http(f"http://{machine.ip}:18080")
        self._headers = {"Authorization": f"Token {user}:{password}"}
        sessions = {
            "Session: write": (self._own, lambda own: own.insert_row(DEVICE, next(TIMES), ["bar"], [1.5]) or True),
            "Session: read": (self._own, lambda own: list(own.query(SELECT))),
            "Session: delete": (self._own, lambda own: own.execute(DELETE) or True),
            "6667: write": (self._current, lambda it: it.insert(DEVICE, next(TIMES), bar=(DOUBLE, 1.5)).code == 200),
            "6667: read": (self._current, lambda it: it.run(SELECT).columns),
            "6667: delete": (self._current, lambda it: it.delete(-9, -1, f"{DEVICE}.bar").code == 200),
            "PostgreSQL: read": (self._postgres, lambda it: it.execute(STANDARD_SELECT).fetchall()),
        }
        self.open_sessions = {name: partial(use, log_in()) for name, (log_in, use) in sessions.items()}
        self.logins = {
            **{f"login, {name}": lambda pair=pair: pair[1](pair[0]()) for name, pair in sessions.items()},
            "HTTP: line": lambda: 204 == self._post("/write", "press bar=1.5", db="plant").status,
            "HTTP: read": lambda: self._post("/rest/v2/query", {"sql": SELECT}).json.get("timestamps"),
            "HTTP: delete": lambda: 200 == self._post("/rest/v2/nonQuery", {"sql": DELETE}).json["code"],
            "HTTP: console": lambda: self._post("/api/sql", SELECT).json.get("columns"),
            "HTTP: standard SQL": lambda: 200 == self._post("/api/standard_sql", {"sql": STANDARD_SELECT}).status,
        }

    def _own(self):
        session = Session([(self._machine.ip, CLIENT_PORT)], *self._login, dialect="current", timeout_ms=8_000)
        self._stack.enter_context(session).open()
        return session

    def _current(self):
        client = self._stack.enter_context(connected(SimpleNamespace(client_address=(self._machine.ip, 6667))))
        open_session(client, username=self._login[0], password=self._login[1])
        return CurrentSession(client)

    def _postgres(self):
        return self._stack.enter_context(postgres(self._machine, *self._login))

    def _post(self, path, body, **parameters):
        return self._http.post(path, body, headers=self._headers, **parameters)


def succeeds(request):
    import psycopg

    with suppress(RequestError, psycopg.Error):
        return bool(request())
    return False


def those_that_succeed(requests, meanwhile=lambda: None):
    with ThreadPoolExecutor(len(requests)) as threads:
        outcomes = {name: threads.submit(succeeds, request) for name, request in requests.items()}
        meanwhile()
        return {name for name, outcome in outcomes.items() if outcome.result()}


def leads_meta_group(machine):
    with stock("ClientExtension", (machine.ip, CLIENT_PORT)) as client:
        report = Report.from_json(client.health(False).json)
    return report.groups[0].leader == report.node.identifier


def users_are_shut_out_at_a_node_that_lags(site, lag):
    machines = site.machines(3)
    # The PostgreSQL port waits for its own node until the query times out.
    site.init(machines, query_timeout_ms=8_000)
    start_all(machines)
    lagging, healthy = [machine for machine in machines if not leads_meta_group(machine)][:2]
    wait_for(lambda: lagging.execute("curl", "-sf", f"http://{lagging.ip}:18080/ping").returncode == 0, "it has HTTP")

    def wake():
        time.sleep(0.5)  # The requests wait in the sockets of the frozen node.
        os.kill(lagging.pid, signal.SIGCONT)

    with healthy.session(dialect="current") as root, ExitStack() as stack:
        root.insert_row(DEVICE, 0, ["bar"], [1.5])
        requests, staying = {}, set()
        for name in (*SHUT_OUTS, "granted"):
            root.execute(f"CREATE USER {name} 'first'")
        for name in SHUT_OUTS:
            root.execute(f"GRANT WRITE ON root.plant.** TO USER {name}")
            doors = Doors(lagging, name, "first", stack)
            requests |= {(name, way): request for way, request in (doors.open_sessions | doors.logins).items()}
            staying |= {(name, way) for way in doors.open_sessions if name == "changed"}
        assert [] == [way for way, request in requests.items() if not succeeds(request)]
        granted = Doors(lagging, "granted", "first", stack)

        if lag == "frozen":
            os.kill(lagging.pid, signal.SIGSTOP)
        else:
            lagging.filter("iif eth0 tcp dport 9003 drop")
        for name, statement in SHUT_OUTS.items():
            root.execute(statement.format(name=name))
        root.execute("GRANT WRITE ON root.plant.** TO USER granted")
        if lag == "blocked":
            # The gateway goes to another node, or tells the collector to try again.
            assert granted._post("/write", "press bar=1.5 0", db="plant").status in (204, 503)
            at_once = {way: request for way, request in requests.items() if way[1].endswith(("read", "delete"))}
            assert those_that_succeed(at_once) <= staying
        time.sleep(WRITE_GRACE_S)
        points = list(root.query(SELECT))
        closing = {way: request for way, request in requests.items() if way not in staying}
        assert set() == those_that_succeed(closing, wake if lag == "frozen" else lambda: None)
        assert points == list(root.query(SELECT))
        if lag == "blocked":
            login = f"--node {lagging.ip}:{CLIENT_PORT}"
            weak = lagging.run(f"sql {login} -e 'SET CONSISTENCY LEVEL WEAK' -e '{SELECT} LIMIT 1'")
            assert "1.5" in weak
            assert "no status" not in lagging.problems()
            console = Http(f"http://{lagging.ip}:18080")
            assert "health" in console.get("/api/cluster", headers={"Authorization": f"Token root:{PASSWORD}"}).json
            lagging.filter("")

        wait_for(lambda: succeeds(granted.open_sessions["6667: write"]), "the node has caught up")
        assert set() == those_that_succeed(closing)
        assert granted.logins.keys() == those_that_succeed(granted.logins)
        # `Session`, which the PostgreSQL port uses too, logs in again after a node could not serve it.
        kept = {way: requests[way] for way in staying if lag == "frozen" or way[1].startswith("6667")}
        assert kept.keys() == those_that_succeed(kept)


@pytest.mark.long
@pytest.mark.parametrize("lag", ["frozen", "blocked"])
def test_users_are_shut_out_on_every_port_of_a_node_that_lags(tmp_path, lag):
    play(users_are_shut_out_at_a_node_that_lags, tmp_path, lag)


def the_default_password_stays_on_its_machine(site):
    import psycopg

    (machine,) = site.machines(1)
    site.init([machine], **dict.fromkeys(("bind_address", "http_bind_address", "pg_bind_address"), "::"))
    remedy = "ALTER USER root SET PASSWORD"
    # A new cluster on all addresses refuses the default password, but an existing one may have it.
    machine.run("start -d")
    machine.run(f'''sql -e "{remedy} 'root'"''')
    machine.run("stop")
    del os.environ["IOTDB_PASSWORD"]
    assert remedy in machine.run("start -d")

    machine.run(f"sql -e 'INSERT INTO {DEVICE}(time, bar) VALUES (0, 1.5)'")
    for host in ("127.0.0.1", machine.ip, machine.ipv6):
        url = f"http://{f'[{host}]' if ':' in host else host}:18080"
        for _ in range(3):
            write = "curl", "-sSf", "--noproxy", "*", "-u", "root:root", "-d", "press bar=1.5", f"{url}/write?db=plant"
            assert 0 == machine.execute(*write).returncode
        login = f"host={host} port=15432 user=root password=root dbname=root"
        assert "1.5" in machine.execute("psql", login, "-c", STANDARD_SELECT).stdout

    http = Http(f"http://{machine.ip}:18080")
    for host in (machine.ip, machine.ipv6):
        with pytest.raises(DefaultPasswordRefused, match=remedy):
            Session([(host, CLIENT_PORT)]).open()
    with connected(SimpleNamespace(client_address=(machine.ip, 6667))) as client:
        status = open_session(client).status
        assert (801, True) == (status.code, remedy in status.message)
    with pytest.raises(psycopg.OperationalError, match=remedy):
        postgres(machine, "root", "root")
    answers = [
        http.post("/write", "press bar=1.5", db="plant"),
        http.post("/rest/v2/query", {"sql": SELECT}),
        http.post("/api/standard_sql", {"sql": STANDARD_SELECT}),
    ]
    assert [(503, True), (401, True), (401, True)] == [(it.status, remedy.encode() in it.body) for it in answers]
    assert {"is_needed": True} == http.get("/api/login", headers={}).json
    assert {"is_needed": False} == json.loads(machine.execute("curl", "-s", "http://127.0.0.1:18080/api/login").stdout)
    assert "default password" in machine.run("sql -e 'SHOW REFUSED WRITES'")

    def warnings():
        return sum(log.read_text().count("default_password") for log in machine.home.glob("data/log/*.log"))

    wait_for(lambda: warnings() == 1, "the node has logged its warning")
    machine.run(f'''sql -e "{remedy} '{PASSWORD}'"''')
    with ExitStack() as stack:
        doors = Doors(machine, "root", PASSWORD, stack)
        assert doors.logins.keys() == those_that_succeed(doors.logins)
    machine.run("stop")
    assert remedy not in machine.run("start -d")
    machine.run("stop")
    assert 1 == warnings()


@pytest.mark.long
def test_the_default_password_works_only_from_the_machine_of_the_node(tmp_path):
    play(the_default_password_stays_on_its_machine, tmp_path)
