"""Connects to an S3 server by an address of the form `s3://[KEY:SECRET@]BUCKET/PREFIX[?OPTIONS]`."""

import os
import re
from typing import Any
from urllib.parse import parse_qsl, unquote

REQUEST_TIMEOUT_S = 120
"""How long a request may go without a byte. A server is silent while it copies a large object for a rename."""
CONNECT_TIMEOUT_S = 10
RETRY_COUNT = 12
"""How often a failed request is repeated. The pauses double from 50 ms on, so they last about 100 s in all."""

_OPTIONS = ("region", "scheme", "endpoint_override", "tls_ca_file_path")

_KEYS = re.compile(r"(?<=://)([^/]*:.*|[^/]*)@", re.DOTALL)
"""Matches the `KEY:SECRET@` of an address. A secret may have any character, even one that makes the address invalid."""

_BUSY = re.compile(r"SLOW_DOWN|THROTTLING|SERVICE_UNAVAILABLE|INTERNAL_FAILURE|HTTP status (429|5\d\d)|curlCode: 28")
"""Matches the client's messages about a server that is overloaded or slow. 28 is curl's code for a timeout."""


def connect(address: str) -> tuple[Any, str]:
    """Return an S3 client that outlasts slow requests and throttling, and the path within the object store.

    Raises `ValueError` for a wrong address, and `OSError` if no server is there.
    """
    from pyarrow import fs  # loading its S3 client takes a while

    path = unquote(without_keys(address).removeprefix("s3://"))
    bucket = path.partition("/")[0]
    if not bucket:
        raise ValueError("the address names no bucket")
    options = _options_of(address)
    if not options.keys() & {"region", "endpoint_override"}:
        options["region"] = fs.resolve_s3_region(bucket)
    # With all its retries, the client would need minutes to report a mistyped server.
    try:
        fs.S3FileSystem(**options).get_file_info(bucket)
    except OSError as error:
        if "NETWORK_CONNECTION" in str(error) and not _BUSY.search(str(error)):
            raise
    client = fs.S3FileSystem(
        **options,
        request_timeout=REQUEST_TIMEOUT_S,
        connect_timeout=CONNECT_TIMEOUT_S,
        retry_strategy=fs.AwsDefaultS3RetryStrategy(RETRY_COUNT),
    )
    return client, path


def _options_of(address: str) -> dict[str, str]:
    """Return the arguments of the S3 client that an address and the variables for the server's URL give."""
    options = dict(parse_qsl(_KEYS.sub("", address, count=1).partition("?")[2], keep_blank_values=True))
    if not options.keys() <= set(_OPTIONS):
        raise ValueError(f"only the options {', '.join(_OPTIONS)} may follow a '?'; in a prefix, write it as %3F")
    if endpoint := os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL"):
        options.setdefault("endpoint_override", endpoint)
    if keys := _KEYS.search(address):
        key, _, secret = keys[1].partition(":")
        options |= {"access_key": unquote(key), "secret_key": unquote(secret)}
    return options


def without_keys(address: str) -> str:
    """Return an address as it may be shown, without its keys and options."""
    return _KEYS.sub("", address, count=1).partition("?")[0]


def explain(error: Exception, address: str) -> str:
    """Return the message of an error of the S3 client, without the address's keys, and with a remedy."""
    if _BUSY.search(str(error)):
        remedy = "The S3 server was overloaded or did not respond, although the request was repeated; try again later"
    else:
        remedy = (
            "The bucket must exist; AWS_ENDPOINT_URL, AWS_DEFAULT_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY "
            "say how to reach it"
        )
    return f"{_hide_keys(str(error), address)}. {remedy}"


def _hide_keys(text: str, address: str) -> str:
    text, keys = text.replace(address, without_keys(address)), _KEYS.search(address)
    if keys is None:
        return text
    key, _, secret = keys[1].partition(":")
    for hidden in filter(None, (secret, unquote(secret), key, unquote(key))):
        text = text.replace(hidden, "***")
    return text
