"""Parses SELECT."""

import re
from dataclasses import replace

from iotdb_cluster.sql import tree
from iotdb_cluster.sql.expressions import Call, Expression, Path, paths_in
from iotdb_cluster.sql.parser import v2020_forms
from iotdb_cluster.sql.parser.expressions import checked_depth, parse_constant, parse_expression, parse_keep
from iotdb_cluster.sql.parser.reader import Reader, raise_semantic_error
from iotdb_cluster.sql.slips import NO_SLIPS, BareTime, Slips
from iotdb_cluster.sql.times import CalendarDuration, duration_of, follows_skipped_midnight
from iotdb_cluster.sql.tokens import Token
from iotdb_cluster.sql.tree import REST, FillMethod, FillRule, GapFill, Grouping, Item, Query, SortBy, SortKey
from iotdb_cluster.types.paths import ROOT, nodes_of

_BY_VALUES = tree.VariationGroups | tree.ConditionGroups | tree.CountGroups


def query(reader: Reader) -> Query:
    """Parse the part after the word SELECT."""
    clauses = reader.starts
    is_last = _is_last(reader) and reader.begins("LAST")
    starts, items = zip(*reader.list_of(_item), strict=True)
    into = reader.list_of(_into) if reader.accept_new("INTO") else ()
    reader.expect("FROM")
    if reader.is_strict:
        v2020_forms.check_items(items, starts)
    prefixes = reader.patterns()
    where = condition(reader) if reader.begins("WHERE") else None
    grouping, levels, tags = _group_by(reader)
    having = parse_expression(reader) if reader.accept_new("HAVING") else None
    order, fill, fill_rules = _order_and_fill(reader)
    cuts, by_device = _cuts(reader), _is_by_device(reader)
    if into and (is_last or levels or tags):
        raise_semantic_error("select into: LAST, GROUP BY LEVEL and GROUP BY TAGS are not supported.")
    head = items, prefixes, where, grouping, levels, tags, having, order, fill
    found = Query(
        *head, *cuts, by_device, is_last, into, len(reader.source.text), _slips(reader, items, where, having, grouping)
    )
    if "DISABLE" in clauses:
        found = _not_aligned(found, clauses["DISABLE"])
    if reader.is_strict:
        v2020_forms.check_query(found, starts, clauses)
    if fill_rules:
        return v2020_forms.filled_at(found, fill_rules, clauses.get("WHERE") or clauses["FILL"])
    return found if is_last or reader.is_strict else _last_in_parentheses(found)


def _slips(
    reader: Reader,
    items: tuple[Item, ...],
    where: Expression | None,
    having: Expression | None,
    grouping: Grouping | None,
) -> Slips:
    """Examine the conditions and durations of a query, and the time range of its windows."""
    if reader.is_strict:
        return NO_SLIPS
    calls = [item.expression for item in items if isinstance(item.expression, Call)]
    slips = reader.take_slips(where, having, grouping.control if isinstance(grouping, _BY_VALUES) else None, *calls)
    if reader.is_continuous or not isinstance(grouping, tree.TimeGroups):
        return slips
    bounds = [BareTime(time) for time in (grouping.start, grouping.end) if time not in reader.dates]
    return slips._replace(bare_times=(*slips.bare_times, *bounds))


def condition(reader: Reader) -> Expression:
    """Parse the condition after WHERE."""
    return checked_depth(v2020_forms.condition(reader)) if reader.is_2020 else parse_expression(reader)


def _is_last(reader: Reader) -> bool:
    """Tell whether the query is a SELECT LAST.

    The word `last` can also be a measurement, and `last(s)` is a function.
    """
    token, after = reader.next, reader.peek(1)
    if token.key != "LAST" or (after.key == "(" and (reader.is_strict or after.start_pos == token.end_pos)):
        return False
    is_alias = after.key == "AS" and reader.peek(2).key not in (",", "FROM")
    return after.key not in (",", ".", "FROM") and not is_alias


