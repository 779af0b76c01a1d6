"""Lists and runs tests with cargo-nextest, whose settings are in `.config/nextest.toml`."""

import json
import os
import re
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from xml.etree import ElementTree

from . import machine
from .paths import REPOSITORY, RESULTS
from .selection import Selection

# The settings give each test a number of slots.
SLOTS_PER_PROCESSOR = 3
# Each running test reserves ports, and starts nodes that have threads for all processors.
SLOTS_MAX = 24
# Linux limits one argument to 128 KiB.
NAMES_PER_FILTER_MAX = 200


@dataclass(frozen=True, order=True)
class Test:
    """`reason` is the text of its attribute `ignore`."""

    binary: str
    name: str
    reason: str = field(default="", compare=False)

    @property
    def package(self) -> str:
        return self.binary.partition("::")[0]

    @property
    def has_fixed_seed(self) -> bool:
        return self.reason.endswith("planted bugs")

    @property
    def tier(self) -> int:
        return 3 if self.reason.startswith("soak") else 2 if self.reason else 1


@dataclass(frozen=True)
class Outcome:
    """`seconds` is its processor time. `failure` is the output of a test that has failed."""

    test: Test
    seconds: float
    failure: str | None


def list_tests(selection: Selection) -> list[Test]:
    """Builds the selected tests."""
    command = ["cargo", "nextest", "list", "--locked", *selection.targets, "--run-ignored=all"]
    command += ["--message-format=json", "--filterset", selection.filterset]
    listed = subprocess.run(command, stdout=subprocess.PIPE)
    if listed.returncode != 0:
        raise SystemExit("the tests do not build")
    tests = []
    for binary, suite in json.loads(listed.stdout)["rust-suites"].items():
        cases = suite["testcases"]
        names = [name for name in cases if cases[name]["filter-match"]["status"] == "matches"]
        ignored = [name for name in names if cases[name]["ignored"]]
        reasons = reasons_of(suite["binary-path"], ignored) if ignored else {}
        tests += [Test(binary, name, reasons.get(name, "")) for name in names]
    return tests


def reasons_of(program: str, ignored: list[str]) -> dict[str, str]:
    """nextest does not know the reasons. Without `--ignored`, the tests only print them."""
    output = subprocess.check_output([program, "--exact", *ignored], text=True, timeout=60)
    return dict(re.findall(r"^test (\S+) .*?ignored, (.*)$", output, re.MULTILINE))


def filtersets(tests: Sequence[Test]) -> list[str]:
    names = defaultdict(list)
    for test in tests:
        names[test.binary].append(f"test(={test.name})")
    return [
        f"--filterset=binary_id(={binary}) & ({'|'.join(own[at : at + NAMES_PER_FILTER_MAX])})"
        for binary, own in names.items()
        for at in range(0, len(own), NAMES_PER_FILTER_MAX)
    ]


def run(
    targets: Sequence[str], tests: Sequence[Test], variables: Mapping[str, str], profile: str
) -> list[Outcome]:
    """Returns an outcome for each test. A test without a result has failed."""
    slots = min(SLOTS_PER_PROCESSOR * machine.processors(), SLOTS_MAX)
    environment = {**os.environ, **variables, "PYRALOG_TEST_LOGS": str(RESULTS / "running")}
    environment.setdefault("PROPTEST_RNG_SEED", environment.get("PYRALOG_SOAK", "1"))
    with tempfile.TemporaryDirectory() as folder:
        report, settings = Path(folder, "junit.xml"), Path(folder, "nextest.toml")
        environment["PYRALOG_TIMES"] = str(times := Path(folder, "times"))
        settings.write_text(f"profile.default.junit.path = {json.dumps(str(report))}\n")
        command = ["cargo", "nextest", "run", "--locked", "--cargo-quiet", *targets]
        command += [f"--profile={profile}", f"--tool-config-file=pyralog:{settings}"]
        command += [f"--test-threads={slots}", "--run-ignored=all", "--failure-output=never"]
        command += [f"--config=target.'cfg(unix)'.runner='{REPOSITORY}/tests/runner/timed'"]
        command += ["--final-status-level=none", *filtersets(tests)]
        status = subprocess.run(command, env=environment).returncode
        failures = read_failures(report) if report.exists() else {}
        seconds = {(package, name): time for package, name, time in read_times(times)}
    missing = f"nextest has ended with status {status}, and has no result of this test"
    return [
        Outcome(test, seconds.get((test.package, test.name), 0), failures.get(test, missing))
        for test in tests
    ]


def read_times(file: Path) -> list[tuple[str, str, float]]:
    """The package, the test and the processor seconds of each run that `timed` has recorded."""
    rows = re.findall(r"^(\S+) (\S+) ([\d.]+) ([\d.]+)$", read_text(file), re.MULTILINE)
    return [(package, name, float(user) + float(system)) for package, name, user, system in rows]


def read_text(file: Path) -> str:
    return file.read_text(errors="replace") if file.exists() else ""


def read_failures(report: Path) -> dict[Test, str | None]:
    """The output of each test that has failed, and `None` for each that has passed."""
    failures = {}
    for case in ElementTree.parse(report).iter("testcase"):
        causes = [part.get("type", "") for part in case if part.tag in ("failure", "error")]
        output = [case.findtext("system-out", ""), case.findtext("system-err", ""), *causes]
        test = Test(case.attrib["classname"], case.attrib["name"])
        failures[test] = "\n".join(output) if causes else None
    return failures
