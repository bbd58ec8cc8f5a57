"""What users of today's SQL may do, and what they are told about the rest."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack
from itertools import count

import pytest

from tests.nodes.current_client import IDL, CurrentSession, current_session
from tests.nodes.recorded_sql import answer_of
from tests.nodes.rig import one_node

DATA = (
    "INSERT INTO root.mill.a(time, s) VALUES (1, 1)",
    "INSERT INTO root.mill.b(time, s) VALUES (1, 2)",
    "CREATE USER other 'password'",
    "CREATE ROLE miller",
    "GRANT READ_DATA ON root.mill.b.** TO ROLE miller WITH GRANT OPTION",
)
LACKING = "refused 803: No permissions for this operation, please add privilege"

NewUser = Callable[..., CurrentSession]


@pytest.fixture(scope="module")
def new_user(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NewUser]:
    """A function that opens the session of a new user with some privileges and roles."""
    numbers = count()
    with ExitStack() as stack:
        node = stack.enter_context(one_node(tmp_path_factory.mktemp("mill")))
        root = stack.enter_context(current_session(node, zoneId="UTC"))

        def user(*granted: str, roles: tuple[str, ...] = ()) -> CurrentSession:
            name = f"user{next(numbers)}"
            grants = [*[f"{each} TO USER {name}" for each in granted], *[f"ROLE {role} TO {name}" for role in roles]]
            for statement in (f"CREATE USER {name} 'password'", *[f"GRANT {each}" for each in grants]):
                assert ["ok"] == answer_of(root, statement)
            return stack.enter_context(current_session(node, username=name, password="password"))

        for statement in DATA:
            assert ["ok"] == answer_of(root, statement)
        yield user


def test_a_select_finds_what_the_user_may_read(new_user: NewUser) -> None:
    assert ['["Time"]'] == answer_of(new_user(), "SELECT s FROM root.mill.*")
    reader = new_user("READ_DATA ON root.mill.a.**")
    assert ['["Time", "root.mill.a.s DOUBLE"]', "[1, 1.0]"] == answer_of(reader, "SELECT s FROM root.mill.*")
    assert [] == reader.rows("SELECT s FROM root.mill.a WHERE root.mill.b.s = 2")


def test_who_may_write_may_read(new_user: NewUser) -> None:
    assert [[1, 1.0]] == new_user("WRITE_DATA ON root.mill.a.s").rows("SELECT s FROM root.mill.*")


@pytest.mark.parametrize(
    ("statement", "privilege"),
    [
        ("CREATE TIMESERIES root.mill.`a b`.t INT32", "WRITE_SCHEMA on [root.mill.`a b`.t]"),
        ("CREATE DATABASE root.other", "MANAGE_DATABASE on [root.other]"),
        ("CREATE USER more 'password'", "MANAGE_USER on [root]"),
        ("GRANT ROLE miller TO other", "MANAGE_ROLE on [root]"),
    ],
)
def test_a_refusal_names_the_missing_privilege(new_user: NewUser, statement: str, privilege: str) -> None:
    assert [f"{LACKING} {privilege}"] == answer_of(new_user("WRITE_DATA ON root.mill.a.s"), statement)


def test_a_refused_write_also_names_the_grant_for_a_collector(new_user: NewUser) -> None:
    (answer,) = answer_of(
        new_user("WRITE_DATA ON root.mill.a.s"), "INSERT INTO root.mill.a(time, s, t) VALUES (1, 1, 1)"
    )
    assert answer.startswith(f"{LACKING} WRITE_DATA on [root.mill.a.t]. To allow only writing, run GRANT USER ")
    assert answer.endswith(" PRIVILEGES INSERT_TIMESERIES ON root.mill.a.t")


def test_an_encoded_tablet_is_decoded_only_for_a_user_who_may_write_some_of_it(new_user: NewUser) -> None:
    names = {"sessionId": 0, "prefixPath": "root.mill.a", "measurements": ["s", "t"], "types": [4, 4]}
    encoded = {"size": 9, "timestamps": b"cut", "values": b"off", "isCompressed": True, "encodingTypes": [4, 8, 8]}
    request = IDL.TSInsertTabletReq(**names, **encoded)
    assert 803 == new_user("WRITE_DATA ON root.mill.b.**").client.insertTablet(request).code
    assert "is damaged" in new_user("WRITE_DATA ON root.mill.a.s").client.insertTablet(request).message


def test_a_refusal_shows_a_few_paths_only(new_user: NewUser) -> None:
    names = ", ".join([f"s{number}" for number in range(1000)])
    (answer,) = answer_of(new_user(), f"INSERT INTO root.mill.a(time, {names}) VALUES (1{', 1' * 1000})")
    assert answer.startswith(f"{LACKING} WRITE_DATA on [root.mill.a.s0, ")
    assert ", root.mill.a.s19, ...]. " in answer


@pytest.mark.parametrize("granted", [("READ_DATA ON root.**",), ("MANAGE_USER, MANAGE_ROLE ON root.**",)])
def test_only_the_grant_option_lets_a_user_grant(new_user: NewUser, granted: tuple[str, ...]) -> None:
    (answer,) = answer_of(new_user(*granted), "GRANT READ_DATA ON root.mill.b.** TO USER other")
    assert answer.startswith(LACKING)


def test_the_grant_option_of_a_role_holds_below_its_path(new_user: NewUser) -> None:
    miller = new_user(roles=("miller",))
    assert ["ok"] == answer_of(miller, "GRANT READ_DATA ON root.mill.b.s TO USER other")
    assert ["ok"] == answer_of(miller, "REVOKE READ_DATA ON root.mill.b.** FROM USER other")
    for privilege, path in (("READ_DATA", "root.mill.**"), ("READ_DATA, WRITE_DATA", "root.mill.b.s")):
        (answer,) = answer_of(miller, f"GRANT {privilege} ON {path} TO USER other")
        assert answer.startswith(LACKING)


def test_a_role_with_the_name_of_the_main_account_lists_only_its_own_privileges(new_user: NewUser) -> None:
    manager = new_user("MANAGE_ROLE ON root.**")
    assert ["ok"] == answer_of(manager, "CREATE ROLE `root`")
    assert [] == answer_of(manager, "LIST PRIVILEGES OF ROLE `root`")[1:]


def test_users_may_list_the_privileges_of_their_roles(new_user: NewUser) -> None:
    statement = "LIST PRIVILEGES OF ROLE miller"
    assert [f"{LACKING} MANAGE_ROLE on [root]"] == answer_of(new_user(), statement)
    assert ['["miller", "root.mill.b.**", "READ_DATA", true]'] == answer_of(new_user(roles=("miller",)), statement)[1:]
