"""Random statements of the whole grammar. Whatever parses is answered, and never by an internal error."""

import random
import re

DEPTH = 8
"""Below so many nested rules, the first alternative is taken. It must lead to an end."""

RULES = {
    "statement": """
        @select | EXPLAIN @select | INSERT INTO @path ( time , @name ) VALUES ( @time , @value )
        | INSERT INTO @path ( @names ) [ALIGNED] VALUES ( @values ) [, ( @values )]
        | DELETE FROM @patterns [WHERE @condition] | DELETE TIMESERIES @patterns | DROP TIMESERIES @patterns
        | DELETE STORAGE GROUP @patterns | SET STORAGE GROUP TO @pattern | CREATE DATABASE @pattern [WITH TTL = @int]
        | CREATE TIMESERIES @path WITH DATATYPE = @type , ENCODING = @encoding [, COMPRESSOR = GZIP] [, a = @value]
        | CREATE TIMESERIES @path @type [TAGS ( a = @name )] | CREATE ALIGNED TIMESERIES @path ( @name @type )
        | ALTER TIMESERIES @path ADD TAGS @name = @value | SET TTL TO @pattern @duration | UNSET TTL TO @pattern
        | SHOW @listing | COUNT @counted | SHOW @information | @account | FLUSH [@patterns] | MERGE | CLEAR CACHE
        | SET TIME_ZONE = @string | SET CONSISTENCY LEVEL strong | LOAD /tmp/none | LINK @pattern TO p.l
    """,
    "select": """
        SELECT @paths FROM @patterns [WHERE @condition] [@limits] [@layout]
        | SELECT @functions FROM @patterns [WHERE @condition] [GROUP BY @windows] [FILL ( @fill )] [@limits] [@layout]
        | SELECT @paths FROM @patterns WHERE time = @time FILL ( @typed_fill ) [SLIMIT @int]
        | SELECT LAST @paths FROM @patterns [WHERE time @operator @time]
        | SELECT @expression [AS x] FROM @patterns [WHERE @test] [ORDER BY @key] [FILL ( @fill )] [@limits] [@layout]
        | SELECT @functions FROM @patterns GROUP BY @grouping [HAVING count ( @suffix ) > @int] [ORDER BY @key]
    """,
    "paths": "@suffix | @suffix , @paths",
    "functions": "@function ( @suffix ) | @function ( @suffix ) , @functions",
    "function": "count | sum | avg | min_time | max_time | min_value | max_value | first_value | last_value | extreme",
    "condition": """
        @suffix @operator @value | time @operator @time | @path @operator @value | @suffix BETWEEN @value AND @value
        | @condition AND @condition | @condition OR @condition | NOT ( @condition ) | ( @condition )
    """,
    "expression": """
        @suffix | @suffix * @int + @real | - @suffix | abs ( @expression ) | CAST ( @suffix AS @type ) | max ( @suffix )
        | CASE WHEN @test THEN @expression [ELSE @value] END | ( @expression ) / @expression | stddev ( @suffix )
    """,
    "test": """
        @suffix IS [NOT] NULL | @expression @operator @expression | @suffix [NOT] IN ( @values ) | @suffix LIKE @string
        | @test AND @condition | NOT ( @test )
    """,
    "windows": "( {@time , @time} , @duration [, @duration] ) | ( {@time , @time ) , @duration )",
    "grouping": """
        LEVEL = @int | @windows | TAGS ( a ) | SESSION ( @duration ) | VARIATION ( @suffix , @real )
        | CONDITION ( @test , keep >= @int ) | COUNT ( @suffix , @int ) | ( ( @time , @time} , @duration )
        | LOCAL TIME @windows
    """,
    "key": "TIME DESC | DEVICE | @suffix [DESC] [NULLS FIRST]",
    "fill": "previous [, @duration] | linear | @value",
    "typed_fill": "@type {previous [, @duration]} | @type {linear [, @duration , @duration]} [, @typed_fill]",
    "limits": "LIMIT @int [OFFSET @int] | SLIMIT @int [SOFFSET @int] [LIMIT @int] | OFFSET @int",
    "layout": "GROUP BY DEVICE | ALIGN BY DEVICE | DISABLE ALIGN",
    "listing": """
        TIMESERIES [@pattern] [LIMIT @int] | DEVICES [@pattern] [WHERE time > @time] | LATEST TIMESERIES [@pattern]
        | CHILD PATHS [@pattern] | CHILD NODES @pattern | DATABASES [@pattern] | TTL [ON @patterns]
    """,
    "counted": "TIMESERIES @pattern [GROUP BY LEVEL = @int] | NODES @pattern LEVEL = @int | DEVICES | DATABASES",
    "information": "VERSION | DATANODES | FLUSH TASK INFO | DYNAMIC PARAMETER | CLUSTER | QUERIES | CURRENT_USER",
    "account": """
        CREATE USER @name @string | DROP USER @name | CREATE ROLE @name | DROP ROLE @name | GRANT @name TO @name
        | GRANT USER @name PRIVILEGES READ_TIMESERIES ON @pattern | GRANT READ ON @patterns TO ROLE @name
        | REVOKE ALL ON @pattern FROM USER @name | LIST USER [PRIVILEGES @name] | LIST PRIVILEGES OF ROLE @name
    """,
    "patterns": "@pattern | @pattern | @pattern , @patterns",
    "names": "@name | time , @name | @name , @names",
    "values": "@value | @time , @value | @value , @values",
    "value": "@int | - @int | @real | @string | true | null | @name | @time",
    "name": "s1 | s2 | anna | order | `a.b` | time",
    "type": "BOOLEAN | INT32 | INT64 | FLOAT | DOUBLE | TEXT",
    "encoding": "PLAIN | RLE | GORILLA",
    "operator": "= | != | < | <= | > | >=",
    "int": "1 | 0 | 2 | 5 | 99 | 2147483647 | 9223372036854775807",
    "real": "0.5 | 1e3 | 2. | 1e400",
    "string": "'a' | '' | \"UTC\" | 'password' | 'é'",
    "duration": "5ms | 1ms | 1d2h | 1mo | 9223372036854775807ms",
    "time": "@int | @int | now() [- @duration] | 2020-02-03 04:05:06 | 1970-01-01T00:00:00.005+00:00",
}
"""`@rule` is a rule, `[...]` is optional, and braces stand for the square brackets of SQL."""

