"""What can be a path in the 2020 dialect: names in all scripts, integers, keywords, and any name in quotes."""

import re

import pytest

from iotdb_cluster.errors import SqlError
from iotdb_cluster.sql.expressions import Time
from iotdb_cluster.sql.names import NOT_ALONE, name_text, path_text
from iotdb_cluster.sql.v2020 import RESERVED
from tests.sql.reading import read


def prefix(path: str) -> str:
    return read(f"SELECT * FROM {path}").prefixes[0]


def suffix(path: str) -> str:
    return read(f"SELECT {path} FROM root").items[0].expression.path


@pytest.mark.parametrize(
    "path",
    [
        "root",
        "root.a",
        "root.*",
        "root.a.*.b.*",
        "root._a.B_1",
        "root.12.3.d",
        "root.1.5",
        "root.温度.été.Ωμέγα.дом",
        "root.a.time",
        "root.a.explain.full.consistency",
        "root.a.`x.y`",
        "root.`10.0.0.1`.a",
    ],
)
def test_a_path_from_root(path):
    assert path == prefix(path)


@pytest.mark.parametrize(
    "path", ["s", "*", "d.s", "*.s", "1", "1.5", "1.5.2", "1.s", "12.*", "time", "`x.y`", "d.`x.y`", "été.1", "a1b2"]
)
def test_a_path_below_from(path):
    assert path == suffix(path)


@pytest.mark.parametrize(
    "written, stored",
    [
        ("`motor-current`", "motor-current"),
        ('"motor-current"', "motor-current"),
        ("'motor-current'", "motor-current"),
        ("`s1`", "s1"),
        ('d."x.y"', "d.`x.y`"),
        ("`press-1` . `a``b`", "press-1.`a``b`"),
        ("d.'select'", "d.select"),
    ],
)
def test_quoted_and_unquoted_spelling_are_one_name(written, stored):
    assert stored == suffix(written) == prefix(f"root.a.{written}").removeprefix("root.a.")
    assert f"root.a.{stored}" == read(f"DELETE TIMESERIES root.a.{written}").patterns[0]
    if "." not in written:
        assert (stored,) == read(f"INSERT INTO root.a(timestamp, {written}) VALUES(1, 1)").measurements


@pytest.mark.parametrize("keyword", sorted(RESERVED))
def test_a_keyword_is_a_node_in_any_case(keyword):
    for word in (keyword, keyword.lower(), keyword.capitalize()):
        assert f"root.{word}.a" == prefix(f"root.{word}.a")
        assert (
            f"d.{word}" == suffix(f"d.{word}") == read(f"SELECT a FROM root WHERE d.{word} > 5").where.arguments[0].path
        )
        assert word == suffix(f"`{word}`") == read(f"SELECT a FROM root WHERE `{word}` > 5").where.arguments[0].path


@pytest.mark.parametrize("keyword", sorted(RESERVED - NOT_ALONE))
def test_a_keyword_is_a_measurement_where_it_can_be_nothing_else(keyword):
    for word in (keyword, keyword.lower()):
        assert word == suffix(word) == read(f"SELECT max_value({word}) FROM root").items[0].expression.arguments[0].path
        assert word == read(f"SELECT a FROM root WHERE {word} > 5 AND {word} < 6").where.arguments[1].arguments[0].path
        assert (word, "b") == read(f"INSERT INTO root.a(timestamp, {word}, b) VALUES(1, 1, 2)").measurements


@pytest.mark.parametrize("keyword", sorted(NOT_ALONE))
def test_the_other_keywords_are_written_in_quotes(keyword):
    assert f"`{keyword}`" == name_text(keyword)
    assert f"root.{keyword}" == path_text(f"root.{keyword}")
    if keyword != "TIME":
        with pytest.raises(SqlError):
            read(f"SELECT a FROM root WHERE {keyword} > 5")


def test_root_in_quotes_is_a_measurement():
    assert "root.*" == read("SELECT a FROM root WHERE root > 5").where.arguments[0].path
    assert "root" == read("SELECT a FROM root WHERE `root` > 5").where.arguments[0].path


