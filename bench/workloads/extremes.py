"""Requests that are legal but extreme, on nodes that see a machine with 2 GB.

Both workloads print each trial at once, and exit with the list of their findings if there are any.
"""

import itertools
import random
import re
import sys
import time
from collections.abc import Iterable, Iterator

from bench.extremes.known import KNOWN
from bench.extremes.trials import Bench, Trial, grows_too_fast, small_bench
from bench.run import Run
from tests.extremes.cases import CASES, FACTOR, Case

AT_ONCE = 4
_SIZE_SHARES = (0.3, 1.1)
"""The range in which the seed chooses a size, as a share of the usual one."""


class _Findings:
    def __init__(self) -> None:
        self._lines: list[str] = []

    def note(self, name: str, trial: Trial, more_faults: Iterable[str] = ()) -> None:
        line = f"{name}: {trial}"
        if faults := [*trial.faults(), *more_faults]:
            line = f"FINDING ({'; '.join(faults)}) {line}"
            self._lines.append(line)
        print(line, file=sys.stderr, flush=True)

    def exit_if_any(self) -> None:
        if self._lines:
            raise SystemExit("\n".join(["", *self._lines]))


def limits(run: Run) -> None:
    """Requests that have once exhausted or stalled a node of 2 GB. Fails if one still does.

    It also sends large ordinary batches that must still be accepted. `--only` takes a regular expression.

    The node, its child processes and the commands all see a machine with 2 GB, whose free memory falls as they grow.
    During each request and the flush after it, two more clients write single values, over Thrift and over HTTP. A
    client repeats a request up to four times if it is told to try again, and closes a result after 200 MB. All
    processes are killed at 2.5 GB, or after 150 s of CPU time. Each of these is a finding:

    - A node, its children and the command together have more than 1.5 GB of resident memory.
    - The node or its gateway uses more than 0.5 s of CPU time during one small write.
    - There is an election, which needs `--nodes 3`.
    - A connection is closed without a reason, there is an internal error, or a request never ends.
    - A refusal takes more than 10 s of CPU time, except for a write that first fills the limit on series.
    - Ten times the size takes more than 25 times the CPU time.
    """
    findings = _Findings()
    for cluster in run.clusters:
        with small_bench(cluster) as bench:
            for case, must_finish, at_once, with_restart in KNOWN:
                if not re.search(run.only, case.name):
                    continue
                name = case.name if at_once == 1 else f"{case.name}, {at_once} at once"
                trial = bench.trial(case, case.usual, run.seed, at_once=at_once, with_restart=with_restart)
                findings.note(name, trial, ["it must finish"] if must_finish and not trial.has_finished else [])
                run.keep(f"{name}, peak MB", cluster.name, trial.peak_mb)
                run.keep(f"{name}, CPU s", cluster.name, trial.cpu_s)
                run.keep(f"{name}, wait of a small writer, CPU s", cluster.name, trial.stall_s)
    findings.exit_if_any()


def extremes(run: Run) -> None:
    """A search for more such requests, each extreme in one dimension. Fails if it finds one.

    The method is that of `limits`. Each generated request is sent at about its usual size, at ten times that size, and
    then four of those at once. `--seed` chooses the sizes and the values, and `--minutes` continues with new seeds for
    that long.
    """
    findings = _Findings()
    for cluster in run.clusters:
        with small_bench(cluster) as bench:
            trials = [trial for case, seed in _schedule(run) for trial in _try(bench, case, seed, run, findings)]
        run.keep("trials", cluster.name, len(trials))
        run.keep("highest peak, MB", cluster.name, max(trial.peak_mb for trial in trials))
        run.keep("longest wait of a small writer, CPU s", cluster.name, max(trial.stall_s for trial in trials))
    findings.exit_if_any()


def _schedule(run: Run) -> Iterator[tuple[Case, int]]:
    """Yield each chosen case once in a random order, or with `--minutes` until that time is over, with new seeds."""
    cases = [case for name, case in CASES.items() if re.search(run.only, name)]
    if not cases:
        raise SystemExit(f"--only {run.only}: matches none of these cases:\n" + "\n".join(CASES))
    ends_at_s = time.monotonic() + 60 * run.minutes
    for seed in itertools.count(run.seed) if run.minutes else [run.seed]:
        for case in random.Random(seed).sample(cases, len(cases)):
            yield case, seed
            if run.minutes and time.monotonic() > ends_at_s:
                return


def _try(bench: Bench, case: Case, seed: int, run: Run, findings: _Findings) -> Iterator[Trial]:
    """Try a case at about its usual size, then at ten times that, and then four such requests at once."""
    chance = random.Random(f"{seed} {case.name}")
    size, case_seed = run.scaled(round(case.usual * chance.uniform(*_SIZE_SHARES))), chance.randrange(1 << 32)
    name = f"{case.name}, seed {seed}"
    yield (usual := bench.trial(case, size, case_seed))
    findings.note(f"{name}, size {size:,}", usual)
    if any(usual.faults()):
        return
    name = f"{name}, size {FACTOR * size:,}"
    yield (tenfold := bench.trial(case, FACTOR * size, case_seed))
    findings.note(name, tenfold, ["the time grows too fast"] if grows_too_fast(usual, tenfold) else [])
    if not case.is_command and not any(tenfold.faults()):
        yield (several := bench.trial(case, FACTOR * size, case_seed, at_once=AT_ONCE))
        findings.note(f"{name}, {AT_ONCE} at once", several)
