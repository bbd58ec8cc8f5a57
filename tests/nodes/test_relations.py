"""Tables without time and views on real nodes: names, privileges, and what leaves them alone."""

from contextlib import ExitStack
from random import Random

import pyarrow as pa
import pytest

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.types.relations import NoSuchRelation, RelationExists, RelationKind, WrongRelationKind

MACHINES = pa.table({"id": [2, 1], "model": ["press", None]})
OTHERS = pa.table({"name": ["lathe"]})
TABLE, VIEW = RelationKind.TABLE, RelationKind.VIEW
PASSWORD = "a secret"


@pytest.fixture
def root(node):
    with InternalSession([node.client_address], dialect="current") as session:
        yield session


@pytest.fixture
def shop(root, new_name):
    """The path of a database with the table `machines`."""
    database = new_name()
    root.relations.store_table(database, "machines", MACHINES)
    return database


@pytest.fixture
def new_user(node, root, new_name):
    """Returns the calls of a new user with some privileges on a path."""
    with ExitStack() as sessions:

        def new(privileges, path):
            name = "user_" + new_name().removeprefix("root.")
            root.execute(f"CREATE USER {name} '{PASSWORD}'")
            root.execute(f"GRANT {privileges} ON {path} TO USER {name}")
            return sessions.enter_context(InternalSession([node.client_address], name, PASSWORD)).relations

        yield new


def names(calls, database):
    return [relation.name for relation in calls.list(database)]


def is_allowed(action, *arguments, **options):
    try:
        action(*arguments, **options)
    except RequestError as error:
        if error.code != StatusCode.NO_PERMISSION_ERROR:
            raise
        return False
    return True


def test_each_change_shows_at_every_node_and_in_the_version_of_the_schema(trio, new_name):
    database = new_name()
    large = pa.table({"noise": [Random(row).randbytes(1_000) for row in range(1_200)]})
    with ExitStack() as stack:
        first, second, third = (stack.enter_context(InternalSession([node.client_address])) for node in trio)
        first.relations.store_table(database, "machines", MACHINES)
        versions = [third.own_schema_version(f"{database}.**")]
        assert MACHINES == third.relations.read_table(database, "machines")[1]
        second.relations.store_table(database, "machines", large, replace=True)
        versions.append(third.own_schema_version(f"{database}.**"))
        assert large == third.relations.read_table(database, "machines")[1]
        first.relations.store_view(database, "a.b", "SELECT 1")
        versions.append(third.own_schema_version(f"{database}.**"))
        assert ["SELECT 1", ""] == [relation.query for relation in third.relations.list(database)]
        second.relations.drop(database, "a.b", VIEW)
        versions.append(third.own_schema_version(f"{database}.**"))
        assert (["machines"], 4) == (names(third.relations, database), len(set(versions)))


def test_errors_have_their_classes_and_remedies(root, shop, new_name):
    calls = root.relations
    with pytest.raises(RelationExists, match="machines exists already: to exchange it, pass --replace"):
        calls.store_table(shop, "machines", OTHERS)
    with pytest.raises(RelationExists, match="every database has the table all_series"):
        calls.store_view(shop, "all_series", "SELECT 1")
    with pytest.raises(WrongRelationKind, match="is a table, not a view: DROP TABLE removes it"):
        calls.drop(shop, "machines", VIEW)
    with pytest.raises(NoSuchRelation):
        calls.read_table(shop, "products")
    with pytest.raises(RequestError, match="longer than 64.0 kB"):
        calls.store_view(shop, "long", "é" * 40_000)
    with pytest.raises(RequestError, match="is not a database: run CREATE DATABASE"):
        calls.store_view(new_name(), "report", "SELECT 1")
    with pytest.raises(RequestError, match="is not a database: run CREATE DATABASE"):
        calls.store_table(f"{new_name()}.hall", "machines", OTHERS)
    with pytest.raises(RequestError, match=f"cannot become one: {shop}.hall lies in the database {shop}"):
        calls.store_table(f"{shop}.hall", "machines", OTHERS)


