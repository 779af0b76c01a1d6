"""Runs tier 3 of the tests, the planted bugs, and all other tests with random seeds.

It begins with the tests that have passed longest ago, so that short soaks take turns with all of
them. The minutes begin after the build. The last round is not interrupted.
"""

import argparse
import json
import random
import re
import sys
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from . import machine, nextest, planted_bugs, tools
from .nextest import Test
from .paths import TARGET
from .results import Results
from .selection import select

SEED_MAX = 1_000_000_000
# The time of each job's last pass, in seconds since 1970.
LAST_PASSES = TARGET / "last-passes.json"


@dataclass(frozen=True)
class Kind:
    """`round_jobs` says how many jobs make a round on each processor."""

    name: str
    round_jobs: int
    variables: dict[str, str] = field(default_factory=dict, compare=False)


TIER_3 = Kind("tier 3", 3)
PLANTED_BUGS = Kind("planted bugs of whole nodes", 20)
WHOLE_PYRAMIDS = Kind("whole Pyramids", 1)
SIMULATIONS = Kind("simulations of parts", 3)
TIER_1 = Kind("tier 1", 100)
# The scheduler changes threads only where they wait, so it finds no race between two instructions.
REAL_THREADS = Kind("actors on real threads", 100, {"PYRALOG_REAL_THREADS": "1"})
TIER_2 = Kind("tier 2", 5)
# The packages whose unit tests run under the scheduler are in these folders.
ACTOR_FOLDERS = ("actors", "supervisors")


@dataclass(frozen=True)
class Job:
    kind: Kind
    test: Test
    bug: str = ""

    @property
    def key(self) -> str:
        return f"{self.kind.name}: {self.bug or f'{self.test.binary} {self.test.name}'}"


def kinds_of(test: Test) -> list[Kind]:
    if test.tier == 3:
        return [TIER_3]
    if test.package in ("pyralog-pyramids", "pyralog-simulator"):
        return [WHOLE_PYRAMIDS if test.package == "pyralog-pyramids" else SIMULATIONS]
    if test.tier == 2:
        return [TIER_2]
    crate = test.package.removeprefix("pyralog-")
    is_of_actors = any(Path(folder, crate).is_dir() for folder in ACTOR_FOLDERS)
    return [TIER_1, REAL_THREADS] if is_of_actors else [TIER_1]


def why_skipped(test: Test, minutes: int) -> str | None:
    if (long := re.match(r"soak of (\d+) minutes", test.reason)) and minutes < int(long[1]):
        return f"needs a {long[0]}"
    return machine.lacks(test.reason)


def run_round(jobs: list[Job], results: Results) -> list[Job]:
    """The jobs have one kind. Returns those that have passed."""
    kind, seed = jobs[0].kind, random.randrange(1, SEED_MAX)
    print(f"\n=== {kind.name}, PYRALOG_SOAK={seed}")
    if kind == PLANTED_BUGS:
        found = planted_bugs.run({job.bug: job.test for job in jobs}, results)
        return [job for job in jobs if job.bug in found]
    passed = results.run([job.test for job in jobs], {"PYRALOG_SOAK": str(seed), **kind.variables})
    return [job for job in jobs if job.test in passed]


def run_rounds(jobs: list[Job], minutes: int, results: Results) -> None:
    """No job runs again before all others have run. Among jobs of one age, kinds take turns."""
    passes = json.loads(nextest.read_text(LAST_PASSES) or "{}")
    end, waiting = time.monotonic() + 60 * minutes, random.sample(jobs, len(jobs))
    runs: Counter[Kind] = Counter()
    seconds = {job.kind: 0.0 for job in jobs}
    while waiting and (began := time.monotonic()) < end:
        waiting.sort(key=lambda job: (passes.get(job.key, 0), seconds[job.kind]))
        kind = waiting[0].kind
        chosen = [job for job in waiting if job.kind == kind][
            : kind.round_jobs * machine.processors()
        ]
        passes.update({job.key: time.time() for job in run_round(chosen, results)})
        LAST_PASSES.write_text(json.dumps(passes, indent=0))
        runs[kind] += len(chosen)
        seconds[kind] += time.monotonic() - began
        # A planted bug has a fixed seed, so it runs only once.
        again = [job for job in jobs if job.kind != PLANTED_BUGS and not job.test.has_fixed_seed]
        waiting = [job for job in waiting if job not in chosen] or again
    for kind, count in Counter(job.kind for job in jobs).items():
        results.notes.append(
            f"{kind.name}: {runs[kind]} runs of {count}, {seconds[kind] / 60:.1f} minutes"
        )
        if runs[kind] < count:
            results.skipped["not reached in these minutes"] += [
                job.test for job in waiting if job.kind == kind
            ]


def main() -> int:
    parser = argparse.ArgumentParser(prog=".ci/soak", description=__doc__)
    parser.add_argument("minutes", type=int)
    parser.add_argument(
        "words", nargs="*", default=[], help="an area, a path or names, as for .ci/test"
    )
    given = parser.parse_args()
    if given.minutes < 1:
        parser.error("the soak needs at least one minute")
    tools.install_nextest()
    selection = select(given.words)
    results = Results(selection.targets, "soak")
    chosen: list[Test] = []
    for test in nextest.list_tests(selection):
        (results.skipped[why] if (why := why_skipped(test, given.minutes)) else chosen).append(test)
    tools.install_clients_for(chosen)
    jobs = [Job(kind, test) for test in chosen for kind in kinds_of(test)]
    jobs += [Job(PLANTED_BUGS, test, bug) for bug, test in planted_bugs.among(chosen).items()]
    try:
        run_rounds(jobs, given.minutes, results)
    except KeyboardInterrupt:
        results.notes.append("the soak was interrupted")
        results.finish()
        return 130
    return results.finish()


if __name__ == "__main__":
    sys.exit(main())
