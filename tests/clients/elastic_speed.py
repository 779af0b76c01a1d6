"""Measures what the planner moves, and what a large cluster costs.

    elastic_speed.py BINARY FOLDER moves
    elastic_speed.py BINARY FOLDER nodes PYRAMIDS

`moves` adds a fourth Pyramid under load, and then kills one. `nodes` starts five Obelisks and this
many Pyramids, with ten partitions for each. MB is 10^6 bytes.
"""

import json
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaError, Message, Producer
from scenario.checks import TIMEOUT_S, wait_until
from scenario.cluster import three_pyramids
from scenario.node import Node

LONG_S = 600
IDLE_S = 15
PARTITIONS = 24
PARTITION_MB = 40
COPY_RATE_MB = 10
CLIENT = {"enable.idempotence": True, "retry.backoff.ms": 20, "log_level": 0}


def command(node: Node, *words: str) -> None:
    arguments = [node.binary, *words, f"--server=http://{node.http}"]
    subprocess.run(arguments, check=True, stdout=subprocess.DEVNULL, timeout=LONG_S)


def partitions(node: Node, log: str) -> list[dict[str, Any]]:
    return [one for one in node.request("/v1/cluster")["partitions"] if one["log"] == log]


def copies(node: Node, log: str) -> set[tuple[int, str]]:
    every = partitions(node, log)
    return {(one["partition"], copy["node"]) for one in every for copy in one["replicas"]}


def is_moving(node: Node) -> bool:
    return any(one["incomplete"] or one["leaving"] for one in node.request("/v1/nodes")["nodes"])


def is_whole(node: Node, log: str) -> bool:
    replicas = (copy for one in partitions(node, log) for copy in one["replicas"])
    return not is_moving(node) and all(copy["up"] and copy["in_sync"] for copy in replicas)


def timed(what: str, condition: Callable[[], Any], interval_s: float = 0.5) -> float:
    began = time.monotonic()
    wait_until(condition, what, interval_s, LONG_S)
    return time.monotonic() - began


def write_to_all(producer: Producer, log: str, count: int, value: bytes) -> None:
    errors = []
    for partition in range(count):
        producer.produce(
            log, value, partition=partition, on_delivery=lambda error, _: errors.append(error)
        )
    assert producer.flush(LONG_S) == 0 and not any(errors), [error for error in errors if error][:3]


class Load(threading.Thread):
    """Keeps one record of 1 KiB in flight in each of six partitions."""

    def __init__(self, servers: str) -> None:
        super().__init__(daemon=True)
        self.producer = Producer({"bootstrap.servers": servers, "linger.ms": 0, **CLIENT})
        self.stopped = threading.Event()
        self.latencies_s: list[float] = []

    def send(self, partition: int) -> None:
        self.producer.produce("load", bytes(1024), partition=partition, on_delivery=self.delivered)

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        assert error is None, error
        self.latencies_s.append(message.latency() or 0)
        if not self.stopped.is_set():
            self.send(message.partition() or 0)

    def run(self) -> None:
        for partition in range(6):
            self.send(partition)
        while not self.stopped.is_set():
            self.producer.poll(0.1)
        self.producer.flush(TIMEOUT_S)

    def measure(self, name: str, during: Callable[[], Any]) -> None:
        self.latencies_s, began = [], time.monotonic()
        during()
        latencies_s, seconds = self.latencies_s[:], time.monotonic() - began
        p99_ms = statistics.quantiles(latencies_s, n=100)[98] * 1e3
        print(
            f"{name}: {seconds:.0f} s, {len(latencies_s) / seconds:.0f} records/s, p99 {p99_ms:.1f} ms"
        )


def moves(binary: str, folder: str) -> None:
    with three_pyramids(binary, folder) as pyramids, ExitStack() as stack:
        first = pyramids[0]
        command(first, "cluster", "set", "repair_after=5s", f"copy_rate={COPY_RATE_MB}MB")
        command(first, "log", "create", "stored", f"--partitions={PARTITIONS}")
        command(first, "log", "create", "load", "--partitions=6")
        producer = Producer({"bootstrap.servers": first.kafka, **CLIENT})
        for _ in range(2 * PARTITION_MB):
            write_to_all(producer, "stored", PARTITIONS, bytes(500_000))
        share = PARTITIONS * 3 / 4
        load = Load(first.kafka)
        load.start()
        time.sleep(5)
        load.measure("before the join", lambda: time.sleep(15))
        before = copies(first, "stored")
        added = Node(binary, first.folder, "pyramid-4", "pyramid")
        added.obelisks = first.obelisks
        stack.callback(added.kill)
        added.start()
        timed("the first move", lambda: is_moving(first))
        seen = set(before)

        def is_balanced() -> bool:
            seen.update(copies(first, "stored"))
            return not is_moving(first) and not first.request("/v1/cluster/planner")["notes"]

        load.measure("during the moves", lambda: timed("the balance", is_balanced, 1))
        load.measure("after the moves", lambda: time.sleep(15))
        load.stopped.set()
        load.join()
        print(f"a join moves {len(seen - before) / share:.2f} times the share of a node")

        command(first, "log", "delete", "load")
        time.sleep(5)
        timed("the balance", is_balanced)
        before = copies(first, "stored")
        seen.intersection_update(before)
        pyramids[1].kill()
        timed("the repair", lambda: is_moving(first), 0.1)
        seconds = timed("its end", lambda: not is_moving(first) and is_whole(first, "stored"))
        moved = len(copies(first, "stored") - before)
        print(f"a loss moves {moved / share:.2f} times the share of a node")
        ideal_s = moved * PARTITION_MB / (3 * COPY_RATE_MB)
        print(f"the repair takes {seconds:.1f} s, {seconds / ideal_s:.2f} times the copy rates")


