"""After a REVOKE, the access is gone, or the answer names the grant that keeps it."""

from datetime import UTC

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from iotdb_cluster.cluster.metagroup.accounts import Account, AccountRefused, Accounts
from iotdb_cluster.cluster.metagroup.privileges import ALL_PRIVILEGES, GRANT_OPTIONS, PRIVILEGES, rights_of
from iotdb_cluster.server.requests.statements.revocation import Revocation
from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.types.paths import is_prefix

PLACES = ("root", "root.a", "root.a.b", "root.a.b.s", "root.ab")
SERIES = ("root.a.b.s", "root.a.b.t", "root.a.c.s", "root.ab.d.s", "root.z.d.s")

ALLOWED_BY = {
    "READ_TIMESERIES": {"READ_TIMESERIES", "READ_DATA", "WRITE_DATA"},
    "INSERT_TIMESERIES": {"INSERT_TIMESERIES", "WRITE_DATA"},
    "DELETE_POINTS": {"DELETE_TIMESERIES", "WRITE_DATA", "WRITE_SCHEMA"},
    "CREATE_TIMESERIES": {"CREATE_TIMESERIES", "WRITE_SCHEMA"},
    "DELETE_TIMESERIES": {"DELETE_TIMESERIES", "WRITE_SCHEMA"},
    "SET_TTL": {"SET_STORAGE_GROUP", "MANAGE_DATABASE", "WRITE_SCHEMA"},
    "SET_STORAGE_GROUP": {"SET_STORAGE_GROUP", "MANAGE_DATABASE"},
    "READ_SCHEMA": {
        *("READ_SCHEMA", "INSERT_TIMESERIES", "CREATE_TIMESERIES", "DELETE_TIMESERIES", "SET_STORAGE_GROUP"),
        *("READ_TIMESERIES", "READ_DATA", "WRITE_DATA", "WRITE_SCHEMA", "MANAGE_DATABASE"),
    },
    **{right: {right, "MANAGE_USER"} for right in ("CREATE_USER", "DELETE_USER", "MODIFY_PASSWORD", "LIST_USER")},
    **{right: {right, "MANAGE_ROLE"} for right in ("CREATE_ROLE", "DELETE_ROLE", "LIST_ROLE")},
    **{right: {right, "MANAGE_ROLE"} for right in ("GRANT_USER_ROLE", "REVOKE_USER_ROLE")},
    **{right: {right} for right in PRIVILEGES if right.endswith("_PRIVILEGE")},
    **{right: {right} for right in ("USE_CQ", "USE_PIPE", "MAINTAIN", *GRANT_OPTIONS.values())},
}
"""For each right that a check asks for, the privileges besides ALL that allow it."""

MEANT = {
    "READ_DATA ON {} FROM USER anna": ["READ_TIMESERIES"],
    "READ ON {} FROM USER anna": ["READ_TIMESERIES", "READ_SCHEMA"],
    "WRITE_DATA ON {} FROM USER anna": ["INSERT_TIMESERIES", "DELETE_POINTS"],
    "WRITE ON {} FROM USER anna": ["INSERT_TIMESERIES", "DELETE_POINTS", "DELETE_TIMESERIES", "SET_TTL"],
    "ALL ON {} FROM USER anna": list(ALLOWED_BY),
    "USER anna PRIVILEGES READ_TIMESERIES ON {}": ["READ_TIMESERIES"],
    "USER anna PRIVILEGES INSERT_TIMESERIES, DELETE_TIMESERIES ON {}": ["INSERT_TIMESERIES", "DELETE_TIMESERIES"],
    "USER anna PRIVILEGES ALL ON {}": list(ALLOWED_BY),
}
"""What an administrator wants to take away with each form of REVOKE."""

paths = st.builds(str.__add__, st.sampled_from(PLACES), st.sampled_from(["", ".**"]))
privileges = st.sampled_from(sorted({"ALL", "GRANT_READ_DATA", *ALLOWED_BY["READ_SCHEMA"]}))


def accounts_with(own, of_role=()):
    anna = Account("anna", grants=tuple(sorted(own)), roles=("staff",))
    return Accounts((anna,), (Account("staff", grants=tuple(sorted(of_role))),))


