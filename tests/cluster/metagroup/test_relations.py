"""Tables without time and views in the state of the meta group."""

from dataclasses import replace

from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped
from iotdb_cluster.cluster.metagroup.entries import FormatChange
from iotdb_cluster.cluster.metagroup.relations import UPLOAD_IDLE_MS, PieceStored, relation_payload
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.protocol.payloads.relations import DropRequest, StoreRequest
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.formats import FORMAT_13, FORMAT_14
from iotdb_cluster.types.relations import PIECE_BYTES, ColumnType, Relation, RelationColumn, RelationKind
from tests.cluster.metagroup.story import Story

DONE, EXISTS, MISSING, WRONG_KIND, REFUSED, BUSY, UNSUPPORTED = 200, 300, 301, 303, 400, 702, 703
SHOP = "root.shop"
COLUMNS = (RelationColumn("id", ColumnType.BIGINT),)


class Log(Story):
    def __init__(self, format_number=FORMAT_14):
        super().__init__(1)
        assert DONE == self.enter(FormatChange(format_number, "0.14.0", frozenset({1})).payload())
        assert DONE == self.set(SHOP)

    def enter(self, payload):
        code = super().enter(payload)
        assert self.state.relations == decode_state(encode_state(self.state)).relations
        return code

    def pieces(self, token, name="machines", *, count=1, replaces=False, at_ms=0):
        """Return the entries of a table whose rows consist of its token. The last of its pieces has one byte."""
        table = Relation(SHOP, name, RelationKind.TABLE, columns=COLUMNS)
        rows = bytes([token]) * ((count - 1) * PIECE_BYTES + 1)
        requests = [
            StoreRequest(token, table, replaces, len(rows), offset, rows[offset : offset + PIECE_BYTES])
            for offset in range(0, len(rows), PIECE_BYTES)
        ]
        return [PieceStored(one, self.state.incarnation_of(SHOP), at_ms, 7 * PIECE_BYTES) for one in requests]

    def send(self, *changes):
        return [self.enter(relation_payload(change)) for change in changes]

    def tables(self):
        """Return the tokens that the rows of each table have."""
        return {one.relation.name: set(one.rows) for one in self.state.visible_relations(SHOP).stored}


def drop(token, name="machines", kind=RelationKind.TABLE):
    return DropRequest(token, SHOP, name, kind)


def test_a_cluster_of_format_13_has_no_tables():
    log = Log(FORMAT_13)
    assert ([UNSUPPORTED], {}) == (log.send(*log.pieces(1)), log.tables())


def test_only_the_last_piece_replaces_a_table_and_repeated_pieces_do_nothing():
    log = Log()
    log.send(*log.pieces(1))
    before = log.state.relations.of(SHOP)
    assert [EXISTS] == log.send(log.pieces(2, count=3)[0])
    first, second, last = log.pieces(3, count=3, replaces=True)
    assert [DONE] * 4 == log.send(first, first, second, first)
    assert before == log.state.relations.of(SHOP)
    assert [DONE] == log.send(last)
    (stored,) = log.state.relations.of(SHOP).stored
    assert (b"\3" * (2 * PIECE_BYTES + 1), log.state.applied) == (stored.rows, stored.relation.version)
    assert () == log.state.relations.uploads


def test_a_late_copy_of_a_change_does_not_undo_a_later_one():
    log = Log()
    (old,) = log.pieces(1, replaces=True)
    assert [DONE] * 3 == log.send(old, drop(2), old)
    assert {} == log.tables()
    assert [DONE] * 2 == log.send(*log.pieces(3), drop(2))
    assert {"machines": {3}} == log.tables()


def test_tables_and_views_share_their_names():
    log = Log()
    (table,) = log.pieces(1)
    view = StoreRequest(2, Relation(SHOP, "machines", RelationKind.VIEW, query="SELECT 1"), replaces=True)
    changes = table, replace(table, request=view), drop(3, kind=RelationKind.VIEW), drop(4, "Machines")
    assert [DONE, WRONG_KIND, WRONG_KIND, MISSING] == log.send(*changes)


def test_the_tables_and_uploads_of_a_dropped_database_go_and_none_comes_back():
    log = Log()
    (late,) = log.pieces(2, "late")
    log.send(*log.pieces(1), log.pieces(3, "large", count=2)[0])
    plan = Dropped(SHOP, log.state.incarnation_of(SHOP)).plan()
    assert DONE == log.enter(Payload(EntryKind.PHYSICAL_PLAN, plan))
    assert 0 == log.state.memory_bytes
    assert [REFUSED] == log.send(late)
    log.state = replace(log.state, incarnations=replace(log.state.incarnations, purges={}))
    assert (DONE, [REFUSED], {}) == (log.set(SHOP), log.send(late), log.tables())


def test_the_first_piece_is_refused_if_the_table_or_all_tables_are_too_large():
    log = Log()
    assert [REFUSED] == log.send(log.pieces(1, count=5)[0])
    assert {DONE} == set(log.send(*log.pieces(2, "a", count=4), *log.pieces(3, "b", count=4)))
    assert [REFUSED] == log.send(log.pieces(4, "c", count=2)[0])
    assert {DONE} == set(log.send(*log.pieces(5, "a", count=4, replaces=True)))
    assert {"a": {5}, "b": {3}} == log.tables()


def test_an_abandoned_upload_gives_way_to_its_repetition_at_once_and_to_others_after_a_minute():
    log = Log()
    abandoned, repeated = log.pieces(1, count=3), log.pieces(2, count=3)
    assert [DONE, DONE, REFUSED] == log.send(abandoned[0], repeated[0], abandoned[1])
    assert [BUSY] == log.send(log.pieces(3, "other", count=3, at_ms=UPLOAD_IDLE_MS - 1)[0])
    assert [DONE] == log.send(*log.pieces(4, "small"))
    assert [DONE] * 3 == log.send(*log.pieces(3, "other", count=3, at_ms=UPLOAD_IDLE_MS))
    assert ([REFUSED], {"other": {3}, "small": {4}}) == (log.send(repeated[1]), log.tables())


def test_the_pieces_of_another_table_with_the_same_token_are_not_mixed_in():
    log = Log()
    assert [DONE, REFUSED] == log.send(log.pieces(1, count=2)[0], log.pieces(1, "other", count=2)[1])
