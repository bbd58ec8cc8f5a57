"""The stored forms of passwords, and their cost."""

import hashlib
import secrets

import pytest

from iotdb_cluster.errors import StartRefused
from iotdb_cluster.server.node.configuration.config import HASH_ROUNDS_VARIABLE, password_cost
from iotdb_cluster.types.helpers.passwords import OLD_COST, Cost, Hasher, hashed, matches_secret, salt_of

SALT = bytes(range(16))


def test_the_default_cost_is_that_of_owasp(monkeypatch):
    monkeypatch.delenv(HASH_ROUNDS_VARIABLE)
    expected = hashlib.scrypt(b"word", salt=SALT, n=2**13, r=8, p=10).hex()
    secret = Hasher(password_cost(), lambda count: SALT).new_secret("word")
    assert f"scrypt$n=8192,r=8,p=10${SALT.hex()}${expected}" == secret


@pytest.mark.parametrize("rounds", ["0", "51", "-1", "ten"])
def test_a_wrong_number_of_rounds_refuses_the_start(monkeypatch, rounds):
    monkeypatch.setenv(HASH_ROUNDS_VARIABLE, rounds)
    with pytest.raises(StartRefused, match=f"{HASH_ROUNDS_VARIABLE} = '{rounds}': must be a number from 1 to 50"):
        password_cost()


def test_a_hash_from_before_format_5_has_no_parameters_and_one_round():
    digest = hashlib.scrypt(b"word", salt=SALT, n=2**13, r=8, p=1).hex()
    assert matches_secret("word", f"scrypt${SALT.hex()}${digest}")


@pytest.mark.parametrize("cost", [None, OLD_COST, Cost(16, 2, 3)])
def test_a_password_is_known_by_its_hash_alone(cost):
    secret = hashed("wörd", SALT, cost)
    assert "wörd" not in secret
    assert matches_secret("wörd", secret)
    assert not matches_secret("Wörd", secret)
    assert not matches_secret("wörd", secret.replace("scrypt", "other"))
    assert secret != hashed("wörd", SALT[::-1], cost)


def test_each_secret_has_a_salt_of_its_own():
    hasher = Hasher(Cost(16, 1, 1), secrets.token_bytes)
    assert 3 == len({salt_of(hasher.new_secret("word")) for _ in range(3)})


@pytest.mark.parametrize(
    "parameters",
    ["n=0,r=8,p=1", "n=3,r=8,p=1", "n=8,r=0,p=1", "n=8,r=1,p=0", "n=65536,r=1,p=1", "n=536870912,r=8,p=1", "n=8"],
)
def test_a_damaged_secret_matches_nothing_and_raises_nothing(parameters):
    assert not matches_secret("word", f"scrypt${parameters}${SALT.hex()}$00")
