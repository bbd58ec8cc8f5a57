"""Rows of strings share what they have in common, so that a large batch needs few objects."""

from unittest.mock import AsyncMock, Mock

from iotdb_cluster.server.requests.ingest import texts

ROWS = 50


def test_rows_with_equal_names_share_their_columns(monkeypatch):
    monkeypatch.setattr(texts, "blocks_of_typed_rows", typed := Mock(wraps=texts.blocks_of_typed_rows))
    monkeypatch.setattr(texts, "series_path", paths := Mock(wraps=texts.series_path))
    lists = ["root.sg.d"] * ROWS, range(ROWS), [["a", "b"] for _ in range(ROWS)], [["1.5", "true"]] * ROWS
    conversion = texts.blocks_of_texts(*lists, Mock(named=AsyncMock(return_value={})), is_aligned=False)
    assert [] == list(conversion.__await__())
    (rows,) = typed.call_args.args
    assert (ROWS, 1, 2) == (len(rows), len({id(row.columns) for row in rows}), paths.call_count)
