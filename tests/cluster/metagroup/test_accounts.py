"""Users, roles and privileges in the meta log, without their passwords."""

import pytest

from iotdb_cluster.cluster.metagroup.accounts import Account, AccountChange, AccountRefused, Accounts, Change
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.errors import UnknownVersion, UnreadableEntry
from iotdb_cluster.protocol.payloads.reader import i32, text
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.paths import is_prefix
from tests.cluster.metagroup.story import Story

SALT = bytes(range(16))

ANNA = AccountChange(Change.CREATE_USER, "anna", secret="s")
READER = AccountChange(Change.CREATE_ROLE, "reader")
MAY_READ = AccountChange(Change.GRANT_TO_ROLE, "reader", "root.a", privileges=("READ_TIMESERIES",))
HAS_ROLE = AccountChange(Change.GRANT_ROLE, "anna", "reader")


def allows(accounts, name, privilege, path):
    return any(is_prefix(place, path) for place in accounts.places(name, privilege))


def after(*changes: AccountChange) -> Accounts:
    accounts = Accounts()
    for change in changes:
        accounts = accounts.after(change)
    return accounts


def test_a_role_allows_what_it_was_granted_at_and_below_a_path() -> None:
    accounts = after(ANNA, READER, MAY_READ, HAS_ROLE)
    assert allows(accounts, "anna", "READ_TIMESERIES", "root.a")
    assert allows(accounts, "anna", "READ_TIMESERIES", "root.a.d.s")
    assert not allows(accounts, "anna", "READ_TIMESERIES", "root.ab.d.s")
    assert not allows(accounts, "anna", "READ_TIMESERIES", "root.*.d.s")
    assert not allows(accounts, "anna", "INSERT_TIMESERIES", "root.a.d")
    assert not allows(accounts, "nobody", "READ_TIMESERIES", "root.a")


def test_a_role_that_is_dropped_allows_nothing_any_more() -> None:
    accounts = after(ANNA, READER, MAY_READ, HAS_ROLE, AccountChange(Change.DROP_ROLE, "reader"), READER)
    assert not allows(accounts, "anna", "READ_TIMESERIES", "root.a")


def test_all_stands_for_every_privilege() -> None:
    accounts = after(ANNA, AccountChange(Change.GRANT_TO_USER, "anna", "root.a", privileges=("ALL",)))
    assert allows(accounts, "anna", "DELETE_TIMESERIES", "root.a.d.s")


def test_revoking_on_a_pattern_ends_all_grants_below_it_with_their_options() -> None:
    on = {"root.**": "READ_DATA", "root.a.**": "READ_DATA", "root.b": "WRITE_DATA"}
    grants = [AccountChange(Change.GRANT_TO_USER, "anna", path, privileges=(each,)) for path, each in on.items()]
    option = AccountChange(Change.GRANT_TO_USER, "anna", "root.a.**", privileges=("GRANT_READ_DATA",))
    accounts = after(ANNA, *grants, option)
    less = accounts.after(AccountChange(Change.REVOKE_FROM_USER, "anna", "root.a.**", privileges=("READ_DATA",)))
    assert (("root.**", "READ_DATA"), ("root.b", "WRITE_DATA")) == less.users[0].grants
    less = accounts.after(AccountChange(Change.REVOKE_FROM_USER, "anna", "root.**", privileges=("READ_DATA",)))
    assert (("root.b", "WRITE_DATA"),) == less.users[0].grants


@pytest.mark.parametrize(
    "change",
    [
        ANNA,
        READER,
        HAS_ROLE,
        AccountChange(Change.DROP_USER, "otto"),
        AccountChange(Change.DROP_ROLE, "writer"),
        AccountChange(Change.SET_PASSWORD, "otto", secret="s"),
        AccountChange(Change.GRANT_ROLE, "anna", "writer"),
        AccountChange(Change.REVOKE_ROLE, "anna", "writer"),
        AccountChange(Change.GRANT_TO_USER, "anna", "root", privileges=("NOPE",)),
        AccountChange(Change.REVOKE_FROM_USER, "anna", "root", privileges=("READ_TIMESERIES",)),
    ],
)
def test_a_contradictory_change_of_accounts_is_refused(change: AccountChange) -> None:
    accounts = after(ANNA, READER, MAY_READ, HAS_ROLE)
    with pytest.raises(AccountRefused):
        accounts.after(change)


def test_accounts_are_in_the_snapshot_of_the_meta_group() -> None:
    story = Story(1)
    for change in (ANNA, READER, MAY_READ, HAS_ROLE):
        entry = Entry(1, story.state.applied + 1, EntryKind.ACCOUNT, change.encode())
        story.state, outcome = story.state.apply(entry)
        assert outcome is None
    assert after(ANNA, READER, MAY_READ, HAS_ROLE) == story.state.accounts
    assert story.state == decode_state(encode_state(story.state))


def test_a_snapshot_with_what_this_version_does_not_know_is_refused() -> None:
    story = Story(1)
    more = b"\x00\x00\x00\x01x\x00\x00\x00\x00"
    with pytest.raises(UnknownVersion, match="the section 'x'"):
        decode_state(encode_state(story.state) + more)


@pytest.mark.parametrize("body", [b"", b"\x00\x00\x00\x63", ANNA.encode() + b"x"])
def test_an_entry_that_cannot_be_read_is_not_skipped(body: bytes) -> None:
    story = Story(1)
    with pytest.raises(UnreadableEntry):
        story.state.apply(Entry(1, story.state.applied + 1, EntryKind.ACCOUNT, body))


OLD_SECRET = f"scrypt${SALT.hex()}$00"
NEW_SECRET = f"scrypt$n=8192,r=8,p=10${SALT[::-1].hex()}$00"
OLD_ANNA = AccountChange(Change.CREATE_USER, "anna", secret=OLD_SECRET)


def test_a_user_keeps_the_identity_when_the_salt_changes() -> None:
    accounts = after(OLD_ANNA, AccountChange(Change.SET_PASSWORD, "anna", secret=NEW_SECRET))
    assert accounts.has_user("anna", SALT)
    assert accounts == Accounts.decode(accounts.encode())
    assert Accounts().with_missing(accounts).has_user("anna", SALT)


def test_a_later_user_of_the_same_name_has_another_identity() -> None:
    again = AccountChange(Change.CREATE_USER, "anna", secret=NEW_SECRET)
    assert not after(OLD_ANNA, AccountChange(Change.DROP_USER, "anna"), again).has_user("anna", SALT)


def test_accounts_with_old_hashes_are_stored_as_format_4_stores_them() -> None:
    other_salt = OLD_SECRET.replace(SALT.hex(), "ab")
    accounts = after(OLD_ANNA, AccountChange(Change.SET_PASSWORD, "anna", secret=other_salt))
    stored = i32(1) + text("anna") + text(other_salt) + i32(0) + i32(0) + i32(0) + text("")
    assert stored == accounts.encode()
    assert Accounts.decode(stored).has_user("anna", b"\xab")


def test_a_late_renewal_of_a_hash_does_not_bring_back_an_old_password() -> None:
    renewal = AccountChange(Change.RENEW_SECRET, "anna", other=OLD_SECRET, secret=NEW_SECRET)
    assert (Account("anna", NEW_SECRET, identity=SALT),) == after(OLD_ANNA, renewal).users
    with pytest.raises(AccountRefused, match="meanwhile"):
        after(OLD_ANNA, AccountChange(Change.SET_PASSWORD, "anna", secret=NEW_SECRET + "11"), renewal)