@pytest.mark.parametrize("device", ["press", "press.a.ulm"])
def test_the_name_of_a_table_of_points_is_refused(root, shop, device):
    root.execute(f"INSERT INTO {shop}.{device}(time, power) VALUES (1, 1)")
    root.execute(f"INSERT INTO {shop}(time, lathe) VALUES (1, 1)")
    with pytest.raises(RelationExists, match="press is a table of points"):
        root.relations.store_table(shop, "press", OTHERS, replace=True)
    with pytest.raises(RelationExists, match="press is a table of points"):
        root.relations.store_view(shop, "press", "SELECT 1")
    root.relations.store_table(shop, "lathe", OTHERS)


def test_a_table_and_later_points_of_its_name_leave_each_other_alone(root, shop):
    root.execute(f"INSERT INTO {shop}.machines(time, power) VALUES (1, 5)")
    root.relations.store_table(shop, "machines", OTHERS, replace=True)
    root.relations.drop(shop, "machines", TABLE)
    assert [(1, 5)] == [tuple(row) for row in root.query(f"SELECT power FROM {shop}.machines")]
    root.relations.store_table(shop, "products", MACHINES)
    root.execute(f"INSERT INTO {shop}.products(time, power) VALUES (1, 5)")
    for statement in (f"DELETE FROM {shop}.**", f"SET TTL TO {shop} 1d", f"DELETE TIMESERIES {shop}.**"):
        root.execute(statement)
    assert MACHINES == root.relations.read_table(shop, "products")[1]
    root.execute(f"DROP DATABASE {shop}")
    root.execute(f"CREATE DATABASE {shop}")
    assert [] == names(root.relations, shop)


@pytest.mark.parametrize(
    ("privileges", "allowed"),
    [
        ("READ_SCHEMA", set()),
        ("READ_DATA", {"list", "read"}),
        ("WRITE_DATA", {"list", "read", "store", "replace"}),
        ("WRITE_SCHEMA", {"view", "drop"}),
    ],
)
def test_each_call_needs_its_privilege(root, shop, new_user, privileges, allowed):
    calls = new_user(privileges, f"{shop}.**")
    outcomes = {
        "list": bool(calls.list(shop)),
        "read": is_allowed(calls.read_table, shop, "machines"),
        "store": is_allowed(calls.store_table, shop, "products", OTHERS),
        "replace": is_allowed(calls.store_table, shop, "machines", OTHERS, replace=True),
        "view": is_allowed(calls.store_view, shop, "report", "SELECT 1", replace=True),
        "copy": is_allowed(calls.store_copy, *root.relations.read_encoded(shop, "machines"), replace=True),
        "drop": is_allowed(calls.drop, shop, "machines", TABLE),
    }
    assert allowed == {name for name, outcome in outcomes.items() if outcome}


def test_a_grant_on_one_table_shows_no_other(root, shop, new_user):
    root.relations.store_table(shop, "wages", OTHERS)
    calls = new_user("READ_DATA", f"{shop}.machines")
    assert ["machines"] == names(calls, shop)
    assert not is_allowed(calls.read_table, shop, "wages")
    assert not is_allowed(calls.read_table, shop, "missing")


def test_a_collector_that_may_only_add_points_cannot_replace_a_table(node, root, shop):
    name = "collector_" + shop.removeprefix("root.")
    root.execute(f"CREATE USER {name} '{PASSWORD}'")
    root.execute(f"GRANT USER {name} PRIVILEGES INSERT_TIMESERIES ON {shop}")
    with InternalSession([node.client_address], name, PASSWORD) as collector:
        assert not is_allowed(collector.relations.store_table, shop, "machines", OTHERS, replace=True)


def test_tables_count_towards_the_memory_for_series(root, shop):
    before = root.report().series.size_bytes
    root.relations.store_table(shop, "noise", pa.table({"noise": [Random(1).randbytes(100_000)]}))
    assert root.report().series.size_bytes - before > 200_000
