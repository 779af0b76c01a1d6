"""The command line of a package of scenarios."""

import argparse
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from fnmatch import fnmatch
from pathlib import Path

from . import isolation
from .site import Site

SCENARIO_TIMEOUT_S = 900


def tail(file: Path, lines: int) -> str:
    return "\n".join(line[:400] for line in file.read_text(errors="replace").splitlines()[-lines:])


@dataclass(frozen=True)
class Suite:
    """`long` has the reason for each scenario that is skipped by default."""

    package: str
    description: str | None
    scenarios: Mapping[str, Callable[[Site], None]]
    long: Mapping[str, str]

    def run_isolated(self, binary: str, name: str, keep: bool) -> str | None:
        """Returns the report of a failure."""
        folder, began = Path(tempfile.mkdtemp(prefix=f"{self.package}-{name}-")), time.monotonic()
        command = isolation.command(self.package, binary, name, f"--folder={folder}")
        with (folder / "errors").open("w") as errors:
            try:
                ended = subprocess.run(command, stderr=errors, timeout=SCENARIO_TIMEOUT_S)
                passed = ended.returncode == 0
            except subprocess.TimeoutExpired:
                print(f"no end within {SCENARIO_TIMEOUT_S} s", file=errors)
                passed = False
        print(
            f"{'ok' if passed else 'FAILED':<7}{name} ({time.monotonic() - began:.0f} s)",
            flush=True,
        )
        logs = [f"{log.relative_to(folder)}:\n{tail(log, 5)}" for log in folder.glob("*/*.log")]
        report = "\n".join([f"--- {name}", *sorted(logs), tail(folder / "errors", 30)])
        if not keep:
            shutil.rmtree(folder, ignore_errors=True)
        return None if passed else report

    def select(self, patterns: list[str]) -> list[str]:
        for pattern in patterns:
            if not any(fnmatch(name, pattern) for name in self.scenarios):
                raise SystemExit(
                    f"no scenario matches {pattern}; there are: {', '.join(self.scenarios)}"
                )
        if patterns:
            return [name for name in self.scenarios if any(fnmatch(name, one) for one in patterns)]
        skipped = {} if os.environ.get("PYRALOG_FULL") == "1" else self.long
        for name, reason in skipped.items():
            print(f"skipped: {name} ({reason}; runs with PYRALOG_FULL=1)", flush=True)
        return [name for name in self.scenarios if name not in skipped]

    def main(self) -> None:
        parser = argparse.ArgumentParser(
            description=self.description, epilog=", ".join(self.scenarios)
        )
        parser.add_argument("binary", type=os.path.abspath)
        parser.add_argument("scenarios", nargs="*")
        parser.add_argument("--side-by-side", type=int, default=3)
        parser.add_argument("--keep", action="store_true", help="keep the folders below TMPDIR")
        parser.add_argument("--folder", type=Path, help=argparse.SUPPRESS)
        parser.add_argument(isolation.INSIDE, action="store_true", help=argparse.SUPPRESS)
        given = parser.parse_intermixed_args()
        if given.inside_namespaces:
            isolation.start_loopback()
            self.scenarios[given.scenarios[0]](Site(given.binary, given.folder))
            return
        names = self.select(given.scenarios)
        with ThreadPoolExecutor(given.side_by_side) as pool:
            reports = pool.map(
                lambda name: self.run_isolated(given.binary, name, given.keep), names
            )
            failures = {name: report for name, report in zip(names, reports) if report}
        if failures:
            raise SystemExit("\n".join([*failures.values(), f"FAILED: {', '.join(failures)}"]))
        print(f"{len(names)} scenarios have passed")