def _last_in_parentheses(found: Query) -> Query:
    """Rewrite `SELECT last(s) FROM ...` as SELECT LAST, which is how IoTDB reads it.

    `last` remains a function if it has an alias, if another item is not a path, or if the query has GROUP BY, HAVING,
    INTO, ALIGN BY DEVICE or a condition on values.
    """
    match found.items[0]:
        case Item(Call(arguments=(Path() as path,), written=name), None) if name.lower() == "last":
            items = (Item(path), *found.items[1:])
            others = (found.grouping, found.levels, found.tags, found.having, found.by_device, found.into)
            if (
                all(isinstance(item.expression, Path) for item in items)
                and not any(others)
                and not paths_in(found.where)
            ):
                return replace(found, items=items, last=True)
    return found


def _item(reader: Reader) -> tuple[Token, Item]:
    start = reader.next
    found = v2020_forms.item(reader) if reader.is_2020 else parse_expression(reader)
    return start, Item(found, reader.text_or_name() if reader.accept_new("AS") else None)


def _not_aligned(found: Query, token: Token) -> Query:
    has_paths = all(isinstance(item.expression, Path) for item in found.items)
    if not has_paths or any((found.grouping, found.fill, found.order, found.last, found.into)):
        raise token.error("DISABLE ALIGN only goes with paths, WHERE, LIMIT and SLIMIT")
    return replace(found, aligned=False)


def _into(reader: Reader) -> tree.IntoDevice:
    """Parse a device after INTO, such as `root.copy.d(a, b)` or `ALIGNED root.${1}.::(::)`."""
    aligned = reader.accept("ALIGNED")
    if reader.next.text != REST and not reader.has_pattern:
        reader.refuse("a path from root")
    nodes = [ROOT] if reader.accept("ROOT") else _into_nodes(reader)
    while reader.accept("."):
        nodes += _into_nodes(reader)
    if REST in nodes[:-1]:
        raise_semantic_error("select into: placeholder `::` can only be used at the end of the path.")
    reader.expect("(")
    measurements = [".".join(each) for each in reader.list_of(_into_nodes)]
    reader.expect(")")
    return tree.IntoDevice(tuple(nodes), tuple(measurements), aligned)


def _into_nodes(reader: Reader) -> list[str]:
    return [reader.take().text] if reader.next.kind == "placeholder" else [*nodes_of(reader.node(in_pattern=False))]


def _is_by_device(reader: Reader) -> bool:
    """Parse the optional last clause (ALIGN BY, GROUP BY DEVICE or DISABLE ALIGN), and tell whether the rows are
    aligned by device."""
    if reader.accept_new("ALIGN", "BY"):
        return reader.expect_one_of("DEVICE", "TIME") == "DEVICE"
    if reader.accept_2020("GROUP", "BY", "DEVICE"):
        return True
    if reader.is_2020:
        reader.begins("DISABLE", "ALIGN")
    return False


def _cuts(reader: Reader) -> tuple[int | None, int, int | None, int]:
    """Parse LIMIT, OFFSET, SLIMIT and SOFFSET."""
    numbers = limits(reader, "LIMIT", "OFFSET", "SLIMIT", "SOFFSET")
    for word, symbol in (("LIMIT", "N"), ("SLIMIT", "SN")):
        if numbers.get(word) == 0:
            raise_semantic_error(f"{word} <{symbol}>: {symbol} should be greater than 0.")
    return numbers.get("LIMIT"), numbers.get("OFFSET", 0), numbers.get("SLIMIT"), numbers.get("SOFFSET", 0)


def limits(reader: Reader, *words: str) -> dict[str, int]:
    """Parse the LIMIT and OFFSET clauses named by `words`, in any order, and return their numbers.

    For clients of IoTDB 0.10 (strict sessions), an offset must follow its limit, and neither may be 0.
    """
    numbers: dict[str, int] = {}
    while True:
        left = [word for word in words if word not in numbers]
        if reader.is_strict:
            left = [word for word in left if "LIMIT" in word or [*numbers][-1:] == [word.replace("OFFSET", "LIMIT")]]
        word = next((word for word in left if reader.accept(word)), None)
        if word is None:
            return numbers
        numbers[word] = reader.count(word, least=int(reader.is_strict))


