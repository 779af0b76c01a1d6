"""Seeded rounds of overlapping faults. A seed fixes their kinds and delays, but not the timing."""

import time
from collections.abc import Callable, Iterable
from itertools import product
from random import Random

from scenario.checks import eventually, note
from scenario.cluster import Cluster
from scenario.log import Log

from .workers import Workers

COMMITS_PER_ROUND = 5


class Faults:
    def __init__(self, seed: int, log: Log, workers: Workers) -> None:
        self.random, self.log, self.cluster, self.workers = Random(seed), log, log.cluster, workers

    def run(self) -> None:
        """Kills and pauses a leader and a coordinator, each beside a fault of a worker."""
        cluster, workers = self.cluster, self.workers
        of_nodes = list(product([cluster.kill, cluster.pause], [self.log.leader, self.coordinator]))
        of_workers = [workers.kill, workers.kill, workers.pause, workers.replace]
        self.random.shuffle(of_nodes)
        self.random.shuffle(of_workers)
        for (node_fault, target), worker_fault in zip(of_nodes, of_workers):
            self.wait_for_commits(all)
            self.round(node_fault, target(), worker_fault)
        self.wait_for_commits(all)

    def round(
        self, node_fault: Callable[[str], None], node: str, worker_fault: Callable[[str], None]
    ) -> None:
        cluster, random = self.cluster, self.random
        worker = random.choice(self.workers.names)
        note(f"a round with: {worker_fault.__name__} {worker}")
        faults = [(node_fault, node), (worker_fault, worker)]
        if random.random() < 0.4:
            other = random.choice(sorted(cluster.pyramids.keys() - {node}))
            faults.append((random.choice([cluster.kill, cluster.pause]), other))
        random.shuffle(faults)
        for fault, name in faults:
            fault(name)
            time.sleep(random.uniform(0, 0.6))
        time.sleep(random.uniform(0.5, 2.5))
        self.workers.resume()
        for fault, name in faults:
            if fault == cluster.pause:
                cluster.resume(name)
        if len(cluster.away) == 1:
            self.wait_for_commits(any)
        cluster.start_pyramids(*cluster.away)

    def coordinator(self) -> str:
        """The node that coordinates the first worker, whose name is its transactional id."""
        condition = f"transactional_id = '{self.workers.names[0]}'"
        join = (
            "sys.transactions JOIN sys.partitions ON log = '__groups' AND partition = coordinator"
        )
        query = f"SELECT leader FROM {join} WHERE {condition} AND leader IS NOT NULL"
        return eventually(lambda: self.cluster.sql(query), bool, "a coordinator")[0]

    def wait_for_commits(self, of: Callable[[Iterable[bool]], bool]) -> None:
        before = self.workers.commits()
        eventually(
            self.workers.commits,
            lambda now: of(now[name] >= before[name] + COMMITS_PER_ROUND for name in now),
            f"more commits than {before}",
        )


def kill_obelisk_if_even(cluster: Cluster, seed: int) -> None:
    if seed % 2 == 0:
        note("killing the Obelisk")
        cluster.obelisk.kill()


def wait_until_none_is_open(cluster: Cluster) -> None:
    for query in [
        "SELECT * FROM sys.transactions WHERE state NOT IN ('Empty', 'CompleteCommit', 'CompleteAbort')",
        "SELECT * FROM sys.partitions WHERE stable IS NULL OR stable <> high",
    ]:
        eventually(lambda: cluster.sql(query), lambda rows: not rows, "the end of all transactions")
