"""The processor time of each kind of thread, for a record of 1 KiB with three copies."""

import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

from scenario.cluster import three_pyramids
from scenario.node import Node

from .run import BATCHES, SMALL_BATCHES, Run, temporary_log

THREADS = {
    "pyralog-kafka": "connections",
    "pyralog-replica": "replica streams",
    "pyralog": "links and actors",
    "pyralog-commit": "committer",
    "pyralog-segment": "segment writer",
    "pyralog-keys": "key index",
}
LOADS = {
    "16 KB batches": SMALL_BATCHES,
    "1 MB batches": BATCHES,
    "1 MB with keys": [*BATCHES, "--keys"],
}


def nanoseconds(node: Node) -> Counter[str]:
    """The processor time by the name of the thread. `all` includes the threads that have ended."""
    times = Counter(all=int(node.processor_s() * 1e9))
    for thread in Path(f"/proc/{node.pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            times[(thread / "comm").read_text().strip()] += int(
                (thread / "schedstat").read_text().split()[0]
            )
    return times


def measure(run: Run) -> None:
    with three_pyramids(run.binary, run.folder) as pyramids:
        for load, flags in LOADS.items():
            with temporary_log(pyramids[0].kafka, 3) as log:
                nodes = sorted(pyramids, key=lambda pyramid: pyramid.kafka != log.leader)
                for _ in run.rounds:
                    before = [nanoseconds(node) for node in nodes]
                    records = run.bench("produce", log, flags)["records"]
                    # The segment writer and the key index finish their work.
                    time.sleep(0.5)
                    used = [nanoseconds(node) - earlier for node, earlier in zip(nodes, before)]
                    figures = {
                        "all three nodes": sum(one["all"] for one in used),
                        "leader": used[0]["all"],
                        "busier follower": max(one["all"] for one in used[1:]),
                        **{
                            name: max(one[thread] for one in used)
                            for thread, name in THREADS.items()
                        },
                    }
                    for name, figure in figures.items():
                        run.note(f"{load}, {name}: µs", figure / records / 1000)
