"""Measures backups and tiered logs. A line has the median, the target and all rounds.

MB is 10^6 bytes. `tests/speed/tiering` runs this module.
"""

import argparse
import os
import subprocess
import tempfile
from pathlib import Path

from scenario import isolation
from scenario.site import Site

from . import backlog, cold, hot, points
from .run import Run

FIGURES = {
    "uploading": hot.uploading,
    "dead-bucket": hot.dead_bucket,
    "cold-read": cold.sequential_read,
    "cold-get": cold.get,
    "new-copy": cold.new_replica,
    "idle": cold.idle,
    "slow-line": backlog.slow_line,
    "points": points.restore_points,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("figures", nargs="*", default=list(FIGURES))
    for flag in ["--rounds", "--seconds", "--log-mb"]:
        parser.add_argument(flag, type=int, required=True)
    parser.add_argument("--folder", type=Path, help=argparse.SUPPRESS)
    parser.add_argument(isolation.INSIDE, action="store_true", help=argparse.SUPPRESS)
    given = parser.parse_args()
    if not FIGURES.keys() >= set(given.figures):
        parser.error(f"the figures are {', '.join(FIGURES)}")
    if given.inside_namespaces:
        isolation.start_loopback()
        site = Site(given.binary, given.folder)
        FIGURES[given.figures[0]](Run(site, given.rounds, given.seconds, given.log_mb * 10**6))
        return
    sizes = [f"--rounds={given.rounds}", f"--seconds={given.seconds}", f"--log-mb={given.log_mb}"]
    failed = []
    for name in given.figures:
        with tempfile.TemporaryDirectory() as folder:
            arguments = [given.binary, name, *sizes, f"--folder={folder}"]
            if subprocess.run(isolation.command("tiering.speed", *arguments)).returncode:
                failed.append(name)
    if failed:
        raise SystemExit(f"FAILED: {', '.join(failed)}")


if __name__ == "__main__":
    main()
