"""Samples the memory, open files and disk space of nodes, and decides whether they are flat."""

import os
from contextlib import suppress
from pathlib import Path
from statistics import median

from scenario.secure import SecureCluster

# The figures by resource and place.
Sample = dict[tuple[str, str], float]

# From the third quarter to the fourth, a median may rise by this share, or by this amount.
GROWTH_MAX = {
    "memory MB": (0.03, 1.0),
    "open files": (0.03, 2.0),
    "threads": (0.0, 2.0),
    "disk MB": (0.0, 1.0),
}
# The WAL takes its 8 files of 32 MiB one by one. At this load, that lasts most of the hour.
WAL_MB_MAX = 8 * 33.6


def disk_mb(folder: Path) -> float:
    """Leaves out a WAL below the folder."""
    blocks = 0
    for parent, folders, names in os.walk(folder):
        folders[:] = [name for name in folders if name != "wal"]
        for name in names:
            with suppress(FileNotFoundError):
                blocks += os.stat(Path(parent, name)).st_blocks
    return blocks * 512 / 1e6


def sample(cluster: SecureCluster) -> Sample:
    figures = {("disk MB", "bucket"): disk_mb(Path(cluster.settings["tier_url"]))}
    for node in cluster.nodes:
        place = f"{node.role} {node.host}"
        figures["memory MB", place] = node.memory_bytes() / 1e6
        figures["open files", place] = len(os.listdir(f"/proc/{node.pid}/fd"))
        figures["threads", place] = len(os.listdir(f"/proc/{node.pid}/task"))
        figures["disk MB", place] = disk_mb(node.data)
        if node.role == "pyramid":
            figures["WAL MB", place] = disk_mb(node.data / "pyramid/wal")
            assert 0 < figures["WAL MB", place] <= WAL_MB_MAX, figures
    return figures


def summary(figures: Sample) -> str:
    return "; ".join(
        " ".join([resource, *(f"{one:.4g}" for key, one in figures.items() if key[0] == resource)])
        for resource in GROWTH_MAX
    )


def report_growth(quarters: list[list[Sample]]) -> list[tuple[str, str]]:
    """Prints the median of each quarter. Returns the figures that have grown in the second half."""
    grown = []
    print(f"{'median of quarter':30}", *(f"{number:8}" for number in (1, 2, 3, 4)))
    for resource, place in sorted(quarters[0][0]):
        medians = [median(one[resource, place] for one in quarter) for quarter in quarters]
        print(f"{resource:12}{place:18}", *(f"{one:8.1f}" for one in medians))
        share, amount = GROWTH_MAX.get(resource, (0, WAL_MB_MAX))
        if medians[3] - medians[2] > max(share * medians[2], amount):
            grown.append((resource, place))
    return grown
