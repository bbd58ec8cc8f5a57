"""Databases that only a data group knows, in the state of the meta group."""

from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped
from iotdb_cluster.cluster.metagroup.databases.unknown_databases import UnknownFound
from iotdb_cluster.errors import StatusCode
from iotdb_cluster.types.formats import FORMAT_5, FORMAT_6
from tests.cluster.metagroup.databases.test_incarnations import Log

LOST = Dropped("root.a.b", 12)


def with_unknown(database=LOST):
    log = Log(FORMAT_6)
    assert 200 == log.enter(UnknownFound(0, (database,)).payload())
    return log


def drop_and_purge(log, database):
    assert 200 == log.drop(database)
    log.report(database, 1, 2, 3)


def test_its_name_waits_for_a_drop_and_its_purge():
    log = with_unknown()
    assert {StatusCode.METADATA_ERROR} == set(map(log.create, ("root.a", "root.a.b", "root.a.b.c")))
    assert 200 == log.create("root.a.other")
    log.drop(LOST)
    assert 200 != log.create(LOST.database)
    log.report(LOST, 1, 2, 3)
    assert 200 == log.create(LOST.database)


def test_a_delayed_drop_never_meets_a_later_database_whichever_entry_creates_it():
    for entries_between in range(LOST.incarnation):
        log = with_unknown()
        drop_and_purge(log, LOST)
        for number in range(entries_between):
            log.create(f"root.other{number}")
        log.create(LOST.database)
        assert 200 != log.drop(LOST)
        assert LOST.database in log.state.databases
        assert len(log.state.databases) == len(set(log.state.incarnations.living.values()))


def test_a_late_report_does_not_bring_it_back():
    log = with_unknown()
    drop_and_purge(log, LOST)
    log.enter(UnknownFound(0, (LOST,)).payload())
    assert frozenset() == log.state.unknown_databases.found


def test_a_database_that_lives_or_is_being_purged_is_not_unknown():
    log = Log(FORMAT_6)
    log.create("root.a")
    log.create("root.b")
    living, dropped = log.living("root.a"), log.living("root.b")
    log.drop(dropped)
    log.enter(UnknownFound(0, (living, dropped)).payload())
    assert frozenset() == log.state.unknown_databases.found


def test_format_5_records_none():
    assert 200 != Log(FORMAT_5).enter(UnknownFound(0, (LOST,)).payload())
