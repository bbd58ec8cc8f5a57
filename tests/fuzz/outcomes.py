"""Runs the cases of a search. Each has its own seed, so a failure can be repeated."""

import random
from collections import Counter

from iotdb_cluster.errors import RequestError


def count_outcomes(make_case, count, seed, refusal=RequestError):
    """`make_case` gets a random generator, and returns a function that reads an input or raises `refusal`."""
    outcomes = Counter()
    for number in range(count):
        try:
            outcomes[_outcome_of(make_case(random.Random(f"{seed} {number}")), refusal)] += 1
        except BaseException as error:
            error.add_note(f"case {number} of seed {seed}")
            raise
    return outcomes


def _outcome_of(read, refusal):
    try:
        read()
    except refusal:
        return "refused"
    return "read"
