"""Runs the tests that this machine can run, with fixed seeds, and ends with one summary.

.ci/test                       all tests
.ci/test sql                   an area
.ci/test storage/log           a crate; storage/log/src builds only its unit tests
.ci/test [AREA | PATH] NAME…   the tests with one of these texts in their names
.ci/test --bugs [BUG…]         the test of each planted bug of whole nodes, with that bug
"""

import argparse
import os
import subprocess
import sys
import time

from . import machine, nextest, planted_bugs, tools
from .nextest import Outcome, Test
from .results import Results
from .selection import AREAS, select

DOCUMENTATION_TIMEOUT_S = 1800


def is_full() -> bool:
    return os.environ.get("PYRALOG_FULL") == "1"


def why_skipped(test: Test, words: list[str]) -> str | None:
    """A long test also runs if the command has its whole name."""
    if test.reason.startswith("soak") and test.name not in words and not is_full():
        return "a part of .ci/soak"
    if test.reason.startswith("release check") and test.name not in words:
        return "a part of .ci/run --full"
    return machine.lacks(test.reason)


def run_documentation(results: Results) -> None:
    """nextest cannot run these tests."""
    print("running the examples in the documentation")
    command, began = "cargo test --workspace --locked --doc --no-fail-fast", time.monotonic()
    limited = ["timeout", str(DOCUMENTATION_TIMEOUT_S), *command.split()]
    ended = subprocess.run(limited, capture_output=True, text=True, errors="replace")
    failure = ended.stderr + ended.stdout if ended.returncode else None
    results.add(Outcome(Test("rustdoc", "examples"), time.monotonic() - began, failure), command)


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
    chosen: list[Test] = []
    for test in tests:
        (results.skipped[why] if (why := why_skipped(test, given.words)) else chosen).append(test)
    tools.install_clients_for(chosen)
    results.run(chosen, {})
    if not given.words:
        run_documentation(results)
    return results.finish()


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
