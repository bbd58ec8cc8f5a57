"""The S3 client against a mock on loopback that is slow, throttles, or is not there."""

import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote

import pytest

from iotdb_cluster.apps.backup import s3
from iotdb_cluster.apps.backup.places import Bucket, scratch_disk
from iotdb_cluster.errors import CommandRefused
from tests.nodes.rig import free_ports

EMPTY_LIST = b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"
SLOW_DOWN = b"<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>"


class EmptyBucket(BaseHTTPRequestHandler):
    def do_HEAD(self):
        self.respond()

    def do_GET(self):
        time.sleep(self.server.delay_s)
        self.wfile.write(self.respond())

    def respond(self):
        self.server.requests.append((unquote(self.path), self.headers["Authorization"]))
        status, body = (503, SLOW_DOWN) if time.monotonic() < self.server.throttles_until_s else (200, EMPTY_LIST)
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        return body

    def log_message(self, *_):
        pass


@pytest.fixture
def mock(monkeypatch):
    """A server with an empty bucket. Endpoint, region and keys are explicit, so the client looks nowhere else."""
    with ThreadingHTTPServer(("127.0.0.1", 0), EmptyBucket) as server:
        server.requests, server.delay_s, server.throttles_until_s = [], 0, 0
        variables = {
            "ENDPOINT_URL": f"http://127.0.0.1:{server.server_port}",
            "DEFAULT_REGION": "eu-west-3",
            "EC2_METADATA_DISABLED": "true",
            "ACCESS_KEY_ID": "key",
            "SECRET_ACCESS_KEY": "secret",
        }
        monkeypatch.delenv("AWS_ENDPOINT_URL_S3", raising=False)
        for name, value in variables.items():
            monkeypatch.setenv(f"AWS_{name}", value)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()


def listed(address):
    with scratch_disk() as disk:
        return Bucket(address, disk).sizes("")


@pytest.mark.parametrize("prefix", ["line#2", "Halle Süd", "a%20b", "50%", "anna@lab"])
def test_a_prefix_is_kept_whole(mock, prefix):
    assert {} == listed(f"s3://vault/{prefix}")
    path, authorization = mock.requests[-1]
    assert f"prefix={unquote(prefix)}/" in path
    assert "Credential=key/" in authorization
    assert "/eu-west-3/" in authorization


def test_an_address_may_name_keys_and_a_region(mock):
    listed("s3://anna:hush%2F@vault/line?region=eu-north-1")
    _, authorization = mock.requests[-1]
    assert "Credential=anna/" in authorization
    assert "/eu-north-1/" in authorization


@pytest.mark.parametrize(("address", "cause"), [("s3://vault/what?now", "write it as %3F"), ("s3:///a", "no bucket")])
def test_a_wrong_address_is_refused_before_any_request(mock, address, cause):
    with pytest.raises(CommandRefused, match=cause):
        listed(address)
    assert [] == mock.requests


def test_a_server_that_is_not_there_is_reported_without_the_long_retries(mock, monkeypatch):
    monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{free_ports(1)[0]}")
    with pytest.raises(OSError, match="NETWORK_CONNECTION"):
        s3.connect("s3://vault/line")


def test_throttling_that_never_ends_is_not_blamed_on_the_keys(mock, monkeypatch):
    monkeypatch.setattr(s3, "RETRY_COUNT", 1)
    with scratch_disk() as disk:
        bucket = Bucket("s3://vault/line", disk)
        mock.throttles_until_s = float("inf")
        with pytest.raises(CommandRefused, match=r"overloaded.*try again later$"):
            bucket.sizes("")


@pytest.mark.long
def test_a_slow_request_is_awaited(mock):
    mock.delay_s = 6
    assert {} == listed("s3://vault/line")


@pytest.mark.long
def test_a_minute_of_throttling_is_outlasted(mock):
    mock.throttles_until_s = time.monotonic() + 62
    assert {} == listed("s3://vault/line")
