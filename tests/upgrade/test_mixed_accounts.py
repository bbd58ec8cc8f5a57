"""Passwords in a cluster of this release and of the one before, at the product's own cost of hashes."""

import pytest

from iotdb_cluster import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.node.configuration.config import HASH_ROUNDS_VARIABLE
from iotdb_cluster.types.formats import NEWEST_FORMAT, Feature
from tests.process.conftest import wait_for
from tests.upgrade.releases import PROJECT, Machine, Release, kill_all, wait_until_settled

pytestmark = [pytest.mark.process, pytest.mark.long]

THIS = Release(PROJECT, NEWEST_FORMAT)
GRANT = "GRANT BACKUP ON root.** TO USER anna"


def run(machine, statement, *login):
    with Session(machine.address, *login, dialect="current") as session:
        return list(session.execute(statement) or ())


def test_passwords_work_on_both_releases_and_are_renewed_after_the_upgrade(tmp_path, monkeypatch):
    monkeypatch.delenv(HASH_ROUNDS_VARIABLE)
    before = Release.unpacked(Feature.HASH_PARAMETERS.first_format - 1, tmp_path)
    machines = new, old = [Machine(tmp_path / name, "127.0.0.1") for name in ("new", "old")]
    try:
        new.start(THIS, machines)
        old.start(before, machines)
        wait_until_settled(machines)
        run(old, "CREATE USER anna 'first'")
        run(new, "CREATE USER bert 'first'")
        run(new, "ALTER USER anna SET PASSWORD 'second'", "anna", "first")
        for machine in machines:
            assert [("anna",)] == run(machine, "SHOW CURRENT_USER", "anna", "second")
            assert [("bert",)] == run(machine, "SHOW CURRENT_USER", "bert", "first")
        with pytest.raises(RequestError, match="finish the upgrade"):
            run(new, GRANT)
        assert "password_hash_renewed" not in new.log()

        old.stop()
        old.start(THIS, machines)
        wait_for(lambda: all(f'"format": {NEWEST_FORMAT}' in each.log() for each in machines), "the upgrade", 120)
        run(new, GRANT)
        for machine in machines:
            assert [("anna",)] == run(machine, "SHOW CURRENT_USER", "anna", "second")
        assert "password_hash_renewed" in new.log()
    finally:
        kill_all(machines)
