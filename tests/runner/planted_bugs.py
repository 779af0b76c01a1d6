"""Runs the directed test of each `ClusterBug` with that bug, and requires that it fails."""

import re
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import machine, nextest, tools
from .nextest import Outcome, Test
from .results import Results, excerpt

# Like cargo, the runner finds the workspace by its working directory.
SOURCE = Path("storage/bugs/src/lib.rs")
VARIANT = re.compile(r"(?:^    /// Test: `(\S+)`\n)?^    (\w+),$", re.MULTILINE)


def among(tests: Sequence[Test]) -> dict[str, Test]:
    """The bugs that name one of these tests."""
    by_name = {test.name: test for test in tests}
    variants = VARIANT.findall(nextest.read_text(SOURCE))
    return {bug: by_name[name] for name, bug in variants if name in by_name}


def tests_of_bugs(tests: Sequence[Test]) -> dict[str, Test]:
    """`tests` are all tests of the workspace. Ends the program unless each bug names one."""
    for name, bug in VARIANT.findall(SOURCE.read_text()):
        if (count := sum(test.name == name for test in tests)) != 1:
            raise SystemExit(f"{SOURCE}: {bug} must name one test, and names {count}")
    return among(tests)


def run(bugs: dict[str, Test], results: Results) -> list[str]:
    """Returns the bugs that were found."""
    found = []
    for bug, test in list(bugs.items()):
        if why := machine.lacks(test.reason):
            results.skipped[why].append(bugs.pop(bug))
    tools.install_clients_for(list(bugs.values()))

    def run_with(bug: str) -> Outcome:
        [outcome] = nextest.run(results.targets, [bugs[bug]], {"PYRALOG_BUG": bug}, results.profile)
        return outcome

    with ThreadPoolExecutor(machine.processors()) as threads:
        for bug, outcome in zip(bugs, threads.map(run_with, bugs), strict=True):
            cause = outcome.failure or ""
            # A test without a time has not run.
            if is_found := bool(cause and outcome.seconds):
                found.append(bug)
            results.notes.append(f"{bug}: {' '.join(excerpt(cause, 2)) or 'not found'}")
            miss = None if is_found else f"the test does not find {bug}\n{cause}"
            command = f"PYRALOG_BUG={bug} .ci/test {outcome.test.name}"
            results.add(Outcome(outcome.test, outcome.seconds, miss), command)
    return found
