"""The command line of a package of scenarios. `tests/tests/scenarios.rs` runs each as a test."""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping
from functools import partial
from importlib import import_module
from inspect import signature
from pathlib import Path

from . import isolation
from .site import Site

# This is below the limit of nextest, so that a scenario that hangs still keeps its logs.
SCENARIO_TIMEOUT_S = 540
KEPT_SUFFIXES = {".log", ".out", ".png", ".jsonl"}


class Scenario:
    """Names a function, so that a run imports only its libraries. It gets `arguments`, then the site."""

    def __init__(self, path: str, *arguments: object) -> None:
        self.module, _, self.function = path.rpartition(".")
        self.arguments = arguments

    def load(self, package: str) -> Callable[[Site], None]:
        return partial(getattr(import_module(self.module, package), self.function), *self.arguments)


def tail(file: Path, lines: int) -> str:
    return "\n".join(line[:400] for line in file.read_text(errors="replace").splitlines()[-lines:])


def report_failure(folder: Path, kept: Path | None) -> None:
    """Prints the end of each log, and copies the logs to `kept`."""
    for file in sorted([*folder.glob("*"), *folder.glob("*/*")]):
        name = "-".join(file.relative_to(folder).parts)
        if file.is_file() and file.suffix == ".log":
            print(f"{name}:\n{tail(file, 5)}")
        if kept and file.is_file() and file.suffix in KEPT_SUFFIXES:
            kept.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, kept / name)


def run_isolated(package: str, folder: Path, timeout_s: int) -> bool:
    command = isolation.command(package, *sys.argv[1:], f"--folder={folder}")
    try:
        return subprocess.run(command, timeout=timeout_s).returncode == 0
    except subprocess.TimeoutExpired:
        print(f"no end within {timeout_s} s", file=sys.stderr)
        return False


def main(
    package: str,
    description: str | None,
    scenarios: Mapping[str, Scenario],
    timeouts_s: Mapping[str, int] = {},
) -> None:
    """`timeouts_s` has the limits of the scenarios that take longer than the others."""
    if sys.argv[1:] == ["--list"]:
        # Tier 2 thereby also notices a wrong name or import in a scenario of the soak.
        for name, scenario in scenarios.items():
            signature(scenario.load(package)).bind(Site)
            print(name)
        return
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("scenario", choices=scenarios)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--logs", type=Path, help="the folder for the logs of a failure")
    parser.add_argument("--keep", action="store_true", help="keep all files below TMPDIR")
    parser.add_argument("--folder", type=Path, help=argparse.SUPPRESS)
    parser.add_argument(isolation.INSIDE, action="store_true", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if given.inside_namespaces:
        isolation.start_loopback()
        scenarios[given.scenario].load(package)(Site(given.binary, given.folder, given.seed))
        isolation.end_other_processes()
        return
    folder = Path(tempfile.mkdtemp(prefix=f"{package}-{given.scenario}-"))
    timeout_s = timeouts_s.get(given.scenario, SCENARIO_TIMEOUT_S)
    if not (has_passed := run_isolated(package, folder, timeout_s)):
        report_failure(folder, given.logs)
    if not given.keep:
        shutil.rmtree(folder, ignore_errors=True)
    sys.exit(0 if has_passed else 1)
