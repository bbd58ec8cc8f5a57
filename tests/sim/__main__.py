"""`python -m tests.sim`: simulated clusters and single Raft groups under faults, each made of one seed.

--short             also plays the kept group seeds, and fails unless each world gets a new seed, as in `make sim`
--bugs              looks for each planted mistake within its budget of seeds
--seed N            one cluster seed with a readable transcript; gN for a group seed
--cluster-seeds N --group-seeds N --first N --jobs N: so many new seeds (100 and 1,000), from that one on
--minutes M --first N --jobs N: cluster seeds from that one on, until the time is over
"""

import argparse
import os
import sys
import time

from tests.sim.batch import cluster_jobs_until, jobs_for, new_seeds, run_all, spread
from tests.sim.cluster.play import play
from tests.sim.group.run import GroupRun
from tests.sim.hunt import all_hunts
from tests.sim.kept_seeds import CLUSTER_SEEDS, GROUP_SEEDS


def show_seed(seed: str) -> int:
    """One seed with its transcript."""
    if seed.startswith("g"):
        outcome = GroupRun(int(seed[1:]), show=print).run()
        print(outcome)
        return 0 if outcome.fault is None else 1
    result = play(int(seed), print)
    print(result.line())
    if result.fault is not None:
        print(f"FAILED: {result.fault}")
    return 0 if result.fault is None else 1


def look_for_bugs(processes: int) -> int:
    """Exit status 0 when every planted mistake was found."""
    missed = 0
    for found in spread(all_hunts(), processes):
        print(found.line(), flush=True)
        missed += not found.is_found
    print(f"{missed} planted mistakes were NOT FOUND" if missed else "every planted mistake was found")
    return 1 if missed else 0


def search(first: int, minutes: float, processes: int) -> int:
    """Exit status 0 when every cluster seed held that began within the time."""
    began_s = time.monotonic()
    totals = run_all(cluster_jobs_until(first, lambda: time.monotonic() - began_s >= 60 * minutes), processes)
    totals.tell(time.monotonic() - began_s)
    print(f"to continue the search: --first {first + len(totals.clusters)}")
    return 1 if totals.failures else 0


def main() -> int:
    """Exit status 0 when every seed held."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.sim", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--short", action="store_true")
    parser.add_argument("--bugs", action="store_true")
    parser.add_argument("--seed")
    parser.add_argument("--cluster-seeds", type=int, default=100)
    parser.add_argument("--group-seeds", type=int, default=1_000)
    parser.add_argument("--minutes", type=float)
    parser.add_argument("--first", type=int, default=1)
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1)
    arguments = parser.parse_args()
    if arguments.seed is not None:
        return show_seed(arguments.seed)
    if arguments.bugs:
        return look_for_bugs(arguments.jobs)
    if arguments.minutes is not None:
        return search(arguments.first, arguments.minutes, arguments.jobs)
    began_s = time.monotonic()
    clusters = new_seeds(arguments.first, arguments.cluster_seeds, CLUSTER_SEEDS)
    groups = new_seeds(arguments.first, arguments.group_seeds, GROUP_SEEDS)
    if arguments.short:
        groups = [*GROUP_SEEDS, *groups]
    totals = run_all(jobs_for(clusters, groups), arguments.jobs)
    if arguments.short:
        totals.check_new_seeds()
        totals.check_content()
    totals.tell(time.monotonic() - began_s)
    return 1 if totals.failures else 0


if __name__ == "__main__":
    sys.exit(main())
