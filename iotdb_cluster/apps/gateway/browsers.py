"""Recognises the requests of browsers, and tells whether a page of another site may have caused them.

Such a page can attack the gateway in two ways. It can make the browser send a request, for example for an image or a
form. Or it can point its own host name at this machine, so that the browser treats the gateway as a part of that site
(DNS rebinding). A request is affected only if its headers look like a browser's, so collectors and Grafana may use any
host name and any way to log in.
"""

import ipaddress
import re
from collections.abc import Collection, Mapping
from enum import Enum, auto
from typing import NamedTuple
from urllib.parse import urlsplit

RESPONSE_HEADERS = {
    "Cross-Origin-Resource-Policy": "same-origin",
    "X-Frame-Options": "DENY",
    "X-Content-Type-Options": "nosniff",
}
"""The security headers that `Gateway.serve` adds for a browser. The console's static files have their own.

Without them, a page could embed a response, and learn its status from the events of the HTML element.
"""

_BROWSER_ENGINE = re.compile(r"(AppleWebKit|Gecko|Trident)/")
_PRIVATE_DOMAINS = ("localhost", "local")


class Sender(Enum):
    OWN_PAGE = auto()
    OTHER_PAGE = auto()
    UNKNOWN = auto()
    """The request does not say which page sent it, as is the case for a GET over plain HTTP.

    An address that the user typed counts as unknown, too, because the site at that address may have redirected the
    browser to the gateway.
    """


class Browser(NamedTuple):
    sender: Sender
    foreign_name: str | None
    """The host name by which the browser has reached the gateway, if another site could own it, and otherwise None."""


def browser_of(method: str, headers: Mapping[str, str], own_names: Collection[str]) -> Browser | None:
    """Describe the browser that sent a request, or return None if a program sent it.

    `own_names` are the host names in the gateway's settings.
    """
    if not _is_browser(method, headers):
        return None
    # A proxy passes its own name on in X-Forwarded-Host.
    hosts = [host.strip() for header in ("host", "x-forwarded-host") for host in headers.get(header, "").split(",")]
    names = [_name_in(host) for host in hosts if host]
    foreign_name = next((name for name in names if name not in own_names and _can_be_registered(name)), None)
    return Browser(_sender_of(headers, hosts), foreign_name)


def refusal_of_other_page(headers: Mapping[str, str]) -> str:
    """Return the error message for a request that seems to come from a page of another site.

    Over plain HTTP, the console's own requests look like that if a proxy replaces `Host`, so the message then explains
    how to configure the proxy.
    """
    text = f"requests from pages of other sites are refused (Origin: {headers.get('origin')})"
    if "sec-fetch-site" in headers:
        return text
    return (
        f"{text}. If this is the console behind a proxy, the proxy must pass on the header Host with its port, and "
        f"not send '{headers.get('host')}'. For nginx, add: proxy_set_header Host $http_host;"
    )


def _is_browser(method: str, headers: Mapping[str, str]) -> bool:
    if "origin" in headers or "sec-fetch-site" in headers:
        return True
    # Browsers send Origin with all other methods. They send Sec-Fetch-Site only over HTTPS and to loopback.
    if method not in ("GET", "HEAD"):
        return False
    if _BROWSER_ENGINE.search(headers.get("user-agent", "")):
        return True
    # Firefox lets a page replace User-Agent in requests to its own name, but no page can remove these two headers.
    # Grafana's proxy passes on only the first. Node's `fetch` sends both, and Sec-Fetch-Mode, which no page can add.
    keeps_alive = "keep-alive" in headers.get("connection", "").lower()
    return "accept-language" in headers and keeps_alive and "sec-fetch-mode" not in headers


def _sender_of(headers: Mapping[str, str], hosts: Collection[str]) -> Sender:
    if (site := headers.get("sec-fetch-site")) is not None:
        return {"same-origin": Sender.OWN_PAGE, "none": Sender.UNKNOWN}.get(site, Sender.OTHER_PAGE)
    if (origin := headers.get("origin")) is None:
        return Sender.UNKNOWN
    host = origin.partition("://")[2]
    return Sender.OWN_PAGE if host and host in hosts else Sender.OTHER_PAGE


def _name_in(host: str) -> str:
    try:
        return urlsplit(f"//{host}").hostname or host
    except ValueError:
        return host


def _can_be_registered(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return "." in name and name.rpartition(".")[2] not in _PRIVATE_DOMAINS
    return False
