"""When a node asks for new certificates."""

import ssl
from unittest.mock import Mock

import pytest

from iotdb_cluster.server.node import certificates
from iotdb_cluster.settings import Settings
from iotdb_cluster.tls import renewal_of

END = "Dec 31 00:00:00 2030 GMT"


@pytest.mark.parametrize(
    ("begin", "days"),
    [("Dec 31 00:00:00 2025 GMT", 183), ("Dec 31 00:00:00 2029 GMT", 73), ("Oct  2 00:00:00 2030 GMT", 30)],
)
def test_a_longer_life_has_an_earlier_warning(begin, days):
    assert ssl.cert_time_to_seconds(END) - days * 86_400 == renewal_of({"notBefore": begin, "notAfter": END})


def test_a_certificate_has_not_expired_seconds_before_its_end(monkeypatch):
    monkeypatch.setattr(certificates, "time", Mock(time=lambda: 172_800))
    own = Mock(expires_at_s=lambda: 172_805, renew_at_s=lambda: 0)
    assert [5 / 86_400, -2] == [sample.value for sample in certificates.expiry_meter(own, Settings())()]
