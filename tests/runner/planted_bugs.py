"""Runs the directed test of each `ClusterBug` with that bug, and requires that it fails."""

import re
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import machine, nextest, tools
from .nextest import Outcome, Test
from .results import Results, excerpt, has_missed_only_time_limits

# Like cargo, the runner finds the workspace by its working directory.
SOURCE = Path("storage/bugs/src/lib.rs")
VARIANT = re.compile(r"(?:^    /// Test: `(\S+)`\n)?^    (\w+),$", re.MULTILINE)


def tests_of_bugs(tests: Sequence[Test]) -> dict[str, Test]:
    """`tests` are all tests of the workspace. Ends the program if a bug names none of them."""
    found = {}
    for name, bug in VARIANT.findall(SOURCE.read_text()):
        named = [test for test in tests if test.name == name]
        if len(named) != 1:
            raise SystemExit(f"{SOURCE}: {bug} must name one test, and names {len(named)}")
        found[bug] = named[0]
    return found


def run(bugs: dict[str, Test], results: Results) -> None:
    for bug, test in list(bugs.items()):
        if why := machine.lacks(test.reason):
            results.skipped[why].append(bugs.pop(bug))
    tools.install_clients_for(list(bugs.values()))

    def run_with(bug: str) -> Outcome:
        [outcome] = nextest.run(results.targets, [bugs[bug]], {"PYRALOG_BUG": bug}, results.profile)
        return outcome

    # A test that fails spends most of its time in waiting.
    with ThreadPoolExecutor(2 * machine.processors()) as threads:
        for bug, outcome in zip(bugs, threads.map(run_with, bugs), strict=True):
            cause = outcome.failure or ""
            is_found = bool(cause and outcome.seconds) and not has_missed_only_time_limits(cause)
            results.notes.append(f"{bug}: {' '.join(excerpt(cause, 2)) or 'not found'}")
            miss = None if is_found else f"the test does not find {bug}\n{cause}"
            command = f"PYRALOG_BUG={bug} .ci/test {outcome.test.name}"
            results.add(Outcome(outcome.test, outcome.seconds, miss), command)
