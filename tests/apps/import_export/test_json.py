"""Rows inside JSON objects, and the limits that keep a small file from filling the memory."""

import json

import pytest

from iotdb_cluster.apps.import_export.importer import survey
from iotdb_cluster.apps.import_export.importer.sources import json_rows
from iotdb_cluster.errors import RequestError
from tests.apps.import_export.rig import Store, steps

A, B = "2024-03-14 10:00", "2024-03-14 10:10"
ROWS = [{"time": A, "x": 1}, {"time": B, "x": 2}]


def test_an_object_around_the_table_is_left_out_with_a_note(read):
    store = read(json.dumps({"created": "2025-01-01", "errors": [], "data": {"unit": "V", "rows": ROWS}}))
    assert (steps(A, 2), {"x": [1, 2]}) == (store.times, store.values)
    assert "the rows are the objects in 'data.rows'; left out around them: created, errors, data_unit" in store.notes


@pytest.mark.parametrize("is_wrapped", [False, True])
def test_each_row_gets_the_values_of_the_objects_around_it(read, is_wrapped):
    sensors = [{"id": "idle", "rows": []}, {"id": "a", "rows": ROWS}, {"id": "b", "rows": ROWS}]
    text = json.dumps({"sensors": sensors} if is_wrapped else sensors)
    assert {"a.x": [1, 2], "b.x": [1, 2]} == read(text, device_columns=["id"]).values


def test_the_time_may_stand_around_the_list_and_equal_keys_stay_apart(read):
    text = json.dumps({"time": A, "id": 7, "probes": [{"id": "a", "x": 1}, {"id": "b", "x": 2}]})
    assert {"a.id": [7], "a.x": [1], "b.id": [7], "b.x": [2]} == read(text, device_columns=["probes_id"]).values


def test_a_list_that_is_not_there_is_named(read):
    with pytest.raises(RequestError, match="--member: some.csv has no list of objects 'other'"):
        read(json.dumps({"rows": ROWS}), member="other")


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (json.dumps({"k" * 200_000: dict.fromkeys(range(9_000), 1)}), "has more than 1,000 characters"),
        (json.dumps(dict.fromkeys(range(10_001), 1)), "has more than 10,000 keys"),
        ("[" * 900 + "]" * 900, "more than 50 lists and objects inside each other"),
        ("[" * 100_000, "more than 50 lists and objects inside each other"),
        ('{"a":' * 60 + "1" + "}" * 60, "more than 50 lists and objects inside each other"),
        ('[{"a":' * 60 + "1" + "}]" * 60, "more than 50 lists and objects inside each other"),
    ],
    ids=["long key", "many keys", "lists", "open lists", "objects", "lists of rows"],
)
def test_json_beyond_a_limit_is_refused_with_that_limit(read, value, message):
    with pytest.raises(RequestError, match=f"some.csv: .*{message}"):
        read(f'{{"time": "{A}", "x": {value}}}')


def test_only_a_single_object_is_limited_in_its_values(read, monkeypatch):
    monkeypatch.setattr(json_rows, "CHUNK_BYTES", 100)
    monkeypatch.setattr(json_rows, "VALUES_MAX", 50)
    rows = [{"time": at, "x": 1} for at in steps(A, 40)]
    assert steps(A, 40) == read(json.dumps(rows)).times
    with pytest.raises(RequestError, match="is not a JSON object of at most 16 MB and 50 values"):
        read(json.dumps({"rows": rows}))


def sparse_lines(rows, keys, **more):
    """JSON Lines in which each row has one of the keys."""
    return [{"time": 1_700_000_000_000 + n, f"k{n % keys}": n + 0.5, **more} for n in range(rows)]


@pytest.mark.parametrize("batch_values", [70, 100_000])
def test_sparse_keys_keep_their_rows_types_and_devices(read, monkeypatch, tmp_path, batch_values):
    monkeypatch.setattr(json_rows, "BATCH_VALUES", batch_values)
    rows = [row | {"tag": "ab"[n % 7 % 2]} for n, row in enumerate(sparse_lines(600, 150))]
    rows[5]["note"], rows[9]["time"], rows[200]["k50"], rows[300]["note"] = "hi", "never", "high", "\ud800"
    options = {"device_columns": ["tag"], "types": {"k50": "DOUBLE"}, "bad_rows": tmp_path / "bad.csv"}
    store = read("\n".join(map(json.dumps, [*rows, rows[1] | {"k1": 7}])), keep_last=True, **options)
    expected = {}
    for row in [*(row for n, row in enumerate(rows) if n not in (9, 200, 300)), rows[1] | {"k1": 7}]:
        for key in row.keys() - {"time", "tag"}:
            expected.setdefault(f"{row['tag']}.{key}", {})[row["time"]] = row[key]
    assert (expected, [10, 201, 301]) == (store.points, [number for number, _ in store.bad])
    assert "a later row overwrites 1 row" in store.notes


def test_the_cells_that_are_handled_follow_the_number_of_values(read, monkeypatch):
    sizes = []
    kinds_of, insert_table = survey.kinds_of, Store.insert_table
    monkeypatch.setattr(survey, "kinds_of", lambda cells, *more: sizes.append(len(cells)) or kinds_of(cells, *more))

    def counting(store, table, **names):
        sizes.append(table.num_rows * table.num_columns)
        return insert_table(store, table, **names)

    monkeypatch.setattr(Store, "insert_table", counting)
    assert 2_000 == read("\n".join(map(json.dumps, sparse_lines(2_000, 1_000)))).result.points
    assert sum(sizes) < 110 * 2_000


@pytest.mark.parametrize("above", ["// exported 2024-03-15\n", "```json\n", "# plant\n# hall\n"])
@pytest.mark.parametrize("text", ["\n".join(map(json.dumps, ROWS)), json.dumps(ROWS), json.dumps(ROWS, indent=2)])
def test_lines_above_json_are_named_with_the_option_that_skips_them(read, above, text):
    count = above.count("\n")
    with pytest.raises(RequestError, match=f"JSON begins in line {count + 1}.* pass --skip-lines {count}$"):
        read(above + text)
    assert {"x": [1, 2]} == read(above + text, skip_lines=str(count)).values


def test_json_above_a_table_is_a_preamble(read):
    assert {"x": [1]} == read(f'# settings\n{{"rate": 5}}\ntime,x\n{A},1\n').values


def test_a_syntax_error_is_named_with_its_own_line(read):
    with pytest.raises(RequestError, match=r"line 2: is not a JSON object: .*\(line 4: Expecting ',' delimiter\)"):
        read(f'[\n{{\n"time": "{A}"\n"x": 1\n}}]')


def test_a_column_of_json_below_commented_headings_is_csv(read):
    assert {"state": ['{"a": 1}']} == read(f'# state;time\n{{"a": 1}};{A}\n').values
