"""`python -m tests.sim.overlaps`: random stories in which renames overlap deletions, backups, pipes and queries."""

import argparse
import sys
import time
from collections import Counter
from itertools import count

from tests.sim.overlaps.story import play


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.sim.overlaps", description=__doc__)
    parser.add_argument("--first", type=int, default=1_000, help="the first seed of a search")
    parser.add_argument("--minutes", type=float, default=10, help="the CPU time of a search")
    parser.add_argument("--seed", type=int, help="play only this seed")
    arguments = parser.parse_args()
    totals = Counter()
    for seed in count(arguments.first) if arguments.seed is None else [arguments.seed]:
        fault, events = play(seed)
        totals.update(events, stories=1, failed=int(fault is not None))
        if fault is not None:
            print(f"FAILED: make overlaps SEED={seed}\n{fault}", flush=True)
        if time.process_time() >= 60 * arguments.minutes:
            break
    print(", ".join(f"{what}: {number}" for what, number in sorted(totals.items())))
    print(f"{time.process_time():.0f} s of CPU time. Go on with --first {seed + 1}")
    return totals["failed"] > 0


if __name__ == "__main__":
    sys.exit(main())
