"""Gives each node a share of the processor with cgroups, as if it had its own machine."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from scenario.node import Node

ROOT = Path("/sys/fs/cgroup")
# A process that has used its share waits for the next period. Other nodes must not consider it dead.
PERIOD_US = 10_000


@contextmanager
def cpu_quota(node: Node, percent: int) -> Iterator[None]:
    quota_us = PERIOD_US * percent // 100
    if (ROOT / "cgroup.controllers").exists():
        (ROOT / "cgroup.subtree_control").write_text("+cpu")
        parent, limits = ROOT, {"cpu.max": f"{quota_us} {PERIOD_US}"}
    else:
        parent, limits = (
            ROOT / "cpu",
            {"cpu.cfs_period_us": f"{PERIOD_US}", "cpu.cfs_quota_us": f"{quota_us}"},
        )
    (group := parent / f"pyralog-{node.pid}").mkdir()
    try:
        for name, text in {**limits, "cgroup.procs": str(node.pid)}.items():
            (group / name).write_text(text)
        yield
    finally:
        (parent / "cgroup.procs").write_text(str(node.pid))
        group.rmdir()
