"""Calls of PostgreSQL's functions, operators and casts, as its own catalog lists them, with operands of each type."""

from collections import defaultdict
from itertools import product
from random import Random
from typing import NamedTuple

import psycopg

ROWS = """v(k, h, i, n, d, f, x, s, w, b, t, l, a, c, p) AS (VALUES
    (1, 3::smallint, 25, 45::bigint, 2.50, 0.1::real, 2.5::float8, 'Abc de', 'b', true,
     timestamptz '2024-03-30 12:34:56.3+00', timestamp '2024-02-29 23:59:59.5', date '2024-03-31', time '08:15:30.25',
     interval '90 minutes'),
    (2, -2::smallint, -15, 1792900000123, -0.35, -1.5, -0.75, ' größe_1 ', '', false,
     '2024-10-27 00:30:10+00', '2000-01-01', '2021-01-03', '00:00', '1 year 2 mons 3 days 04:05:06.5'),
    (3, 0::smallint, 0, 0, 0.00, 0, 0, '', 'a,b', true,
     '1969-12-31 23:59:59.75+00', '2024-03-31 02:30', '1999-12-31', '23:59:59', '0'),
    (4, 1::smallint, 2, -7, 1234.56, 75, 1234567.125, '12', '2', false,
     '2024-12-30 23:00+00', '2024-10-27 02:30', '2024-01-31', '12:00', '-1 days +02:00'),
    (5, 7::smallint, 16777217, 3, 0.30, 16777216, 0.29, 'a,b,,c', ',', NULL,
     '2024-03-31 01:00+00', '1985-07-04 06:07:08', '2024-02-29', '01:02:03', '-36 hours'),
    (6, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL))"""
ROW_KEYS = range(1, 7)

OPERANDS = {
    "int2": ["h"],
    "int4": ["i", "k", "2", "(-1)", "0", "10"],
    "int8": ["n", "k::bigint"],
    "numeric": ["d", "0.1", "2.5", "0.0", "(i / 10.0)", "x::numeric", "n::numeric", "1e3", "round(x::numeric, 2)"],
    "float4": ["f"],
    "float8": ["x", "0.5::float8", "k::float8", "(x * 1e12)", "(CASE k WHEN 1 THEN 'NaN' ELSE x / 1e6 END)"],
    "text": ["s", "w", "'b'", "' '"],
    "bool": ["b", "(i > 1)"],
    "timestamptz": ["t", "timestamptz '2024-07-01 01:00+05'"],
    "timestamp": ["l", "timestamp '2024-01-31 10:00'"],
    "date": ["a", "date '2024-03-01'"],
    "time": ["c", "time '10:30'"],
    "interval": ["p", "interval '1 day'", "interval '100 ms'", "interval '1 month'"],
    "bytea": ["'\\x00ff41'::bytea"],
    "_int4": ["ARRAY[i, 2, k]", "ARRAY[1, 2]"],
    "_text": ["ARRAY[s, w]", "string_to_array(s, ',')"],
}
NUMBERS = ("int2", "int4", "int8", "numeric", "float4", "float8")
TIMES = ("date", "timestamp", "timestamptz")
SCALARS = [name for name in OPERANDS if not name.startswith("_")]

_FIELDS = "century day decade dow doy epoch hour isodow isoyear julian microseconds millennium milliseconds minute"
_FIELDS += " month quarter second timezone timezone_hour timezone_minute week year"
_UNITS = "microseconds milliseconds second minute hour day week month quarter year decade century millennium"
_OF_ALIKE = (
    *("coalesce({}, {})", "nullif({}, {})", "greatest({}, {})", "least({}, {})", "CASE WHEN b THEN {} ELSE {} END"),
    *("CASE {} WHEN {} THEN 1 ELSE 0 END", "{} IS DISTINCT FROM {}", "{} IN ({}, {})", "{} BETWEEN {} AND {}"),
    *("ARRAY[{}, {}]", "{} = ANY(ARRAY[{}])", "lag({}, 1, {}) OVER (ORDER BY k)"),
    "(SELECT max(z) FROM (SELECT {} AS z UNION ALL SELECT {}) u)",
    "(SELECT min(z) FROM (VALUES ({}), ({})) u(z))",
)
_OF_ANY = ("{} || ' km'", "concat({}, '-', s)", "concat_ws('-', {}, w)", "format('%s %s', w, {})", "{} IS NULL")
_OF_ANY += ("array_to_string(ARRAY[{}], ',')", "(SELECT z FROM (SELECT {} AS z) u)", "format('%L', {})")
_OF_ANY += tuple(f"{name} WITHIN GROUP (ORDER BY {{}})" for name in ("percentile_cont(0.3)", "percentile_disc(0.3)"))
_CASTS = (*SCALARS, "numeric(12, 1)", "varchar(3)", "char(3)", "timestamptz(0)", "timestamp(0)", "time(0)", "bit(8)")

