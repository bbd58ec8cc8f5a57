"""Wrong passwords slow an address down, and lock nobody out."""

from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.metagroup.accounts import Account, AccountChange, Accounts
from iotdb_cluster.errors import NoLeader
from iotdb_cluster.server.requests.logins import (
    FORGIVEN_AFTER_MS,
    RENEWAL_RETRY_MS,
    WAITING_MAX_COUNT,
    Logins,
    WrongLogin,
)
from iotdb_cluster.settings import Settings
from iotdb_cluster.types.helpers import passwords
from tests.nodes.clocks import HandClock

OLD_HASH = "scrypt$00$"


class Rig:
    """A node with the user anna. It counts hashes, and the time that logins wait."""

    def __init__(self):
        self.clock, self.hashes = HandClock(), 0
        self.rounds, self.proposals, self.has_majority = 0, 0, True
        self.state = SimpleNamespace()
        self.store_password("scrypt$n=8192,r=8,p=10$00$")
        context = SimpleNamespace(
            settings=Settings(password="right"),
            clock=self.clock,
            hasher=passwords.Hasher(passwords.DEFAULT_COST, bytes),
            write_deadline=lambda: None,
        )
        cluster = SimpleNamespace(state=self.state, catch_up=self.catch_up)
        self.logins = Logins(context, cluster, SimpleNamespace(one=self.propose))

    def store_password(self, head):
        self.state.accounts = Accounts((Account("anna", head + b"right".hex(), identity=b"\x00"),))

    async def propose(self, group, plan, deadline):
        self.proposals += 1
        if not self.has_majority:
            raise NoLeader("no majority")
        self.state.accounts = self.state.accounts.after(AccountChange.decode(plan[2:]))

    async def catch_up(self, deadline):
        pass

    def hash(self, password, salt, cost):
        self.hashes += 1
        self.rounds += cost.p
        return password.encode() or b"empty"

    def log_in(self, address, user, password):
        """Whether it was accepted, and after how many milliseconds."""
        login, waited_ms = self.logins.check(address, user, password), 0
        try:
            while True:
                waited_ms += login.send(None).deadline.left_ms(self.clock.now_ms())
        except (StopIteration, WrongLogin) as end:
            return isinstance(end, StopIteration), waited_ms

    def guess(self, count, user="anna"):
        return [self.log_in("guesser", user, f"guess {number}")[1] for number in range(count)]


@pytest.fixture
def rig(monkeypatch):
    rig = Rig()
    monkeypatch.setattr(passwords, "_hash", rig.hash)
    return rig


@pytest.mark.parametrize("user", ["anna", "root", "nobody", ""])
def test_guesses_cost_the_same_whether_the_user_exists_or_not(rig, user):
    assert [0, 0, 0, 0, 0, 125, 250, 500, 1_000, 1_000] == rig.guess(10, user)
    assert 10 == rig.hashes


@pytest.mark.parametrize(("user", "password"), [("root", "Right"), ("ROOT", "right"), ("anna", ""), ("", "")])
def test_names_and_passwords_are_compared_exactly(rig, user, password):
    assert (False, 0) == rig.log_in("here", user, password)


def test_other_addresses_and_other_users_do_not_wait(rig):
    rig.guess(20)
    assert (True, 0) == rig.log_in("elsewhere", "anna", "right")
    assert (False, 0) == rig.log_in("elsewhere", "anna", "wrong")
    assert (True, 0) == rig.log_in("guesser", "root", "right")


def test_the_right_guess_waits_too_or_its_speed_would_give_it_away(rig):
    rig.guess(20)
    assert [(True, 1_000), (True, 0)] == [rig.log_in("guesser", "anna", "right") for _ in range(2)]
    assert [1_000] == rig.guess(1)


def test_failures_are_forgiven_with_time(rig):
    rig.guess(1_000)
    rig.clock.advance(10 * FORGIVEN_AFTER_MS)
    assert [0] * 5 == rig.guess(5)


def test_waiting_logins_cannot_take_all_threads(rig):
    rig.guess(10)
    with ExitStack() as stack:
        for _ in range(WAITING_MAX_COUNT):
            stack.callback((login := rig.logins.check("guesser", "anna", "wrong")).close)
            login.send(None)
        assert [0] == rig.guess(1)
    assert [1_000] == rig.guess(1)


@pytest.mark.parametrize("user", ["anna", "root", "nobody"])
def test_a_guess_has_the_full_cost_also_for_an_old_hash(rig, user):
    rig.store_password(OLD_HASH)
    rig.guess(1, user)
    assert 10 == rig.rounds


@pytest.mark.parametrize(("user", "password"), [("anna", "right"), ("anna", "wrong"), ("nobody", "wrong")])
def test_a_client_that_logs_in_with_each_request_costs_one_hash(rig, user, password):
    assert {password == "right"} == {rig.log_in("here", user, password)[0] for _ in range(20)}
    assert 1 == rig.hashes


def test_a_guess_for_one_unknown_user_does_not_speed_up_that_for_another(rig):
    rig.guess(1, "nobody")
    rig.guess(1, "nobody else")
    assert 2 == rig.hashes


def test_a_login_renews_an_old_hash(rig):
    rig.store_password(OLD_HASH)
    assert [(True, 0)] * 3 == [rig.log_in("here", "anna", "right") for _ in range(3)]
    assert passwords.DEFAULT_COST == passwords.cost_of(rig.state.accounts.user("anna").secret)
    assert (1, 2) == (rig.proposals, rig.hashes)


def test_a_failed_renewal_does_not_fail_the_login_and_is_repeated_much_later(rig):
    rig.store_password(OLD_HASH)
    rig.has_majority = False
    assert [(True, 0)] * 3 == [rig.log_in("here", "anna", "right") for _ in range(3)]
    assert 1 == rig.proposals
    rig.clock.advance(RENEWAL_RETRY_MS)
    rig.log_in("here", "anna", "right")
    assert 2 == rig.proposals
