"""The suggestions for a path that matches no series."""

from contextlib import nullcontext

from iotdb_cluster.client.suggestions import NameLookup


def test_a_series_that_is_created_during_the_lookup_is_not_suggested_for_itself():
    counts = iter([0, 0, 1])

    def query(statement):
        if statement.startswith("COUNT"):
            return nullcontext([(next(counts),)])
        return nullcontext([(f"{statement.split()[-1]}.{name}",) for name in ("db", "pump", "bar")])

    assert "root.db.pump.bar matches no series." == NameLookup(query, "current").hint("root.db.pump", "bar")


def test_a_path_that_already_includes_all_levels_is_not_suggested_again():
    """The first series is created right after the first lookup."""
    counts = iter([0, 1])

    def query(statement):
        return nullcontext([(next(counts),)] if statement.startswith("COUNT") else [("root.db",)])

    assert "root.db.** matches no series." == NameLookup(query, "current").hint("root.db", "**")
