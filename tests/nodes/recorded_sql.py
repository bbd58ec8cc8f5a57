"""Statements with the answers of a real Apache IoTDB 2.0.1: their files, and how to play them to any server.

A line that begins with `> ` is a statement. Below it stands its answer: `ok`, `refused CODE: message`, or the columns
of a query, each with its type, and its rows, as JSON. To record a file again, run this module with the address of such
a server and the name of the file.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from thriftpy2.rpc import make_client
from thriftpy2.transport import TFramedTransportFactory, TTransportException

from iotdb_cluster.types.schema import LogicalType
from tests.nodes.current_client import IDL, BlockReader, CurrentSession, open_session, rows_of

DIRECTORY = Path(__file__).parents[1] / "golden" / "iotdb_2_0_1"
STATEMENT = "> "
REFUSED = "refused"
RUN = 4
MOST_PAGES = 20
TIME = "Time"


class _RealBlockReader(BlockReader):
    """Reads what the real server sends besides: equal values once, and further types as themselves."""

    def column(self, encoding: int, data_type: int, rows: int) -> list[Any]:
        if encoding == RUN:
            return super().column(self.take(1)[0], data_type, 1) * rows
        stored = LogicalType(data_type).stored_as if data_type in frozenset(LogicalType) else data_type
        return super().column(encoding, stored, rows)


def recorded(file: Path) -> Iterator[tuple[str, list[str]]]:
    """Each statement and the lines of its answer."""
    statement, answer = "", list[str]()
    for line in file.read_text(encoding="utf-8").splitlines():
        if line.startswith(STATEMENT):
            if statement:
                yield statement, answer
            statement, answer = line.removeprefix(STATEMENT), []
        elif line:
            answer.append(line)
    yield statement, answer


def answer_of(session: CurrentSession, statement: str) -> list[str]:
    """What a server answers, as the files have it."""
    page = session.run(statement)
    if page.status.code not in (200, 400):
        return [f"{REFUSED} {page.status.code}: {' '.join(str(page.status.message).split())}"]
    if page.columns is None:
        return ["ok"]
    has_time = not page.ignoreTimeStamp
    columns = [f"{label} {kind}" for label, kind in zip(page.columns, page.dataTypeList, strict=True)]
    places = page.columnIndex2TsBlockColumnIndexList or [page.columnNameIndexMap[label] for label in page.columns]
    lines = [json.dumps([TIME] * has_time + columns, ensure_ascii=False)]
    blocks, query_id = list(page.queryResult or ()), page.queryId
    while page.moreData:
        page = session.fetch(query_id)
        assert page.status.code == 200 and len(blocks) < MOST_PAGES, f"{statement}: {page.status}"
        blocks += page.queryResult or ()
    for row in (row for block in blocks for row in rows_of(block, _RealBlockReader)):
        cells = row[:1] * has_time + [row[1 + place] for place in places]
        lines.append(json.dumps([_shown(cell) for cell in cells], ensure_ascii=False))
    return lines


def comparable(statement: str, answer: list[str]) -> list[Any]:
    """What matters of an answer: of a refusal its number, of rows their cells by the names of the columns.

    Where a statement says nothing of their order, rows are sorted. The last digits of decimals are left out.
    """
    if answer[0].startswith(REFUSED):
        return answer[0].split()[1:2]
    if not answer[0].startswith("["):
        return answer
    columns, *rows = map(json.loads, answer)
    first = int(columns[:1] == [TIME])
    places = [*range(first), *sorted(range(first, len(columns)), key=lambda place: (columns[place], place))]
    cells = [[_rounded(row[place]) for place in places] for row in rows]
    words = statement.upper()
    is_sorted = words.startswith("SELECT") and " TAGS(" not in words and (" LAST " not in words or "ORDER BY" in words)
    return [[columns[place] for place in places], *(cells if is_sorted else sorted(cells, key=str))]


def _rounded(cell: Any) -> Any:
    if isinstance(cell, float):
        return f"{cell:.12g}"
    return json.loads(cell) if isinstance(cell, str) and cell.startswith("{") else cell


def _shown(cell: Any) -> Any:
    return cell.decode("utf-8", "backslashreplace") if isinstance(cell, bytes) else cell


def _record(host: str, port: str, names: list[str]) -> None:
    for name in names:
        file = DIRECTORY / f"{name}.txt"
        session = _session(host, port)
        for left in (f"root.{name}", f"root.{name}.**"):
            session.run(f"DROP DATABASE {left}")
        parts = []
        for statement, _ in recorded(file):
            try:
                parts.append("\n".join([STATEMENT + statement, *answer_of(session, statement)]))
            except (AssertionError, TTransportException) as error:
                sys.stderr.write(f"left out: {statement}: {str(error)[:300]}\n")
                session = _session(host, port)
        file.write_text("\n".join(parts) + "\n", encoding="utf-8")


def _session(host: str, port: str) -> CurrentSession:
    client = make_client(
        IDL.IClientRPCService, host, int(port), trans_factory=TFramedTransportFactory(), timeout=20_000
    )
    opened = open_session(client, zoneId="UTC")
    return CurrentSession(client, opened.sessionId, client.requestStatementId(opened.sessionId))


if __name__ == "__main__":
    _record(sys.argv[1], sys.argv[2], sys.argv[3:])
