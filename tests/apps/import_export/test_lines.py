"""Files of line protocol pass the same checks as tables, and keep the rules of InfluxDB where those differ."""

import random

import pytest

from iotdb_cluster.apps.import_export.importer.lines import line_file
from iotdb_cluster.apps.import_export.importer.lines.line_parts import LinePart
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.precision import Precision
from tests.apps.import_export.rig import Store, imported

S = 10**9
T = 1_704_067_200 * S


def text_of(*lines):
    return "".join(f"{line}\n" for line in lines)


def export(*lines, policy="autogen"):
    statements = f"CREATE DATABASE p WITH NAME {policy}", "CREATE RETENTION POLICY week ON p DURATION 7d REPLICATION 1"
    context = "# CONTEXT-DATABASE:p", f"# CONTEXT-RETENTION-POLICY:{policy}"
    return text_of("# DDL", *statements, "# DML", *context, *lines)


@pytest.mark.parametrize(("step", "unit", "kept"), [(250_000, "us", 10), (250, "ns", 1)])
def test_lines_do_not_overwrite_each_other_by_rounding(read, step, unit, kept):
    text = export(*(f"vib g={n} {T + n * step}" for n in range(40)))
    with pytest.raises(ValueRefused, match=f"{40 - kept} points would be overwritten, .* timestamp_precision: {unit}"):
        read(text)
    assert kept == len(read(text, keep_last=True).times)
    assert 40 == len(read(text, store=Store(precision=Precision(unit))).times)


def test_a_later_line_corrects_a_point_but_not_that_of_a_table(read, tmp_path):
    store = read(export(f"m,a=1,b=2 x=1,y=1 {T + 5}", f"m,b=2,a=1 x=2 {T + 5}"), keep_last=True)
    assert {"m.1.2.x": [2], "m.1.2.y": [1]} == store.values
    assert "later lines with the same timestamp change 1 point" == store.notes
    (tmp_path / "table.csv").write_text(f"time,root.p.m.1.2.y\n{T // 10**6},7\n")
    with pytest.raises(ValueRefused, match="would be overwritten"):
        imported(tmp_path / "some.csv", tmp_path / "table.csv")


def test_an_unset_clock_stays_in_1970(read):
    times = [-86_400 * S, 1_500_000_000, 3 * S, 3_600 * S, T]
    lines = [f"rain mm=0.5 {at}" for at in times]
    assert [at // 10**6 for at in times] == read(export(*lines)).times
    with pytest.raises(ValueRefused, match="implausible time 2084.* --time-format 'ns'"):
        read(text_of(*lines[1:]))
    assert 3 * 10**12 in read(text_of(*lines), time_format="auto").times


def test_other_files_may_have_any_unit(read):
    assert [T // 10**6] == read(export(f"m x=1 {T // S}")).times
    store = read(text_of(f"m x=1 {T // S}", f"m y=1 {T}"))
    assert ([T // 10**6], True) == (store.times, "in several units" in store.notes)
    with pytest.raises(ValueRefused, match="line 1: .* outside the years 1677 to 2262"):
        read(f"m x=1 {T}", time_format="s")


def test_an_export_that_ends_within_a_timestamp_is_refused(read):
    text = "# INFLUXDB EXPORT: 1677 - 2262\n" + export(f"m x=1 {T}", f"m x=2 {T + S}")
    assert [1, 2] == read(text[:-1]).values["m.x"]
    with pytest.raises(ValueRefused, match="line 9: the export ends within this line"):
        read(text[:-5])


def test_an_export_without_a_good_line_is_still_line_protocol(read):
    assert 0 == read(export()).result.points
    with pytest.raises(ValueRefused, match="line 7: .* has no fields"):
        read(export("air,room=hall"))


def test_integers_and_decimals_make_a_double_unless_that_rounds(read, monkeypatch):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 30)
    store = read(export(f"m x=20i,n=1i {T}", f"m x=20.5 {T + S}"))
    assert ({"m.x": "DOUBLE", "m.n": "INT64"}, [20, 20.5]) == (store.types, store.values["m.x"])
    large = export(f"m x={2**53 + 1}i {T}", f"m x=20.5 {T + S}")
    with pytest.raises(ValueRefused, match="would round its integers"):
        read(large)
    assert [2**53, 20.5] == read(large, types={"x": "DOUBLE"}).values["m.x"]


def test_a_value_that_does_not_fit_is_known_beforehand_and_refused_alone(read, tmp_path):
    text = text_of(f"m x=1,y=1 {T}", f"m x=1.5,y=2 {T + S}", f'm x=3,y="a\nb" {T + 2 * S}')
    store = read(text, store=Store({"m.x": "INT64"}), bad_rows=tmp_path / "bad.csv")
    assert {"m.x": [1, 3], "m.y": [1, 2]} == store.values
    assert "4 lines: 1 to store, 2 refused, 1 continuing a row" == store.layouts[0].account
    assert "SET DATA TYPE DOUBLE" in dict(store.bad)[2]
    assert f'y=""a\nb"" {T + 2 * S}' in (tmp_path / "bad.csv").read_text()


def test_types_and_skipped_columns_apply_to_fields(read):
    text = text_of(f'm a=1i,b="2.5",c=7i,d=t,hum=4,seen=5000t {T}', f"m hum=5 {T + S}")
    store = read(text, types={"a": "FLOAT", "b": "DOUBLE", "root.p.m.c": "TEXT", "d": "INT32"}, skip_columns=["hum"])
    assert {"m.a": [1], "m.b": [2.5], "m.c": ["7"], "m.d": [1], "m.seen": [5]} == store.values
    assert ["FLOAT", "DOUBLE", "TEXT", "INT32", "INT64"] == list(store.types.values())
    assert "2 lines: 1 stored, 0 refused, 1 skipped (1 by an option)" == store.result.account


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"types": {"y": "TEXT"}}, "has no column 'y'; it has x"),
        ({"skip_columns": ["room"]}, "has no field 'room'; it has x"),
        ({"no_value": ["-999"]}, "--null does not apply to line protocol"),
        ({"device_columns": ["room"]}, "--device-column does not apply"),
    ],
)
def test_no_option_is_ignored(read, options, message):
    with pytest.raises(ValueRefused, match=message):
        read(f"m,room=a x=1 {T}", **options)


