"""Tables of InfluxDB, SQL databases and historians: no guess mixes their sensors silently."""

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.apps.import_export.importer.importer import open_import
from iotdb_cluster.apps.import_export.importer.layout import ImportOptions
from iotdb_cluster.apps.import_export.importer.loader import load
from iotdb_cluster.apps.import_export.importer.sources import containers, csv_table
from iotdb_cluster.errors import ValueRefused
from tests.apps.import_export.rig import PREFIX, SAMPLES, Store, imported

T = 1_700_000_000
NS = T * 10**9


def lines(*rows):
    return "".join((row if isinstance(row, str) else ",".join(map(str, row))) + "\n" for row in rows)


def annotated(kind, value, field, **tags):
    return lines(
        f"#datatype,string,long,dateTime:RFC3339,{kind},string,string{',string' * len(tags)}",
        f",result,table,_time,_value,_field,_measurement,{','.join(tags)}",
        f",,0,2024-03-14T10:00:00Z,{value},{field},air,{','.join(tags.values())}",
        "",
    )


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_each_table_of_an_annotated_csv_has_its_own_columns_and_types(read, monkeypatch, line_end):
    monkeypatch.setattr(containers, "CHUNK_BYTES", 50)
    text = (
        annotated("double", 20, "temp", room="hall")
        + annotated("string", "1.10", "firmware", room="hall")
        + annotated("long", 7, "n", site="ulm", well="east")
        + annotated("double", 44, "hum", room="hall")
        + annotated("double", 45, "hum", room="lab")
    )
    store = read(text.replace("\n", line_end))
    expected = {"hall.temp": 20, "hall.firmware": "1.10", "ulm.east.n": 7, "hall.hum": 44, "lab.hum": 45}
    assert {f"air.{name}": [value] for name, value in expected.items()} == store.values
    assert ("DOUBLE", "INT64") == (store.types["air.hall.temp"], store.types["air.ulm.east.n"])
    assert "20 lines: 5 stored, 0 refused, 15 skipped (5 header, 5 comment, 5 blank)" == store.result.account
    assert [("room",), ("site", "well")] == list(store.owners.values())


def test_a_value_that_lacks_its_declared_type_is_found_before_writing(read):
    with pytest.raises(ValueRefused, match="line 7, .* is not of type INT64"):
        read(annotated("double", 1, "a", room="hall") + annotated("unsignedLong", 2**63, "b", room="hall"))


def test_the_client_of_influxdb_1_writes_a_header_for_each_series(read):
    store = read(
        lines(
            *("name,time,v", f"bare,{NS},1"),
            *("name,tags,time,l,s", f'tank,"id=T 1,north",{NS},2,'),
            *("name,tags,time,l,s", f'tank,id=T2,{NS},3,"a', 'name,time,b"'),
        )
    )
    assert {"bare.v": [1], "tank.T 1,north.l": [2], "tank.T2.l": [3], "tank.T2.s": ["a\nname,time,b"]} == store.values


@pytest.mark.parametrize("later", [0, 10**9])
def test_tags_that_would_share_a_path_need_an_option(read, later):
    text = lines("name,tags,time,t", f'press,"line=a,site=",{NS},1', f'press,"line=,site=a",{NS + later},2')
    with pytest.raises(ValueRefused, match="'press,site=a' would be stored as root.p.press.a, .*'influx'.*'plain'"):
        read(text)
    assert {"press.a.t": [1], "press,site.a.t": [2]} == read(text, form="influx").values
    assert ["press.a.t"] == list(read(text, form="plain", keep_last=True).values)


def test_tags_are_checked_against_those_of_a_collector():
    file, owners = SAMPLES / "influx1_by_tag.csv", {("root.p.air", 1): ("site",)}
    with pytest.raises(ValueRefused, match="stands for other tags"):
        imported(file, store=Store(owners=owners))
    store = Store()
    with open_import({"x": file}, ImportOptions(prefix=PREFIX), "UTC", store) as job:
        store.owners = owners
        with pytest.raises(ValueRefused, match="a collector has just given root.p.air the tag keys site"):
            load(job, store)
    assert {} == store.points


