"""A page of another site can neither read nor change anything through a browser. Programs are not affected."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, quote, urlsplit

import pytest
from playwright.sync_api import sync_playwright

from iotdb_cluster.apps.gateway.app import routes_of
from iotdb_cluster.apps.gateway.influx.calls import Collectors
from iotdb_cluster.apps.gateway.requests import Gateway
from iotdb_cluster.apps.gateway.settings import GatewaySettings
from iotdb_cluster.tls import Certificates, Tls
from tests.apps.gateway.console_rig import CHROMIUM, QUIET
from tests.apps.gateway.rig import ROOT, gateway
from tests.certificates import issued
from tests.nodes.rig import IP

FIREFOX = {
    "User-Agent": "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0",
    "Accept-Language": "en-US,en;q=0.5",
    "Connection": "keep-alive",
}
BROWSERS = {
    "over plain HTTP": FIREFOX,
    "behind a proxy": {**FIREFOX, "Connection": "close"},
    "with headers that its page has chosen": {**FIREFOX, "User-Agent": "curl/8.0", "Accept-Language": ""},
    "with a typed address that redirects": {**FIREFOX, "Sec-Fetch-Site": "none"},
}
PROGRAMS = {
    "influxdb-python": {"User-Agent": "python-requests/2.34.2", "Connection": "keep-alive"},
    "Grafana's proxy": {"User-Agent": "Grafana/11.3.0", "Accept-Language": "en-US,en;q=0.5"},
    "Node": {"User-Agent": "node", "Accept-Language": "*", "Connection": "keep-alive", "Sec-Fetch-Mode": "cors"},
    "PowerShell": {"User-Agent": "Mozilla/5.0 (Windows NT; Windows NT 10.0; de-DE) WindowsPowerShell/5.1.19041.1"},
}
FOREIGN = {"Host": "other.test:18080"}


def databases(http):
    return [name for (name,) in http.get("/query", q="SHOW DATABASES").json["results"][0]["series"][0]["values"]]


def test_pages_of_other_sites_cannot_write_with_the_users_password(http, database):
    for header in ({"Origin": "http://other.test"}, {"Origin": "null"}, {"Sec-Fetch-Site": "cross-site"}):
        assert 403 == http.post("/write", "m v=1", headers={**ROOT, **header}, db=database).status
    assert 204 == http.post("/write", "m v=1", headers={**ROOT, "Origin": http.url}, db=database).status


@pytest.mark.parametrize("headers", BROWSERS.values(), ids=BROWSERS)
def test_a_browser_that_names_no_sender_cannot_use_a_link_to_log_in_or_to_drop(http, database, headers):
    assert 403 == http.get("/metrics/series", headers=headers, u="root", p="root", path="root.**").status
    assert 403 == http.get("/query", headers={**headers, **ROOT}, q=f"CREATE DATABASE {database}").status
    assert database not in databases(http)
    assert 200 == http.get("/api/tree", headers={**headers, **ROOT}).status, "the console sends this"


@pytest.mark.parametrize("headers", PROGRAMS.values(), ids=PROGRAMS)
def test_programs_use_any_name_and_any_way_to_log_in(http, database, headers):
    headers = {**headers, **FOREIGN}
    assert 200 == http.get("/query", headers=headers, u="root", p="root", q=f"CREATE DATABASE {database}").status
    assert database in databases(http)
    assert 200 == http.get("/livez", headers=headers).status


def test_a_collector_may_look_like_a_browser(http, database):
    assert 204 == http.post("/write", "m v=1", headers={**FIREFOX, **FOREIGN}, db=database, u="root", p="root").status


@pytest.mark.parametrize(
    ("names", "status"),
    [
        *[({"Host": f"{name}:80"}, 403) for name in ("other.test", "other.test.", "a$b.other.test", "1.2.3.4.test")],
        ({"X-Forwarded-Host": "other.test"}, 403),
        *[({"Host": f"{name}:80"}, 204) for name in ("plant", "plant.local", "127.0.0.1", "[::1]")],
    ],
)
def test_a_page_cannot_log_in_with_the_default_password_under_its_own_name(http, database, names, status):
    """The page made its name point to this machine, so the browser takes the gateway for a part of that site."""
    answer = http.post("/write", "m v=1", headers={**ROOT, **names, "Sec-Fetch-Site": "same-origin"}, db=database)
    assert (status, status == 403) == (answer.status, b"default password" in answer.body)


def test_zero_bytes_do_not_disguise_the_default_password(http):
    headers = {**FOREIGN, "Sec-Fetch-Site": "same-origin"}
    assert 403 == http.get("/api/tree", headers=headers, u="root", p="root\0").status


@pytest.mark.parametrize("headers", BROWSERS.values(), ids=BROWSERS)
def test_no_route_tells_a_page_anything_under_its_own_name(node, http, headers):
    gateway = Gateway(GatewaySettings(nodes=(node.client_address,)))
    routes = routes_of(gateway, Collectors(gateway)).routes
    paths = [route.path for route in routes if "GET" in getattr(route, "methods", ())]
    answers = {path: http.get(path, headers={**headers, **FOREIGN, **ROOT}) for path in paths}
    constant = {"/ping", "/settings", "/api/login", "/rest/table/{call:path}"}
    assert set() == {path for path, answer in answers.items() if answer.status != 403} - constant
    assert {"is_needed": True} == answers["/api/login"].json


def test_the_name_in_the_settings_is_not_foreign(node):
    with gateway([node.client_address, ("db.plant.test", 1)]) as http:
        assert 200 == http.get("/livez", headers={**FIREFOX, "Host": "db.plant.test"}).status


# -- in a real browser


class OtherSite(BaseHTTPRequestHandler):
    """An empty page, or a redirect to the parameter `to`."""

    def do_GET(self):
        target = parse_qs(urlsplit(self.path).query).get("to")
        self.send_response(302 if target else 200)
        self.send_header(*(("Location", target[0]) if target else ("Content-Type", "text/html")))
        self.end_headers()
        self.wfile.write(b"<body></body>")

    def log_message(self, *_):
        pass


@contextmanager
def other_site() -> Iterator[str]:
    with ThreadingHTTPServer((IP, 0), OtherSite) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://other.test:{server.server_port}"
        server.shutdown()


SEND_IN_EVERY_WAY = """async (url) => {
  const embed = (tag, properties) => new Promise((done) =>
    document.body.append(Object.assign(document.createElement(tag), properties, { onload: done, onerror: done })));
  for (const referrerPolicy of ["", "no-referrer"]) {
    for (const tag of ["img", "script", "iframe"]) await embed(tag, { src: url, referrerPolicy });
    for (const method of ["GET", "HEAD", "POST"])
      for (const mode of ["cors", "no-cors"])
        await fetch(url, { method, mode, referrerPolicy, headers: { "Accept-Language": "" } }).catch(() => {});
  }
}"""
STATUS_OF = """async (url) => (await fetch(url, { headers: { Authorization: `Basic ${btoa("root:root")}` } })).status"""


@pytest.mark.process
@pytest.mark.skipif(CHROMIUM is None, reason="needs chromium on the PATH")
@pytest.mark.parametrize("scheme", ["http", pytest.param("https", marks=pytest.mark.long)])
def test_a_real_browser_with_a_page_of_another_site(node, http, database, scheme, tmp_path):
    """All names lead to loopback. The browser does not know that, and treats `plant` like an address of a network."""
    assert 204 == http.post("/write", "m v=1", db=database).status
    tls = Tls(Certificates(**issued(tmp_path, "gateway", IP))) if scheme == "https" else None
    drop = f"/query?u=root&p=root&q=DROP+DATABASE+{database}"
    with (
        gateway([node.client_address], tls=tls) as own,
        other_site() as site,
        sync_playwright() as playwright,
    ):
        arguments = [*QUIET, f"--host-resolver-rules=MAP * {IP}", "--no-proxy-server"]
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=arguments)
        page = browser.new_context(ignore_https_errors=True).new_page()
        port = own.address[1]
        for name in ("plant", IP):
            url = f"{scheme}://{name}:{port}{drop}"
            page.goto(site)
            page.evaluate(SEND_IN_EVERY_WAY, url)
            assert 403 == page.goto(f"{site}/?to={quote(url)}").status
        assert database in databases(http)

        # A script of the other site runs under its name, which by now points to the gateway.
        page.goto(f"{scheme}://other.test:{port}/icon.svg")
        paths = [drop, f"/metrics/series?path=root.{database}.**", "/api/tree", "/metrics", "/health"]
        assert [403] * len(paths) == [page.evaluate(STATUS_OF, path) for path in paths]
        assert database in databases(http)

        page.goto(f"{scheme}://plant:{port}/")
        # The databases of other tests may fill the first page of the tree.
        page.get_by_label("Find a series").fill(f"root.{database}.m.v")
        page.locator(".tree .total").get_by_text("1 series found", exact=True).wait_for()
        browser.close()