def test_a_policy_is_shown_with_its_real_path_and_never_merged(read):
    text = export(f"kiln temp=800.5 {T}", policy="ten_years")
    store = read(text, prefix="")
    assert ("root.`p@ten_years`", True) == (store.layouts[0].below, "--prefix 'root.p'" in store.notes)
    assert {"kiln.temp": [800.5]} == read(text).values
    for prefix, policy in ("root.p", "week"), ("", "default"):
        with pytest.raises(ValueRefused, match="several databases or policies, which root.p would mix"):
            read(export(f"m x=1 {T}") + export(f"m x=2 {T}", policy=policy), prefix=prefix)


def test_policies_that_a_prefix_joins_from_several_files_get_a_note(tmp_path):
    for number, policy in enumerate(["raw", "hourly", "raw"]):
        (tmp_path / str(number)).write_text(export(f"m x=1 {T + number * S}", policy=policy))
    assert "root.p mixes the databases or policies p.hourly, p.raw" in imported(tmp_path / "0", tmp_path / "1").notes
    assert "" == imported(tmp_path / "0", tmp_path / "2").notes


@pytest.mark.parametrize("size", [7, 100, 10_000])
def test_strings_may_have_lines_that_look_like_anything(read, monkeypatch, size):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", size)
    string = 'Fault\ncode 10\n\n# CONTEXT-DATABASE:other\nm x=1 5\n\\"end\\\\'
    store = read(export(*(f'alarm,pipe=5" text="{string}" {T + n * S}' for n in range(3)), "", '# a x="'), prefix="")
    assert [[string.replace('\\"', '"')[:-1]] * 3] == list(store.values.values())
    expected = "26 lines: 3 stored, 0 refused, 15 continuing a row, 8 skipped (4 header, 3 comment, 1 blank)"
    assert expected == store.result.account


def test_an_export_is_parsed_once_and_needs_no_sorting(read, monkeypatch):
    parse, parsed = line_file.parse, []
    monkeypatch.setattr(line_file, "parse", lambda data, *more: parsed.append(data) or parse(data, *more))
    monkeypatch.setattr(LinePart, "points", lambda *_: pytest.fail("no time can occur twice"))
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 150)
    shards = sorted(range(1, 13), key=str)
    lines = [f"m {name}=1 {T + (10 * shard + n) * S}" for shard in shards for name in "xy" for n in range(10)]
    assert 240 == read(export(*lines)).result.points
    assert text_of(*lines).encode() == b"".join(parsed)


@pytest.mark.parametrize("seed", range(10))
def test_each_point_gets_its_last_value_and_counts_once(read, monkeypatch, seed):
    chance = random.Random(seed)
    monkeypatch.setattr(csv_table, "PIECE_BYTES", chance.choice([40, 200]))
    lines, expected = [], {}
    for value in range(60):
        tag, names, at = chance.choice("ab"), chance.sample("xyz", chance.randint(1, 3)), T + chance.randrange(40) * S
        lines.append(f"m,k={tag} {','.join(f'{name}={value}' for name in names)} {at}")
        for name in names:
            expected.setdefault(f"m.{tag}.{name}", {})[at // 10**6] = value
    assert expected == read(text_of(*lines), keep_last=True).points