def test_a_name_in_two_columns_is_not_one_device(read):
    rows = (f"{T},1,t,press,a,", f"{T + 1},2,t,press,,a")
    with pytest.raises(ValueRefused, match="names in different columns would share root.p.press.a"):
        read(lines("_time,_value,_field,_measurement,line,site", *rows))


@pytest.mark.parametrize("order", ["by time", "by id", "newest first"])
@pytest.mark.parametrize(("heading", "ids"), [("sensor_id", "1234"), ("tagid", "78"), ("oven_id", "12")])
def test_sensors_whose_times_never_collide_need_an_option(read, monkeypatch, order, heading, ids):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 150)
    rows = [(T + 60 * n + int(name), name, n) for name in ids for n in range(10)]
    text = lines(f"time,{heading},value", *(rows if order == "by id" else sorted(rows, reverse=order != "by time")))
    with pytest.raises(ValueRefused, match=f"take turns .* --device-column '{heading}'; .* --device-column ''"):
        read(text)
    assert {f"{name}.value": list(range(10)) for name in ids} == read(text, device_columns=[heading]).values
    assert {heading, "value"} == read(text, device_columns=[]).values.keys()


def test_names_that_take_turns_in_a_wide_table_are_judged_by_their_heading(read):
    rows = [(T + n, ("north", "south")[n % 2], 1.5, 2.5, 3.5, 4.5) for n in range(20)]
    with pytest.raises(ValueRefused, match="north, south in the column 'location' take turns"):
        read(lines("time,location,a,b,c,d", *rows))
    assert "pass --device-column 'wing'" in read(lines("time,wing,a,b,c,d", *rows)).notes


