"""Runs groups of tests, keeps the output, logs and seeds of failures, and writes one summary."""

import os
import re
import shutil
from collections import defaultdict
from collections.abc import Mapping, Sequence

from . import nextest
from .areas import AREAS, area_of
from .nextest import Outcome, Test
from .paths import RESULTS

# The variables that a repetition of a failure needs.
SEED_VARIABLES = [
    "PYRALOG_FULL",
    "PYRALOG_SOAK",
    "PYRALOG_SEED",
    "PYRALOG_REAL_THREADS",
    "PROPTEST_RNG_SEED",
]
# All failures share these lines of the summary, because some systems show only the end of a log.
EXCERPT_LINES_MAX = 40
SLOWEST_TESTS = 10


def excerpt(output: str, lines_max: int) -> list[str]:
    """The messages of the panics, or else the end of the output."""
    noise = re.compile(r"$|note: |stack backtrace| +(\d+:|at) ")
    lines = [line[:300] for line in output.splitlines() if not noise.match(line)]
    starts = [at for at, line in enumerate(lines) if re.search(" panicked at |^Error: ", line)]
    chosen = sorted({at for start in starts for at in range(start, min(start + 10, len(lines)))})
    return [lines[at] for at in chosen[:lines_max]] or lines[max(0, len(lines) - lines_max) :]


class Results:
    def __init__(self, targets: Sequence[str], profile: str) -> None:
        self.targets, self.profile = targets, profile
        self.outcomes: list[Outcome] = []
        # The heading and the output of each failure.
        self.failures: list[tuple[str, str]] = []
        self.skipped: dict[str, list[Test]] = defaultdict(list)
        self.notes: list[str] = []
        # The command that repeats a failure must not delete the evidence of the others.
        shutil.rmtree(RESULTS / "running", ignore_errors=True)
        (RESULTS / "failures").mkdir(parents=True, exist_ok=True)
        (RESULTS / "seconds.tsv").write_text("")

    def run(self, tests: Sequence[Test], variables: Mapping[str, str]) -> list[Test]:
        """Runs each test once. Returns those that have passed."""
        given = {**os.environ, **variables}
        seeds = "".join(f"{name}={given[name]} " for name in SEED_VARIABLES if name in given)
        outcomes = nextest.run(self.targets, tests, variables, self.profile) if tests else []
        for outcome in outcomes:
            self.add(outcome, f"{seeds}.ci/test {outcome.test.name}")
        shutil.rmtree(RESULTS / "running", ignore_errors=True)
        return [outcome.test for outcome in outcomes if outcome.failure is None]

    def add(self, outcome: Outcome, command: str) -> None:
        with (RESULTS / "seconds.tsv").open("a") as file:
            print(f"{outcome.seconds:.2f}\t{outcome.test.binary}\t{outcome.test.name}", file=file)
        self.outcomes.append(outcome)
        if outcome.failure is not None:
            self.failures.append((keep(outcome, command), outcome.failure))

    @property
    def passed(self) -> int:
        return len(self.outcomes) - len(self.failures)

    def times(self) -> list[str]:
        """An area over its budget fails nothing, because the speeds of machines differ."""
        used: dict[str, list[float]] = defaultdict(lambda: [0.0, 0.0, 0.0])
        for outcome in self.outcomes:
            test = outcome.test
            used[area_of(test.package, test.name)][test.tier - 1] += outcome.seconds
        lines = [f"{'processor s':<12}{'tier 1':>16}{'tier 2':>16}{'tier 3':>8}"]
        for area, [*seconds, of_soak] in sorted(used.items()):
            pairs = list(zip(seconds, AREAS[area].budgets_s, strict=True))
            cells = "".join(f"{f'{time:.0f} of {budget}':>16}" for time, budget in pairs)
            is_over = self.profile == "default" and any(time > budget for time, budget in pairs)
            lines.append(f"{area:<12}{cells}{of_soak:8.0f}{'  over its budget' if is_over else ''}")
        slowest = sorted(self.outcomes, key=lambda outcome: -outcome.seconds)[:SLOWEST_TESTS]
        return lines + [
            f"{one.seconds:6.1f} s  tier {one.test.tier}  {one.test.name}" for one in slowest
        ]

    def summary(self) -> str:
        lines = self.times()
        lines += [f"skipped {len(tests)}: {why}" for why, tests in sorted(self.skipped.items())]
        lines += self.notes
        for heading, output in self.failures:
            lines.append(f"FAILED: {heading}")
            lines += [
                f"    {it}" for it in excerpt(output, EXCERPT_LINES_MAX // len(self.failures))
            ]
        skipped = sum(map(len, self.skipped.values()))
        lines.append(f"logs, times and the names of skipped tests are in {RESULTS}")
        lines.append(f"{self.passed} passed, {len(self.failures)} failed, {skipped} skipped")
        return "\n".join(lines) + "\n"

    def finish(self) -> int:
        """Returns the exit status. A run without any test has not passed."""
        rows = [f"{one.name}\t{why}\n" for why, tests in self.skipped.items() for one in tests]
        (RESULTS / "skipped.tsv").write_text("".join(rows))
        (RESULTS / "summary.txt").write_text(self.summary())
        print(f"\n{self.summary()}", end="")
        return 0 if self.passed and not self.failures else 1


def keep(outcome: Outcome, command: str) -> str:
    """Gives a failure a new folder. Returns its line for the summary."""
    taken = [int(name) for name in os.listdir(RESULTS / "failures") if name.isdigit()]
    folder = RESULTS / "failures" / str(max(taken, default=0) + 1)
    logs = RESULTS / "running" / outcome.test.name
    logs.mkdir(parents=True, exist_ok=True)
    logs.rename(folder)
    (folder / "output.txt").write_text(f"{command}\n\n{outcome.failure}\n")
    return f"{command}  # {folder.relative_to(RESULTS)}"
