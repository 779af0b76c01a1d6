"""Prints each figure with its median and all rounds."""

import argparse
import tempfile
from pathlib import Path

from . import application, delays, large_node, readers, threads
from .run import Run

PARTS = {
    "slow-syncs": delays.slow_syncs,
    "slow-links": delays.slow_links,
    "threads": threads.measure,
    "slow-reads": large_node.slow_reads,
    "slow-disks": large_node.slow_disks,
    "many-cores": large_node.many_cores,
    "cold-start": large_node.cold_start,
    "application": lambda run: application.measure(run, 12),
    "wide-application": lambda run: application.measure(run, 10_000),
}
PARTS_WITH_OTHER = {"consume": readers.consume, "latency": readers.latency}


def main() -> None:
    parts = PARTS | PARTS_WITH_OTHER
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"of {', '.join(parts)}")
    parser.add_argument("--other", default="", metavar="HOST:PORT")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=60, help="of a round with librdkafka")
    given = parser.parse_intermixed_args()
    if unknown := set(given.parts) - set(parts if given.other else PARTS):
        parser.error(f"these parts are unknown, or need --other: {', '.join(unknown)}")
    for part in given.parts or PARTS:
        with tempfile.TemporaryDirectory() as folder:
            print(f"--- {part}", flush=True)
            run = Run(given.binary, Path(folder), range(given.rounds), given.seconds, given.other)
            parts[part](run)
            run.print()


if __name__ == "__main__":
    main()
