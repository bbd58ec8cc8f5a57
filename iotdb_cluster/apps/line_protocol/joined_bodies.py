"""Writes the line protocol of several small HTTP requests as one batch.

Each request gets the outcome that it would have had alone.
"""

import re
from bisect import bisect_right
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache, partial
from itertools import accumulate
from typing import NamedTuple

import numpy as np

from iotdb_cluster.apps.line_protocol.parser import PRECISIONS, Batch, parse
from iotdb_cluster.apps.line_protocol.recordings import Recordings
from iotdb_cluster.apps.line_protocol.values import INT64
from iotdb_cluster.apps.line_protocol.writer import LineWriter, Outcome, check_permitted
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.precision import Precision

BODY_MAX_BYTES = 4_096
"""The size of the largest request body that is written together with others.

A larger body has so many values that the fixed costs of its request no longer matter.
"""

_NO_TIME_NS = INT64.start
_LINE = re.compile(rb"^[ \t\r]*+[^\s#]", re.MULTILINE)
_OPEN_STRING = re.compile(rb'="(?:[^"\\\n]|\\[^\n])*+(?!")')


class Body(NamedTuple):
    """The body of one write request, with the time of its arrival."""

    data: bytes
    arrival_ns: int
    """The arrival time in nanoseconds, which becomes the timestamp of the body's lines that have none.

    If all joined bodies shared one time, two requests of the same sensor would overwrite each other.
    """


def is_joinable(data: bytes) -> bool:
    """Tell whether a request body is small, and keeps its meaning when it is concatenated with other bodies.

    It must have no string that is left open at the end of its line, because that could swallow the next body. It must
    have no negative timestamp, because that could equal the placeholder `_NO_TIME_NS`.
    """
    return len(data) <= BODY_MAX_BYTES and b" -" not in data and _OPEN_STRING.search(data) is None


def write_joined(
    writer: LineWriter,
    session: InternalSession,
    database: str,
    bodies: Sequence[Body],
    precision: str,
    policy: str,
    user: str,
) -> list[Outcome | RequestError | None]:
    """Write several request bodies together, and return for each what `LineWriter.write` would return or raise.

    All bodies must have passed `is_joinable`. The outcomes contain the refusals, but no counts.

    None means that nothing of the body was written, and that the caller must write it alone. That happens if the parser
    refuses one of its lines, because the refusal may depend on the rest of the body, and if the body has no lines.
    """
    results: list[Outcome | RequestError | None] = [None] * len(bodies)
    chosen = [position for position, body in enumerate(bodies) if _LINE.search(body.data)]
    while chosen:
        joined = _Joined([bodies[position] for position in chosen], precision, session.precision)
        if not joined.doubtful:
            break
        chosen = [position for at, position in enumerate(chosen) if at not in joined.doubtful]
    else:
        return results
    outcome = Outcome(failures={})
    try:
        path = writer.paths.database_path(session, database, policy)
        with writer.resolving_collisions(session, outcome, user, joined.first_lines):
            row_errors = [writer.write_batch(session, path, batch, outcome) for batch in joined.batches]
    except RequestError as error:
        own_results: list[Outcome | RequestError] = [error] * len(chosen)
    else:
        own_results = joined.divided(outcome, row_errors, cache(partial(writer.paths.may_write, session, path)))
    for position, result in zip(chosen, own_results, strict=True):
        results[position] = result
    return results


class _Joined:
    """Several bodies that were parsed as one text, and the means to trace each line back to its body."""

    def __init__(self, bodies: Sequence[Body], precision: str, cluster: Precision) -> None:
        texts = [body.data if body.data.endswith(b"\n") else body.data + b"\n" for body in bodies]
        self.first_lines = list(accumulate([text.count(b"\n") for text in texts], initial=1))[:-1]
        """The number of the first line of each body."""
        now_ns = bodies[-1].arrival_ns
        # The times of one request must not excuse those of another.
        no_recordings = Recordings(tuple, PRECISIONS[precision], now_ns)
        batches = parse(b"".join(texts), precision, _NO_TIME_NS, cluster, recent_ns=now_ns, recordings=no_recordings)
        self.batches = [self._with_arrivals(batch, bodies, cluster) for batch in batches]
        self.doubtful = {self._body_of(line) for batch in self.batches for line in batch.refused}
        """The positions of the bodies with a line that the parser has refused."""

    def _body_of(self, line: int) -> int:
        return bisect_right(self.first_lines, line) - 1

    def _with_arrivals(self, batch: Batch, bodies: Sequence[Body], cluster: Precision) -> Batch:
        assert batch.times_ns is not None, "the parser keeps the exact timestamps"
        times_ns = batch.times_ns.copy()
        for row in np.flatnonzero(times_ns == _NO_TIME_NS).tolist():
            times_ns[row] = bodies[self._body_of(batch.line_numbers[row])].arrival_ns
        times = times_ns // (10**9 // cluster.per_second)
        return replace(batch, rows=replace(batch.rows, times=times), times_ns=times_ns)

    def divided(
        self, outcome: Outcome, row_errors: Sequence[dict[int, RequestError]], may_write: Callable[[], bool | None]
    ) -> list[Outcome | RequestError]:
        """Divide the outcome of writing the concatenated bodies into a result for each body.

        `row_errors` has, for each parsed batch, the errors of the rows that were refused as a whole.
        """
        outcomes = [Outcome() for _ in self.first_lines]
        for line, reason in outcome.refused.items():
            body = self._body_of(line)
            own_line = line - self.first_lines[body] + 1
            outcomes[body].refused[own_line] = reason
            outcomes[body].codes[own_line] = outcome.codes[line]
        results: list[Outcome | RequestError] = list(outcomes)
        if any(row_errors):
            errors_of: list[list[RequestError | None]] = [[] for _ in outcomes]
            for batch, errors in zip(self.batches, row_errors, strict=True):
                for row, line in enumerate(batch.line_numbers):
                    errors_of[self._body_of(line)].append(errors.get(row))
            for body, own in enumerate(errors_of):
                try:
                    check_permitted(list(filter(None, own)), len(own), may_write)
                except RequestError as error:
                    results[body] = error.detached()
        for line, failure in (outcome.failures or {}).items():
            results[self._body_of(line)] = failure
        return results
