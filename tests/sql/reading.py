"""Helpers for the tests of statements: a fixed time zone and clock, and the recorded statements."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta, timezone
from pathlib import Path
from typing import Any

from iotdb_cluster.sql.parser.statements import parse
from iotdb_cluster.sql.rules import CURRENT, PLAIN_2020, V2020
from iotdb_cluster.sql.statements import Statement

ZONE = timezone(timedelta(hours=8))
NOW_MS = 1_600_000_000_000

WORKS_HERE = frozenset(
    {
        # any range of times
        "DELETE FROM root.del.d1.s1 WHERE time > 5",
        "DELETE FROM root.del.d1.s1 WHERE time = 5",
        "DELETE FROM root.del.d1.s1 WHERE time < 5 AND time > 2",
        "DELETE FROM root.err.d.s1 WHERE time > 5",
        # the newest point
        "SELECT last s1 FROM root.err.d",
        # a keyword as a node
        "CREATE TIMESERIES root.ddl.fill.s5 WITH DATATYPE=INT32, ENCODING=RLE",
        # times that leave out the seconds or the time of day, or end in Z
        "INSERT INTO root.tz.d(timestamp,s1) VALUES(2020-02-03,8)",
        "INSERT INTO root.tz.d(timestamp,s1) VALUES(2020-02-03 04:05,11)",
        "INSERT INTO root.tz.d(timestamp,s1) VALUES(2020-02-03T04:05:06Z,6)",
    }
)
"""Recorded statements that the original refuses and this project carries out (docs/internals/wire/client-2020.md)."""

_TRANSCRIPTS = Path(__file__).parents[1] / "golden" / "client_transcripts.json"
_NO_STATEMENT = "fetchResults"

GRAMMARS = {"strict": PLAIN_2020, "2020": V2020, "current": CURRENT}
"""The rules of plain clients of 2020, and those of our own client in each dialect."""


def read(text: str, grammar: str = "strict", **more: Any) -> Statement:
    """Parse a statement at a fixed time, in the time zone of the recordings."""
    return parse(text, GRAMMARS[grammar], **{"zone": ZONE, "now": NOW_MS, **more})


@dataclass(frozen=True)
class Recorded:
    """A statement that was sent to the original, with its call and the codes that are a correct answer."""

    text: str
    call: str
    codes: frozenset[int]
    is_oddity: bool


def recorded() -> Iterator[Recorded]:
    """All statements of the recorded conversations, including those in batches."""
    for scenario in json.loads(_TRANSCRIPTS.read_text())["scenarios"]:
        for step in scenario["steps"]:
            if step["call"] == "executeBatchStatement":
                yield from _batch(step)
            elif "statement" in step["args"] and step["call"] != _NO_STATEMENT:
                codes = _codes(step["reply"]) | set(step.get("codes", ()))
                yield Recorded(step["args"]["statement"], step["call"], frozenset(codes), "oddity" in step)


def _codes(reply: dict[str, Any]) -> set[int]:
    if "exception" in reply:
        return {401}
    code = reply.get("status", reply)["code"]
    return {400, 301} if code == 0 else {code}


def _batch(step: dict[str, Any]) -> Iterator[Recorded]:
    reply = step["reply"]
    failures = iter(reply["status"]["message"].split()) if reply["status"]["code"] == 400 else iter(())
    results = reply.get("result") or [-3] * len(step["args"]["statements"])
    for text, result in zip(step["args"]["statements"], results, strict=True):
        code = 200 if result == -2 else int(next(failures, reply["status"]["code"]))
        yield Recorded(text, step["call"], frozenset({400, 301} if code == 0 else {code}), False)
