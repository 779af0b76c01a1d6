"""The sizes of a measurement, the load generator, and the lines of the report."""

import json
import statistics
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from scenario.checks import TIMEOUT_S
from scenario.log import Log
from scenario.site import Site

T = TypeVar("T")


@dataclass(frozen=True)
class Run:
    site: Site
    rounds: int
    seconds: int
    log_bytes: int

    def alternate(self, first: T, second: T) -> list[T]:
        """Both sides for each round. The side that begins changes from round to round."""
        orders = [(first, second), (second, first)]
        return [side for number in range(self.rounds) for side in orders[number % 2]]


def bench(what: str, log: Log, *flags: str) -> Any:
    leader = log.cluster.pyramids[log.leader()]
    command = [log.cluster.binary, "bench", what, "-o", "json", *flags]
    command += [f"--bootstrap={leader.kafka}", f"--log={log.name}"]
    return json.loads(subprocess.check_output(command, timeout=TIMEOUT_S))


def report(name: str, rounds: Sequence[float], target: str = "") -> None:
    each = " ".join(f"{figure:.3g}" for figure in sorted(rounds))
    print(f"{name:<76} {statistics.median(rounds):>6.3g}  {target:<8} ({each})")


def report_ratio(name: str, found: Sequence[float], base: Sequence[float], target: str) -> None:
    """The median of the ratios of the rounds. The name gets the medians of both sides."""
    medians = f"{statistics.median(found):.4g} / {statistics.median(base):.4g}"
    report(f"{name}: {medians}", [one / other for one, other in zip(found, base)], target)