# ---- GROUP BY


def _group_by(reader: Reader) -> tuple[Grouping | None, tuple[int, ...], tuple[str, ...]]:
    """Parse GROUP BY, and return its grouping of rows, its levels and its tags."""
    grouping: Grouping | None = None
    levels: tuple[int, ...] = ()
    tags: tuple[str, ...] = ()
    has_more = not (reader.is_2020 and reader.peek(2).key == "DEVICE") and reader.accept("GROUP", "BY")
    while has_more:
        if reader.accept_new("LEVEL", "="):
            levels = (reader.integer("LEVEL"),)
            while reader.peek(1).kind == "integer" and reader.accept(","):
                levels += (reader.integer("LEVEL"),)
        elif reader.accept_new("TAGS", "("):
            tags = reader.list_of(Reader.name)
            reader.expect(")")
        elif grouping is None:
            grouping = _grouping(reader)
            reader.expect(")")
        else:
            raise_semantic_error(
                "only one of GROUP BY time, SESSION, VARIATION, CONDITION and COUNT can be used at a time"
            )
        has_more = reader.accept_new(",")
    return grouping, levels, tags


def _grouping(reader: Reader) -> Grouping:
    """Parse one grouping of GROUP BY (time windows, SESSION, VARIATION, CONDITION or COUNT), except for its closing
    parenthesis."""
    if reader.accept_new("SESSION", "("):
        return tree.SessionGroups(reader.duration())
    if reader.accept_new("VARIATION", "("):
        control = parse_expression(reader)
        has_delta = reader.peek(1).kind in ("real", "integer") and reader.accept(",")
        return tree.VariationGroups(control, float(reader.take().text) if has_delta else 0.0, _ignores_null(reader))
    if reader.accept_new("CONDITION", "("):
        control = parse_expression(reader)
        if reader.peek(1).key == "IGNORENULL" or not reader.accept(","):
            raise_semantic_error("Keep threshold in group by condition should be set, such as keep >= 2")
        return tree.ConditionGroups(control, str(parse_keep(reader).value), _ignores_null(reader))
    if reader.accept_new("COUNT", "("):
        control = parse_expression(reader)
        reader.expect(",")
        return tree.CountGroups(control, reader.integer("GROUP BY COUNT: the number of rows", 1), _ignores_null(reader))
    if reader.accept_new("LOCAL", "TIME", "("):
        return _local_time_groups(reader)
    reader.accept_new("TIME")
    reader.expect("(")
    return _time_groups(reader)


def _ignores_null(reader: Reader) -> bool:
    if not reader.accept(","):
        return True
    if reader.next.content.lower() != "ignorenull":
        reader.refuse("ignoreNull")
    reader.take()
    reader.expect("=")
    if (answer := reader.text_or_name().lower()) not in ("true", "false"):
        raise_semantic_error(f"ignoreNull is true or false, not {answer[:40]!r}")
    return answer == "true"


def _time_groups(reader: Reader) -> tree.TimeGroups:
    if reader.is_continuous:
        unit = _length(reader, "time interval")
        return tree.TimeGroups(0, 1, unit, _length(reader, "sliding step") if reader.accept(",") else unit)
    if reader.next.kind == "duration":
        reader.invalid(reader.next, "The query time range should be specified in the GROUP BY TIME clause.")
    left_open = reader.accept_new("(")
    if not left_open:
        reader.expect("[")
    start = reader.timestamp()
    reader.expect(",")
    end = reader.timestamp()
    if not left_open and reader.accept_2020("]"):
        end += 1
    else:
        reader.expect("]" if left_open else ")")
    reader.expect(",")
    first = reader.next
    unit = step = _length(reader, "second parameter time interval")
    if reader.accept(","):
        second, step = reader.next, _length(reader, "third parameter time slidingStep")
        precision = reader.source.precision
        if reader.is_strict and duration_of(second.text, precision) < duration_of(first.text, precision):
            raise second.error(f"the step {second.text} is shorter than the window {first.text}")
    if start >= end and not reader.is_2020:
        raise_semantic_error("Start time should be smaller than endTime in GroupBy")
    lacks_midnight = follows_skipped_midnight(start, reader.source.zone, reader.source.precision)
    return tree.TimeGroups(start, end, unit, step, left_open, lacks_midnight)