def test_time_in_quotes_is_a_measurement():
    assert Time() == read("SELECT a FROM root WHERE time > 5").where.arguments[0]
    assert "time" == read("SELECT a FROM root WHERE `time` > 5").where.arguments[0].path


@pytest.mark.parametrize("word", ["between", "database", "time", "sum", "last", "true", "order", "as", "case"])
def test_other_words_are_names_everywhere(word):
    text = f"SELECT {word}, {word}.{word} FROM root.{word} WHERE {word}.{word} = {word}"
    assert (word, f"{word}.{word}") == tuple(item.expression.path for item in read(text).items)
    assert (word,) == read(f"INSERT INTO root.{word}(timestamp, {word}) VALUES(1, {word})").measurements


@pytest.mark.parametrize(
    "text, column, token",
    [
        ("SELECT * FROM ROOT.a", 15, "ROOT"),
        ("SELECT * FROM Root", 15, "Root"),
        ("SELECT * FROM sg.a", 15, "sg.a"),
        ("SELECT * FROM root.a.''", 22, "''"),
        ("SELECT * FROM root.a.`b", 21, "."),
        ("SELECT `b FROM root.a", 8, "`"),
        ("SELECT * FROM root.a.1b", 22, "1b"),
        ("SELECT * FROM root.a.2e3", 22, "2e3"),
        ("SELECT * FROM root.a.1d", 22, "1d"),
        ("SELECT * FROM root.a.", 21, "."),
        ("SELECT * FROM root..a", 19, "."),
        ("SELECT * FROM root.a-b", 21, "-"),
        ("SELECT * FROM root.a.b*", 23, "*"),
        ("SELECT * FROM root.a#b", 21, "#"),
        ("SELECT root.a FROM root", 8, "root.a"),
        ("SELECT 1.5e3 FROM root", 8, "1.5e3"),
        ("SELECT 1d FROM root", 8, "1d"),
        ("SELECT \u00b7a FROM root", 8, "\u00b7a"),
        ("CREATE TIMESERIES root.a.*.b WITH DATATYPE=INT32, ENCODING=RLE", 19, "root.a.*.b"),
        ("INSERT INTO root.a.*(timestamp, s) VALUES(1, 2)", 13, "root.a.*"),
        ("INSERT INTO root.a(timestamp, *) VALUES(1, 2)", 31, "*"),
        ("INSERT INTO root.a(timestamp, s.t) VALUES(1, 2)", 31, "s.t"),
    ],
)
def test_an_invalid_path_is_refused_with_its_position(text, column, token):
    with pytest.raises(SqlError) as caught:
        read(text)
    assert (401, 1, column, token) == (
        caught.value.code,
        caught.value.line,
        caught.value.column,
        caught.value.token,
    )


@pytest.mark.parametrize(
    "text, name",
    [
        ("SELECT motor-current FROM root.m", "motor-current"),
        ("SELECT * FROM root.q.press-1.x", "press-1"),
        ("SELECT T°C FROM root.m", "T°C"),
        ("SELECT km/h FROM root.m", "km/h"),
        ("SELECT 2nd FROM root.m", "2nd"),
        ("SELECT Temperatur (°C) FROM root.m", "Temperatur (°C)"),
        ("SELECT speed (km/h) FROM root.m", "speed (km/h)"),
        ("SELECT speed (km) FROM root.m", "speed (km)"),
        ("SELECT * FROM root.m.2nd", "2nd"),
    ],
)
def test_a_name_that_needs_quotes_is_shown_in_them(text, name):
    with pytest.raises(SqlError, match=f"backticks: `{re.escape(name)}`$"):
        read(text)


def test_the_hint_for_quotes_appears_only_for_names():
    for text in ("SELECT s FROM root.a LIMIT -1", "SELECT s FROM root.a -- comment", "SELECT s FROM root.a #"):
        with pytest.raises(SqlError) as caught:
            read(text)
        assert "backticks" not in caught.value.message


def test_letters_that_only_look_like_ascii_make_no_keyword():
    assert "\u017felect" == suffix("\u017felect")
    assert "l\u0131m\u0131t" == suffix("l\u0131m\u0131t")