def revoked(accounts, text, *, may_revoke_any=True):
    """The accounts afterwards, and the warning or the refusal."""
    statement = parse(f"REVOKE {text}", CURRENT, zone=UTC, now=0)
    (statement,) = getattr(statement, "statements", [statement])
    revocation = Revocation(statement, accounts.users[0], accounts, may_revoke_any=may_revoke_any, hides_names=True)
    try:
        after = accounts.after(revocation.change())
    except AccountRefused as refusal:
        return accounts, refusal.message
    return after, revocation.warning(after)


@pytest.mark.parametrize("right", ALLOWED_BY)
def test_each_right_comes_with_exactly_these_privileges(right):
    assert {"ALL", *ALLOWED_BY[right]} == {each for each in ALL_PRIVILEGES if right in rights_of(each)}


@settings(max_examples=200, deadline=None)
@given(
    own=st.sets(st.tuples(paths, privileges), max_size=6),
    of_role=st.sets(st.tuples(paths, privileges), max_size=1),
    form=st.sampled_from(sorted(MEANT)),
    path=paths,
)
def test_the_access_is_gone_or_the_answer_names_what_keeps_it(own, of_role, form, path):
    before = accounts_with(own, of_role)
    after, answer = revoked(before, form.format(path))
    place = path.removesuffix(".**")
    for holder, suffix in ((after.users[0], ""), (after.roles[0], " of the role staff")):
        for granted, privilege in holder.grants:
            keeps_right = any(privilege in {"ALL", *ALLOWED_BY[right]} for right in MEANT[form])
            covered = [series for series in SERIES if is_prefix(granted.removesuffix(".**"), series)]
            if keeps_right and any(is_prefix(place, series) for series in covered):
                assert f"{privilege} on {granted}{suffix}" in answer
    # Nothing else changes.
    assert before.roles == after.roles
    assert {grant for grant in own if not is_prefix(place, grant[0])} <= set(after.users[0].grants) <= own


@pytest.mark.parametrize(
    ("own", "text"),
    [
        ([("root.site", "INSERT_TIMESERIES"), ("root.site.**", "READ_DATA")], "ALL ON root.** FROM USER anna"),
        ([("root.site", "ALL"), ("root", "BACKUP")], "ALL ON root.** FROM USER anna"),
        ([("root.site", "INSERT_TIMESERIES")], "WRITE_DATA ON root.site.** FROM USER anna"),
        ([("root.site", "READ_DATA"), ("root.site.chiller", "READ_DATA")], "READ ON root.site FROM USER anna"),
        (
            [("root.a.**", "READ_DATA"), ("root.a.**", "GRANT_READ_DATA")],
            "USER anna PRIVILEGES READ_TIMESERIES ON root.a",
        ),
        ([("root.site.**", "WRITE_DATA")], "USER anna PRIVILEGES ALL ON root.site"),
        ([("root.site.*", "INSERT_TIMESERIES")], "USER anna PRIVILEGES INSERT_TIMESERIES ON root.site.*"),
        ([("root.a.b", "READ_DATA"), ("root.a", "READ_DATA")], "READ_DATA ON root.a, root.a.b FROM USER anna"),
    ],
)
def test_matching_grants_end_however_they_are_spelled(own, text):
    assert (accounts_with([]), "") == revoked(accounts_with(own), text)


def test_a_grant_with_other_rights_stays():
    before = accounts_with([("root.a", "READ_DATA"), ("root.a", "WRITE_DATA")])
    assert (accounts_with([("root.a", "READ_DATA")]), "") == revoked(before, "WRITE ON root.a FROM USER anna")
    warning = "anna keeps access to root.a through WRITE_DATA on root.a"
    assert (accounts_with([("root.a", "WRITE_DATA")]), warning) == revoked(before, "READ ON root.a FROM USER anna")


def test_grant_options_end_only_the_privileges_that_they_are_for():
    before = accounts_with([("root.a", "READ_DATA"), ("root.a", "SET_STORAGE_GROUP")])
    after, warning = revoked(before, "ALL ON root.a FROM USER anna", may_revoke_any=False)
    assert accounts_with([("root.a", "SET_STORAGE_GROUP")]) == after
    assert "anna keeps access to root.a through SET_STORAGE_GROUP on root.a" == warning
