"""`python -m tests.sim.orders`: an operator gives random orders among faults, and then follows the advice."""

import argparse
import gc
import sys
import time
from collections import Counter
from itertools import count

from tests.sim.orders.run import play


def search(first, minutes):
    """Return the number of failed seeds."""
    began_s = time.monotonic()
    endings, actions = Counter(), Counter()
    for seed in count(first):
        outcome = play(seed)
        gc.collect()
        endings["failed" if outcome.fault else "healthy" if outcome.is_healthy else "without a majority"] += 1
        actions.update(action.name for action in outcome.taken)
        if outcome.fault is not None:
            print(*outcome.transcript, f"FAILED: make orders SEED={seed}", outcome.fault, "", sep="\n", flush=True)
        if time.monotonic() - began_s >= 60 * minutes:
            break
    print(f"advice followed: {dict(actions.most_common())}")
    print(f"{endings.total()} seeds: {dict(endings.most_common())}. Go on with FIRST={seed + 1}")
    return endings["failed"]


def replay(seed):
    """Print the transcript of a seed. Return True if it fails."""
    outcome = play(seed)
    print(*outcome.transcript, f"FAILED: {outcome.fault}" if outcome.fault else "This seed passes.", sep="\n")
    return outcome.fault is not None


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.sim.orders", description=__doc__)
    parser.add_argument("--first", type=int, default=1_000, help="the first seed of a search")
    parser.add_argument("--minutes", type=float, default=10, help="the duration of a search")
    parser.add_argument("--seed", type=int, help="play one seed, and print its transcript")
    arguments = parser.parse_args()
    # A scene keeps most of its objects until it ends.
    gc.freeze()
    gc.disable()
    if arguments.seed is not None:
        return replay(arguments.seed)
    return search(arguments.first, arguments.minutes) > 0


if __name__ == "__main__":
    sys.exit(main())
