"""`python -m tests.sim.stories`: random stories in which no background work may change an answer."""

import argparse
import gc
import json
import sys
import time
from itertools import count
from pathlib import Path

from tests.sim.stories.meetings import report
from tests.sim.stories.run import play
from tests.sim.stories.shrinking import Shrinker
from tests.sim.stories.story import KINDS, Story


def search(seeds, minutes, met_path):
    """Return the number of failed seeds."""
    triples = set()
    played = failed = 0
    for seed in seeds:
        outcome = play(Story.draw(seed))
        triples |= outcome.meetings.triples()
        played += 1
        if outcome.failure is not None:
            failed += 1
            print(f"FAILED: make stories SEED={seed}\n{outcome.failure.message}", flush=True)
        if time.process_time() >= 60 * minutes:
            break
    if met_path is not None:
        triples = _added_to(met_path, triples)
    print(*report(triples, KINDS), sep="\n")
    print(f"{played} stories, {failed} failed, {time.process_time():.0f} s of CPU time. Go on with --first {seed + 1}")
    return failed


def _added_to(path, triples):
    """Add triples to those of earlier searches, and return them all."""
    if path.exists():
        triples = triples | set(map(tuple, json.loads(path.read_text())))
    path.write_text(json.dumps(sorted(triples)))
    return triples


def replay(seed, *, is_traced):
    """Return True if the seed fails."""
    story = Story.draw(seed)
    failure = play(story, print if is_traced else None).failure
    if failure is None:
        print(f"{story.transcript()}\nThis story passes.")
        return False
    print(f"Step {failure.position + 1} fails: {failure.message}", flush=True)
    if not is_traced:
        print("Shrinking the story, which may take some minutes ...", flush=True)
        shrinker = Shrinker(story, failure, lambda shorter: play(shorter).failure)
        print(shrinker.shrink().transcript())
        print(shrinker.failure.message)
    return True


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.sim.stories", description=__doc__)
    parser.add_argument("--first", type=int, default=1_000, help="the first seed of a search")
    parser.add_argument("--minutes", type=float, default=10, help="the CPU time of a search")
    parser.add_argument("--replicas", type=int, default=1, choices=(1, 2, 3), help="skip the seeds with fewer replicas")
    parser.add_argument("--met", type=Path, help="a file that adds up the met triples of several searches")
    parser.add_argument("--seed", type=int, help="play one seed, and shrink its story if it fails")
    parser.add_argument("--trace", action="store_true", help="with --seed: show all events instead of shrinking")
    arguments = parser.parse_args()
    # The collections between two stories need not look at the imported modules.
    gc.freeze()
    if arguments.seed is not None:
        return replay(arguments.seed, is_traced=arguments.trace)
    seeds = (seed for seed in count(arguments.first) if Story.draw(seed).setup.replicas >= arguments.replicas)
    return search(seeds, arguments.minutes, arguments.met) > 0


if __name__ == "__main__":
    sys.exit(main())
