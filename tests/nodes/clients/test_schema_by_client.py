"""setStorageGroup and createTimeseries on the client port."""

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.schema import Compression, DataType, Encoding
from tests.nodes.rig import RPC, LoggedIn, code, logged_in, one_node, read, said


def test_a_database_may_be_made_again(session, new_name):
    name = new_name()
    assert [200, 200] == [code(session.set_storage_group(name)) for _ in range(2)]


def test_the_creation_of_a_database_is_audited(node, new_name):
    name = new_name()
    with Session([node.client_address], dialect="current") as client, capture_logs() as logs:
        client.set_storage_group(name)
        client.set_storage_group(name)
        with pytest.raises(RequestError):
            client.set_storage_group(f"{name}.inner")
    lines = [line for line in logs if line["event"] == "audit"]
    assert ["done", "done", "refused"] == [line["outcome"] for line in lines]
    details = f"SetStorageGroup(storage_group='{name}', groups=None)"
    assert ("SetStorageGroup", details, "root") == (lines[0]["action"], lines[0]["details"], lines[0]["user"])


def test_deletions_are_audited(session, database):
    path = f"{database}.d.s"
    session.create(path, DataType.INT32)
    with capture_logs() as logs:
        session.client.deleteData(RPC.TSDeleteDataReq(sessionId=session.id, paths=[path], timestamp=1))
        session.client.deleteTimeseries(session.id, [path])
        session.client.deleteStorageGroups(session.id, [database])
    actions = [line["action"] for line in logs if line["event"] == "audit"]
    assert ["DeleteData", "DeleteTimeseries", "DeleteStorageGroups"] == actions


def test_databases_do_not_nest(session, database):
    assert 303 == code(session.set_storage_group(f"{database}.inner"))
    deep = f"{database}x.a.b"
    assert 200 == code(session.set_storage_group(deep))
    assert 300 == code(session.set_storage_group(f"{database}x.a"))
    assert 300 == code(session.set_storage_group(f"{database}x"))


@pytest.mark.parametrize("path", ["root", "", "x.y", "root..a", "root.a.", ".root.a", "root.*", "root.a/b", "ROOT.a"])
def test_what_can_be_no_database_is_314(session, path):
    number, message = said(session.set_storage_group(path))
    assert 314 == number
    assert message


def test_names_of_other_scripts_are_names(node, session, new_name):
    name = f"{new_name()}é.中文"
    assert 200 == code(session.set_storage_group(name))
    assert 200 == code(session.insert(f"{name}.d", 1, größe="1"))


@pytest.mark.parametrize("data_type", list(DataType))
def test_a_series_of_each_type_is_made_once(session, database, data_type):
    path = f"{database}.d.s"
    assert 200 == code(session.create(path, data_type))
    number, message = said(session.create(path, data_type))
    assert 300 == number
    assert path in message


@pytest.mark.parametrize("encoding", list(Encoding))
@pytest.mark.parametrize("compressor", [Compression.UNCOMPRESSED, Compression.PLA])
def test_the_call_does_not_ask_whether_type_and_encoding_suit(session, database, encoding, compressor):
    assert 200 == code(session.create(f"{database}.d.s", DataType.TEXT, encoding, compressor))


@pytest.mark.parametrize(
    ("ordinals", "what"),
    [((6, 0, 0), "data type"), ((-1, 0, 0), "data type"), ((0, 8, 0), "encoding"), ((0, 0, 10), "compressor")],
)
def test_an_ordinal_without_a_meaning_is_400_and_named(session, database, ordinals, what):
    number, message = said(session.create(f"{database}.d.s", *ordinals))
    assert 400 == number
    assert what in message
    assert str(next(each for each in ordinals if each)) in message


def test_neither_above_nor_below_a_series_is_another(session, database):
    assert 200 == code(session.create(f"{database}.d.e.s"))
    assert 300 == code(session.create(f"{database}.d.e"))
    assert 300 == code(session.create(f"{database}.d"))
    assert 300 == code(session.create(f"{database}.d.e.s.x"))


def test_a_missing_database_is_made_at_level_two(session, new_name):
    name = new_name()
    assert 200 == code(session.create(f"{name}.a.b.s"))
    assert 303 == code(session.set_storage_group(f"{name}.a"))


def test_a_database_and_what_lies_above_one_is_no_series(session, database):
    assert 200 == code(session.set_storage_group(f"{database}x.a.b"))
    assert [300] * 4 == [code(session.create(path)) for path in ("root", database, f"{database}x", f"{database}x.a")]


@pytest.mark.parametrize("path", ["root.s", "", "x.y.z", "root..s", "root.a.*", "root.a.b.", "root.a.b\x00"])
def test_what_can_be_no_series_is_314(session, path):
    assert 314 == code(session.create(path))


def test_a_name_may_have_another_type_in_another_device(session, database):
    assert 200 == code(session.create(f"{database}.d1.s", DataType.INT32))
    assert 200 == code(session.create(f"{database}.d2.s", DataType.TEXT))


@pytest.fixture(scope="module")
def strict(tmp_path_factory):
    """A session of a node that creates nothing by itself."""
    with (
        one_node(tmp_path_factory.mktemp("strict"), enable_auto_create_schema=False) as node,
        logged_in(node) as session,
    ):
        assert 200 == code(session.set_storage_group("root.known"))
        assert 200 == code(session.create("root.known.d.s"))
        yield node, session


def test_without_auto_create_a_series_needs_its_database(strict):
    _, session = strict
    number, message = said(session.create("root.other.d.s"))
    assert 312 == number
    assert "root.other.d.s" in message


@pytest.mark.parametrize("dialect", ["current", "2020"])
@pytest.mark.parametrize(
    "created",
    [
        "TIMESERIES root.other.d.s WITH DATATYPE=INT32",
        "TIMESERIES root.other.d.s WITH DATATYPE=INT32 TAGS(a=b)",
        "ALIGNED TIMESERIES root.other.d(s DATE)",
    ],
)
def test_without_auto_create_no_statement_creates_the_database_of_a_series(strict, dialect, created):
    with Session([strict[0].client_address], dialect=dialect) as session:
        with pytest.raises(RequestError, match="CREATE DATABASE root.other") as refused:
            session.execute(f"CREATE {created}")
        assert 312 == refused.value.code
        assert [("root.known",)] == [row[:1] for row in session.query("SHOW DATABASES")]


def test_without_auto_create_an_unknown_series_is_301(strict):
    node, session = strict
    whole: LoggedIn = session
    batch = whole.insert_batch("root.known.d", ["t"], [DataType.INT32], 1, bytes(8), bytes(4))
    rows = whole.insert_rows(("root.known.d", 5, ["s"], ["5"]), ("root.known.d", 6, ["s", "t"], ["6", "6"]))
    answers = [
        whole.insert("root.known.d", 1, s="1", t="1"),
        whole.insert("root.known.other", 1, s="1"),
        whole.insert("root.other.d", 1, s="1"),
        batch.status,
        rows.statusList[1],
    ]
    assert [301] * 5 == [code(answer) for answer in answers]
    assert "root.known.d.t" in said(answers[0])[1]
    assert 200 == code(rows.statusList[0])
    assert [(5, 5)] == read(node, "root.known.d.s", DataType.INT32)
