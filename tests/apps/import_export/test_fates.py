"""Each line of a file is stored, refused or skipped, and no row is read with the names of another table."""

import random

import pytest

from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.errors import ValueRefused
from tests.apps.import_export.rig import SAMPLES, imported


def rows(first, end, values):
    return "".join(f"2024-03-14 {minute // 60:02}:{minute % 60:02},{values}\n" for minute in range(first, end))


def test_rows_above_a_repeated_header_are_stored(read):
    store = read(f"time,temp,hum\n{rows(0, 150, '20.5,')}time,temp,hum\n{rows(150, 1_440, '20.5,44')}")
    assert (1_440, 1_290) == (len(store.points["temp"]), len(store.points["hum"]))
    assert "1,442 lines: 1,440 stored, 0 refused, 2 skipped (2 header)" == store.result.account


@pytest.mark.parametrize("above", [1, 700])
@pytest.mark.parametrize(
    "header", ["time,hum,temp", "# time,hum,temp", "Zeit,Feuchte,Wärme", "Idő,Pára,Hő", "time;hum;temp"]
)
def test_another_header_is_never_a_bad_row(read, tmp_path, header, above):
    text = f"time,temp,hum\n{rows(0, above, '20.5,')}{header}\n{rows(700, 740, '44,20.5')}"
    advice = f"line {above + 2}: .* another header .* --skip-lines '{above + 2}-', .* --skip-lines {above + 1}"
    with pytest.raises(ValueRefused, match=advice):
        read(text, bad_rows=tmp_path / "bad.csv")
    assert {"temp": [20.5] * above} == read(text, skip_lines=f"{above + 2}-").values


@pytest.mark.parametrize("header", ["Idő,Pára", "Idő,Pára,Hő"])
def test_unknown_names_stop_a_table_of_two_columns(read, tmp_path, header):
    with pytest.raises(ValueRefused, match="line 5: .* another header"):
        read(f"time,temp\n{rows(0, 3, 20.5)}{header}\n{rows(3, 5, 44)}", bad_rows=tmp_path / "bad.csv")


def test_a_placeholder_marks_a_line_of_words_as_a_bad_row(read, tmp_path):
    text = f"time,temp\n{rows(0, 3, 20.5)}NULL,Bad\nERROR,no sensor\n{rows(3, 5, 20.5)}"
    with pytest.raises(ValueRefused, match="line 6: .* --null 'ERROR' --bad-rows FILE"):
        read(text, bad_rows=tmp_path / "bad.csv")
    assert [5, 6] == list(dict(read(text, bad_rows=tmp_path / "bad.csv", no_value=["ERROR"]).bad))


def test_a_bad_row_whose_tag_begins_with_a_hash_is_no_comment(read):
    text = "tag,time,value\nfan,1700000000,1\n# restart\n#2 pump,1700000000,1\n#2 pump,1700000001,1.5\n"
    with pytest.raises(ValueRefused, match="line 5, column 'value'"):
        read(text, types={"value": "INT32"})


def test_other_units_below_the_same_names_are_another_header(read, tmp_path):
    text = f"time,temp\n,°C\n{rows(0, 3, 20.5)}time,temp\n,°F\n{rows(3, 6, 68.9)}"
    with pytest.raises(ValueRefused, match="line 7: ',°F' .* --skip-lines '6-'"):
        read(text, bad_rows=tmp_path / "bad.csv")


def test_a_line_above_the_names_may_come_again_only_with_them(read):
    header = "time,hum,temp\ntime,temp,hum\n"
    first = header + rows(0, 2, "20.5,44")
    assert [44] * 4 == read(first + header + rows(2, 4, "20.5,44")).values["hum"]
    with pytest.raises(ValueRefused, match="line 5: .* another header"):
        read(first + "time,hum,temp\n" + rows(2, 4, "44,20.5"))


def test_rows_above_the_only_header_need_an_option(read):
    text = f"{rows(0, 2, '20.5,')}time,temp,hum\n{rows(2, 9, '20.5,44')}"
    with pytest.raises(ValueRefused, match="line 1: looks like a row, .* --names.* --skip-lines 2"):
        read(text)
    assert 9 == len(read(text, names=["time", "temp", "hum"]).times)
    assert 7 == len(read(text, skip_lines="2").times)
    assert "line 1 looks like a row" in read(text, header_line=3).notes


@pytest.mark.parametrize("size", [10, 1_000])
def test_each_kind_of_line_is_counted(read, tmp_path, monkeypatch, size):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", size)
    two_lines = rows(1, 2, '"valve\nshut"')
    text = f"Hall 1\n\ntime,note\n{rows(0, 1, 'ok')}\n,\n# restart\nHall 1\ntime,note\n{two_lines}x,5\nSum,3"
    assert (
        "13 lines: 2 stored, 1 refused, 1 continuing a row, "
        "9 skipped (2 header, 1 comment, 2 preamble, 3 blank, 1 by an option)"
    ) == read(text, bad_rows=tmp_path / "bad.csv", skip_lines="13-").result.account


@pytest.mark.parametrize("name", ["toa5.dat", "knmi.txt", "hobo.csv", "influx2_annotated.csv", "iotdb_by_time.csv"])
def test_the_counts_of_a_sample_add_up(name):
    assert len((SAMPLES / name).read_bytes().splitlines()) == sum(imported(SAMPLES / name).result.lines.values())


def random_form(chance):
    names = chance.sample(["temp", "hum", "flow"], chance.randint(1, 3))
    names.insert(chance.choice([0, 0, 0, len(names)]), "time")
    title = chance.choice(["", "", "Logger 7\n", "# restarted\n\n", "Serial,4711\n"])
    return title, names, chance.choice(",,,;"), chance.choice(["2024-03-14 1{}:{:02}", "171041{}{:02}0"])


def random_part(chance, form, number):
    """The text of a file, and its number of rows. Some of its sensors may be dead."""
    title, names, separator, time_form = form
    dead = chance.sample([name for name in names if name != "time"], chance.randrange(len(names) - 1))
    table = [names]
    for row in range(chance.choice([1, 2, 6, 40])):
        cells = {name: "" if name in dead else f"{chance.randrange(90)}.5" for name in names}
        table.append((cells | {"time": time_form.format(number, row)}).values())
    return title + "".join(separator.join(cells) + "\n" for cells in table), len(table) - 1


@pytest.mark.parametrize("seed", range(60))
def test_joined_files_give_the_points_of_their_parts_or_a_refusal(read, tmp_path, seed):
    chance = random.Random(seed)
    usual = random_form(chance)
    forms = [usual if chance.random() < 0.7 else random_form(chance) for _ in range(chance.randint(2, 3))]
    texts, counts = zip(*(random_part(chance, form, number) for number, form in enumerate(forms)), strict=True)
    try:
        joined = read("".join(texts), bad_rows=tmp_path / "bad.csv")
    except ValueRefused:
        assert any(form != forms[0] for form in forms)
        return
    refused = {line for line, _ in joined.bad}
    expected = {}
    end = 0
    for (title, *_), text, count in zip(forms, texts, counts, strict=True):
        end += text.count("\n")
        if not refused.issuperset(range(end - count + 1, end + 1)):
            for series, points in read(text.removeprefix(title)).points.items():
                expected.setdefault(series, {}).update(points)
    assert expected == joined.points
    assert end == sum(joined.result.lines.values())
