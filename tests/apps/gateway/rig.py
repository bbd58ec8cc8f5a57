"""A gateway in this process, in front of whole nodes, and a plain HTTP client."""

import base64
import json
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from typing import Any
from urllib.parse import urlencode, urlsplit

from prometheus_client.parser import text_string_to_metric_families

from iotdb_cluster.apps.gateway.process import GatewayProcess
from iotdb_cluster.apps.gateway.settings import GatewaySettings
from iotdb_cluster.client.connections.failover import Address

TIMEOUT_S = 30
ROOT = {"Authorization": "Basic " + base64.b64encode(b"root:root").decode()}


@dataclass(frozen=True)
class Answer:
    """The answer to a request."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class Http:
    """Requests to one gateway, each on a connection of its own, as root unless other headers are given."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.address: Address = (urlsplit(url).hostname or "", urlsplit(url).port or 0)

    def get(self, path: str, /, *, headers: Mapping[str, str] = ROOT, **parameters: str) -> Answer:
        return self.ask("GET", path, b"", headers, parameters)

    def post(self, path: str, body: Any = b"", *, headers: Mapping[str, str] = ROOT, **parameters: str) -> Answer:
        """Send a request. A body that is neither text nor bytes is sent as JSON."""
        if not isinstance(body, bytes | str):
            headers = {"Content-Type": "application/json", **headers}
            body = json.dumps(body)
        return self.ask("POST", path, body.encode() if isinstance(body, str) else body, headers, parameters)

    def ask(
        self, method: str, path: str, body: bytes, headers: Mapping[str, str], parameters: Mapping[str, str]
    ) -> Answer:
        """The parameter `source` is the loopback address to send from."""
        parameters = dict(parameters)
        source = (parameters.pop("source"), 0) if "source" in parameters else None
        connection = HTTPConnection(*self.address, timeout=TIMEOUT_S, source_address=source)
        try:
            connection.request(method, f"{path}?{urlencode(parameters)}" if parameters else path, body, dict(headers))
            response = connection.getresponse()
            names = {name.lower(): value for name, value in response.getheaders()}
            return Answer(response.status, names, response.read())
        finally:
            connection.close()


def metrics(http: Http) -> dict[tuple[str, ...], float]:
    """Values by name and labels; the labels in the order of their names."""
    text = http.get("/metrics", headers={}).body.decode()
    return {
        (sample.name, *sample.labels.values()): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


@contextmanager
def gateway(nodes: Sequence[Address], **settings: Any) -> Iterator[Http]:
    """A gateway on a free port that asks these client ports."""
    process = GatewayProcess(GatewaySettings(nodes=tuple(nodes), port=0, **settings))
    thread = threading.Thread(target=process.run, name="gateway")
    thread.start()
    try:
        yield Http(process.address)
    finally:
        process.stop()
        thread.join(TIMEOUT_S)
        assert not thread.is_alive()