def idle_cores(processes: list[Node]) -> list[float]:
    time.sleep(IDLE_S)
    before = [node.processor_s() for node in processes]
    time.sleep(IDLE_S)
    return [(node.processor_s() - used_s) / IDLE_S for node, used_s in zip(processes, before)]


def kill_together(every: list[Node]) -> None:
    """One by one takes minutes, because the other nodes react to each kill."""
    for node in every:
        if node.process:
            node.process.kill()
    for node in every:
        node.kill()


@contextmanager
def keeping_evidence(every: list[Node], asked: list[Node], parent: Path) -> Iterator[None]:
    """After a failure, keeps the logs of all nodes, the load, and what the asked nodes report."""
    try:
        yield
    except Exception:
        kept = Path(tempfile.mkdtemp(prefix="failed-nodes-", dir=parent))
        print(f"the logs and the state of the nodes are in {kept}", file=sys.stderr)
        (kept / "loadavg").write_text(Path("/proc/loadavg").read_text())
        for log in filter(Path.exists, (node.log for node in every)):
            shutil.copy(log, kept)
        for node in asked:
            for route in ["cluster", "nodes", "cluster/planner"]:
                try:
                    answer = node.request(f"/v1/{route}")
                except Exception as error:
                    answer = repr(error)
                (kept / f"{node.name}-{Path(route).name}.json").write_text(json.dumps(answer))
        raise


def nodes(binary: str, folder: str, count: int) -> None:
    roles = ["obelisk"] * 5 + ["pyramid"] * count
    every = [Node(binary, folder, f"{role}-{at}", role) for at, role in enumerate(roles)]
    first = every[5]

    def has_formed() -> bool:
        are_ready = all(node.is_ready() for node in every)
        listed = first.request("/v1/nodes")["nodes"] if are_ready else []
        return sum(one["role"] == "pyramid" and one["up"] is True for one in listed) == count

    def create_log() -> bool:
        """On an overloaded machine, the Obelisks can lose their leader during the command."""
        try:
            command(first, "log", "create", "wide", f"--partitions={10 * count}")
        except subprocess.CalledProcessError:
            return bool(partitions(first, "wide"))
        return True

    with ExitStack() as stack:
        began = time.monotonic()
        stack.callback(kill_together, every)
        stack.enter_context(keeping_evidence(every, every[5:7], Path(folder).parent))
        for node in every:
            node.obelisks = every[:5]
            node.spawn()
        timed("the cluster", has_formed)
        print(f"5 Obelisks and {count} Pyramids form a cluster in {time.monotonic() - began:.0f} s")
        began = time.monotonic()
        timed("the log", create_log)
        producer = Producer({"bootstrap.servers": first.kafka, **CLIENT})
        write_to_all(producer, "wide", 10 * count, b"first")
        print(f"{10 * count} partitions take a record after {time.monotonic() - began:.0f} s")
        timed("all copies", lambda: is_whole(first, "wide"), 5)
        cores = idle_cores(every)
        print(
            f"idle: {sum(cores):.2f} cores in all, {statistics.mean(cores[5:]):.2%} for a Pyramid"
        )
        began = time.monotonic()
        every[-1].kill()
        write_to_all(producer, "wide", 10 * count, b"second")
        print(f"after a kill, all partitions take a record in {time.monotonic() - began:.1f} s")
        timed(
            "the records",
            lambda: all(
                max(copy["end"] or 0 for copy in one["replicas"]) == 2
                for one in partitions(first, "wide")
            ),
            2,
        )


def main(binary: str, parent: str, part: str, count: str = "100") -> None:
    with tempfile.TemporaryDirectory(dir=parent) as folder:
        if part == "moves":
            moves(binary, folder)
        else:
            nodes(binary, folder, int(count))


if __name__ == "__main__":
    main(*sys.argv[1:])
