"""The process does not start with a DuckDB whose statements it cannot check."""

import pytest

from iotdb_cluster.apps.standard_sql.engine import relations
from iotdb_cluster.apps.standard_sql.engine.self_test import prove_check_of_statements
from iotdb_cluster.errors import StartRefused


@pytest.mark.parametrize("kind", ["BASE_TABLE", "TABLE_FUNCTION", "FUNCTION", "SHOW_REF"])
def test_a_release_that_renames_a_kind_of_node_is_noticed(monkeypatch, kind):
    prove_check_of_statements()
    renamed = relations._SERIALIZE.replace("SELECT ", "SELECT replace(") + f", '\"{kind}\"', '\"RENAMED\"')"
    monkeypatch.setattr(relations, "_SERIALIZE", renamed)
    with pytest.raises(StartRefused, match="constraints.txt"):
        prove_check_of_statements()