def _local_time_groups(reader: Reader) -> tree.TimeGroups:
    groups = _time_groups(reader)
    step = groups.step
    # Each window is computed by itself, and so is each of those in an hour that the clocks skip.
    if not (step.months or step.days) and step.fixed < 60 * reader.source.precision.per_second:
        raise_semantic_error(
            "the windows of GROUP BY LOCAL TIME must begin at least a minute apart. For shorter ones, leave out LOCAL"
        )
    return replace(groups, local_start=reader.local_reading(groups.start))


def _length(reader: Reader, parameter: str) -> CalendarDuration:
    if reader.next.kind == "duration" and not re.search("[1-9]", reader.next.text):
        reader.invalid(reader.next, f"The {parameter} should be a positive integer.")
    return reader.calendar_duration()


# ---- ORDER BY and FILL

_AFTER_SORT_KEY = frozenset(
    {",", "ASC", "DESC", "NULLS", "FILL", "LIMIT", "OFFSET", "SLIMIT", "SOFFSET", "ALIGN", "GROUP"}
)


def _order_and_fill(reader: Reader) -> tuple[tuple[SortKey, ...], GapFill | None, tuple[FillRule, ...]]:
    """Parse ORDER BY and FILL, in any order. Returns the sort keys, the plain FILL, and the rules of the 2020 dialect's
    FILL per data type, as in `FILL(double[linear])`."""
    order: tuple[SortKey, ...] = ()
    fill: GapFill | None = None
    rules: tuple[FillRule, ...] = ()
    while True:
        if reader.accept_new("ORDER", "BY"):
            order += reader.list_of(_sort_key)
            continue
        if (reader.is_strict and "FILL" in reader.starts) or not reader.begins("FILL", "("):
            return order, fill, rules
        if reader.is_2020 and reader.peek(1).key == "[":
            rules = reader.list_of(v2020_forms.fill_rule)
        else:
            fill = _gap_fill(reader)
        reader.expect(")")


def _sort_key(reader: Reader) -> SortKey:
    word, after = "TIME" if reader.next.key == "TIMESTAMP" else reader.next.key, reader.peek(1)
    by: SortBy | Expression
    if word in SortBy.__members__ and (after.kind == "end" or after.key in _AFTER_SORT_KEY):
        by = SortBy[word]
        reader.take()
    else:
        by = parse_expression(reader)
    descending = not reader.accept("ASC") and reader.accept("DESC")
    return SortKey(by, descending, reader.accept("NULLS") and reader.expect_one_of("FIRST", "LAST") == "FIRST")


def _gap_fill(reader: Reader) -> GapFill:
    method, constant = FillMethod.CONSTANT, None
    if reader.accept("PREVIOUS") or reader.accept("LINEAR"):
        method = FillMethod[reader.peek(-1).key]
    else:
        constant = v2020_forms.required_value(reader) if reader.is_2020 else parse_constant(reader)
        if constant.value is None or isinstance(constant.value, bytes):
            raise_semantic_error(f"Unsupported constant value in FILL: {constant.text}")
    within = reader.duration() if reader.accept(",") else None
    if within is not None and method is not FillMethod.PREVIOUS:
        reader.invalid(reader.peek(-1), "Only FILL(PREVIOUS) support specifying the time duration threshold.")
    return GapFill(method, constant, within)
