"""Certificates for tests, from the product's own authority."""

from pathlib import Path

from iotdb_cluster.cli.local.authority import Authority
from iotdb_cluster.server.node.certificates import expiry_meter
from iotdb_cluster.settings import Settings


def issued(directory: Path, name: str, *hosts: str, by: str = "ours", days: float = 100) -> dict[str, str]:
    """The files of a node with these names, or of a client without any, as arguments of `Session`.

    Whoever has signed the certificate, its owner trusts our authority.
    """
    Authority(directory / by).issue(directory / name, hosts=hosts, client=name, days=days)
    kind = "node" if hosts else "client"
    own = {"cert_file": str(directory / name / f"{kind}.pem"), "key_file": str(directory / name / f"{kind}.key")}
    return {"ca_file": str(Authority(directory / "ours").ca_file), **own}


def as_settings(files: dict[str, str], mode: str = "require") -> dict[str, str]:
    names = dict(zip(("tls_ca", "tls_cert", "tls_key"), files.values(), strict=True))
    return {"client_tls": mode, "peer_tls": mode, **names}


def days_left(certificates) -> int:
    return round(expiry_meter(certificates, Settings())()[0].value)
