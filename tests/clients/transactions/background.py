"""Repeats steps in threads of their own."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager


@contextmanager
def repeating(pause_s: float, *steps: Callable[[], object]) -> Iterator[None]:
    """Each step must have a time limit. Its exception is raised at the end of the block."""
    stopped = threading.Event()

    def run(step: Callable[[], object]) -> None:
        while not stopped.wait(pause_s):
            step()

    with ThreadPoolExecutor(len(steps)) as pool:
        threads = [pool.submit(run, step) for step in steps]
        try:
            yield
        finally:
            stopped.set()
            for thread in threads:
                thread.result()
