"""Comparisons and waits that say what they saw when they fail."""

import sys
import time
from collections.abc import Callable, Sequence
from itertools import zip_longest
from typing import TypeVar

# This limit only ends a hang. No check may rely on it.
TIMEOUT_S = 90
T = TypeVar("T")


def note(text: str) -> None:
    """Adds a line to the report that a failed scenario prints."""
    print(time.strftime("%H:%M:%S"), text, file=sys.stderr)


def eventually(observe: Callable[[], T], is_done: Callable[[T], object], what: str) -> T:
    """Returns the first observation that `is_done` accepts."""
    deadline, pause_s = time.monotonic() + TIMEOUT_S, 0.05
    while not is_done(seen := observe()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what}: not within {TIMEOUT_S} s; last seen:\n{seen!r:.2000}")
        time.sleep(pause_s)
        pause_s = min(1.5 * pause_s, 0.5)
    return seen


def wait_until(
    condition: Callable[[], T | None],
    what: str,
    interval_s: float = 0.02,
    timeout_s: float = TIMEOUT_S,
) -> T:
    """Returns the first true result of `condition`. Its fixed interval suits measurements."""
    deadline = time.monotonic() + timeout_s
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"{what}: not within {timeout_s} s")
        time.sleep(interval_s)
    return result


def equal(found: object, expected: object) -> None:
    assert found == expected, f"\nfound    {found!r:.300}\nexpected {expected!r:.300}"


def equal_lines(found: Sequence[str], expected: Sequence[str]) -> None:
    for number, (one, other) in enumerate(zip_longest(found, expected)):
        assert one == other, (
            f"found {len(found)} lines, expected {len(expected)}; line {number} differs:"
            f"\nfound    {one!r:.100}\nexpected {other!r:.100}"
        )
