"""Runs tiers 1 and 2 of the tests with fixed seeds, and ends with one summary.

.ci/test                       all tests
.ci/test sql                   an area
.ci/test storage/log           a crate; storage/log/src builds only its unit tests
.ci/test [AREA | PATH] NAME…   the tests with one of these texts in their names
.ci/test --bugs [BUG…]         the test of each planted bug of whole nodes, with that bug
"""

import argparse
import os
import sys
from pathlib import Path

from . import cargo_output, machine, nextest, planted_bugs, tools
from .areas import AREAS
from .nextest import Test
from .results import Results
from .selection import select


def is_full() -> bool:
    return os.environ.get("PYRALOG_FULL") == "1"


def why_skipped(test: Test, words: list[str]) -> str | None:
    """A test of the soak also runs if the command has its whole name."""
    if test.tier == 3 and test.name not in words and not is_full():
        return "a part of .ci/soak"
    return machine.lacks(test.reason)


def add_tier_1(folder: Path, results: Results) -> None:
    """`.ci/run` has kept the output of `cargo test` and its times in this folder."""
    seconds = [time for _, _, time in nextest.read_times(folder / "tier-1.times")]
    for outcome in cargo_output.read_outcomes(nextest.read_text(folder / "tier-1.txt"), seconds):
        results.add(outcome, f".ci/test {outcome.test.name}")


def main() -> int:
    parser = argparse.ArgumentParser(
        prog=".ci/test",
        description=__doc__,
        epilog=f"areas: {', '.join(AREAS)}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("words", nargs="*", help=argparse.SUPPRESS)
    parser.add_argument("--full", action="store_true", help="the longest runs; some hours in all")
    parser.add_argument("--install", action="store_true", help="only install what the tests need")
    parser.add_argument("--check", action="store_true", help="only check that CI can run here")
    parser.add_argument("--bugs", action="store_true", help="require that planted bugs fail tests")
    parser.add_argument("--after-tier-1", type=Path, help=argparse.SUPPRESS)
    given = parser.parse_intermixed_args()
    if given.full:
        os.environ["PYRALOG_FULL"] = "1"
    if given.check:
        if lack := machine.lacks_for_ci():
            raise SystemExit(f"CI must skip no test, so it {lack}; .ci/test runs without that")
        return 0
    tools.install_nextest()
    if given.install:
        tools.install_clients()
        return 0
    selection = select([] if given.bugs else given.words)
    tests = nextest.list_tests(selection)
    if not tests:
        raise SystemExit(f"no test has such a name; the areas are {', '.join(AREAS)}")
    profile = "full" if is_full() else "soak" if "PYRALOG_SOAK" in os.environ else "default"
    results = Results(selection.targets, profile)
    # Each run of all tests checks that each bug names one.
    checks_bugs = given.bugs or (not given.words and planted_bugs.SOURCE.exists())
    bugs = planted_bugs.tests_of_bugs(tests) if checks_bugs else {}
    if given.bugs:
        planted_bugs.run({bug: bugs[bug] for bug in given.words or bugs}, results)
        return results.finish()
    if given.after_tier_1:
        add_tier_1(given.after_tier_1, results)
        tests = [test for test in tests if test.tier > 1]
    chosen: list[Test] = []
    for test in tests:
        (results.skipped[why] if (why := why_skipped(test, given.words)) else chosen).append(test)
    tools.install_clients_for(chosen)
    results.run(chosen, {})
    return results.finish()


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