_FUNCTIONS = """
    SELECT proname, prokind, array(SELECT typname FROM unnest(proargtypes) WITH ORDINALITY u(o, at)
                                   JOIN pg_type t ON t.oid = o ORDER BY at)::text[]
    FROM pg_proc p
    WHERE provolatile <> 'v' AND NOT proretset AND pronargs > 0 AND pronamespace = 'pg_catalog'::regnamespace
      AND proname !~ '^(pg_|has_|current_|to_reg)'
      AND obj_description(p.oid) !~ '^(implementation of|I/O|aggregate |less-equal|hash|larger|smaller)'
      AND prorettype::regtype::text !~ 'json|xml|internal|range|cstring'
    ORDER BY 1, 3
"""
_OPERATORS = """
    SELECT oprname, array_remove(ARRAY[l.typname, r.typname], NULL)::text[]
    FROM pg_operator LEFT JOIN pg_type l ON l.oid = oprleft JOIN pg_type r ON r.oid = oprright
    ORDER BY 1, 2
"""


class Form(NamedTuple):
    """Each `{}` of the template takes an operand of one of the types at its position."""

    name: str
    template: str
    types: tuple[tuple[str, ...], ...]


def forms_of(postgres: psycopg.Connection) -> list[Form]:
    forms = []
    for name, kind, parameters in postgres.execute(_FUNCTIONS):
        call = f"{name}({', '.join(['{}'] * len(parameters))})"
        window = {"f": "", "a": " OVER (ORDER BY k)", "w": " OVER (ORDER BY k)"}[kind]
        forms += [Form(name, call + window, types) for types in _operand_types(parameters)]
    for name, parameters in postgres.execute(_OPERATORS):
        template = f"{{}} {name} {{}}" if len(parameters) == 2 else f"{name} {{}}"
        forms += [Form(name, template, types) for types in _operand_types(parameters)]
    return forms + _forms_of_the_grammar()


def _forms_of_the_grammar() -> list[Form]:
    templates = [(template, (kind,)) for template in _OF_ANY for kind in SCALARS]
    templates += [(f"{{}}::{target}", (kind,)) for target in _CASTS for kind in SCALARS]
    for kind in (*TIMES, "time", "interval"):
        templates += [(f"extract({field} FROM {{}})", (kind,)) for field in _FIELDS.split()]
        templates += [(f"date_part('{field}', {{}})", (kind,)) for field in _FIELDS.split()]
        templates += [(f"date_trunc('{unit}', {{}})", (kind,)) for unit in _UNITS.split()]
        templates += [("{} AT TIME ZONE 'Asia/Kolkata'", (kind,)), ("to_char({}, 'DD HH24:MI:SS.MS')", (kind,))]
    for family in (TIMES, TIMES, ("text",), ("interval",), ("bool",)):
        templates += [(template, family) for template in _OF_ALIKE]
    templates += [(f"{{}} {operator} {{}}", ("text",)) for operator in ("LIKE", "ILIKE", "NOT LIKE")]
    forms = [Form(template, template, (family,) * template.count("{}")) for template, family in templates]
    for template in (*_OF_ALIKE, *[f"{{}} {operator} {{}}" for operator in "+-*/%=<"]):
        for first, other in product((*NUMBERS[1:], "numeric"), repeat=2):
            forms.append(Form(template, template, ((first,), *[(other,)] * (template.count("{}") - 1))))
    return forms


def _operand_types(parameters: list[str]) -> list[tuple[tuple[str, ...], ...]]:
    """The types of the parameters themselves, and then also those that PostgreSQL converts to them."""
    if any(name.startswith("any") for name in parameters):
        has_array = any(name.endswith("array") and "nonarray" not in name for name in parameters)
        elements = ("int4", "text") if has_array else SCALARS
        choices = [[_in_place_of(name, element) for name in parameters] for element in elements]
        return [types for choice in choices for types in _operand_types(choice)]
    if not all(name in OPERANDS for name in parameters):
        return []
    exact = tuple((name,) for name in parameters)
    return list(dict.fromkeys([exact, tuple(map(_convertible_to, parameters))]))


def _in_place_of(parameter: str, element: str) -> str:
    if parameter in ("anyarray", "anycompatiblearray"):
        return f"_{element}"
    if parameter in ("any", "anyelement", "anycompatible", "anynonarray"):
        return element
    return "unknown" if parameter.startswith("any") else parameter


def _convertible_to(name: str) -> tuple[str, ...]:
    family = next((family for family in (NUMBERS, TIMES) if name in family), (name,))
    return family[: family.index(name) + 1]


class Operands:
    """Expressions by their type. One that has agreed becomes an operand, so a difference is in the outermost form."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._nested = defaultdict(list)

    def filled(self, form: Form, *, nests: bool) -> str:
        return form.template.format(*[self._operand(self._random.choice(types), nests) for types in form.types])

    def add(self, expression: str, type_name: str) -> None:
        if len(expression) < 150 and " OVER " not in expression and " WITHIN " not in expression:
            self._nested[type_name].append(f"({expression})")

    def _operand(self, type_name: str, nests: bool) -> str:
        if self._random.random() < 0.04:
            return f"NULL::{type_name[1:]}[]" if type_name.startswith("_") else f"NULL::{type_name}"
        is_nested = nests and self._nested[type_name] and self._random.random() < 0.7
        return self._random.choice(self._nested[type_name] if is_nested else OPERANDS[type_name])
