"""Reads the outcomes of tier 1 from the output of `cargo test`, with `timed` as its runner."""

import re

from .nextest import Outcome, Test

PROGRAM = re.compile(r"^(?:package (\S+)| +Doc-tests (\S+))$", re.MULTILINE)
RESULT = re.compile(
    r"^test (.+?)(?: - should panic)? \.\.\. (ok|FAILED)(?: <(\S+)s>)?", re.MULTILINE
)
FAILURE = re.compile(
    r"^---- (.+?) stdout ----\n(.*?)(?=^---- |^failures:)", re.MULTILINE | re.DOTALL
)


def read_outcomes(output: str, processor_seconds: list[float]) -> list[Outcome]:
    """Shares the processor time of each program among its tests, by their real times."""
    parts, outcomes = PROGRAM.split(output)[1:], []
    of_programs = iter(processor_seconds)
    for package, crate, text in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
        binary = package or crate.replace("_", "-")
        results, failures = RESULT.findall(text), dict(FAILURE.findall(text))
        real_seconds = sum(float(seconds or 0) for _, _, seconds in results)
        factor = (next(of_programs, 0) if package else 0) / max(real_seconds, 0.001)
        for name, result, seconds in results:
            failure = failures.get(name, "it has failed") if result == "FAILED" else None
            outcomes.append(Outcome(Test(binary, name), factor * float(seconds or 0), failure))
        if "\ntest result: " not in text:
            outcomes.append(Outcome(Test(binary, binary), 0, f"a test program has died\n{text}"))
    return outcomes
