"""`python -m tests.random_sql`: random statements at a cluster of three node processes, compared with a plain oracle.

--scenarios N       how many seeds are played
--seed N            the scenario of one seed
--first N           the first seed, 1 by default

If an answer is wrong, the shortest scenario that still fails is shown, with the seed that replays it.
"""

import argparse
import sys
import tempfile
import warnings
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path

from iotdb_cluster import DataWarning
from tests.random_sql.cluster import Cluster, Refused
from tests.random_sql.database import Database, Mistake
from tests.random_sql.fleet import fleet_scenario
from tests.random_sql.queries import Consistent, Query
from tests.random_sql.scenario import scenario
from tests.random_sql.shrinking import shortest
from tests.random_sql.steps import Ask, Sentence, Show, Step, Wrong
from tests.random_sql.weighted import WeightedQuery

SCENARIOS = 10
SHRINKING_SECONDS = 60


class Failure(Exception):
    """A scenario that failed. The text is the whole report."""


def play(steps: Sequence[Step], cluster: Cluster, databases: tuple[str, ...]) -> tuple[int, str] | None:
    """Play the steps on an empty cluster. Returns the number of the first step that fails, and why, or None."""
    cluster.clear(databases)
    database = Database(databases)
    for number, step in enumerate(steps):
        step.apply(database)
        try:
            step.play(cluster, database)
        except (Wrong, Refused) as error:
            return number, str(error)
    return None


def play_seeds(seeds: Iterator[int], directory: Path) -> Counter[type[Step]]:
    """Play the scenario of each seed and count their steps by type. Raises `Failure` at the first wrong answer."""
    played: Counter[type[Step]] = Counter()
    with ExitStack() as running:
        cluster: Cluster | None = None
        for seed in seeds:
            # All scenarios begin with the same number of nodes.
            if cluster is None or cluster.has_grown:
                running.close()
                cluster = running.enter_context(Cluster(directory / str(seed)))
            for steps_of in (fleet_scenario, scenario) if seed % 3 == 2 else (scenario,):
                databases = cluster.databases()
                steps = steps_of(seed, databases)
                failed = play(steps, cluster, databases)
                if failed is not None:
                    raise Failure(report(seed, steps[: failed[0] + 1], failed[1], cluster, databases))
                played.update(type(step) for step in steps)
    return played


def report(seed: int, steps: Sequence[Step], error: str, cluster: Cluster, databases: tuple[str, ...]) -> str:
    """What failed, the shortest steps that still fail, and how to replay them."""
    last_error = error

    def fails(fewer: Sequence[Step]) -> bool:
        nonlocal last_error
        try:
            failed = play(fewer, cluster, databases)
        except Mistake:
            return False  # a step needs one that was left out
        if failed is None or failed[0] != len(fewer) - 1:
            return False
        last_error = failed[1]
        return True

    short = shortest(steps, fails, SHRINKING_SECONDS)
    lines = [f"seed {seed} failed: {steps[-1]}", error, ""]
    if len(short) == len(steps):
        lines.append("It did not fail again with fewer steps.")
    else:
        used = [group for group in databases if any(group in str(step) for step in short)]
        lines += ["The shortest scenario that still fails:", *(f"  SET STORAGE GROUP TO {group}" for group in used)]
        lines += [*(f"  {step}" for step in short), last_error]
    return "\n".join([*lines, "", f"To replay it: make random-sql SEED={seed}"])


def main() -> int:
    """Exit status 0 if every answer was right."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.random_sql", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--scenarios", type=int, default=SCENARIOS)
    parser.add_argument("--seed", type=int)
    parser.add_argument("--first", type=int, default=1)
    arguments = parser.parse_args()
    # Random statements overwrite rows and select missing series on purpose.
    warnings.simplefilter("ignore", DataWarning)
    seeds = iter(range(arguments.first, arguments.first + arguments.scenarios))
    with tempfile.TemporaryDirectory(prefix="random-sql-") as directory:
        try:
            played = play_seeds(seeds if arguments.seed is None else iter([arguments.seed]), Path(directory))
        except Failure as failure:
            print(failure)
            return 1
    answers = sum(played[kind] for kind in (Ask, Show, Query, Consistent, WeightedQuery))
    print(f"{answers} answers as expected; {played[Sentence]} other statements, no internal error")
    if answers == 0:
        print("FAILED: no answer was compared")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
