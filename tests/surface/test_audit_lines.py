"""Audit lines derive from the names of classes and fields. Programs read them, so a rename must not change them."""

from structlog.testing import capture_logs

from iotdb_cluster import Session
from tests.nodes.rig import one_node

RELEASED_DETAILS = {
    "CREATE DATABASE root.a": "SetStorageGroup(storage_group='root.a', groups=None)",
    "ALTER DATABASE root.a WITH DATA_REGION_GROUP_NUM=1": "AlterDatabase(storage_group='root.a', groups=1)",
    "SET TTL TO root.a 5000000ms": "SetTtl(storage_group='root.a', ttl_ms=5000000)",
    "UNSET TTL TO root.a": "UnsetTtl(storage_group='root.a')",
    "CREATE TIMESERIES root.a.d.v DOUBLE": None,
    "DELETE FROM root.a.d.v WHERE time >= 1 AND time <= 2": "DeleteData(patterns=('root.a.d.v',), first=1, last=2)",
    "DELETE TIMESERIES root.a.d.v": "DeleteTimeseries(patterns=('root.a.d.v',))",
    "DROP DATABASE root.a": "DeleteStorageGroups(storage_groups=('root.a',))",
    "CREATE USER reader 'first secret'": "CreateUser(user='reader')",
    "ALTER USER reader SET PASSWORD 'second secret'": "AlterUser(user='reader')",
    "CREATE ROLE readers": "CreateRole(role='readers')",
    "GRANT ROLE readers TO reader": "GrantRole(role='readers', user='reader')",
    "REVOKE ROLE readers FROM reader": "RevokeRole(role='readers', user='reader')",
    "DROP ROLE readers": "DropRole(role='readers')",
    "DROP USER reader": "DropUser(user='reader')",
}
"""Statements in the order in which they run, each with the `details` of its line. None if it has no line."""


def test_audit_lines_keep_their_released_spelling(tmp_path):
    with (
        one_node(tmp_path) as node,
        Session([node.client_address], dialect="current") as session,
        capture_logs() as logs,
    ):
        for statement in RELEASED_DETAILS:
            session.execute(statement)
    expected = [(details.partition("(")[0], details) for details in RELEASED_DETAILS.values() if details]
    assert expected == [(line["action"], line["details"]) for line in logs if line["event"] == "audit"]