@pytest.mark.parametrize("length", [1, 2, 8])
@pytest.mark.parametrize("heading", ["tool_id", "Cycle ID", "PartId"])
def test_an_id_of_something_else_beside_several_values_loads_with_a_note(read, heading, length):
    store = read(lines(f"time,{heading},speed,load", *((T + n, n // length % 6, n / 2, n / 4) for n in range(96))))
    assert {heading, "speed", "load"} == store.values.keys()
    assert f"pass --device-column '{heading}'" in store.notes


@pytest.mark.parametrize(("heading", "length"), [("shift", 1), ("state", 1), ("crew", 8), ("station", 8)])
def test_a_wide_table_with_a_shift_or_a_state_loads(read, heading, length):
    store = read(lines(f"time,{heading},a,b,c,d", *((T + n, "ABC"[n // length % 3], 1, 2, 3, 4) for n in range(72))))
    assert ({heading, *"abcd"}, "") == (store.values.keys(), store.notes)


def test_files_that_interleave_in_one_series_are_a_doubt(tmp_path):
    for offset in (0, 1, 100):
        (tmp_path / str(offset)).write_text(lines("time,value", *((T + offset + 2 * n, n) for n in range(5))))
    with pytest.raises(ValueRefused, match="0 and 1 both write root.p.value.* --device-column ''"):
        imported(tmp_path / "0", tmp_path / "1")
    assert 10 == len(imported(tmp_path / "0", tmp_path / "1", device_columns=[]).times)
    assert "" == imported(tmp_path / "0", tmp_path / "100").notes


def test_the_states_of_a_historian_do_not_make_text_of_its_numbers(read):
    states = ["Pt Created", "Shutdown", "I/O Timeout", "Bad Input", "Intf Shut"]
    text = lines("time,FIC101", *((T + n, n / 2 if n % 20 else states[n // 20]) for n in range(100)))
    with pytest.raises(ValueRefused, match=" ".join(f"--null '{state}'" for state in states)):
        read(text)
    assert 95 == len(read(text, no_value=states).times)
    with pytest.raises(ValueRefused, match="--types 'x=DOUBLE' --bad-rows FILE; .* --types 'x=TEXT'"):
        read(lines("time,x", *((T + n, n / 2 if n % 20 else f"Error {n}") for n in range(600))))


def test_the_booleans_and_nulls_of_postgresql(read):
    text = lines("time,ok,note", (T, "t", r"\N"), (T + 1, r"\N", "shut"), (T + 2, "f", "t"))
    assert {"ok": [True, False], "note": ["shut", "t"]} == read(text, types={"ok": "BOOLEAN"}, no_value=[r"\N"]).values


def test_parquet_ignores_no_option_silently(tmp_path):
    file = tmp_path / "some.parquet"
    pq.write_table(pa.table({"time": [T, T + 1], "x": [-999.0, 1.5]}), file)
    store = imported(file, no_value=["-999"], separator=";")
    assert ({"x": [1.5]}, "--separator does not apply to Parquet") == (store.values, store.notes)
    with pytest.raises(ValueRefused, match="--skip-lines does not apply to Parquet"):
        imported(file, skip_lines="1")


@pytest.mark.parametrize(
    ("heading", "ids", "values"),
    [
        ("host", ["10.0.0.1", "10.0.0.2"], "temp"),
        ("sensor_id", ["1.0", "2.0"], "temp"),
        ("ValueID", "12", "temp"),
        ("PumpId", "12", "temp"),
        ("line", "12", "temp"),
        ("recorder", "ab", "temp"),
        ("Device", ["root.p.a", "root.p.b"], "temp(FLOAT)"),
    ],
)
def test_ids_take_turns_in_any_spelling(read, heading, ids, values):
    with pytest.raises(ValueRefused, match=f"'{heading}' take turns"):
        read(lines(f"time,{heading},{values}", *((T + n, ids[n % 2], n) for n in range(8))))


def test_a_tag_of_digits_in_a_pivoted_table_is_an_id(read):
    day = "2024-03-14T00:00:00Z"
    text = lines(
        f"#datatype,string,long{',dateTime:RFC3339' * 3},string,string,double",
        ",result,table,_start,_stop,_time,_measurement,oven,temp",
        *(f",_result,{oven},{day},{day},2024-03-14T10:0{n}:0{oven}Z,m,{oven},{n}" for oven in "12" for n in range(4)),
    )
    with pytest.raises(ValueRefused, match="'oven' take turns"):
        read(text)


def test_all_tables_of_influxdb_have_one_unit_of_time(read):
    unset_clock = "name,tags,time,mm", "rain,at=roof,3000000000,1"
    assert [3_000, T * 1_000] == read(lines(*unset_clock, "name,tags,time,t", f"air,at=lab,{NS},1")).times
    assert [3_000, T * 1_000] == read(lines(*unset_clock, f"rain,at=roof,{NS},1")).times
    assert [T * 1_000] == read(lines("name,tags,time,t", f"air,at=lab,{T},1")).times


def test_a_skipped_column_need_not_be_in_each_table_of_a_file(read):
    text = lines("name,tags,time,t,hum", f"air,at=lab,{NS},1,2", "name,tags,time,mm", f"rain,at=roof,{NS},3")
    assert {"air.lab.t": [1], "rain.roof.mm": [3]} == read(text, skip_columns=["hum"]).values
    with pytest.raises(ValueRefused, match="has no column 'wind'"):
        read(text, skip_columns=["wind"])


def test_only_t_and_f_together_are_booleans(read):
    text = lines("time,ok,unit,size", (T, "t", "t", "t"), (T + 1, "f ", "t", "f"), (T + 2, "", "t", "m"))
    assert {"ok": [True, False], "unit": list("ttt"), "size": list("tfm")} == read(text).values
    assert ["t", "f "] == read(text, store=Store({"ok": "TEXT"})).values["ok"]


def test_a_blank_among_strings_can_be_a_gap(read):
    text = lines("time,x,event", (T, 1, " "), (T + 1, 1, "Logged"))
    assert ["Logged"] == read(text, no_value=[" "]).values["event"]


def test_a_prefix_that_whole_paths_ignore_gets_a_note(read):
    note = "--prefix does not apply to whole paths, so the points of root.pump.d keep that path"
    assert note == read(lines("time,root.pump.d.x", (T, 1))).notes
    assert note == read(lines("time,Device,x", (T, "root.pump.d", 1)), device_columns=["Device"]).notes
    assert "" == read(lines("time,root.p.d.x,y", (T, 1, 2))).notes


def test_an_unset_clock_in_the_first_row_does_not_choose_the_unit_of_an_export(read):
    text = lines("Time,root.p.d.x(FLOAT)", (10**9, 1), (T * 1_000, 2))
    with pytest.raises(ValueRefused, match="implausible time .* --time-format"):
        read(text, prefix="")
    assert [10**9, T * 1_000] == read(text, prefix="", time_format="ms").times