_OPTIONAL = re.compile(r"\[([^\]]*)\]")
_BRACKETS = str.maketrans("{}", "[]")


class Sentences:
    """Draws sentences over paths that exist."""

    def __init__(self, draw: random.Random, series: tuple[str, ...], databases: tuple[str, ...]) -> None:
        self._draw = draw
        paths = [*series, *databases, *(path.rpartition(".")[0] for path in series), "root.none.d.s"]
        wild = [f"{group}.{below}" for group in ("root", *databases) for below in ("*", "**", "*.d1.s1")]
        self._rules = {name: ways.split("|") for name, ways in RULES.items()} | {
            "path": paths,
            "pattern": [*paths, *wild, "root"],
            "suffix": ["s1", "s2", "*", "*", "**", "d1.*", "x.d3", *(path.split(".", 2)[2] for path in series)],
        }

    def next(self) -> str:
        """A statement of any kind, every other one a SELECT."""
        text = self._expanded(self._draw.choice(("statement", "select")), DEPTH)
        return " ".join(text.split()).translate(_BRACKETS)

    def _expanded(self, name: str, depth: int) -> str:
        ways = self._rules[name]
        way = self._draw.choice(ways) if depth > 0 else ways[0]
        way = _OPTIONAL.sub(lambda part: part[1] if self._draw.random() < 0.35 else "", way)
        return re.sub(r"@(\w+)", lambda rule: self._expanded(rule[1], depth - 1), way)
