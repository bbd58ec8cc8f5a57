"""The table that says which changes of accounts each method of the client port must see."""

from unittest.mock import Mock

from iotdb_cluster.clock import MonotonicClock
from iotdb_cluster.pending import drive
from iotdb_cluster.protocol.rpc.dispatch import Access, Method
from iotdb_cluster.server.requests.account_checks import Freshness
from iotdb_cluster.server.services import fresh_accounts
from iotdb_cluster.server.services.methods import client_service, current_client_service
from iotdb_cluster.types.dialect import ClientProtocol


def test_the_table_names_only_methods_that_need_a_session():
    services = client_service(*[Mock()] * 7), current_client_service(Mock(), ClientProtocol.V1)
    methods = [pair for service in services for pair in service.methods.items()]
    names = {name.removesuffix("V2") for name, method in methods if method.access is Access.SESSION}
    assert set() == {*fresh_accounts._FRESHNESS, *fresh_accounts._WAIT_THEMSELVES} - names


def test_a_method_that_is_not_listed_waits_for_the_latest_accounts():
    steps = []

    async def before_request(session, freshness):
        steps.append((session, freshness))

    methods = {"newMethod": Method(lambda request, session: steps.append(request), Access.SESSION)}
    (method,) = fresh_accounts.with_fresh_accounts(methods, Mock(before_request=before_request)).values()
    drive(method.handler("request", "session"), MonotonicClock())
    assert [("session", Freshness.LATEST), "request"] == steps
