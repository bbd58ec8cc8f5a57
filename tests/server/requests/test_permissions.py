"""Each statement that changes something has a rule about who may run it."""

from dataclasses import fields
from importlib import import_module
from pkgutil import walk_packages
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

import iotdb_cluster.sql
from iotdb_cluster.server.requests.permissions import NotPermitted, Permissions
from iotdb_cluster.sql.statements import DeleteData, Statement


def kinds_of_changes():
    modules = [import_module(each.name) for each in walk_packages(iotdb_cluster.sql.__path__, "iotdb_cluster.sql.")]
    classes = {value for module in modules for value in vars(module).values() if isinstance(value, type)}
    return {kind for kind in classes if issubclass(kind, Statement) and not kind.is_query} - {Statement}


def example_of(kind):
    """A statement with values only in the fields that permissions depend on."""
    values = dict.fromkeys(["path", "database", "pattern", "device", "target", "source"], "root.mill.press")
    values |= dict.fromkeys(["patterns", "paths", "databases"], ("root.mill",))
    values |= {"schema": SimpleNamespace(path="root.mill.press.force"), "privileges": ("READ_TIMESERIES",)}
    values |= {"points": DeleteData(("root.mill",))}
    return kind(**{field.name: values.get(field.name, MagicMock()) for field in fields(kind)})


def permissions_of(user):
    """The main account is root, and nobody has a grant."""
    node = MagicMock()
    node.context.settings.username = "root"
    node.cluster.state.accounts.places.return_value = frozenset()
    return Permissions(node, MagicMock(user=user))


def passes(user, kind):
    try:
        permissions_of(user).check(example_of(kind))
    except NotPermitted:
        return False
    return True


def test_the_main_account_passes_with_every_statement():
    assert [] == [kind for kind in kinds_of_changes() if not passes("root", kind)]


def test_a_user_without_grants_passes_only_where_nothing_is_needed_or_another_check_follows():
    assert {
        *("SetTimeZone", "SetConsistencyLevel", "NoEffect", "NotSupported"),
        *("StatementSequence", "KillQueries", "DropJob", "DropPipe", "ClearPipeLosses"),
        *("CreateContinuousQuery", "DropContinuousQuery", "TakeOverContinuousQuery", "ClearContinuousQueryLosses"),
    } == {kind.__name__ for kind in kinds_of_changes() if passes("guest", kind)}


@pytest.mark.parametrize("user", ["guest", "root"])
def test_a_statement_without_a_rule_is_refused(user):
    class Forgotten(Statement):
        pass

    with pytest.raises(NotPermitted, match="no rule says who may run Forgotten"):
        permissions_of(user).check(Forgotten())
